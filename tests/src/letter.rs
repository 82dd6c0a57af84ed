//! A value with every form that needs `#[self_describing]`, to test the decoder of such values.

use std::collections::BTreeMap;
use std::net::IpAddr;

use casty::SelfDescribing;
use casty::codec::{decode, decode_prefix, encode};
use casty::testkit::decoders::Decoder;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The decoder of a self-describing value.
pub const DECODER: Decoder = Decoder { name: "described", run: described, samples };

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Letter {
    #[serde(skip_serializing_if = "Option::is_none")]
    answers: Option<Box<Letter>>,
    numbers: (u8, i64, u128, i128, f32, f64),
    signed: Option<Option<char>>,
    sealed: Sealed,
    pages: BTreeMap<u32, Page>,
    stamps: Vec<Stamp>,
}

#[derive(Default, Serialize, Deserialize)]
struct Sealed;

#[derive(Serialize, Deserialize)]
enum Page {
    Empty,
    Json(Value),
    Folded(Vec<Page>, bool),
    Drawn { width: u16 },
}

#[derive(Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Stamp {
    Priced {
        price: Price,
    },
    Posted {
        from: IpAddr,
        #[serde(flatten)]
        others: BTreeMap<String, Value>,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Price {
    Cents(u64),
    Words(String),
}

/// Decodes the CBOR of a self-describing value, and asserts that the value survives encoding and decoding.
pub fn described(bytes: &[u8]) -> bool {
    let again = |bytes: &[u8]| decode::<SelfDescribing<Letter>>(bytes).ok().map(|letter| encode(&letter));
    let Some(first) = encode(bytes).ok().and_then(|string| again(&string)) else { return false };
    let second = first.as_ref().ok().and_then(|first| again(first));
    assert!(second.as_ref() == Some(&first), "{bytes:?} is encoded as {first:?}, and that as {second:?}");
    true
}

fn samples() -> Vec<Vec<u8>> {
    let pages =
        [Page::Json(json!({"a": [null, -1, 0.5]})), Page::Folded(vec![Page::Empty], true), Page::Drawn { width: 9 }];
    let posted = Stamp::Posted { from: [127, 0, 0, 1].into(), others: [("note".to_owned(), json!("é"))].into() };
    let full = Letter {
        answers: Some(Box::default()),
        numbers: (200, -70_000, u128::MAX, i128::MIN, 0.5, -1e300),
        signed: Some(None),
        sealed: Sealed,
        pages: (300..).zip(pages).collect(),
        stamps: vec![
            posted,
            Stamp::Priced { price: Price::Cents(80) },
            Stamp::Priced { price: Price::Words("free".into()) },
        ],
    };
    let cbor = |letter| Some(decode_prefix::<&[u8]>(&encode(&SelfDescribing(letter)).ok()?).ok()?.0.to_vec());
    // An empty sample fails the test that all samples are accepted.
    [Letter::default(), full].map(|letter| cbor(letter).unwrap_or_default()).into()
}
