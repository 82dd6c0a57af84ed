//! Each kind of value that would not read back is refused at every position, and values that read back are not.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Debug;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU8, AtomicUsize, Ordering};

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Format, Use, encode_checked};
use crate::codec::described::SelfDescribing;
use crate::codec::stack::handle;
use crate::codec::{DecodeError, Shape, decode, decode_stored, encode};

trait Value: Serialize + DeserializeOwned + Clone + Debug + PartialEq {}

impl<T: Serialize + DeserializeOwned + Clone + Debug + PartialEq> Value for T {}

fn store<T: Serialize + DeserializeOwned>(value: &T) -> Result<Vec<u8>, String> {
    let mut out = Vec::new();
    let encoded = encode_checked(value, Use::Field("kept"), &mut out);
    encoded.map(|()| out).map_err(|error| if error.is_unsupported { error.why } else { panic!("{error}") })
}

#[track_caller]
fn works<T: Value>(value: T) {
    assert_eq!(decode_stored::<T>(&store(&value).unwrap()), Ok(value));
}

/// A number that accepts no sample of the tracer.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct Pin(u16);

impl<'de> Deserialize<'de> for Pin {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        u16::deserialize(deserializer)
            .and_then(|pin| if pin > 999 { Ok(Self(pin)) } else { Err(D::Error::custom("too short")) })
    }
}

/// Checks that `bad` is refused for this cause, also after all lengths have been sampled with `good`.
#[track_caller]
fn refused<T: Value>(good: Option<T>, bad: T, cause: &str) {
    for length in 0..64 {
        works(("x".repeat(length), Vec::from_iter(good.clone())));
        works((Pin(4711), "x".repeat(length), good.clone()));
    }
    let why = store(&(String::new(), vec![bad.clone()])).unwrap_err();
    assert!(why.contains(cause) && why.contains("the field `kept`"), "{why}");
    assert!(store(&(Pin(4711), String::new(), Some(bad))).is_err(), "behind a part that the schema lacks");
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Rare {
    #[serde(default, skip_serializing_if = "is_seven")]
    count: u8,
    list: Vec<u8>,
}

fn is_seven(count: &u8) -> bool {
    *count == 7
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Sparse {
    Tuple(#[serde(default, skip_serializing_if = "is_seven")] u8, #[serde(default)] Vec<u8>),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Unwritten {
    #[serde(default, skip_serializing)]
    secret: u8,
    rest: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Unread {
    #[serde(skip_deserializing)]
    sum: u8,
    rest: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Crossed {
    #[serde(default, skip_serializing)]
    read: u8,
    #[serde(skip_deserializing)]
    written: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct CrossedTuple(#[serde(default, skip_serializing)] u8, #[serde(skip_deserializing)] u8);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Shifted {
    #[serde(skip_deserializing)]
    total: u8,
    paid: u8,
    #[serde(default, skip_serializing)]
    secret: u8,
}

#[test]
fn a_field_that_is_only_written_or_only_read_is_refused() {
    // Without its first field, the value decodes as `count: 2, list: [5]`.
    refused(Some(Rare { count: 1, list: vec![] }), Rare { count: 7, list: vec![1, 5] }, "`Rare.count` is left out");
    refused(Some(Sparse::Tuple(1, vec![])), Sparse::Tuple(7, vec![1]), "`Sparse::Tuple` is written with 1 fields");
    refused(None, Unwritten { secret: 1, rest: 2 }, "`Unwritten.secret` is read and not written");
    refused(None, Unread { sum: 1, rest: 2 }, "`Unread.sum` is written and not read");
    refused(None, Crossed { read: 1, written: 2 }, "`Crossed.written` is written and not read");
    assert!(
        store(&Shifted { total: 5, paid: 0, secret: 0 })
            .unwrap_err()
            .contains("`Shifted.total` is written and not read")
    );
    refused(Some(CrossedTuple(0, 0)), CrossedTuple(1, 2), "decoded as another value");
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Status {
    New,
    #[serde(skip)]
    Draft,
    Open,
    #[serde(skip_deserializing)]
    Archived,
    Paid,
    Refunded,
}

#[test]
fn a_variant_that_is_read_with_another_index_is_refused() {
    refused(Some(Status::New), Status::Open, "`Status::Open` would be read as another variant");
    refused(Some(Status::New), Status::Refunded, "`Status::Refunded` would be read as another variant");
    refused(Some(Status::New), Status::Archived, "`Status::Archived` is written and not read");
    refused(Some(Status::New), Status::Draft, "Status::Draft cannot be serialized");
    [Status::Open, Status::Paid].map(SelfDescribing).into_iter().for_each(works);
    assert!(store(&SelfDescribing(Status::Draft)).is_err() && store(&SelfDescribing(Status::Archived)).is_err());
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Untagged {
    Short { id: u8 },
    Long { id: u8, name: String },
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    rest: BTreeMap<String, u8>,
}

#[test]
fn a_value_that_needs_a_description_is_refused_without_one() {
    refused(None, Untagged::Short { id: 1 }, "needs `deserialize_any`");
    refused(None, Flat { rest: BTreeMap::new() }, "as with `flatten`");
    works(SelfDescribing((Untagged::Short { id: 1 }, Flat { rest: [("a".to_owned(), 1)].into() })));
    let shadowed = store(&SelfDescribing(Untagged::Long { id: 1, name: "a".to_owned() }));
    assert!(shadowed.unwrap_err().contains("decoded as another value"));
    let beside_unread = SelfDescribing((Untagged::Long { id: 1, name: "a".to_owned() }, Unread { sum: 1, rest: 2 }));
    assert!(store(&beside_unread).is_err());
}

#[test]
fn the_schema_and_its_samples_show_the_flaws_of_a_type() {
    let flaw = |shape| Format::of(shape).flaw(Use::Other).unwrap_or_default();
    assert!(flaw(Shape::of_written::<Vec<Status>>).starts_with("`Status::Open` would be read"));
    assert!(flaw(Shape::of_written::<Option<Unwritten>>).starts_with("`Unwritten.secret`"));
    assert!(flaw(Shape::of_written::<(u8, Vec<Untagged>)>).contains("`deserialize_any`"));
    assert_eq!(flaw(Shape::of_written::<SelfDescribing<(Status, Untagged)>>), "");
}

/// Writes other names than it reads, and leaves out a field that it never reads.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all(serialize = "UPPERCASE"))]
struct Renamed {
    #[serde(alias = "a")]
    name: String,
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    cached: Option<u8>,
    map: HashMap<u32, String>,
}

/// Writes bytes with a prefix that differs each time, and reads a list.
#[derive(Clone, Debug, PartialEq)]
struct Sealed(u8);

impl Serialize for Sealed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        static NONCE: AtomicU8 = AtomicU8::new(0);
        serializer.serialize_bytes(&[NONCE.fetch_add(1, Ordering::Relaxed), self.0])
    }
}

impl<'de> Deserialize<'de> for Sealed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Vec::deserialize(deserializer)?.pop().map(Self).ok_or_else(|| D::Error::custom("empty"))
    }
}

#[test]
fn unusual_types_that_read_back_are_accepted() {
    works(Renamed { name: "a".to_owned(), cached: None, map: (0..50).map(|key| (key, key.to_string())).collect() });
    works(Sealed(5));

    #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
    struct Markers {
        #[serde(skip_deserializing)]
        unread: PhantomData<u8>,
        count: u8,
        #[serde(default, skip_serializing)]
        unwritten: PhantomData<u8>,
    }

    works(Markers { unread: PhantomData, count: 1, unwritten: PhantomData });

    #[derive(Serialize, Deserialize)]
    #[serde(rename_all(serialize = "camelCase"))]
    struct User {
        #[serde(deserialize_with = "lowercase")]
        user_id: String,
    }

    fn lowercase<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
        String::deserialize(deserializer).map(|text| text.to_lowercase())
    }

    assert!(store(&User { user_id: "Ann".to_owned() }).is_ok());
}

/// Counts how often it is decoded.
#[derive(Serialize)]
#[serde(transparent)]
struct Counted(u8);

static DECODED: AtomicUsize = AtomicUsize::new(0);

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        DECODED.fetch_add(1, Ordering::Relaxed);
        u8::deserialize(deserializer).map(Self)
    }
}

#[test]
fn an_ordinary_type_is_decoded_only_in_samples() {
    store(&(Rare { count: 0, list: vec![] }, Counted(0))).unwrap();
    let before = DECODED.load(Ordering::Relaxed);
    (0..1_000).for_each(|length| drop(store(&(Rare { count: 0, list: vec![0; length] }, Counted(0))).unwrap()));
    assert_eq!(DECODED.load(Ordering::Relaxed) - before, 63);
}

#[test]
fn a_stored_value_that_its_own_type_rejects_is_found_by_a_sample() {
    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Code(std::num::NonZeroU8);

    let mut out = Vec::new();
    let error = Format::of(Shape::of_written::<Code>).encode(&0_u8, Use::Event, &mut out).unwrap_err();
    assert!(error.why.contains("it cannot be decoded"), "{error}");
}

#[test]
fn a_self_describing_value_keeps_what_other_formats_lose() {
    works(SelfDescribing((None::<Option<()>>, Some(None::<()>), Some(Some(())), Some(Some(Some(1))))));
    works(SelfDescribing((
        i128::MIN,
        i128::MAX,
        u128::MAX,
        i128::from(i64::MIN) - 1,
        -1_i128,
        u64::MAX,
        f32::MAX,
        'é',
    )));
    works(SelfDescribing(BTreeMap::from([((1, true), bytes::Bytes::from_static(b"\xff"))])));
    works(SelfDescribing(vec![Ok::<_, Sparse>(SelfDescribing(1)), Err(Sparse::Tuple(1, vec![2]))]));
    works(SelfDescribing((Rare { count: 1, list: vec![] }, Unread { sum: 0, rest: 2 })));
    assert!(store(&SelfDescribing(Unread { sum: 200, rest: 2 })).is_ok(), "as in JSON, the field is not read");
}

#[test]
fn a_self_describing_struct_without_fields_can_get_one() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Before;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct After {
        limit: Option<u8>,
    }

    assert_eq!(decode(&store(&SelfDescribing(Before)).unwrap()), Ok(SelfDescribing(After { limit: None })));
    assert_eq!(decode(&store(&SelfDescribing(After { limit: Some(1) })).unwrap()), Ok(SelfDescribing(Before)));
}

#[test]
fn a_self_describing_value_has_fixed_bytes() {
    let bytes = store(&SelfDescribing((Rare { count: 1, list: vec![] }, Status::Open, Some(())))).unwrap();
    assert_eq!(bytes, b"\x1b\x9f\xbfecount\x01dlist\x9f\xff\xffdOpen\xd9\xca\x57\xf6\xff");
}

#[derive(Serialize, Deserialize)]
struct Nested(Vec<Nested>);

#[test]
fn a_self_describing_value_has_the_limits_on_nesting_of_other_values() {
    let levels = |count: usize| encode(&[vec![0x9f_u8; count], vec![0xff; count]].concat()).unwrap();
    let value = decode::<SelfDescribing<Nested>>(&levels(1_000)).unwrap();
    assert_eq!(store(&value), Ok(levels(1_000)));
    handle(|| drop(value));
    assert!(matches!(decode::<SelfDescribing<Nested>>(&levels(200_000)), Err(DecodeError::TooDeep { .. })));
    let value = decode_stored::<SelfDescribing<Nested>>(&levels(200_000)).unwrap();
    assert!(encode_checked(&value, Use::Event, &mut Vec::new()).unwrap_err().is_too_deep());
    assert!(encode(&value).unwrap_err().is_too_deep());
    handle(|| drop(value));
}

#[test]
fn long_lists_of_numbers_have_the_bytes_of_bincode() {
    fn check<T: Value>(of: fn(u64) -> T) {
        let edges = (0..64).flat_map(|bit| [1 << bit, (1 << bit) - 1]).chain([250, 251, u64::MAX]);
        for length in [15, 16, 131, 1_016, 1_017, 5_000] {
            let list: Vec<T> = edges.clone().cycle().take(length).map(of).collect();
            assert_eq!(store(&list).unwrap(), encode(&list).unwrap());
        }
    }
    check(|number| number as u8);
    check(|number| number as u16);
    check(|number| number as u32);
    check(|number| number);
    check(|number| number as i8);
    check(|number| number as i16);
    check(|number| number as i32);
    check(|number| number as i64);
    check(|number| number as f32);
    check(|number| number as f64);
}

#[test]
fn a_number_of_another_kind_is_checked_in_a_long_list_too() {
    /// It writes 7 and 255 as bytes, of which only 7 reads back.
    #[derive(Clone, Debug, PartialEq, Deserialize)]
    #[serde(transparent)]
    struct Odd(u64);

    impl Serialize for Odd {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            match self.0 {
                7 | 255 => serializer.serialize_u8(self.0 as u8),
                other => serializer.serialize_u64(other),
            }
        }
    }
    works(Vec::from_iter((0..40).map(Odd)));
    // Only the first values are decoded without a doubt.
    for _ in 0..100 {
        works(Vec::from_iter((240..255).chain(256..270).map(Odd)));
    }
    assert!(store(&Vec::from_iter((240..270).map(Odd))).is_err());
}
