//! `casty backup --into` receives a backup, and verifies it before it gets its name.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, BufRead, Read, Write};
use std::num::NonZeroUsize;
use std::path::Path;
use std::time::Duration;

use casty::admin::{BackupFolder, ClusterBackup};
use indicatif::HumanBytes;
use ring::digest::{Context, SHA256};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tempfile::{NamedTempFile, TempDir};

use super::admin::Admin;
use super::progress::Progress;
use super::report::Backup;
use crate::output::{Exit, Failure, Text};

/// The longest line between the files of a backup.
const FRAME_LINE_BYTES: u64 = 1 << 20;

/// The prefix of a folder that still receives its files.
const UNFINISHED: &str = ".unfinished-";

/// Makes a backup, and stores it in a new folder of `into`.
pub(super) fn run(admin: &Admin, into: &Path, keep: Option<NonZeroUsize>, wait: Duration) -> Result<Exit, Failure> {
    let unwritable =
        |error| Exit::Usage.because(format_args!("cannot write the backup into `{}`: {error}", into.display()));
    fs::create_dir_all(into).map_err(unwritable)?;
    remove_abandoned(into, wait).map_err(unwritable)?;
    let unfinished = TempDir::with_prefix_in(UNFINISHED, into).map_err(unwritable)?;
    let progress = admin.progress();
    let mut answer = admin.download("download-backup", None, wait)?;
    let (backup, mut json) = await_backup(&mut answer, &progress)?;
    let folder = BackupFolder::new(into);
    // The name comes from the node, and must not lead out of the folder.
    let path = folder.path_of(&backup.name.0).ok_or_else(|| admin.strange("the backup has no valid name"))?;
    for name in ClusterBackup::FILES {
        receive(&mut answer, name, unfinished.path(), &progress, &unwritable)?;
    }
    progress.set("verifying the backup".to_owned());
    ClusterBackup::verify(unfinished.path()).map_err(|error| Exit::Refused.because(error))?;
    sync_folder(unfinished.path()).map_err(unwritable)?;
    if path.exists() {
        let path = path.display();
        return Err(Exit::Refused.because(format_args!(
            "cannot keep the copy: `{path}` exists; give `--into` a folder that no node writes to"
        )));
    }
    fs::rename(unfinished.path(), &path).and_then(|()| sync_folder(into)).map_err(unwritable)?;
    let mut removed = Vec::new();
    if let Some(keep) = keep {
        folder.remove_old_with(&path, keep, &mut |old| removed.push(old.display().to_string())).map_err(|error| {
            Exit::Refused
                .because(format_args!("the backup is in `{}`, but old ones cannot be removed: {error}", path.display()))
        })?;
    }
    drop(progress);
    let path = Text(path.display().to_string());
    json["path"] = json!(path.0);
    json["removed"] = json!(removed);
    let mut text = format!("{}\nIts copy is verified, and is in {path}.\n", backup.sentence());
    for old in removed {
        text += &format!("Removed the older backup {}.\n", Text(old));
    }
    admin.print(&json.to_string(), text)?;
    Ok(Exit::Ok)
}

/// Removes the folders of commands that were killed. One that is younger than `wait` may belong to a command that runs.
fn remove_abandoned(folder: &Path, wait: Duration) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let is_old =
            || entry.metadata().and_then(|it| it.modified()).is_ok_and(|at| at.elapsed().is_ok_and(|age| age > wait));
        if entry.file_name().to_string_lossy().starts_with(UNFINISHED) && is_old() {
            fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

fn cut_off(why: impl Display) -> Failure {
    Exit::Unknown.because(format_args!("cannot download the backup: {why}; no copy was kept, so try again"))
}

fn next_line<T: DeserializeOwned>(answer: &mut dyn BufRead) -> Result<T, Failure> {
    let mut line = Vec::new();
    answer.take(FRAME_LINE_BYTES).read_until(b'\n', &mut line).map_err(cut_off)?;
    serde_json::from_slice(&line).map_err(|_| cut_off("the answer has ended early"))
}

/// Follows the backup until it is complete, and returns it with its JSON.
fn await_backup(answer: &mut dyn BufRead, progress: &Progress) -> Result<(Backup, Value), Failure> {
    #[derive(Deserialize)]
    struct Line {
        backup: serde_json::Map<String, Value>,
    }

    loop {
        let json = Value::Object(next_line::<Line>(answer)?.backup);
        let backup = Backup::deserialize(&json).map_err(cut_off)?;
        match backup.state.0.as_str() {
            "done" => return Ok((backup, json)),
            "failed" => return Err(Exit::Refused.because(backup.sentence())),
            _ => progress.set(backup.sentence()),
        }
    }
}

/// Receives the file with this name, and compares its hash.
fn receive(
    answer: &mut dyn BufRead,
    name: &str,
    folder: &Path,
    progress: &Progress,
    unwritable: &dyn Fn(io::Error) -> Failure,
) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Head {
        file: String,
        bytes: u64,
    }

    #[derive(Deserialize)]
    struct Tail {
        sha256: String,
    }

    let head: Head = next_line(answer)?;
    if head.file != name {
        return Err(cut_off("the node has sent an unknown file; use the command of its release"));
    }
    // Only the owner can read such a file.
    let mut file = NamedTempFile::new_in(folder).map_err(unwritable)?;
    let mut hash = Context::new(&SHA256);
    let mut part = Vec::new();
    let mut received = 0;
    while received < head.bytes {
        part.clear();
        if answer.take((head.bytes - received).min(1 << 20)).read_to_end(&mut part).map_err(cut_off)? == 0 {
            return Err(cut_off("the answer has ended early"));
        }
        hash.update(&part);
        file.write_all(&part).map_err(unwritable)?;
        received += part.len() as u64;
        progress.set(format!("received {} of {}", HumanBytes(received), HumanBytes(head.bytes)));
    }
    let hex: String = hash.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
    if next_line::<Tail>(answer)?.sha256 != hex {
        return Err(cut_off(format_args!("{name} was changed on its way")));
    }
    file.as_file().sync_all().map_err(unwritable)?;
    file.persist(folder.join(name)).map(drop).map_err(|error| unwritable(error.error))
}

/// Makes the names in a folder durable. Windows cannot open a folder as a file.
fn sync_folder(folder: &Path) -> io::Result<()> {
    if cfg!(unix) { File::open(folder)?.sync_all() } else { Ok(()) }
}
