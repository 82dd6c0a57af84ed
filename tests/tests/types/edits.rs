//! A table of edits, each at several positions of a type.
#![allow(dead_code, reason = "the types are only traced")]

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use casty::codec::Shape;
use casty::prelude::*;
use chrono::{DateTime, NaiveDate, Utc};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// Rejects every sample value.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Iban(String);

impl TryFrom<String> for Iban {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        if text.starts_with("PT50") { Ok(Self(text)) } else { Err("not an IBAN") }
    }
}

#[derive(Deserialize)]
struct Behind<A, B> {
    first: A,
    second: B,
}

#[derive(Deserialize)]
enum Variants<T> {
    Transfer(Iban),
    Later { iban: Iban, value: Option<T> },
}

#[derive(Deserialize)]
struct Pair<A, B>(A, B);

#[persistent]
struct Account;

#[actor(name = "edits.Account")]
impl Account {
    fn new(_: EntityId) -> Self {
        Self
    }
}

/// Returns the shapes of types that have `T` at different positions.
fn positions<T: DeserializeOwned>() -> Vec<Shape> {
    vec![
        Shape::of::<T>(),
        Shape::of::<Behind<Iban, Vec<T>>>(),
        Shape::of::<Vec<Variants<T>>>(),
        Shape::of::<BTreeMap<Iban, T>>(),
        Shape::of::<Pair<NaiveDate, T>>(),
        Shape::of::<(uuid::Uuid, url::Url, DateTime<Utc>, jiff::Timestamp, time::OffsetDateTime, NonZeroU32, T)>(),
        Shape::of::<(EntityRef<Account>, ActorRef<Account>, T)>(),
    ]
}

/// Defines a test for each edit of a `#[message]` type, which is inside another one of its module.
macro_rules! edits {
    ($($test:ident: $kind:ident $before:tt => $after:tt, $is_noticed:literal;)*) => {$(
        #[test]
        fn $test() {
            macro_rules! program {
                ($module:ident $body:tt) => {
                    mod $module {
                        use super::*;

                        #[message]
                        pub(super) $kind Inner $body

                        #[message]
                        pub(super) struct Outer {
                            inner: Inner,
                        }
                    }
                };
            }
            program!(before $before);
            program!(after $after);
            assert_eq!(positions::<before::Outer>(), positions::<before::Outer>());
            for (before, after) in positions::<before::Outer>().into_iter().zip(positions::<after::Outer>()) {
                assert_eq!(before != after, $is_noticed, "{before:?} and {after:?}");
            }
        }
    )*};
}

edits! {
    swapped_fields: struct { seat: u32, cents: u32 } => { cents: u32, seat: u32 }, true;
    another_sign: struct { day: NaiveDate, cents: u64 } => { day: NaiveDate, cents: i64 }, true;
    an_added_field: struct { iban: Iban } => { iban: Iban, note: Option<String> }, true;
    a_skipped_field: struct { a: u8, b: u8 } => { #[serde(skip)] a: u8, b: u8 }, true;
    text_becomes_a_date: struct { at: String } => { at: NaiveDate }, true;
    a_date_becomes_a_time: struct { at: NaiveDate } => { at: DateTime<Utc> }, true;
    a_date_becomes_another_checked_text: struct { at: NaiveDate } => { at: Iban }, true;
    an_added_description: struct { note: String } => { #[self_describing] note: String }, true;
    an_edit_inside_a_description: struct { #[self_describing] a: (u8, u8) } => { #[self_describing] a: (u8, String) }, true;
    swapped_variants: enum { Open, Paid } => { Paid, Open }, true;
    an_inserted_variant: enum { Open, Paid(Iban) } => { Open, Held, Paid(Iban) }, true;
    an_alias_of_a_field: struct { holder: String, limit: u8 } => { #[serde(alias = "a", alias = "owner")] holder: String, limit: u8 }, false;
    an_alias_of_a_variant: enum { Open, Paid(u8) } => { #[serde(alias = "New")] Open, Paid(u8) }, false;
    a_default_and_a_box: struct { limit: u8 } => { #[serde(default)] limit: Box<u8> }, false;
}
