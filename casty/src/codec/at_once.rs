//! Encodes byte slices in one piece.

use serde::Serializer;

/// Serializes a byte slice in one piece. By default serde serializes it byte by byte, which gives the same result but
/// takes far longer. For `#[serde(serialize_with = ..)]`.
pub(crate) fn at_once<S: Serializer>(bytes: &&[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bytes(bytes)
}

/// Does the same for each byte vector in a list, and reads each in one piece. For `#[serde(with = ..)]`.
pub(crate) mod each_at_once {
    use bytes::Bytes;
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    #[derive(Serialize)]
    struct Whole<'a>(#[serde(serialize_with = "super::at_once")] &'a [u8]);

    pub(crate) fn serialize<S: Serializer>(list: &[Vec<u8>], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(list.iter().map(|bytes| Whole(bytes)))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Vec<u8>>, D::Error> {
        Ok(Vec::<Bytes>::deserialize(deserializer)?.into_iter().map(Vec::from).collect())
    }
}

#[cfg(test)]
mod tests {
    use serde::Serialize;

    use crate::codec::encode;

    #[derive(Serialize)]
    enum Item<'a> {
        AtOnce(#[serde(serialize_with = "super::at_once")] &'a [u8]),
    }

    #[derive(Serialize)]
    enum Slow<'a> {
        OneByOne(&'a [u8]),
    }

    #[test]
    fn the_encoding_is_the_same_as_byte_by_byte() {
        for length in [0, 1, 250, 251, 70_000] {
            let value = vec![0xfe; length];
            assert_eq!(encode(&Item::AtOnce(&value)), encode(&Slow::OneByOne(&value)));
        }
    }
}
