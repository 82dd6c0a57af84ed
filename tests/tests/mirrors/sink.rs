//! A sink whose faults a test chooses.

use std::ops::Range;
use std::sync::Arc;

use casty::mirror::{Batch, Position, Row, Sink, SinkError, SinkFuture, Source};
use casty::testkit::MemorySink;
use casty_tests::cluster::DEADLINE;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::timeout;

#[derive(Clone, Default)]
pub(crate) struct Scripted {
    pub(crate) rows: MemorySink,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    is_down: bool,
    refuses: Option<fn(&Row) -> bool>,
    /// Runs before each write.
    before: Option<Before>,
    catcher: Option<oneshot::Sender<Caught>>,
    written: Vec<Batch>,
}

type Before = Box<dyn Fn(&Batch) -> SinkFuture<'static, ()> + Send>;

/// A write that waits for the test. If this is dropped, it fails without an effect.
pub(crate) struct Caught {
    pub(crate) batch: Batch,
    pass: oneshot::Sender<()>,
}

impl Caught {
    pub(crate) fn pass(self) {
        self.pass.send(()).unwrap();
    }

    /// Fails the write, and returns its batch, which the test may apply later.
    pub(crate) fn fail(self) -> Batch {
        self.batch
    }
}

impl Scripted {
    pub(crate) fn set_down(&self, is_down: bool) {
        self.script.lock().is_down = is_down;
    }

    pub(crate) fn refuse(&self, refuses: fn(&Row) -> bool) {
        self.script.lock().refuses = Some(refuses);
    }

    pub(crate) fn before_write<F: Future<Output = Result<(), SinkError>> + Send + 'static>(
        &self,
        before: impl Fn(&Batch) -> F + Send + 'static,
    ) {
        self.script.lock().before = Some(Box::new(move |batch| Box::pin(before(batch))));
    }

    /// Catches the next write that begins after this call.
    pub(crate) fn catch(&self) -> impl Future<Output = Caught> + use<> {
        let (catcher, caught) = oneshot::channel();
        self.script.lock().catcher = Some(catcher);
        async { timeout(DEADLINE, caught).await.expect("no batch arrives").unwrap() }
    }

    /// Returns the batches that were written since the last call.
    pub(crate) fn take_written(&self) -> Vec<Batch> {
        std::mem::take(&mut self.script.lock().written)
    }

    pub(crate) fn cents(&self, id: &str) -> Option<i64> {
        self.rows.fields("account", id)?["cents"].as_i64()
    }

    fn check_up(&self) -> Result<(), SinkError> {
        if self.script.lock().is_down { Err(SinkError::unavailable("it is down")) } else { Ok(()) }
    }
}

impl Sink for Scripted {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        Box::pin(async move {
            self.check_up()?;
            let before = self.script.lock().before.as_ref().map(|before| before(batch));
            if let Some(before) = before {
                before.await?;
            }
            let catcher = self.script.lock().catcher.take();
            if let Some(catcher) = catcher {
                let (pass, passed) = oneshot::channel();
                assert!(catcher.send(Caught { batch: batch.clone(), pass }).is_ok());
                passed.await.map_err(SinkError::unavailable)?;
            }
            let refuses = self.script.lock().refuses;
            if let Some(row) = refuses.and_then(|refuses| batch.rows().iter().position(refuses)) {
                return Err(SinkError::refused(row, "a constraint\nfails"));
            }
            self.rows.write(batch).await?;
            self.script.lock().written.push(batch.clone());
            Ok(())
        })
    }

    fn positions<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        Box::pin(async move {
            self.check_up()?;
            self.rows.positions(source, parts).await
        })
    }

    fn reset<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        self.rows.reset(source, parts)
    }
}

/// A sink without positions, which keeps its batches.
#[derive(Clone, Default)]
pub(crate) struct Unchecked(pub(crate) Arc<Mutex<Vec<Batch>>>);

impl Sink for Unchecked {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        self.0.lock().push(batch.clone());
        Box::pin(async { Ok(()) })
    }
}
