//! Lets a program run state of a newer version that only adds fields.
//!
//! The program sees only its own fields. Its records edit these fields or append events, and never replace the whole state. So the other
//! fields and the stored version stay in the row as they are.

use bytes::Bytes;

use super::Layout;
use crate::base::BoxError;
use crate::codec::fields::{StateBytes, version_of};

/// The fields of a newer version that stay in the row of an entity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct KeptFields {
    /// Their size. It counts towards the limit of a state.
    pub(super) bytes: u32,
    /// The version that has stored them.
    pub(super) version: u32,
}

/// Reduces a state of a newer version to the fields and the version of `layout`. Other states stay as they are.
///
/// The caller must know that the `back_to` of the stored version includes `layout`.
pub(crate) fn narrow(state: &mut Bytes, layout: &Layout) -> Result<Option<KeptFields>, BoxError> {
    let Some(version) = version_of(state).filter(|stored| *stored > layout.version) else { return Ok(None) };
    let mut fields = StateBytes::decode(state)?.fields;
    let unknown = fields.extract_if(.., |name, _| layout.field(name).is_none());
    let bytes: usize = unknown.map(|(name, value)| name.len() + value.len()).sum();
    *state = StateBytes { version: layout.version, fields }.encode()?.into();
    Ok(Some(KeptFields { bytes: bytes.try_into()?, version }))
}
