//! Finds the types of a flow's steps without running it.
//!
//! `#[flow]` gives each `await` a [`Slot`], whose type the compiler infers. The function takes a [`FlowInput`], so that it can also be
//! called to report these types.

use std::future::Future;
use std::marker::PhantomData;
use std::pin::pin;
use std::task::{Context, Waker};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::steps::Stepped;
use crate::codec::Shape;
use crate::ledger::StepTypes;

/// The argument of the function of a `#[flow]`.
#[derive(Debug)]
pub enum FlowInput<'a, T> {
    /// The arguments that its source has.
    Run(T),
    /// The function adds the types of its steps, and never ends.
    Describe(&'a mut StepTypes),
}

/// Stands for the type of the value of one step.
#[derive(Debug)]
pub struct Slot<T>(PhantomData<fn() -> T>);

impl<T> Slot<T> {
    /// A slot whose type is not known yet.
    pub const NEW: Self = Self(PhantomData);

    /// Gives the slot the type of a step.
    #[inline]
    pub fn of(&self, step: Stepped<T>) -> Stepped<T> {
        step
    }
}

/// A slot whose value can be stored.
pub trait StoredSlot {
    /// Returns the shape of the value.
    fn casty_shape(&self) -> Option<fn() -> Shape>;
}

impl<T: Serialize + DeserializeOwned> StoredSlot for Slot<T> {
    fn casty_shape(&self) -> Option<fn() -> Shape> {
        Some(Shape::of_written::<T>)
    }
}

/// Any other slot. Its step has an error already, and should not get a second one.
pub trait OtherSlot {
    /// Returns no shape.
    fn casty_shape(&self) -> Option<fn() -> Shape> {
        None
    }
}

impl<T> OtherSlot for &Slot<T> {}

/// Lets the function of a flow report the types of its steps.
pub fn describe_flow(function: impl Future) {
    let _ = pin!(function).poll(&mut Context::from_waker(Waker::noop()));
}
