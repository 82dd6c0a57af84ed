//! The firings of reminders in an actor that is no entity: which one the running handler belongs to, and those that
//! [`complete_later`](crate::actor::Ctx::complete_later) has left open. Nothing here depends on the type of the actor.

use std::any::Any;
use std::task::{Context, Poll};
use std::time::SystemTime;

use futures_util::FutureExt;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;

use crate::actor::reminders::Reminder;

/// The message that the future of `complete_later` has created.
pub(in crate::actor) type AnyMessage = Box<dyn Any + Send>;

#[derive(Default)]
pub(in crate::actor) struct Firings {
    pub(in crate::actor) current: Current,
    open: Vec<Open>,
}

/// The part that the running handler has in a firing.
#[derive(Default)]
pub(in crate::actor) enum Current {
    #[default]
    None,
    /// It is the handler of this reminder, and may leave the firing open.
    Reminder(Reminder),
    /// It has left the firing open, or it handles the result.
    Spent,
}

/// A firing whose future runs until this is dropped.
struct Open {
    reminder: Reminder,
    task: AbortHandle,
    receiver: oneshot::Receiver<AnyMessage>,
    /// The output of `receiver`. It is an error if the future has panicked.
    result: Option<Result<AnyMessage, oneshot::error::RecvError>>,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Firings {
    /// Leaves the current firing open until `task` has sent its message.
    pub(in crate::actor) fn leave_open(&mut self, task: AbortHandle, receiver: oneshot::Receiver<AnyMessage>) {
        if let Current::Reminder(reminder) = std::mem::replace(&mut self.current, Current::Spent) {
            self.open.push(Open { reminder, task, receiver, result: None });
        }
    }

    pub(in crate::actor) fn is_open(&self, name: &str) -> bool {
        self.open.iter().any(|open| open.reminder.name == name)
    }

    /// Returns the names and the times of the open firings.
    pub(in crate::actor) fn open(&self) -> impl Iterator<Item = (&str, SystemTime)> {
        self.open.iter().map(|open| (open.reminder.name.as_str(), open.reminder.next))
    }

    /// Drops the future of an open firing, and its result. Returns whether the firing was open.
    pub(in crate::actor) fn cancel(&mut self, name: &str) -> bool {
        let before = self.open.len();
        self.open.retain(|open| open.reminder.name != name);
        self.open.len() < before
    }

    /// Ready when [`take_ended`](Self::take_ended) has a firing.
    pub(in crate::actor) fn poll_ended(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        for open in &mut self.open {
            if open.result.is_none()
                && let Poll::Ready(result) = open.receiver.poll_unpin(cx)
            {
                open.result = Some(result);
            }
            if open.result.is_some() {
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    /// Ends a firing whose future has ended. Returns the name of its reminder, and its message unless the future has panicked.
    pub(in crate::actor) fn take_ended(&mut self) -> Option<(String, Option<AnyMessage>)> {
        let position = self.open.iter().position(|open| open.result.is_some() || !open.receiver.is_empty())?;
        let mut open = self.open.remove(position);
        let message = match open.result.take() {
            Some(result) => result.ok(),
            None => open.receiver.try_recv().ok(),
        };
        Some((std::mem::take(&mut open.reminder.name), message))
    }
}
