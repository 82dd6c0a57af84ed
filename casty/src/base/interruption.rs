//! The signal that a flow passes to its attempt, and that the runner of the attempt sets.

use std::fmt;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::SetOnce;

/// A signal that asks an [`attempt`](crate::durable::Run::attempt) to return early.
///
/// Get it from [`Run::interruption`](crate::durable::Run::interruption), and move a clone into the attempt's future.
/// [The guide](crate::guide::flows#interrupting-an-attempt) has an example.
#[derive(Clone)]
pub struct Interruption(Arc<SetOnce<()>>);

impl Interruption {
    pub(crate) fn new() -> Self {
        Self(Arc::default())
    }

    /// Waits until the run is [interrupted](crate::Ctx::interrupt_flow), or a cancel stops it in this attempt. Returns at
    /// once if that has already happened. In an undo, it never returns.
    ///
    /// # Cancel safety
    ///
    /// This method is cancel safe, so you can call it in each iteration of a `select!` loop.
    pub fn requested(&self) -> impl Future<Output = ()> + Send + Unpin + use<> {
        let requested = self.0.clone();
        async move { *requested.wait().await }.boxed()
    }

    pub(crate) fn request(&self) {
        // This fails if it was requested before.
        let _ = self.0.set(());
    }
}

impl fmt::Debug for Interruption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Interruption").finish_non_exhaustive()
    }
}
