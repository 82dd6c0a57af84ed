//! `casty import` sends the lines of a file to a node, in parts.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::PathBuf;

use casty::monitor::{ImportError, ImportTally};
use clap::Args;
use serde::{Deserialize, Serialize};
use tempfile::SpooledTempFile;

use super::admin::{Access, Admin};
use super::parts::{Part, Parts};
use crate::output::{Exit, Failure, Text, confirm, count, count_of, note};

/// The lines of a pipe wait in a temporary file for the end of their entity when they have this many bytes.
const HELD_IN_MEMORY: usize = 8 << 20;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// A file with the lines of `casty export`, or `-` for stdin. All lines of a file are checked before the first is written
    file: PathBuf,
    /// Only check the lines, and say which stored data they would replace
    #[arg(long)]
    dry_run: bool,
    /// Do not ask at a terminal before stored data is replaced
    #[arg(long, short)]
    yes: bool,
    #[command(flatten)]
    access: Access,
}

#[derive(Default, Deserialize, Serialize)]
struct Imported {
    entities: u64,
    entries: u64,
    changed: u64,
    #[serde(default)]
    fields: BTreeSet<String>,
    /// Only a dry run has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    overwritten: Option<Overwritten>,
    #[serde(default)]
    maps_without_len: u64,
    #[serde(default, skip_serializing)]
    maps_with_len: u64,
    /// The first line with an entry whose entity has no line of its own.
    #[serde(skip_serializing)]
    first_loose_entry: Option<u64>,
    /// Only the dry run of a partial part has this.
    #[serde(skip_serializing)]
    tally: Option<ImportTally>,
}

#[derive(Default, Deserialize, Serialize)]
struct Overwritten {
    entities: u64,
    fields: BTreeSet<String>,
    entries: u64,
}

impl Imported {
    fn add(&mut self, part: Self) {
        self.entities += part.entities;
        self.entries += part.entries;
        self.changed += part.changed;
        self.fields.extend(part.fields);
        self.maps_without_len += part.maps_without_len;
        self.maps_with_len += part.maps_with_len;
        self.first_loose_entry = self.first_loose_entry.or(part.first_loose_entry);
        if let Some(part) = part.overwritten {
            let all = self.overwritten.get_or_insert_default();
            all.entities += part.entities;
            all.fields.extend(part.fields);
            all.entries += part.entries;
        }
    }

    fn lines(&self) -> String {
        let entities = count_of(self.entities, "entity", "entities");
        format!("{entities} and {} of maps", count_of(self.entries, "entry", "entries"))
    }

    fn warn(&self) {
        if let Some(line) = self.first_loose_entry {
            note(format_args!(
                "warning: the entity of line {line} has no line with `fields`, so the entries are added to its stored ones; if the lines \
                 are from an export, they are cut off"
            ));
        }
        if self.maps_without_len > 0 {
            note(format_args!(
                "warning: the lines have {} without `len`, as an export of casty 0.1.2 has; the import cannot notice missing entries there",
                count(self.maps_without_len, "map")
            ));
        }
    }

    /// Returns the lines that say which stored data the import replaces, if it does.
    fn losses(&self) -> Option<String> {
        let Overwritten { entities, fields, entries } = self.overwritten.as_ref().filter(|it| it.entities > 0)?;
        let mut text = format!(
            "The lines change {}.
",
            count_of(*entities, "stored entity", "stored entities")
        );
        text += &format!(
            "Fields with other values: {}.
",
            names(fields)
        );
        if *entries > 0 {
            text += &format!(
                "The maps lose their {}, and get those of the lines.
",
                count_of(*entries, "entry", "entries")
            );
        }
        Some(text)
    }
}

fn names(fields: &BTreeSet<String>) -> String {
    let names: Vec<_> = fields.iter().map(|name| Text(name.clone()).to_string()).collect();
    if names.is_empty() { "none".to_owned() } else { names.join(", ") }
}

pub(super) fn run(options: &Options) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let imported = if options.file.as_os_str() == "-" {
        import_pipe(&admin, options, &mut io::stdin().lock())?
    } else {
        import_file(&admin, options)?
    };
    let lines = imported.lines();
    let text = match options.dry_run {
        true => {
            format!("The lines are valid: {lines}.\n{}Nothing was changed.\n", imported.losses().unwrap_or_default())
        }
        false => format!("Imported {lines}. Changed fields: {}.\n", names(&imported.fields)),
    };
    admin.print(&serde_json::to_string(&imported).unwrap_or_default(), text)?;
    Ok(Exit::Ok)
}

/// Checks all lines of a file, and then imports them.
fn import_file(admin: &Admin, options: &Options) -> Result<Imported, Failure> {
    let unreadable = |error| Exit::Usage.because(format_args!("cannot read `{}`: {error}", options.file.display()));
    let mut file = BufReader::with_capacity(256 << 10, File::open(&options.file).map_err(unreadable)?);
    let metadata = file.get_ref().metadata().map_err(unreadable)?;
    if !metadata.is_file() {
        return import_pipe(admin, options, &mut file);
    }
    let checked = Pass::new(admin, Mode::Check).send(&mut file, Some(metadata.len()))?;
    checked.warn();
    if options.dry_run {
        return Ok(checked);
    }
    if let (Some(losses), false) = (checked.losses(), options.yes) {
        confirm(format_args!("{losses}Import {}?", checked.lines()))?;
    }
    file.rewind().map_err(unreadable)?;
    Pass::new(admin, Mode::Write).send(&mut file, Some(metadata.len()))
}

/// Checks and imports the lines of an input that can be read only once.
fn import_pipe(admin: &Admin, options: &Options, input: &mut dyn BufRead) -> Result<Imported, Failure> {
    let mode = if options.dry_run { Mode::Check } else { Mode::CheckAndWrite };
    let imported = Pass::new(admin, mode).send(input, None)?;
    imported.warn();
    Ok(imported)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Check,
    /// The lines have been checked.
    Write,
    /// Each entity is written when all its lines are checked.
    CheckAndWrite,
}

/// One reading of the input.
struct Pass<'a> {
    admin: &'a Admin,
    mode: Mode,
    /// The sum of the dry runs.
    checked: Imported,
    written: Imported,
    /// The number of lines that are imported.
    written_lines: u64,
    /// Whether the node may have imported further lines.
    is_writing: bool,
    /// The tally of the checked parts of a large entity.
    tally: ImportTally,
    /// The checked parts that wait for the end of their entity, each with the size of its text.
    held: Vec<(Part, usize)>,
    /// The texts of these parts.
    held_text: SpooledTempFile,
}

impl<'a> Pass<'a> {
    fn new(admin: &'a Admin, mode: Mode) -> Self {
        Self {
            admin,
            mode,
            checked: Imported::default(),
            written: Imported::default(),
            written_lines: 0,
            is_writing: false,
            tally: ImportTally::default(),
            held: Vec::new(),
            held_text: SpooledTempFile::new(HELD_IN_MEMORY),
        }
    }

    /// Sends all parts of an input, whose size may be known.
    fn send(mut self, input: &mut dyn BufRead, size: Option<u64>) -> Result<Imported, Failure> {
        match self.send_parts(Parts::new(input), size) {
            Ok(()) if self.mode == Mode::Check => Ok(self.checked),
            Ok(()) => Ok(self.written),
            Err(failure) => Err(Failure { text: format!("{} ({})", failure.text, self.changes()), ..failure }),
        }
    }

    fn send_parts(&mut self, mut parts: Parts<'_>, size: Option<u64>) -> Result<(), Failure> {
        let progress = self.admin.progress();
        let verb = if self.mode == Mode::Check { "checked" } else { "imported" };
        let mut bytes = 0;
        // An empty input is sent too, so that a wrong token or URL does not pass.
        let mut next = Some(parts.next()?.unwrap_or_else(|| Part::empty(1)));
        while let Some(part) = next {
            let lines = part.first_line - 1 + part.lines;
            bytes += part.text.len() as u64;
            match self.mode {
                Mode::Check => self.check(&part)?,
                Mode::Write => self.write(&part)?,
                Mode::CheckAndWrite => {
                    self.check(&part)?;
                    self.write_at_end_of_entity(part)?;
                }
            }
            let share = size.map(|size| format!(", {}%", bytes * 100 / size.max(1))).unwrap_or_default();
            progress.set(format!("{verb} {}{share}", count(lines, "line")));
            next = parts.next()?;
        }
        Ok(())
    }

    fn check(&mut self, part: &Part) -> Result<(), Failure> {
        let mut checked = if part.first_line == 1 || part.is_continued {
            self.post(part, part.first_line, &part.text, true)?
        } else {
            // For entries in the first line of a later part, the node assumes that the part before has created their entity.
            self.post(part, part.first_line - 1, &[b"\n", &part.text[..]].concat(), true)?
        };
        let refused = |error: ImportError| Exit::Refused.because(error);
        if let Some(tally) = checked.tally.take() {
            self.tally.add(tally).map_err(refused)?;
        }
        if !part.continues {
            std::mem::take(&mut self.tally).finish().map_err(refused)?;
        }
        self.checked.add(checked);
        // A node sees only one part.
        match self.checked.first_loose_entry {
            Some(line) if self.checked.maps_with_len > 0 => Err(refused(ImportError::loose_entry(line))),
            _ => Ok(()),
        }
    }

    /// Holds a part, and writes all held parts if it ends its entity.
    fn write_at_end_of_entity(&mut self, mut part: Part) -> Result<(), Failure> {
        let no_room = |error| {
            Exit::Usage
                .because(format_args!("cannot keep a large entity in a temporary file: {error}; import a file instead"))
        };
        let continues = part.continues;
        let text = std::mem::take(&mut part.text);
        self.held_text.write_all(&text).map_err(no_room)?;
        self.held.push((part, text.len()));
        if continues {
            return Ok(());
        }
        let mut texts = std::mem::replace(&mut self.held_text, SpooledTempFile::new(HELD_IN_MEMORY));
        texts.rewind().map_err(no_room)?;
        for (mut part, bytes) in std::mem::take(&mut self.held) {
            part.text.resize(bytes, 0);
            texts.read_exact(&mut part.text).map_err(no_room)?;
            self.write(&part)?;
        }
        Ok(())
    }

    fn write(&mut self, part: &Part) -> Result<(), Failure> {
        self.is_writing = true;
        let written = self.post(part, part.first_line, &part.text, false)?;
        self.is_writing = false;
        self.written.add(written);
        self.written_lines += part.lines;
        Ok(())
    }

    fn post(&self, part: &Part, first_line: u64, text: &[u8], is_dry: bool) -> Result<Imported, Failure> {
        let number = first_line.to_string();
        let mut query = vec![("first_line", number.as_str()), ("dry_run", if is_dry { "true" } else { "false" })];
        // A node of release 0.1.2 refuses this parameter, and still takes all other parts.
        if part.is_partial() {
            query.push(("partial", "true"));
        }
        let mut imported: Imported = self.admin.post_lines("import", &query, text)?.value;
        if part.is_continued {
            // The line of its entity belongs into the first part.
            imported.first_loose_entry = None;
        }
        Ok(imported)
    }

    /// Says what has been changed so far.
    fn changes(&self) -> String {
        let next = self.written_lines + 1;
        let written = self.written.lines();
        match (self.written_lines, self.is_writing) {
            (0, false) => "nothing was changed".to_owned(),
            (0, true) => "some lines may be imported; the import can be repeated".to_owned(),
            (_, false) => format!("the lines before {next} are imported, with {written}, and no later one is"),
            (_, true) => format!(
                "the lines before {next} are imported, with {written}, and some later ones may be; the import can be repeated"
            ),
        }
    }
}
