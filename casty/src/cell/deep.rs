//! Detects entities whose state or messages are deeply nested.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use pin_project_lite::pin_project;

use super::inbox::Shared;
use crate::codec::stack;

/// Whether an entity has values that need a large stack. Stays true once it is set.
#[derive(Debug, Default)]
pub(super) struct Deep(AtomicBool);

impl Deep {
    /// Runs `code`, which encodes or decodes values of the entity, and notes whether they need a large stack. Refused
    /// values and values of other entities do not count.
    #[inline]
    pub(super) fn watch<T, E>(&self, code: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
        // Resets the flag, which earlier values may have set.
        stack::was_deep();
        let coded = code()?;
        if stack::was_deep() {
            self.0.store(true, Ordering::Relaxed);
        }
        Ok(coded)
    }

    pub(super) fn get(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

pin_project! {
    /// Polls and drops the task of an entity, on a large stack if its values need one.
    pub(super) struct WithStack<F> {
        #[pin]
        task: Option<F>,
        shared: Arc<Shared>,
    }

    impl<F> PinnedDrop for WithStack<F> {
        fn drop(this: Pin<&mut Self>) {
            let mut this = this.project();
            if this.shared.deep.get() {
                stack::on_large(|| this.task.set(None));
            }
        }
    }
}

impl<F> WithStack<F> {
    pub(super) fn new(task: F, shared: Arc<Shared>) -> Self {
        Self { task: Some(task), shared }
    }
}

impl<F: Future<Output = ()>> Future for WithStack<F> {
    type Output = ();

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let this = self.project();
        let Some(task) = this.task.as_pin_mut() else { return Poll::Ready(()) };
        if this.shared.deep.get() { stack::on_large(|| task.poll(cx)) } else { task.poll(cx) }
    }
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::codec::{DecodeError, decode};

    #[derive(Serialize, Deserialize)]
    struct Nested(Vec<Nested>);

    /// Decodes a value with `count` levels.
    fn decode_levels(count: usize) -> Result<(), DecodeError> {
        let mut bytes = vec![1; count];
        bytes.push(0);
        let value = decode::<Nested>(&bytes)?;
        stack::on_large(|| drop(value));
        Ok(())
    }

    #[test]
    fn only_values_of_the_entity_itself_count() {
        let deep = Deep::default();
        decode_levels(2_000).unwrap();
        deep.watch(|| decode_levels(1)).unwrap();
        assert!(!deep.get(), "the deep value belongs to another entity");
        assert!(deep.watch(|| decode_levels(100_000)).is_err());
        deep.watch(|| decode_levels(1)).unwrap();
        assert!(!deep.get(), "the deep value was refused");
        deep.watch(|| decode_levels(2_000)).unwrap();
        assert!(deep.get());
    }
}
