//! Bytes that need no allocation if they are few, as in most messages and replies.

use std::ops::Deref;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The most bytes that fit into the space of a [`Bytes`], beside their length.
const INLINE_BYTES: usize = 23;

/// Bytes that are cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SmallBytes(Form);

/// The form depends only on the length, and unused bytes are 0. So equal bytes have equal forms.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Form {
    Inline(u8, [u8; INLINE_BYTES]),
    Shared(Bytes),
}

impl SmallBytes {
    /// Returns a part of `whole`. A short part does not keep the whole in memory.
    pub(crate) fn part_of(whole: &Bytes, part: &[u8]) -> Self {
        Self::inline(part).unwrap_or_else(|| Self(Form::Shared(whole.slice_ref(part))))
    }

    #[inline]
    fn inline(bytes: &[u8]) -> Option<Self> {
        let mut inline = [0; INLINE_BYTES];
        inline.get_mut(..bytes.len())?.copy_from_slice(bytes);
        Some(Self(Form::Inline(bytes.len() as u8, inline)))
    }
}

impl From<&[u8]> for SmallBytes {
    fn from(bytes: &[u8]) -> Self {
        Self::inline(bytes).unwrap_or_else(|| Self(Form::Shared(Bytes::copy_from_slice(bytes))))
    }
}

impl From<Vec<u8>> for SmallBytes {
    fn from(bytes: Vec<u8>) -> Self {
        Self::inline(&bytes).unwrap_or_else(|| Self(Form::Shared(bytes.into())))
    }
}

impl From<SmallBytes> for Vec<u8> {
    fn from(bytes: SmallBytes) -> Self {
        if let Form::Shared(shared) = bytes.0 { shared.into() } else { bytes.to_vec() }
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            Form::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Form::Shared(bytes) => bytes,
        }
    }
}

impl Serialize for SmallBytes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self)
    }
}

impl<'de> Deserialize<'de> for SmallBytes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <&[u8]>::deserialize(deserializer).map(Self::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_every_length_are_equal_however_they_were_made() {
        assert_eq!(size_of::<SmallBytes>(), size_of::<Bytes>());
        let whole: Bytes = (0..=2 * INLINE_BYTES as u8).collect();
        for part in (1..whole.len()).map(|end| &whole[1..end]) {
            let small = SmallBytes::from(part);
            assert_eq!((&*small, &small, &small), (part, &part.to_vec().into(), &SmallBytes::part_of(&whole, part)));
        }
    }
}
