//! `casty put-back --at` gives entities their values from a point of the archive.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::time::Duration;

use casty::archive::{At, Point};
use casty::monitor::{Before, EntityDiff};
use clap::{ArgGroup, Args};
use serde::Deserialize;
use serde_json::{Value, json};

use super::admin::{Access, Admin};
use super::names::EntityName;
use super::{diff, input, repair};
use crate::output::{self, Exit, Failure, Text, confirm, count, count_of, need_terminal, note, print};
use crate::times;

#[derive(Args, Clone, Debug)]
#[command(group = ArgGroup::new("entities"), group = ArgGroup::new("source").required(true))]
#[command(override_usage = "casty put-back [OPTIONS] <TYPE[/ID]> [ID] <--at <TIME|POINT>|--backup <NAME>>
       casty put-back [OPTIONS] <TYPE> <--ids <FILE>|--all> --at <TIME|POINT>")]
pub(crate) struct Options {
    /// The entity, such as account/ann, or its type if an id, `--ids` or `--all` follows
    #[arg(value_name = "TYPE[/ID]")]
    name: String,
    /// The entity's id, as a separate argument
    #[arg(allow_negative_numbers = true, group = "entities")]
    id: Option<String>,
    /// A file with an id on each line, such as the output of `casty archive written`, or `-` for stdin
    #[arg(long, value_name = "FILE", group = "entities", conflicts_with = "backup")]
    ids: Option<PathBuf>,
    /// Restore all entities of the type
    #[arg(long, group = "entities", conflicts_with = "backup")]
    all: bool,
    /// Read the archive at this time or restore point
    #[arg(long, value_name = "TIME|POINT", value_parser = times::point, group = "source")]
    at: Option<At>,
    /// Read this backup from the node's `http.backup_dir`
    #[arg(long, value_name = "NAME", group = "source")]
    backup: Option<String>,
    /// Only show the values that would change
    #[arg(long)]
    dry_run: bool,
    /// Skip the confirmation prompt. Required without a terminal
    #[arg(long, short)]
    yes: bool,
    /// With `--at`, how long to wait for the result
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = times::duration)]
    wait: Duration,
    #[command(flatten)]
    access: Access,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Line {
    Point(Point),
    Change { diff: EntityDiff, writes: Option<u64> },
    Absent(Text),
    Undo(Point),
    Skipped { id: Text, is_partial: bool },
    Newer {},
    End { found: u64, changed: u64 },
}

/// The sum of the lines that the node has sent so far.
#[derive(Default)]
struct Told {
    point: Option<Point>,
    undo: Option<Point>,
    /// The deleted entities that return.
    returning: BTreeSet<String>,
    absent: u64,
    skipped: u64,
    changed: u64,
}

pub(super) fn run(options: &Options) -> Result<Exit, Failure> {
    let Options { name, id, backup, dry_run, yes, access, .. } = options;
    let admin = access.admin()?;
    // With `--ids` or `--all`, the name is never split, so that `account/ann --all` cannot reach all accounts.
    let (entity_type, ids) = if let Some(file) = &options.ids {
        (name.clone(), read_ids(file)?)
    } else if options.all {
        (name.clone(), Vec::new())
    } else if id.is_none() && !name.contains('/') {
        return Err(Exit::Usage
            .because("cannot tell which entities are meant; give `TYPE/ID`, or add an id, `--ids` or `--all`"));
    } else {
        let entity = EntityName::resolve(&admin, name, id.as_deref())?;
        if let Some(backup) = backup {
            return repair::put_back(&admin, &entity, backup, *dry_run, *yes);
        }
        (entity.entity_type, vec![entity.id])
    };

    let mut at = options.at.ok_or_else(|| Exit::Usage.because("cannot read the archive without a time; add `--at`"))?;
    let ids: String = ids.iter().map(|id| format!("{}\n", json!(id))).collect();
    if !dry_run && !yes {
        need_terminal()?;
        let checked = options.ask(&admin, &entity_type, at, &ids, true)?;
        if checked.changed == 0 {
            return Ok(Exit::Ok);
        }
        confirm("All later changes of these entities will be undone, also the good ones. Put them back?")?;
        // A time may mean a later point by now.
        at = checked.point.map_or(at, At::from);
    }
    options.ask(&admin, &entity_type, at, &ids, *dry_run).map(|_| Exit::Ok)
}

impl Options {
    /// Makes one request, and prints its answer.
    fn ask(&self, admin: &Admin, entity_type: &str, at: At, ids: &str, is_dry: bool) -> Result<Told, Failure> {
        let query = [
            ("type", entity_type),
            ("at", &at.to_string()),
            ("all", &self.all.to_string()),
            ("dry_run", &is_dry.to_string()),
        ];
        let _progress = admin.progress();
        let mut answer = admin.exchange("archive/put-back", &query, ids, self.wait)?;
        let mut told = Told::default();
        loop {
            let line = admin.next_line(&mut answer).inspect_err(|_| {
                if told.undo.is_some() {
                    note("some of the entities may be put back already");
                }
            })?;
            let text = told.take(&line.value, &Text(entity_type.to_owned()), is_dry);
            // A reader of stdout that has had enough must not end the change.
            print(if admin.prints_json { output::json(&line.json, false) + "\n" } else { text })?;
            match line.value {
                Line::End { found: 0, .. } => {
                    let hint = if self.ids.is_some() {
                        "; write one id on each line, and a tab before further columns"
                    } else {
                        ""
                    };
                    return Err(Exit::Refused.because(format_args!("the point has none of these entities{hint}")));
                }
                Line::End { .. } if told.skipped > 0 => {
                    let skipped = count_of(told.skipped, "entity", "entities");
                    return Err(Exit::Refused.because(format_args!(
                        "cannot put back {skipped}: the undo would lack the newest writes; repeat the command for the skipped ids, and stop their callers if it fails again"
                    )));
                }
                Line::End { .. } => return Ok(told),
                _ => {}
            }
        }
    }
}

impl Told {
    /// Returns the text for a line of the answer.
    fn take(&mut self, line: &Line, name: &Text, is_dry: bool) -> String {
        match line {
            Line::Point(point) => {
                self.point = Some(*point);
                format!("The values are those of the point {point}.\n")
            }
            Line::Change { diff, writes } => {
                let returns = diff.before == Before::Missing;
                if returns { self.returning.insert(diff.id.clone()); }
                let writes =
                    writes.map_or_else(|| "its later writes".to_owned(), |writes| count(writes, "later write"));
                format!(
                    "{}  undoes {writes}{}\n",
                    diff::describe(diff),
                    if returns { "; it was DELETED, and returns" } else { "" }
                )
            }
            Line::Absent(id) => {
                self.absent += 1;
                format!("{name} {id} is not in the point, and stays as it is\n")
            }
            Line::Undo(point) => {
                self.undo = Some(*point);
                let deletes = if self.returning.is_empty() { "" } else { ", and delete those that return" };
                format!("To undo this, put the same entities back with `--at {}`{deletes}.\n", point.id)
            }
            Line::Newer {} => "A newer program has stored some of these entities, and the fields that it has added KEEP their values. \
                               To put those back too, deploy a corrected version first.\n".to_owned(),
            Line::Skipped { id, is_partial } => {
                self.skipped += 1;
                self.returning.remove(&id.0);
                let result = if *is_partial { "its maps are INCOMPLETE" } else { "stays as it is" };
                format!("{name} {id} is SKIPPED: it was written meanwhile, and {result}\n")
            }
            Line::End { found, changed } => {
                self.changed = *changed;
                let (verb, last) = if is_dry { ("Would put back", "Nothing was changed.\n") } else { ("Put back", "") };
                let returning = self.returning.len();
                let absent = self.absent;
                format!(
                    "{verb} {} (deleted since: {returning}). Equal already: {}. Not in the point: {absent}.\nReminders, posts and flows are not put back.\n{last}",
                    count_of(*changed, "entity", "entities"),
                    found.saturating_sub(*changed).saturating_sub(self.skipped)
                )
            }
        }
    }
}

/// Returns an id as the first column of a line: as it is, or as a JSON string.
pub(super) fn written_id(id: &str) -> String {
    let is_plain = !id.is_empty() && id.chars().all(|it| it.is_alphanumeric() || "-_.:/@+=".contains(it));
    if is_plain { id.to_owned() } else { output::json(&json!(id).to_string(), false) }
}

fn read_ids(file: &Path) -> Result<Vec<String>, Failure> {
    let ids = if file.as_os_str() == "-" {
        ids_in(io::stdin().lock())
    } else {
        File::open(file).and_then(|it| ids_in(BufReader::new(it)))
    };
    ids.map_err(|error| Exit::Usage.because(format_args!("cannot read the ids: {error}")))
}

fn ids_in(file: impl BufRead) -> io::Result<Vec<String>> {
    let text = io::read_to_string(input::decoded(file)?)?.replace("\r\n", "\n");
    let mut ids = Vec::new();
    for (number, line) in (1..).zip(text.split(['\n', '\r'])) {
        let line = line.trim_start_matches('\u{feff}').trim_start_matches(' ').trim_end();
        if line.starts_with('\t') {
            return Err(io::Error::other(format!("line {number} has no id before its first tab")));
        } else if line.starts_with(['"', '{']) {
            let mut values = serde_json::Deserializer::from_str(line).into_iter();
            let value: Option<Value> = values.next().and_then(Result::ok);
            let id = value.as_ref().and_then(|value| value.get("id").unwrap_or(value).as_str());
            let id = id.ok_or_else(|| io::Error::other(format!("line {number} is no JSON string, and has no `id`")))?;
            let rest = line[values.byte_offset()..].trim_start_matches(' ');
            if !rest.is_empty() && !rest.starts_with('\t') {
                let why = format!(
                    "line {number} has more than an id; write one id on each line, and a tab before further columns"
                );
                return Err(io::Error::other(why));
            }
            ids.push(id.to_owned());
        } else if !line.is_empty() {
            ids.push(line.split('\t').next().unwrap_or(line).trim_end().to_owned());
        }
    }
    if ids.is_empty() { Err(io::Error::other("the file has none")) } else { Ok(ids) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_of_a_list_reads_back() {
        let ids = ["ann", "", " a\tb ", "\"", "{", "a\nb", "\u{feff}é\u{1b}"];
        let list: String = ids.iter().map(|id| format!("{}\t3\tdeleted\r\n\n", written_id(id))).collect();
        assert_eq!(ids_in(format!("\u{feff}{list}").as_bytes()).unwrap(), ids);
        assert_eq!(ids_in(&b"{\"id\":\"ann\",\"writes\":3}\nmy shop"[..]).unwrap(), ["ann", "my shop"]);
        for several in [r#""ann","bob""#, r#""ann" "bob""#, r#"{"id":"ann"},{"id":"bob"}"#] {
            assert!(ids_in(several.as_bytes()).unwrap_err().to_string().contains("more than an id"), "{several}");
        }
        assert!(ids_in(&b"ann\n\t2\tdeleted"[..]).is_err());
        assert!(ids_in(&b"\n"[..]).is_err() && ids_in(&b"\"ann"[..]).is_err());
    }
}
