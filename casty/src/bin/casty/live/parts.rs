//! Cuts the input of an import into the parts that a node takes in one request.
//!
//! A node checks the lines of an entity against each other, so a part ends only between two entities. An entity that is too large for that
//! gets parts of its own.

use std::borrow::Cow;
use std::io::{BufRead, Read};

use serde::Deserialize;
use serde::de::IgnoredAny;
use twox_hash::{XxHash3_64, XxHash3_128};

use super::seen::{Entity, Seen};
use crate::output::{Exit, Failure};

/// The longest line of an export or an import, in bytes.
pub(super) const TRANSFER_LINE_BYTES_MAX: usize = 24 << 20;

/// A part ends before the next entity when it has this many lines.
const PART_LINES: u64 = 2_000;

/// It also ends before the next entity when it has this many bytes.
const PART_BYTES: usize = 1 << 20;

/// An entity with more bytes takes several parts.
const LARGE_PART_BYTES: usize = 4 << 20;

/// Some consecutive lines of the input.
pub(super) struct Part {
    pub(super) first_line: u64,
    pub(super) lines: u64,
    pub(super) text: Vec<u8>,
    /// Whether the part before has lines of its entity.
    pub(super) is_continued: bool,
    /// Whether the next part has lines of its entity.
    pub(super) continues: bool,
}

impl Part {
    pub(super) fn empty(first_line: u64) -> Self {
        Self { first_line, lines: 0, text: Vec::new(), is_continued: false, continues: false }
    }

    /// Returns whether this has only some lines of one large entity.
    pub(super) fn is_partial(&self) -> bool {
        self.is_continued || self.continues
    }
}

/// Consecutive lines of one entity. Empty and wrong lines belong to the entity before them.
struct Run {
    part: Part,
    entity: Option<Entity>,
}

pub(super) struct Parts<'a> {
    input: &'a mut dyn BufRead,
    /// A line that is read, and belongs to the next run.
    next_line: Vec<u8>,
    /// The number of that line.
    next_number: u64,
    /// The entity of that line, if it names one.
    next_entity: Option<Entity>,
    /// The entity of the last run, if it continues.
    open: Option<Option<Entity>>,
    /// A run that is read, and begins the next part.
    next_run: Option<Run>,
    /// The version of the last entity that takes several parts.
    version: Option<u64>,
    seen: Seen,
}

impl<'a> Parts<'a> {
    pub(super) fn new(input: &'a mut dyn BufRead) -> Self {
        Self {
            input,
            next_line: Vec::new(),
            next_number: 1,
            next_entity: None,
            open: None,
            next_run: None,
            version: None,
            seen: Seen::new(),
        }
    }

    /// Returns the next part, or `None` at the end of the input.
    pub(super) fn next(&mut self) -> Result<Option<Part>, Failure> {
        let Some(first) = self.run()? else { return Ok(None) };
        self.check_unseen(&first, first.part.first_line)?;
        let mut part = first.part;
        while !part.is_partial() && part.lines < PART_LINES && part.text.len() < PART_BYTES {
            let Some(mut run) = self.run()? else { break };
            if run.part.is_partial() {
                self.next_run = Some(run);
                break;
            }
            self.check_unseen(&run, part.first_line)?;
            part.lines += run.part.lines;
            part.text.append(&mut run.part.text);
        }
        Ok(Some(part))
    }

    /// Fails if the entity of a run has lines before the part that begins at `first_line`, because no node would see all of them.
    fn check_unseen(&mut self, run: &Run, first_line: u64) -> Result<(), Failure> {
        let Some(entity) = run.entity else { return Ok(()) };
        let line = run.part.first_line;
        let earlier = self.seen.first_line(entity, line).map_err(|error| {
            Exit::Usage.because(format_args!(
                "cannot import line {line}: the entities so far cannot be listed in a temporary file: {error}; free some space, or set TMPDIR"
            ))
        })?;
        if earlier < first_line && !run.part.is_continued {
            return Err(Exit::Refused.because(format_args!(
                "cannot import line {line}: line {earlier} has the same entity; keep the lines of an entity together, and remove repeated ones"
            )));
        }
        Ok(())
    }

    /// Returns the next run, or `None` at the end of the input.
    fn run(&mut self) -> Result<Option<Run>, Failure> {
        if let Some(run) = self.next_run.take() {
            return Ok(Some(run));
        }
        let open = self.open.take();
        let mut part = Part { is_continued: open.is_some(), ..Part::empty(self.next_number) };
        let mut entity = open.flatten();
        while self.read_line()? {
            if entity.is_some() && self.next_entity.is_some() && self.next_entity != entity {
                break;
            }
            if part.text.len() >= LARGE_PART_BYTES {
                part.continues = true;
                self.open = Some(entity);
                break;
            }
            entity = entity.or(self.next_entity);
            part.text.append(&mut self.next_line);
            part.lines += 1;
            self.next_number += 1;
        }
        if part.is_partial() {
            self.add_versions(&mut part);
        }
        Ok((part.lines > 0).then_some(Run { part, entity }))
    }

    /// Gives each entry the version of its entity. The node that gets a later part has to convert the entries of an earlier version.
    fn add_versions(&mut self, part: &mut Part) {
        #[derive(Deserialize)]
        struct Line {
            // A table may have it as a float.
            version: Option<f64>,
            map: Option<IgnoredAny>,
        }

        let read =
            |line: &[u8]| serde_json::from_slice::<Line>(line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)).ok();
        let lines = || part.text.split_inclusive(|byte| *byte == b'\n');
        if !part.is_continued {
            self.version = lines().filter_map(read).find_map(|line| line.version).map(|version| version as u64);
        }
        let Some(version) = self.version else { return };
        let mut text = Vec::with_capacity(part.text.len());
        for line in lines() {
            let is_entry = read(line).is_some_and(|line| line.map.is_some() && line.version.is_none());
            match line.iter().rposition(|byte| *byte == b'}') {
                Some(end) if is_entry => {
                    text.extend([&line[..end], format!(r#","version":{version}"#).as_bytes(), &line[end..]].concat())
                }
                _ => text.extend(line),
            }
        }
        part.text = text;
    }

    /// Reads the next line, unless it is read already. Returns `false` at the end of the input.
    fn read_line(&mut self) -> Result<bool, Failure> {
        if !self.next_line.is_empty() {
            return Ok(true);
        }
        let number = self.next_number;
        match self.input.take(TRANSFER_LINE_BYTES_MAX as u64 + 1).read_until(b'\n', &mut self.next_line) {
            Ok(0) => Ok(false),
            Ok(..=TRANSFER_LINE_BYTES_MAX) => {
                self.next_entity = entity_of(&self.next_line);
                Ok(true)
            }
            Ok(_) => Err(Exit::Refused.because(format_args!(
                "cannot import line {number}: it has more than {TRANSFER_LINE_BYTES_MAX} bytes; write each object on a line of its own"
            ))),
            Err(error) => Err(Exit::Usage.because(format_args!("cannot read line {number}: {error}"))),
        }
    }
}

/// Returns the entity that a line names. The node explains what is wrong with any other line.
fn entity_of(line: &[u8]) -> Option<Entity> {
    #[derive(Deserialize)]
    struct Line<'a> {
        #[serde(borrow)]
        r#type: Cow<'a, str>,
        #[serde(borrow)]
        id: Cow<'a, str>,
    }

    let text = str::from_utf8(line).ok()?.trim_start_matches('\u{feff}');
    let Line { r#type, id } = serde_json::from_str(text).ok()?;
    Some(XxHash3_128::oneshot_with_seed(XxHash3_64::oneshot(r#type.as_bytes()), id.as_bytes()))
}
