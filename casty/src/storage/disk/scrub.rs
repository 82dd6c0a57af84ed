//! Checks all known pages in the background, after each start and then daily.
//!
//! Reads find the same damage, but only in the pages that somebody asks for. By then, the other replicas may be damaged too. What the scrub
//! finds does not fail the store, because no read passes a bad page.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use super::checked::CheckedFile;
use super::file::StoreFile;
use super::meters::Meters;
use crate::base::line;

/// The time between two scrubs.
const SCRUB_PERIOD: Duration = Duration::from_secs(24 * 3_600);

/// The same while the file counts as damaged, so that a false alarm ends soon.
const DAMAGED_SCRUB_PERIOD: Duration = Duration::from_secs(60);

/// The size of the pages that one step checks.
const STEP_BYTES: usize = 1 << 20;

/// The shortest pause after a step. So the check reads less than 16 MiB a second.
const STEP_PAUSE_MIN: Duration = Duration::from_millis(63);

/// A pause is at least this many times as long as its step, so a slow or busy disk is left to the calls.
const PAUSE_FACTOR: u32 = 4;

/// The scrubs of one store. Between two steps, they do not keep its file open.
pub(super) struct Scrub {
    file: Weak<StoreFile>,
    meters: Arc<Meters>,
    has_store_failed: Box<dyn Fn() -> bool + Send>,
    /// The file of the scrub that is under way. A rewrite replaces it.
    pages: Weak<CheckedFile>,
    /// How often damage had been reported when that scrub started.
    reports: u64,
    has_logged_damage: bool,
}

/// The state of a scrub after a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScrubProgress {
    UnderWay,
    Sound,
    Damaged,
    /// The store has failed or is closed.
    Stopped,
}

impl ScrubProgress {
    /// Returns the time until the next step, if there is one.
    fn pause(self, step_took: Duration, period: Duration) -> Option<Duration> {
        match self {
            Self::UnderWay => Some(STEP_PAUSE_MIN.max(PAUSE_FACTOR * step_took)),
            Self::Sound => Some(period),
            Self::Damaged => Some(period.min(DAMAGED_SCRUB_PERIOD)),
            Self::Stopped => None,
        }
    }
}

impl Scrub {
    pub(super) fn new(
        file: &Arc<StoreFile>,
        meters: Arc<Meters>,
        has_store_failed: Box<dyn Fn() -> bool + Send>,
    ) -> Self {
        let file = Arc::downgrade(file);
        Self { file, meters, has_store_failed, pages: Weak::new(), reports: 0, has_logged_damage: false }
    }

    /// Checks the next pages. A scrub ends at its first bad page, and the next step starts another.
    pub(super) fn step(&mut self) -> ScrubProgress {
        let Some(file) = self.file.upgrade() else { return ScrubProgress::Stopped };
        let database = file.database();
        let pages = &database.pages;
        if (self.has_store_failed)() || pages.failure().is_some() {
            return ScrubProgress::Stopped;
        }

        if self.pages.as_ptr() != Arc::as_ptr(pages) {
            self.pages = Arc::downgrade(pages);
            self.reports = file.damage.reports();
            pages.start_scrub();
        }
        let result = pages.scrub(STEP_BYTES);
        if result == Ok(true) {
            return ScrubProgress::UnderWay;
        }

        self.pages = Weak::new();
        let Err(why) = result else { return self.finish(&file) };
        pages.report(&why);
        if !std::mem::replace(&mut self.has_logged_damage, true) {
            tracing::error!(
                target: "casty::storage::disk::scrub",
                file = %line(&file.path().display()),
                why = %line(&why),
                "the data file is damaged; the node continues until it needs the damaged part"
            );
        }
        ScrubProgress::Damaged
    }

    /// Ends a scrub that has found nothing.
    fn finish(&mut self, file: &StoreFile) -> ScrubProgress {
        let path = file.path().display();
        match file.damage.clear(self.reports) {
            Ok(true) => {
                tracing::warn!(
                    target: "casty::storage::disk::scrub",
                    file = %line(&path),
                    "the data file no longer counts as damaged, because all its pages are sound"
                )
            }
            Ok(false) => {
                tracing::debug!(
                    target: "casty::storage::disk::scrub",
                    file = %line(&path),
                    "checked all pages of the data file, and found no damage"
                )
            }
            Err(error) => {
                tracing::warn!(
                    target: "casty::storage::disk::scrub",
                    file = %line(&path),
                    error = %line(&error),
                    "cannot remove the note that the data file is damaged, although all its pages are sound"
                );
            }
        }
        if file.damage.why().is_some() {
            return ScrubProgress::Damaged;
        }

        self.has_logged_damage = false;
        self.meters.scrubbed();
        ScrubProgress::Sound
    }

    /// Runs the scrubs on the caller's clock, with `period` between them.
    #[cfg(feature = "testkit")]
    pub(super) async fn simulate(mut self, period: Duration) {
        // The real duration of a step is not part of the simulation.
        while let Some(pause) = self.step().pause(Duration::ZERO, period) {
            tokio::time::sleep(pause).await;
        }
    }
}

/// The thread that runs the scrubs of a store.
pub(super) struct ScrubThread {
    stop: mpsc::Sender<()>,
    thread: JoinHandle<()>,
}

impl ScrubThread {
    pub(super) fn start(mut scrub: Scrub) -> io::Result<Self> {
        let (stop, stopped) = mpsc::channel();
        let run = move || {
            loop {
                let started = Instant::now();
                let progress = scrub.step();
                let Some(pause) = progress.pause(started.elapsed(), SCRUB_PERIOD) else { return };
                if stopped.recv_timeout(pause) != Err(RecvTimeoutError::Timeout) {
                    return;
                }
            }
        };
        Ok(Self { stop, thread: thread::Builder::new().name("casty-scrub".to_owned()).spawn(run)? })
    }

    /// Ends the scrub after its present step, and waits until it has released the file.
    pub(super) fn stop(self) {
        drop(self.stop);
        // The thread does not panic, because it does not call redb.
        let _ = self.thread.join();
    }
}
