//! The checks that all decoders share.

/// Extra bytes that are appended to a body.
const EXTRA_BYTES: [u8; 3] = [0, 1, 0xff];

/// Checks the round trip like [`check_round_trip`], and also that the decoder refuses the body with an extra byte. Returns whether
/// the body is valid.
pub(super) fn check_body<T>(bytes: &[u8], decode: impl Fn(&[u8]) -> Option<T>, encode: impl Fn(&T) -> Vec<u8>) -> bool {
    if !check_round_trip(bytes, &decode, encode) {
        return false;
    }
    let mut longer = bytes.to_vec();
    for extra in EXTRA_BYTES {
        longer.push(extra);
        assert!(decode(&longer).is_none(), "the decoder accepted a body with the extra byte {extra}: {longer:?}");
        longer.pop();
    }
    true
}

/// Decodes a body, encodes the value, and asserts that the new bytes decode to the same value. Returns whether the body is valid.
///
/// The new bytes may differ from the original ones, because the format allows numbers with more bytes than necessary.
pub(super) fn check_round_trip<T>(
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Option<T>,
    encode: impl Fn(&T) -> Vec<u8>,
) -> bool {
    let Some(value) = decode(bytes) else { return false };
    let first = encode(&value);
    let second = decode(&first).map(|value| encode(&value));
    assert!(second.as_ref() == Some(&first), "{bytes:?} is encoded as {first:?}, and that as {second:?}");
    true
}

/// Encodes a value of an internal type, which always succeeds.
pub(super) fn encoded<T: serde::Serialize + ?Sized>(value: &T) -> Vec<u8> {
    let encoded = crate::codec::own::encode(value);
    assert!(encoded.is_ok(), "cannot encode an internal value: {encoded:?}");
    encoded.unwrap_or_default()
}
