//! `casty export` writes entities as JSON lines.

use std::fs;
use std::io::{self, BufRead, BufWriter, ErrorKind, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use casty::archive::{At, Point};
use clap::Args;
use indicatif::HumanBytes;
use serde::Deserialize;
use serde_json::value::RawValue;
use tempfile::NamedTempFile;

use super::admin::{Access, Admin, exit_of};
use super::names;
use super::parts::TRANSFER_LINE_BYTES_MAX;
use crate::output::{self, Exit, Failure, Text, count, count_of, note};
use crate::times;

#[derive(Args, Clone, Debug)]
#[command(override_usage = "casty export [OPTIONS] <TYPE[/ID]> [ID]
       casty export [OPTIONS] --all")]
pub(crate) struct Options {
    /// An entity type, or one entity such as account/ann
    #[arg(value_name = "TYPE[/ID]", required_unless_present = "all")]
    name: Option<String>,
    /// The entity's id, as a separate argument
    #[arg(allow_negative_numbers = true)]
    id: Option<String>,
    /// Export every type whose state the program exposes
    #[arg(long, conflicts_with = "name")]
    all: bool,
    /// Read this backup from the node's `http.backup_dir`, to export a consistent snapshot
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// Read the archive at this time or restore point
    #[arg(long, value_name = "TIME|POINT", value_parser = times::point, conflicts_with = "backup")]
    at: Option<At>,
    /// Write to this file instead of stdout. Until the export is complete, the lines are in FILE.incomplete
    #[arg(long, visible_alias = "into", short, value_name = "FILE", value_parser = crate::place::file_or_stdout())]
    out: Option<PathBuf>,
    /// How long the export may take
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = times::duration)]
    wait: Duration,
    #[command(flatten)]
    access: Access,
}

/// The last line of the node's answer.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Last {
    End(Box<RawValue>),
    Error { status: u16, detail: Text },
}

#[derive(Deserialize)]
struct Summary {
    entities: u64,
    entries: u64,
    failed: u64,
    errors: Vec<Text>,
    changed: u64,
    changed_entities: Vec<Text>,
    left_out: Vec<Text>,
    point: Option<Point>,
}

pub(super) fn run(options: &Options) -> Result<Exit, Failure> {
    let admin = options.access.admin()?;
    let out = options.out.as_deref().filter(|path| path.as_os_str() != "-");
    let mut file = out.map(create_beside).transpose()?;
    let mut answer = start(&admin, options)?;
    let end = match &mut file {
        Some(file) => copy(&admin, &mut answer, file.as_file_mut(), false)?,
        None => copy(&admin, &mut answer, &mut io::stdout().lock(), io::stdout().is_terminal())?,
    };
    // The reader of stdout has had enough.
    let Some(end) = end else { return Ok(Exit::Ok) };
    let summary: Summary = serde_json::from_str(end.get()).map_err(|error| admin.strange(error))?;
    let entities = count_of(summary.entities, "entity", "entities");
    let point = summary.point.map(|point| format!(", at the point {point}")).unwrap_or_default();
    let text = format!("Exported {entities} and {} of maps{point}.", count_of(summary.entries, "entry", "entries"));
    if let Some((file, path)) = file.zip(out) {
        file.as_file().sync_all().map_err(unwritable)?;
        if summary.failed == 0 {
            file.persist(path).map_err(|error| unwritable(error.error))?;
        } else {
            // The file may have an earlier export, which is better than this one.
            let (_, kept) = file.keep().map_err(|error| unwritable(error.error))?;
            note(format_args!("the lines are in `{}`", Text(kept.display().to_string())));
        }
        admin.print(end.get(), text + "\n")?;
    } else {
        note(text);
    }
    warn(&summary);
    Ok(if summary.failed == 0 { Exit::Ok } else { Exit::Refused })
}

/// Requests the export, and returns the node's answer.
fn start(admin: &Admin, options: &Options) -> Result<impl BufRead + use<>, Failure> {
    let at = options.at.map(String::from);
    let request = |entity_type: Option<&str>, id: Option<&str>| {
        let arguments =
            [("type", entity_type), ("id", id), ("backup", options.backup.as_deref()), ("at", at.as_deref())];
        let query: Vec<_> = arguments.into_iter().filter_map(|(key, value)| Some((key, value?))).collect();
        admin.with_progress(|| admin.download("export", Some(&query), options.wait))
    };

    // The name is tried as a type first, because a token that may only export cannot look up the types.
    let failure = match request(options.name.as_deref(), options.id.as_deref()) {
        Err(failure) if failure.exit == Exit::Refused && options.id.is_none() => failure,
        result => return result,
    };
    match names::split(admin, options.name.as_deref().unwrap_or_default(), None) {
        Ok((entity_type, Some(id))) => request(Some(entity_type), Some(id)),
        Ok((_, None)) => Err(failure),
        Err(lookup) => Err(Failure { exit: failure.exit, text: format!("{}\n{}", failure.text, lookup.text) }),
    }
}

/// Creates a file that only its owner can read, and that can take the place of `path`.
fn create_beside(path: &Path) -> Result<NamedTempFile, Failure> {
    if path.exists() && !path.is_file() {
        return Err(
            Exit::Usage.because(format_args!("cannot write `{}`: it is no plain file; use stdout", path.display()))
        );
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(".incomplete");
    // An earlier export may have left it. If it cannot be removed, the next step says why.
    drop(fs::remove_file(folder.join(&name)));
    tempfile::Builder::new().prefix(&name).rand_bytes(0).tempfile_in(folder).map_err(unwritable)
}

fn unwritable(error: io::Error) -> Failure {
    Exit::Usage.because(format_args!("cannot write the export: {error}"))
}

/// Copies the lines of entities, and returns the summary. Returns `None` if `out` is a pipe that was closed.
fn copy(
    admin: &Admin,
    answer: &mut dyn BufRead,
    out: &mut dyn Write,
    is_terminal: bool,
) -> Result<Option<Box<RawValue>>, Failure> {
    let cut_off = |why: &dyn std::fmt::Display| {
        Exit::Unknown
            .because(format_args!("cannot finish the export: {why}; the lines so far are incomplete, so export again"))
    };
    let closed =
        |error: io::Error| if error.kind() == ErrorKind::BrokenPipe { Ok(None) } else { Err(unwritable(error)) };
    let progress = admin.progress();
    let mut out = BufWriter::with_capacity(256 << 10, out);
    let mut line = Vec::new();
    // A long line is copied in pieces.
    let mut is_continued = false;
    let mut lines = 0;
    let mut bytes = 0;
    loop {
        line.clear();
        answer.take(TRANSFER_LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).map_err(|error| cut_off(&error))?;
        let is_end = line.last() == Some(&b'\n');
        if !is_end && line.len() < TRANSFER_LINE_BYTES_MAX {
            return Err(cut_off(&"the node has stopped"));
        }
        if !is_continued && !line.starts_with(br#"{"type":"#) {
            break;
        }
        let written = match is_terminal {
            true if !is_end => return Err(Exit::Usage.because("cannot show a line that is this long; use `--out`")),
            true => writeln!(out, "{}", output::json(&String::from_utf8_lossy(&line), false)),
            false => out.write_all(&line),
        };
        is_continued = !is_end;
        if let Err(error) = written {
            return closed(error);
        }
        lines += u64::from(is_end);
        bytes += line.len() as u64;
        if lines % 256 == 1 {
            progress.set(format!("exported {}, {}", count(lines, "line"), HumanBytes(bytes)));
        }
    }
    if let Err(error) = out.flush() {
        return closed(error);
    }
    match serde_json::from_slice(&line).map_err(|error| admin.strange(error))? {
        Last::End(summary) => Ok(Some(summary)),
        Last::Error { status, detail } => Err(exit_of(status).because(detail)),
    }
}

fn warn(Summary { failed, errors, changed, changed_entities, left_out, .. }: &Summary) {
    let joined = |names: &[Text]| names.iter().map(Text::to_string).collect::<Vec<_>>().join(", ");
    if !left_out.is_empty() {
        note(format_args!(
            "warning: the export lacks these types, which are in a database or whose values the program does not show: {}",
            joined(left_out)
        ));
    }
    if *changed > 0 {
        note(format_args!(
            "warning: the maps of {} have changed while they were read, such as {}, so an import may refuse them; use `--backup` for one moment",
            count_of(*changed, "entity", "entities"),
            joined(changed_entities)
        ));
    }
    errors.iter().for_each(note);
    if *failed > 0 {
        note(format_args!("the export lacks {}, or parts of them", count_of(*failed, "entity", "entities")));
    }
}
