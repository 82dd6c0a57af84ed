//! The trace of a run: a fingerprint of all events, and the most recent ones as text.

use std::collections::VecDeque;
use std::fmt;
use std::hash::Hasher;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use twox_hash::XxHash3_64;

use super::clock::SimClock;

/// How many lines the trace keeps.
const LINES_MAX: usize = 20_000;

/// The trace of one run. Two runs with the same seed have the same trace.
pub(super) struct Trace {
    clock: Arc<SimClock>,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    hash: XxHash3_64,
    events: u64,
    /// The node that is currently running.
    host: Option<usize>,
    lines: VecDeque<Line>,
    /// A path that differs between two runs of a seed.
    hidden: Option<String>,
    is_muted: bool,
}

/// One event of a run as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The simulated time since the start of the run.
    pub at: Duration,
    /// The node on which the event happened. `None` for events of the simulator, such as faults.
    pub node: Option<usize>,
    /// The description of the event.
    pub text: String,
}

/// Identifies a run by the number of its events and a hash (XXH3, 64 bits) over all events in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    /// The number of events. Each delivery of bytes, each fault and each log line is one.
    pub events: u64,
    /// The hash of the events.
    pub hash: u64,
}

impl Trace {
    pub(super) fn new(clock: Arc<SimClock>) -> Self {
        Self { clock, inner: Mutex::default() }
    }

    /// Sets the node that is currently running.
    pub(super) fn enter(&self, host: Option<usize>) {
        self.inner.lock().host = host;
    }

    /// Replaces this path of a temporary folder by a fixed word in all further lines.
    pub(super) fn hide(&self, folder: String) {
        self.inner.lock().hidden = Some(folder);
    }

    /// Runs `work`, and drops the lines that it logs.
    pub(super) fn muted(&self, work: impl FnOnce()) {
        self.inner.lock().is_muted = true;
        work();
        self.inner.lock().is_muted = false;
    }

    /// Adds an event to the fingerprint, without a line of text.
    pub(super) fn event(&self, parts: &[&[u8]]) {
        self.inner.lock().absorb(self.clock.now(), parts);
    }

    /// Adds an event to the fingerprint and a line to the trace.
    pub(super) fn record(&self, mut text: String) {
        let (at, mut inner) = (self.clock.now(), self.inner.lock());
        if inner.is_muted {
            return;
        }
        if let Some(folder) = &inner.hidden {
            text = text.replace(folder, "temporary");
        }
        inner.absorb(at, &[text.as_bytes()]);
        let node = inner.host;
        if inner.lines.len() >= LINES_MAX {
            inner.lines.pop_front();
        }
        inner.lines.push_back(Line { at, node, text });
    }

    /// Returns the fingerprint of all events up to now.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        let inner = self.inner.lock();
        Fingerprint { events: inner.events, hash: inner.hash.finish() }
    }

    /// Returns the most recent lines.
    pub(super) fn lines(&self) -> Vec<Line> {
        self.inner.lock().lines.iter().cloned().collect()
    }
}

impl Inner {
    fn absorb(&mut self, at: Duration, parts: &[&[u8]]) {
        self.events += 1;
        let host = self.host.map_or(0, |host| host as u64 + 1);
        self.hash.write(&(at.as_micros() as u64).to_le_bytes());
        self.hash.write(&host.to_le_bytes());
        for part in parts {
            self.hash.write(&(part.len() as u64).to_le_bytes());
            self.hash.write(part);
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:>8.3} s  ", self.at.as_secs_f64())?;
        match self.node {
            Some(node) => write!(f, "node-{node}  {}", self.text),
            None => write!(f, "------  {}", self.text),
        }
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} events, {:016x}", self.events, self.hash)
    }
}
