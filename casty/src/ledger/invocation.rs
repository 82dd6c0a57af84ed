//! The id by which a handler recognises its own repetition.

use std::fmt;
use std::iter::once;

use crate::base::stable_hash_each;

/// The id of one call, post or firing of a reminder. It is equal when the handler runs again after a crash.
///
/// [`Ctx::invocation_id`](crate::Ctx::invocation_id) returns it. It converts into a [`Key`](crate::durable::Key), and `Display` writes it
/// as a UUID.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub struct InvocationId(u64, u64);

impl InvocationId {
    /// Returns the id of the work that these parts name. It must never change: a handler can run again on a later release.
    pub(crate) fn of(parts: &[&[u8]]) -> Self {
        let half = |salt: &[u8]| stable_hash_each(once(salt).chain(parts.iter().copied()));
        // The version 8 and the variant of RFC 9562.
        Self(half(b"high") & !0xf000 | 0x8000, half(b"low") >> 2 | 1 << 63)
    }

    pub(super) fn to_bytes(self) -> [u8; 16] {
        (u128::from(self.0) << 64 | u128::from(self.1)).to_le_bytes()
    }

    pub(super) fn from_bytes(bytes: [u8; 16]) -> Self {
        let bits = u128::from_le_bytes(bytes);
        Self((bits >> 64) as u64, bits as u64)
    }

    /// Returns the id of the step at this place, in the run of a flow that has this id.
    pub(crate) fn of_step(self, place: u16) -> Self {
        Self::of(&[b"step", &self.0.to_le_bytes(), &self.1.to_le_bytes(), &place.to_le_bytes()])
    }

    /// Works like [`of_step`](Self::of_step). After a restore, a run may make another step at the same place, which gets another id.
    pub(crate) fn of_named_step(self, place: u16, name: &[u8]) -> Self {
        Self::of(&[b"named step", &self.0.to_le_bytes(), &self.1.to_le_bytes(), &place.to_le_bytes(), name])
    }
}

impl fmt::Display for InvocationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(high, low) = *self;
        write!(f, "{:08x}-{:04x}-{:04x}-", high >> 32, high >> 16 & 0xffff, high & 0xffff)?;
        write!(f, "{:04x}-{:012x}", low >> 48, low & 0xffff_ffff_ffff)
    }
}

impl fmt::Debug for InvocationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InvocationId({self})")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_uuid_that_never_changes() {
        assert_eq!(InvocationId::of(&[b"post", b"ann"]).to_string(), "da804145-f6c6-882b-b44d-73f80605906b");
    }
}
