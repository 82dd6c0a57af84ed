//! Questions to another process, and their answers.

use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::StableMap;

/// The questions of one kind that wait for an answer.
pub(crate) struct Questions<A> {
    waiting: Mutex<StableMap<u64, oneshot::Sender<A>>>,
    next: AtomicU64,
}

impl<A> Default for Questions<A> {
    fn default() -> Self {
        Self { waiting: Mutex::default(), next: AtomicU64::default() }
    }
}

impl<A> Questions<A> {
    /// Sends a question with a new id, and waits for its answer. `None` if it was not sent.
    pub(crate) async fn ask(&self, send: impl FnOnce(u64) -> bool) -> Option<A> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (sender, answer) = oneshot::channel();
        self.waiting.lock().insert(id, sender);
        let _cancel = CancelOnDrop { questions: self, id };
        if send(id) { answer.await.ok() } else { None }
    }

    /// Passes an answer to its question.
    pub(crate) fn answered(&self, id: u64, answer: A) {
        if let Some(caller) = self.waiting.lock().remove(&id) {
            // The caller may have stopped waiting.
            let _ = caller.send(answer);
        }
    }
}

/// Removes a question when its caller stops waiting.
struct CancelOnDrop<'a, A> {
    questions: &'a Questions<A>,
    id: u64,
}

impl<A> Drop for CancelOnDrop<'_, A> {
    fn drop(&mut self) {
        self.questions.waiting.lock().remove(&self.id);
    }
}
