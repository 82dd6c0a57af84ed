//! Compares the codec with bincode as the reference.

use std::any::type_name;
use std::collections::{BTreeMap, BTreeSet};

use bincode::config::standard;
use proptest::prelude::*;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::described::SelfDescribing;
use super::{DecodeError, decode, decode_prefix, encode, encode_value};

/// Contains every kind of value in serde's data model.
#[derive(Debug, Serialize, Deserialize)]
enum Any {
    Nothing,
    Numbers(u8, u16, u32, u64, u128, usize),
    Signed { smallest: i8, small: i16, medium: i32, large: i64, largest: i128 },
    Floats((f32, f64)),
    Text(String, char, Box<str>),
    Flags([bool; 2], Option<Option<u8>>, (), Marker),
    Lists(Vec<Any>, Vec<u16>, BTreeSet<u8>),
    Map(BTreeMap<String, Wrapped>),
    Boxed(Box<Any>),
}

#[derive(Debug, Serialize, Deserialize)]
struct Marker;

#[derive(Debug, Serialize, Deserialize)]
struct Wrapped(i64);

/// Checks that this decoder and bincode decode the same value, and use the same number of bytes, and that all encoders agree.
fn compare<T: Serialize + DeserializeOwned>(bytes: &[u8]) {
    // Without a limit, bincode would allocate as much memory as a wrong length claims.
    let expected = bincode::serde::decode_from_slice::<T, _>(bytes, standard().with_limit::<{ 1 << 20 }>());
    let expected = expected.ok().map(|(value, used)| (encode(&value).unwrap(), used));
    let read = decode_prefix::<T>(bytes).ok().map(|(value, used)| (encode(&value).unwrap(), used));
    assert_eq!(read, expected, "{} from {bytes:?}", type_name::<T>());
    if let Ok((value, _)) = decode_prefix::<T>(bytes) {
        let expected = encode(&value).unwrap();
        assert_eq!(encode_value(&value).as_ref(), Ok(&expected));
        let SelfDescribing::<T>(again) = decode(&encode_value(&SelfDescribing(value)).unwrap()).unwrap();
        assert_eq!(encode(&again), Ok(expected));
    }
    // Any bytes are refused without a panic.
    drop(decode::<SelfDescribing<T>>(&encode(bytes).unwrap()));
}

/// Generates bytes that often start a variant, a length or a wide integer.
fn bytes() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(prop_oneof![0_u8..9, 248_u8..=255, any::<u8>()], 0..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn any_bytes_decode_as_in_bincode(bytes in bytes()) {
        compare::<Any>(&bytes);
        compare::<(u16, u32, u64)>(&bytes);
        compare::<(u128, usize)>(&bytes);
        compare::<(i8, i16, i32)>(&bytes);
        compare::<(i64, i128)>(&bytes);
        compare::<Vec<char>>(&bytes);
        compare::<Vec<(bool, Option<String>)>>(&bytes);
        compare::<BTreeMap<i16, Vec<f32>>>(&bytes);
    }

    #[test]
    fn values_round_trip(numbers: (u64, u128, i16, i64, i128), text: String, letters: Vec<char>) {
        let value = (numbers, text, letters);
        prop_assert_eq!(decode::<((u64, u128, i16, i64, i128), String, Vec<char>)>(&encode(&value).unwrap()), Ok(value));
    }
}

#[test]
fn remaining_bytes_are_an_error() {
    let mut bytes = encode(&7u64).unwrap();
    bytes.push(0);
    assert!(matches!(decode::<u64>(&bytes), Err(DecodeError::Trailing { used: 1, bytes: 2, .. })));
}

#[test]
fn a_long_list_of_short_numbers_is_decoded() {
    let numbers = vec![7_u64; 9_000_000];
    assert!(decode::<Vec<u64>>(&encode(&numbers).unwrap()).unwrap() == numbers);
}

#[test]
fn a_wrong_length_is_refused_and_items_without_bytes_are_decoded() {
    // 253 precedes a 64-bit length: 2^62 items.
    let mut bytes = vec![253];
    bytes.extend_from_slice(&(1_u64 << 62).to_le_bytes());
    assert!(matches!(decode::<Vec<u8>>(&bytes), Err(DecodeError::Malformed { .. })));
    assert!(matches!(decode::<String>(&bytes), Err(DecodeError::Malformed { .. })));
    assert!(matches!(decode::<Vec<()>>(&bytes), Err(DecodeError::Malformed { .. })), "decoding would take years");
    let empty = vec![(); 1_000_000];
    assert_eq!(decode::<Vec<()>>(&encode(&empty).unwrap()), Ok(empty));
}

#[test]
fn errors_name_the_cause() {
    let why = |decoded: Result<bool, DecodeError>| decoded.unwrap_err().to_string();
    assert!(why(decode(&[])).contains("missing bytes: 1"));
    assert!(why(decode(&[7])).contains("byte 7 is not a `bool`"));
}
