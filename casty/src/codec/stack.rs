//! Provides stack space for values of the user's types. serde, `Drop`, `Clone` and `PartialEq` recurse once for each
//! level of a nested value, so a deeply nested value needs more stack than a worker thread has.

use std::cell::Cell;
use std::mem::needs_drop;
use std::ptr;

/// The stack that encoding and decoding may use on the caller's thread, in bytes. A value that needs more counts as
/// deeply nested.
const NEAR_BYTES: usize = 128 << 10;

/// The most stack that encoding may use, in bytes. Every value that can be decoded needs less, so a received value can
/// be sent on.
pub(super) const ENCODE_BYTES_MAX: usize = 4 << 20;

/// The most stack that decoding a received value may use, in bytes. Dropping, cloning and comparing a value need less
/// stack than decoding it. So handlers can do all three on a worker thread, which has 2 MiB.
pub(super) const DECODE_BYTES_MAX: usize = 2 << 20;

/// The sizes to try for a separate stack, in bytes. The operating system only provides memory for the part that is
/// used.
#[cfg(all(feature = "cluster", any(target_arch = "x86_64", all(target_arch = "aarch64", not(windows)))))]
const LARGE_BYTES: [usize; 2] = [1 << 30, 64 << 20];

/// The stack to use on the caller's thread if no separate stack can be allocated, in bytes. It is half of a worker
/// thread's stack.
const SHARED_BYTES: usize = 1 << 20;

/// The address below which a codec must not use the stack.
#[derive(Clone, Copy)]
pub(super) struct Floor(usize);

impl Floor {
    /// Allows [`NEAR_BYTES`] from the current position.
    #[inline(always)]
    pub(super) fn near() -> Self {
        Self::below(NEAR_BYTES)
    }

    /// Returns the floor for a codec that runs inside another one.
    pub(super) fn current() -> Self {
        FLOOR.get().unwrap_or_else(Self::near)
    }

    #[inline(always)]
    fn below(bytes: usize) -> Self {
        Self(here().saturating_sub(bytes))
    }

    /// Returns whether the stack has grown past the floor.
    #[inline(always)]
    pub(super) fn is_reached(self) -> bool {
        here() < self.0
    }
}

/// Returns the current end of the stack. The stack grows downward.
#[inline(always)]
fn here() -> usize {
    let local = 0_u8;
    ptr::from_ref(&local).addr()
}

thread_local! {
    static DEEP: Cell<bool> = const { Cell::new(false) };
    /// The floor of the codec that runs on a separate stack.
    static FLOOR: Cell<Option<Floor>> = const { Cell::new(None) };
}

/// Returns whether this thread has encoded or decoded a deeply nested value since the last call.
#[inline]
pub(crate) fn was_deep() -> bool {
    let deep = DEEP.get();
    if deep {
        DEEP.set(false);
    }
    deep
}

/// Runs `work`, which handles the values that were encoded or decoded just before, on a stack that is large enough for them.
#[inline]
pub(crate) fn handle<T>(work: impl FnOnce() -> T) -> T {
    if was_deep() { on_large(work) } else { work() }
}

/// Drops a value that was encoded or decoded just before, on a stack that is large enough for it.
#[inline]
pub(crate) fn discard<T>(value: T) {
    // Nested values are on the heap.
    if needs_drop::<T>() && was_deep() {
        let mut value = Some(value);
        with_room(&mut |_| value = None);
    }
}

/// Calls `codec` once on a separate stack, to encode or decode a deeply nested value. `codec` may use `bytes_max` bytes
/// of stack.
#[cold]
pub(super) fn run_codec(bytes_max: usize, codec: &mut dyn FnMut(Floor)) {
    /// Restores the floor of an outer codec, also after a panic.
    struct Outer(Option<Floor>);

    impl Drop for Outer {
        fn drop(&mut self) {
            FLOOR.set(self.0);
        }
    }

    DEEP.set(true);
    with_room(&mut |room| {
        let floor = Floor::below(bytes_max.min(room));
        let _outer = Outer(FLOOR.replace(Some(floor)));
        codec(floor);
    });
}

/// Runs `work` on a separate, large stack.
#[cold]
pub(crate) fn on_large<T>(work: impl FnOnce() -> T) -> T {
    let (mut work, mut done) = (Some(work), None);
    with_room(&mut |_| done = work.take().map(|work| work()));
    match done {
        Some(done) => done,
        None => unreachable!("the work runs once"),
    }
}

/// Calls `work` once, with the size of the available stack in bytes. This function is not generic, so that it is
/// compiled only once, and not for each type.
#[cold]
fn with_room(work: &mut dyn FnMut(usize)) {
    #[cfg(all(feature = "cluster", any(target_arch = "x86_64", all(target_arch = "aarch64", not(windows)))))]
    for bytes in LARGE_BYTES {
        if let Ok(stack) = corosensei::stack::DefaultStack::new(bytes) {
            // The last `NEAR_BYTES` are for functions that run between two checks of the floor.
            return corosensei::on_stack(stack, || work(bytes - NEAR_BYTES));
        }
    }
    work(SHARED_BYTES);
}

#[cfg(test)]
mod tests {
    use serde::{Deserialize, Serialize};

    use super::super::{DecodeError, decode, decode_stored, encode};
    use super::{handle, was_deep};

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Nested(Vec<Nested>);

    /// Returns an encoded value with `count` levels. Each level is the length of a list.
    fn levels(count: usize) -> Vec<u8> {
        let mut bytes = vec![1; count];
        bytes.push(0);
        bytes
    }

    #[test]
    fn a_deeply_nested_value_is_refused_unless_it_was_stored() {
        let bytes = levels(100_000);
        assert!(matches!(decode::<Nested>(&bytes), Err(DecodeError::TooDeep { .. })));
        assert!(was_deep());
        let value = decode_stored::<Nested>(&bytes).unwrap();
        assert!(encode(&value).unwrap_err().is_too_deep());
        handle(|| drop(value));
        assert!(!was_deep(), "`handle` has reset the flag");
    }

    #[test]
    fn a_value_that_needs_much_stack_is_coded_on_a_separate_stack() {
        let bytes = levels(1_000);
        std::thread::scope(|scope| {
            let small = std::thread::Builder::new().stack_size(super::NEAR_BYTES + (64 << 10));
            let coded = small.spawn_scoped(scope, || {
                let value = decode::<Nested>(&bytes).unwrap();
                let again = encode(&value).unwrap();
                handle(|| drop(value));
                again
            });
            assert_eq!(coded.unwrap().join().unwrap(), bytes);
        });
    }
}
