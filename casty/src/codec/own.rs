//! Encodes casty's own values. They have no added fields, so only bincode is compiled for them.

use serde::Serialize;

use super::EncodeError;
pub(crate) use super::bincode::encode_body as encode_into;

/// Encodes a value of casty.
pub(crate) fn encode<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, EncodeError> {
    let mut out = Vec::new();
    encode_into(value, &mut out)?;
    Ok(out)
}
