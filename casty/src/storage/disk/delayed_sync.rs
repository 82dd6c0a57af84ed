//! Syncs a file some time after it was written.

use std::fs::File;
use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

/// Syncs a file with a delay, on a thread of its own.
#[derive(Debug)]
pub(super) struct DelayedSync {
    file: File,
    due: Mutex<Due>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Due {
    written: bool,
    ended: bool,
    /// The error of a failed sync. The operating system may have dropped the unwritten data, and a later sync would not report it.
    failed: Option<io::Error>,
}

impl DelayedSync {
    pub(super) fn start(file: File, period: Duration) -> io::Result<Arc<Self>> {
        let delayed = Arc::new(Self { file, due: Mutex::default(), changed: Condvar::new() });
        let syncing = delayed.clone();
        thread::Builder::new().name("casty-sync".to_owned()).spawn(move || syncing.run(period))?;
        Ok(delayed)
    }

    fn run(&self, period: Duration) {
        loop {
            let mut due = self.due.lock();
            self.changed.wait_while(&mut due, |due| !due.written && !due.ended);
            if !due.ended {
                self.changed.wait_while_for(&mut due, |due| !due.ended, period);
            }
            if due.ended {
                return;
            }
            due.written = false;
            drop(due);
            if let Err(error) = self.file.sync_data() {
                self.due.lock().failed = Some(error);
                return;
            }
        }
    }

    /// Requests a sync of the latest writes. Returns an error if an earlier sync has failed.
    pub(super) fn request(&self) -> io::Result<()> {
        self.check()?;
        self.due.lock().written = true;
        self.changed.notify_one();
        Ok(())
    }

    /// Returns an error if a sync has failed.
    pub(super) fn check(&self) -> io::Result<()> {
        match &self.due.lock().failed {
            Some(error) => Err(io::Error::new(error.kind(), format!("an earlier sync has failed: {error}"))),
            None => Ok(()),
        }
    }

    /// Ends the thread.
    pub(super) fn end(&self) {
        self.due.lock().ended = true;
        self.changed.notify_one();
    }
}
