//! Marks a thread that decodes values only to examine them.
//!
//! Decoding a reference or a reply stream has effects, and needs a node. In the sandbox, these types decode as stand-ins.

use std::cell::Cell;

/// Why a thread decodes values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// To find the [schema](super::Schema) of a type.
    Trace,
    /// To check that a value reads back.
    Check,
}

thread_local! {
    static PURPOSE: Cell<Option<Purpose>> = const { Cell::new(None) };
}

/// Returns why this thread is in the sandbox, or `None` if it is not.
pub(crate) fn purpose() -> Option<Purpose> {
    PURPOSE.get()
}

/// Keeps the thread in the sandbox until it is dropped.
pub(crate) struct Sandbox(Option<Purpose>);

impl Sandbox {
    pub(crate) fn enter(purpose: Purpose) -> Self {
        Self(PURPOSE.replace(Some(purpose)))
    }
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        PURPOSE.set(self.0);
    }
}
