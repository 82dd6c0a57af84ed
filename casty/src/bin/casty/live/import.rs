//! `casty import` sends the lines of a file to a node, in parts.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek};
use std::path::PathBuf;

use clap::Args;
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::admin::{Access, Admin};
use crate::output::{Exit, Failure, Text, confirm, count, count_of};

/// The longest line of an export or an import, in bytes.
pub(super) const TRANSFER_LINE_BYTES_MAX: usize = 24 << 20;

/// A part ends before the next entity when it has this many lines or bytes.
const PART: (u64, usize) = (2_000, 1 << 20);

/// With this many bytes, a part also ends among the entries of one entity.
const LARGE_PART_BYTES: usize = 4 << 20;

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
    let mut pass = Pass { admin: &admin, is_dry: options.dry_run, size: None };
    let imported = if options.file.as_os_str() == "-" {
        pass.send(&mut io::stdin().lock())?
    } else {
        let unreadable = |error| Exit::Usage.because(format_args!("cannot read `{}`: {error}", options.file.display()));
        let mut file = BufReader::with_capacity(256 << 10, File::open(&options.file).map_err(unreadable)?);
        let metadata = file.get_ref().metadata().map_err(unreadable)?;
        // A pipe can be read only once.
        if metadata.is_file() {
            pass.size = Some(metadata.len());
            if !options.dry_run {
                let checked = Pass { is_dry: true, ..pass }.send(&mut file)?;
                if let (Some(losses), false) = (checked.losses(), options.yes) {
                    confirm(format_args!("{losses}Import {}?", checked.lines()))?;
                }
                file.rewind().map_err(unreadable)?;
            }
        }
        pass.send(&mut file)?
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

/// One reading of the input.
#[derive(Clone, Copy)]
struct Pass<'a> {
    admin: &'a Admin,
    is_dry: bool,
    /// The size of the input, if that is known.
    size: Option<u64>,
}

impl Pass<'_> {
    fn send(self, input: &mut dyn BufRead) -> Result<Imported, Failure> {
        let progress = self.admin.progress();
        let mut parts = Parts { input, next_line: Vec::new(), lines: 0 };
        let mut all = Imported::default();
        let mut bytes = 0;
        loop {
            let first_line = parts.lines + 1;
            let part = parts.next().map_err(|failure| self.explain(failure, first_line))?;
            // An empty input is sent too, so that a wrong token or URL does not pass.
            if part.is_empty() && first_line > 1 {
                return Ok(all);
            }
            let number = first_line.to_string();
            let query = [("first_line", number.as_str()), ("dry_run", if self.is_dry { "true" } else { "false" })];
            let answer = self.admin.post_lines::<Imported>("import", &query, &part);
            all.add(answer.map_err(|failure| self.explain(failure, first_line))?.value);
            if part.is_empty() {
                return Ok(all);
            }
            bytes += part.len() as u64;
            let share = self.size.map(|size| format!(", {}%", bytes * 100 / size.max(1))).unwrap_or_default();
            progress.set(format!(
                "{} {}{share}",
                if self.is_dry { "checked" } else { "imported" },
                count(parts.lines, "line")
            ));
        }
    }

    /// Adds to a failure what has been changed before it.
    fn explain(self, failure: Failure, first_line: u64) -> Failure {
        let state = match first_line {
            _ if self.is_dry => "nothing was changed".to_owned(),
            1 => "some lines may be imported; the import can be repeated".to_owned(),
            _ => format!(
                "the lines before {first_line} are imported, and some later ones may be; the import can be repeated"
            ),
        };
        Failure { text: format!("{} ({state})", failure.text), ..failure }
    }
}

/// Cuts an input into parts. An entity and its entries are in one part if they are small, so that they are committed together.
struct Parts<'a> {
    input: &'a mut dyn BufRead,
    /// A line that is read, and belongs to the next part.
    next_line: Vec<u8>,
    /// The number of lines in the parts so far.
    lines: u64,
}

impl Parts<'_> {
    /// Returns the next part, which is empty at the end of the input.
    fn next(&mut self) -> Result<Vec<u8>, Failure> {
        let mut part = Vec::new();
        let before = self.lines;
        loop {
            if self.next_line.is_empty() {
                self.read_line()?;
            }
            let is_full = self.lines - before >= PART.0 || part.len() >= PART.1;
            if self.next_line.is_empty() || is_full && (part.len() >= LARGE_PART_BYTES || !is_entry(&self.next_line)) {
                return Ok(part);
            }
            part.append(&mut self.next_line);
            self.lines += 1;
        }
    }

    fn read_line(&mut self) -> Result<(), Failure> {
        let number = self.lines + 1;
        let read = self.input.take(TRANSFER_LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut self.next_line);
        match read {
            Ok(..=TRANSFER_LINE_BYTES_MAX) => Ok(()),
            Ok(_) => Err(Exit::Refused.because(format_args!(
                "cannot import line {number}: it has more than {TRANSFER_LINE_BYTES_MAX} bytes; write each object on a line of its own"
            ))),
            Err(error) => Err(Exit::Usage.because(format_args!("cannot read line {number}: {error}"))),
        }
    }
}

fn is_entry(line: &[u8]) -> bool {
    #[derive(Deserialize)]
    struct Line {
        map: Option<IgnoredAny>,
    }

    serde_json::from_slice(line).is_ok_and(|line: Line| line.map.is_some())
}
