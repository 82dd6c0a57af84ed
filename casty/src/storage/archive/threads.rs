//! Runs the calls of a store that block. A runtime waits for its own threads when it ends, so a store that hangs would keep the process alive.

use std::io;
use std::sync::Arc;

use tokio::sync::{Semaphore, oneshot};

/// The most calls that run at a time, with those whose callers have given up.
const STORE_THREADS_MAX: usize = 48;

#[derive(Clone, Debug)]
pub(super) struct Threads(Arc<Semaphore>);

impl Threads {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(STORE_THREADS_MAX)))
    }

    pub(super) async fn run<T: Send + 'static>(&self, call: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
        let permit = self.0.clone().acquire_owned().await.map_err(io::Error::other)?;
        let (sender, result) = oneshot::channel();
        let work: Box<dyn FnOnce() + Send> = Box::new(move || {
            // The caller may have given up.
            let _ = sender.send(call());
            drop(permit);
        });
        std::thread::Builder::new().name("casty-archive".to_owned()).spawn(work)?;
        result.await.map_err(io::Error::other)
    }
}
