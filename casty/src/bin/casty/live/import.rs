//! `casty import` sends the lines of a file to a node, in parts.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read, Seek, Write};
use std::path::PathBuf;

use casty::monitor::{Before, EntityDiff, ImportError, ImportTally, Overwritten};
use clap::Args;
use serde::{Deserialize, Serialize};
use tempfile::SpooledTempFile;

use super::admin::{Access, Admin};
use super::parts::{Part, Parts};
use super::{diff, input};
use crate::output::{Exit, Failure, Text, confirm, count, count_of, note};

/// The lines of a pipe wait in a temporary file for the end of their entity when they have this many bytes.
const HELD_IN_MEMORY: usize = 8 << 20;

/// The most values that the diff of an import lists, with one for each entity. Further entities are counted.
const SHOWN_CHANGES_MAX: usize = 100_000;

/// The most entities that the question at a terminal shows.
const ASKED_ENTITIES: usize = 20;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// A file in the format of `casty export`, optionally gzipped, or `-` for stdin. A file is validated in full before
    /// anything is written
    file: PathBuf,
    /// Only check the lines, and show the values that they would change
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt before replacing stored data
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
    /// Only a dry run has this.
    #[serde(skip_serializing_if = "Option::is_none")]
    diffs: Option<Vec<EntityDiff>>,
    /// The number of entities that a dry run would create.
    #[serde(skip_deserializing)]
    new: u64,
    /// The number of entities that would change, and are not in `diffs`.
    #[serde(skip_deserializing)]
    unlisted: u64,
    /// The number of entities and values in `diffs`.
    #[serde(skip)]
    listed: usize,
    #[serde(default)]
    kept: BTreeSet<String>,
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
    /// The parts of large entities that have their values already, by their first lines, with their numbers of entities and entries. A
    /// node sees only one part, and would empty the maps of such an entity and fill them again.
    #[serde(skip)]
    unchanged: BTreeMap<u64, [u64; 2]>,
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
        self.kept.extend(part.kept);
        if let Some(diffs) = part.diffs {
            self.diffs.get_or_insert_default();
            for diff in diffs {
                self.list(diff);
            }
        }
    }

    fn list(&mut self, diff: EntityDiff) {
        self.new += u64::from(is_new(&diff));
        if self.listed >= SHOWN_CHANGES_MAX {
            self.unlisted += 1;
            return;
        }
        self.listed += 1 + diff.values.len();
        self.diffs.get_or_insert_default().push(diff);
    }

    /// Only counts the diffs that the question at a terminal would not show.
    fn keep_asked_diffs(&mut self) {
        let Some(diffs) = &mut self.diffs else { return };
        diffs.sort_by_key(is_new);
        self.unlisted += diffs.len().saturating_sub(ASKED_ENTITIES) as u64;
        diffs.truncate(ASKED_ENTITIES);
        self.listed = diffs.iter().map(|diff| 1 + diff.values.len()).sum();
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

    fn changed_entities(&self) -> u64 {
        self.overwritten.as_ref().map_or(0, |overwritten| overwritten.entities)
    }

    /// Returns the diffs of the first entities, and their sum. A node of release 0.1.2 sends only the sum.
    fn diff(&self, entities_max: usize) -> String {
        let mut diffs: Vec<_> = self.diffs.iter().flatten().collect();
        diffs.sort_by_key(|diff| is_new(diff));
        let mut text: String = diffs.iter().take(entities_max).map(|it| diff::describe(it)).collect();
        let further = self.unlisted + diffs.len().saturating_sub(entities_max) as u64;
        if further > 0 {
            text += &format!("and {}\n", count_of(further, "further entity", "further entities"));
        }
        let stored = count_of(self.changed_entities(), "stored entity", "stored entities");
        let new = if self.new > 0 {
            format!(", and create {}", count_of(self.new, "entity", "entities"))
        } else {
            String::new()
        };
        text += &format!("The lines change {stored}{new}.\n");
        if let Some(Overwritten { fields, entries, .. }) = self.overwritten.as_ref().filter(|it| it.entities > 0) {
            text += &format!("Fields with other values: {}.\n", names(fields));
            if *entries > 0 {
                text += &format!("The maps lose the values of {}.\n", count_of(*entries, "entry", "entries"));
            }
        }
        text + &self.kept()
    }

    fn kept(&self) -> String {
        if self.kept.is_empty() {
            return String::new();
        }
        format!("These are hidden, and keep their stored values: {}.\n", names(&self.kept))
    }
}

/// Stored entities are shown before new ones, because only they can lose data.
fn is_new(diff: &EntityDiff) -> bool {
    diff.before == Before::Missing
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
        true => format!("The lines are valid: {lines}.\n{}Nothing was changed.\n", imported.diff(usize::MAX)),
        false => format!(
            "Imported {lines}. Changed fields: {}.\nThis has changed or created {}.\n{}",
            names(&imported.fields),
            count_of(imported.changed, "entity", "entities"),
            imported.kept()
        ),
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
    let mode = if options.dry_run { Mode::DryRun } else { Mode::Check };
    let checked = Pass::new(admin, mode).send(&mut file, Some(metadata.len()))?;
    checked.warn();
    if options.dry_run {
        return Ok(checked);
    }
    if checked.changed_entities() > 0 && !options.yes {
        confirm(format_args!("{}Import {}?", checked.diff(ASKED_ENTITIES), checked.lines()))?;
    }
    file.rewind().map_err(unreadable)?;
    Pass { checked, ..Pass::new(admin, Mode::Write) }.send(&mut file, Some(metadata.len()))
}

/// Checks and imports the lines of an input that can be read only once.
fn import_pipe(admin: &Admin, options: &Options, input: &mut dyn BufRead) -> Result<Imported, Failure> {
    let mode = if options.dry_run { Mode::DryRun } else { Mode::CheckAndWrite };
    let imported = Pass::new(admin, mode).send(input, None)?;
    imported.warn();
    Ok(imported)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Checks the lines, and keeps their diffs for the report.
    DryRun,
    /// Checks the lines before they are written.
    Check,
    /// The lines have been checked.
    Write,
    /// Each entity is written when all its lines are checked.
    CheckAndWrite,
}

impl Mode {
    fn writes(self) -> bool {
        matches!(self, Self::Write | Self::CheckAndWrite)
    }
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
    /// Whether a part has changed the entity of the last part.
    has_changed_entity: bool,
    /// The tally of the checked parts of a large entity.
    tally: ImportTally,
    /// These parts, as [`Imported::unchanged`] has them.
    tallied: BTreeMap<u64, [u64; 2]>,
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
            has_changed_entity: false,
            tally: ImportTally::default(),
            tallied: BTreeMap::new(),
            held: Vec::new(),
            held_text: SpooledTempFile::new(HELD_IN_MEMORY),
        }
    }

    /// Sends all parts of an input, whose size may be known.
    fn send(mut self, input: &mut dyn BufRead, size: Option<u64>) -> Result<Imported, Failure> {
        let sent = match input::decoded(input) {
            Ok(mut text) => self.send_parts(Parts::new(&mut *text), size),
            Err(error) => Err(Exit::Usage.because(format_args!("cannot read the lines: {error}"))),
        };
        match sent {
            Ok(()) if self.mode.writes() => Ok(self.written),
            Ok(()) => Ok(self.checked),
            Err(failure) => Err(Failure { text: format!("{} ({})", failure.text, self.changes()), ..failure }),
        }
    }

    fn send_parts(&mut self, mut parts: Parts<'_>, size: Option<u64>) -> Result<(), Failure> {
        let progress = self.admin.progress();
        let verb = if self.mode.writes() { "imported" } else { "checked" };
        let mut bytes = 0;
        // An empty input is sent too, so that a wrong token or URL does not pass.
        let mut next = Some(parts.next()?.unwrap_or_else(|| Part::empty(1)));
        while let Some(part) = next {
            let lines = part.first_line - 1 + part.lines;
            bytes += part.text.len() as u64;
            match self.mode {
                Mode::DryRun | Mode::Check => self.check(&part)?,
                Mode::Write => self.write(&part)?,
                Mode::CheckAndWrite => {
                    self.check(&part)?;
                    self.write_at_end_of_entity(part)?;
                }
            }
            // The text of a compressed file is larger than the file.
            let share = size
                .filter(|size| bytes <= *size)
                .map(|size| format!(", {}%", bytes * 100 / size.max(1)))
                .unwrap_or_default();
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
            self.tallied.insert(part.first_line, [checked.entities, checked.entries]);
        }
        if !part.continues {
            let tally = std::mem::take(&mut self.tally);
            tally.finish().map_err(refused)?;
            let parts = std::mem::take(&mut self.tallied);
            if let Some(diff) = tally.diff() {
                checked.overwritten.get_or_insert_default().add(&diff);
                checked.diffs.get_or_insert_default().push(diff);
            } else {
                self.checked.unchanged.extend(parts);
            }
        }
        self.checked.add(checked);
        if self.mode != Mode::DryRun {
            self.checked.keep_asked_diffs();
        }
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
        let mut written = match self.checked.unchanged.remove(&part.first_line) {
            Some([entities, entries]) => Imported { entities, entries, ..Imported::default() },
            None => self.post(part, part.first_line, &part.text, false)?,
        };
        self.is_writing = false;
        // An entity counts once, however many of its parts have changed it.
        let is_counted = part.is_continued && self.has_changed_entity;
        self.has_changed_entity = is_counted || written.changed > 0;
        if is_counted {
            written.changed = 0;
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    fn part(before: Before, entities: usize) -> Imported {
        let mut diff = EntityDiff::default();
        diff.before = before;
        Imported { diffs: Some(vec![diff; entities]), ..Imported::default() }
    }

    #[test]
    fn an_import_keeps_only_the_diffs_of_its_question_and_asks_the_same_question() {
        let mut all = Imported::default();
        let mut asked = Imported::default();
        for (before, entities) in [(Before::Missing, 2_000), (Before::Stored, 3), (Before::Missing, 2_000)] {
            all.add(part(before, entities));
            asked.add(part(before, entities));
            asked.keep_asked_diffs();
            assert_eq!(asked.diffs.iter().flatten().count(), ASKED_ENTITIES);
        }
        assert_eq!(asked.diffs.iter().flatten().filter(|diff| !is_new(diff)).count(), 3);
        assert_eq!(asked.diff(ASKED_ENTITIES), all.diff(ASKED_ENTITIES));
    }
}
