//! Chooses code by a type, of which a macro sees only the spelling. The compiler uses the inherent items of a probe if their bounds hold,
//! and otherwise those of a trait.

use std::marker::PhantomData;

use crate::actor::registration::{MessageOf, Origin, Outbound, decode_message, encode_message, message_of};
use crate::actor::{Access, Actor, Ctx, Handles, Port, Undo, WireMessage, WireReply};
use crate::codec::{DecodeError, EncodeError};
use crate::state::{Persistent, ShowFields};

/// The part of `impl Registered` for the message `M`. With it, that `impl` has no bounds, which would form a cycle if entities return
/// references to each other.
#[derive(Debug)]
pub struct WireProbe<A, M>(PhantomData<(A, M)>);

impl<A: Handles<M, Reply: WireReply>, M: WireMessage> WireProbe<A, M> {
    /// The description of the message.
    pub const MESSAGE: MessageOf = message_of::<A, M>();
    /// The tag of the message.
    pub const TAG: u32 = M::TAG;

    /// Encodes the message.
    #[inline(always)]
    pub fn casty_encode(msg: M, port: Port<A::Reply>) -> Result<Outbound, EncodeError> {
        encode_message::<A, M>(msg, port)
    }

    /// Decodes the message.
    #[inline(always)]
    pub fn casty_decode(bytes: &[u8], origin: Origin) -> Result<A::Msg, DecodeError> {
        decode_message::<A, M>(bytes, origin)
    }

    /// Decodes the message, and passes it to `show`.
    #[inline(always)]
    pub fn casty_show(bytes: &[u8], show: &mut impl ShowFields) -> bool {
        M::__show(bytes, show)
    }
}

/// The fallback for [`WireProbe`], in a program that a check refuses.
pub trait NotWire {
    /// The compiler does not evaluate this after a failed check. Without one, it stops the build.
    const MESSAGE: MessageOf = unreachable!();
    /// No tag.
    const TAG: u32 = 0;

    /// Never runs.
    fn casty_encode<M, P>(_: M, _: P) -> Result<Outbound, EncodeError> {
        unreachable!()
    }

    /// Never runs.
    fn casty_decode<T>(_: &[u8], _: Origin) -> T {
        unreachable!()
    }

    /// Never runs.
    fn casty_show(_: &[u8], _: &mut impl ShowFields) -> bool {
        unreachable!()
    }
}

impl<A, M> NotWire for WireProbe<A, M> {}

/// Applies the `undo_on_err` of an actor to a handler whose reply `R` may be an alias of `Result`.
#[derive(Debug)]
pub struct UndoProbe<A, R>(PhantomData<(A, R)>);

impl<A: Actor + Persistent, T, E> UndoProbe<A, Result<T, E>> {
    /// Whether an `Err` undoes the handler.
    pub const UNDOES: bool = true;

    /// Runs before the handler.
    #[inline]
    pub fn casty_begin(actor: &A, ctx: &Ctx<A>, access: Access) -> Option<Undo<A>> {
        Some(Undo::begin(actor, ctx, access))
    }
}

/// The fallback for [`UndoProbe`].
pub trait NotResult {
    /// Whether an `Err` undoes the handler.
    const UNDOES: bool = false;

    /// Saves nothing.
    #[inline]
    fn casty_begin<A: Actor>(_: &A, _: &Ctx<A>, _: Access) -> Option<Undo<A>> {
        None
    }
}

impl<A, R> NotResult for UndoProbe<A, R> {}
