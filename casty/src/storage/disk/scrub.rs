//! Checks all rows in the background, after a start that follows a crash.
//!
//! Reads find the same damage, but only in the rows that somebody asks for. By then, the other replicas may be damaged too.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use redb::ReadTransaction;

use super::StoreError;
use super::cursor::out_of_place;
use super::file::StoreFile;
use super::rows::{self, ROWS, RowAddress};
use crate::base::line;

/// The size of the rows that one step checks. Each step has its own transaction, because redb reuses no page during one.
const STEP_BYTES: usize = 1 << 20;

/// The shortest pause after a step. So the check reads less than 16 MiB a second.
const STEP_PAUSE_MIN: Duration = Duration::from_millis(63);

/// A pause is at least this many times as long as its step, so a slow or busy disk is left to the calls.
const PAUSE_FACTOR: u32 = 4;

/// The thread of a check.
pub(super) struct Scrub {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl Scrub {
    /// Starts the check. It calls `fail` if the file is damaged or cannot be read.
    pub(super) fn start(file: Arc<StoreFile>, fail: impl FnOnce(StoreError) + Send + 'static) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let run = move || match check_all(&file, &stopped) {
            Err(why) if !why.has_earlier_cause() => fail(why),
            // A write has failed, and fails the store with its own error.
            Err(_) | Ok(()) => {}
        };
        Ok(Self { stop, thread: thread::Builder::new().name("casty-scrub".to_owned()).spawn(run)? })
    }

    /// Ends the check after its present step, and waits until it has released the file.
    pub(super) fn stop(self) {
        drop(self.stop);
        // The thread does not panic, because panics of redb are caught.
        let _ = self.thread.join();
    }

    /// Waits until the check has ended by itself.
    #[cfg(test)]
    pub(super) fn finish(self) {
        self.thread.join().unwrap();
    }
}

fn check_all(file: &StoreFile, stopped: &mpsc::Receiver<()>) -> Result<(), StoreError> {
    let mut after = None;
    loop {
        let began = Instant::now();
        after = file.read(|read| check_step(read, after.as_ref()))?;
        if after.is_none() {
            tracing::info!(file = %line(&file.path().display()), "checked all rows after the crash, and found no damage");
            return Ok(());
        }

        let pause = STEP_PAUSE_MIN.max(PAUSE_FACTOR * began.elapsed());
        if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
            return Ok(());
        }
    }
}

/// Checks the rows after an address. Returns the last of them, if more may follow.
fn check_step(read: &ReadTransaction, after: Option<&RowAddress>) -> Result<Option<RowAddress>, redb::Error> {
    // This verifies the order, and the checksums, which cover the keys too.
    let mut found = rows::of_all_groups(read, after, STEP_BYTES)?;

    let view = read.open_table(ROWS)?;
    for ((generation, key), value) in &found {
        if rows::get(&view, *generation, key)? != *value {
            return Err(out_of_place(generation.key(key)).into());
        }
    }

    // Only the last step finds less than it has asked for.
    if found.iter().map(rows::size_of_row).sum::<usize>() < STEP_BYTES {
        return Ok(None);
    }
    Ok(found.pop().map(|(last, _)| last))
}
