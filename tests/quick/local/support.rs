//! An actor that records its own events, and helpers to read them.

use std::future::Future;
use std::time::Duration;

use casty::prelude::*;
use tokio::sync::mpsc;

/// How long a test waits for an expected event. With tokio's paused clock, this wait takes no real time.
const DEADLINE: Duration = Duration::from_secs(60);

/// Records events as lines of text, in order.
#[derive(Clone)]
pub(crate) struct Diary(mpsc::UnboundedSender<String>);

/// Reads a [`Diary`].
pub(crate) struct Reader(mpsc::UnboundedReceiver<String>);

pub(crate) fn diary() -> (Diary, Reader) {
    let (sender, receiver) = mpsc::unbounded_channel();
    (Diary(sender), Reader(receiver))
}

impl Diary {
    pub(crate) fn note(&self, line: impl Into<String>) {
        // The reader may already be dropped, when the test has read all it needs.
        let _ = self.0.send(line.into());
    }
}

impl Reader {
    /// Returns the next line.
    pub(crate) async fn line(&mut self) -> String {
        soon(self.0.recv()).await.expect("all diaries were dropped")
    }

    /// Checks that these are the next lines.
    pub(crate) async fn expect(&mut self, lines: &[&str]) {
        for (at, expected) in lines.iter().enumerate() {
            assert_eq!(self.line().await, *expected, "line {at} of {lines:?}");
        }
    }

    /// Returns all lines that are recorded but not yet read.
    pub(crate) fn rest(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.0.try_recv().ok()).collect()
    }
}

/// An actor that performs simple commands and records its events.
pub(crate) struct Worker {
    pub(crate) name: &'static str,
    pub(crate) diary: Diary,
    pub(crate) directive: Directive,
    /// Whether `on_start` returns an error.
    pub(crate) fails_to_start: bool,
    handled: u64,
}

impl Worker {
    pub(crate) fn new(name: &'static str, diary: &Diary) -> Self {
        diary.note(format!("{name} made"));
        Self { name, diary: diary.clone(), directive: Directive::Restart, fails_to_start: false, handled: 0 }
    }

    fn note(&self, what: &str) {
        self.diary.note(format!("{} {what}", self.name));
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.note("dropped");
    }
}

#[actor(local)]
impl Worker {
    /// Records the number `n`, and returns how many calls came before.
    #[message]
    fn work(&mut self, n: u64) -> u64 {
        self.note(&format!("works {n}"));
        self.handled += 1;
        self.handled - 1
    }

    #[message]
    fn fail(&mut self) {
        std::panic::resume_unwind(Box::new(format!("{} was told to fail", self.name)));
    }

    /// Keeps the actor busy until the gate opens.
    #[message]
    async fn wait(&mut self, gate: tokio::sync::oneshot::Receiver<()>) {
        self.note("waits");
        let _ = gate.await;
    }

    fn on_start(&mut self) -> Result<(), BoxError> {
        self.note("starts");
        if self.fails_to_start { Err("it is lame".into()) } else { Ok(()) }
    }

    fn on_stop(&mut self) {
        self.note("stops");
    }

    fn on_error(&mut self, _failure: &Failure) -> Directive {
        self.directive
    }
}

/// Waits for the future, and panics if it does not complete within the deadline.
pub(crate) async fn soon<F: Future>(future: F) -> F::Output {
    tokio::time::timeout(DEADLINE, future).await.expect("the future did not complete within the deadline")
}
