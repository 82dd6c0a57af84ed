#![allow(dead_code, reason = "the types are only traced, and never created")]

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use proptest::prelude::*;
use serde::Deserialize;
use serde::de::{DeserializeOwned, Deserializer, Error};

use super::{Fit, Schema};
use crate::codec::described::SelfDescribing;

/// Returns the text of a type, and checks that it reads back.
fn text<T: DeserializeOwned>() -> String {
    let text = Schema::of::<T>().to_string();
    assert_eq!(Schema::parse(&text).map(|schema| schema.to_string()).as_ref(), Some(&text));
    text
}

#[derive(Deserialize)]
struct Cents(u64);

#[derive(Deserialize)]
struct Marker;

#[derive(Deserialize)]
enum Event {
    Opened,
    #[serde(alias = "Went", alias = "Gone")]
    Moved(Cents, char),
    #[serde(skip)]
    Hidden,
    Renamed {
        #[serde(alias = "as")]
        to: String,
        #[serde(rename = "by whom")]
        by: Option<Marker>,
    },
    Paid(Cents),
}

#[test]
fn a_schema_has_all_parts_with_their_aliases() {
    let event =
        "Event[Opened,Gone|Moved|Went(Cents(u64),char),Renamed{as|to:text,by%20whom:option<Marker>},Paid(Cents)]";
    assert_eq!(text::<Event>(), event);
    assert_eq!(text::<HashMap<u8, Vec<(Event, ())>>>(), format!("map<u8,seq<({event},unit)>>"));
    assert_eq!(text::<(NonZeroU32, Duration)>(), "(u32~1,Duration{secs:u64,nanos:u32})");
    assert!(text::<IpAddr>().starts_with("IpAddr[V4((u8,u8,u8,u8)),V6(("));
}

#[derive(Deserialize)]
struct Tree {
    left: Option<Box<Tree>>,
    more: Vec<Tree>,
}

#[derive(Deserialize)]
enum Term {
    Sum(Box<Term>, Box<Term>, u8),
    Number(i64),
}

#[derive(Deserialize)]
struct Endless(Box<Endless>);

#[derive(Deserialize)]
#[serde(transparent)]
struct Nameless(Vec<Nameless>);

#[derive(Deserialize)]
enum Either<A, B> {
    Left(A),
    Right(B),
}

#[derive(Deserialize)]
#[serde(rename = "text")]
struct Text;

#[test]
fn each_type_is_written_out_once() {
    assert_eq!(text::<Tree>(), "Tree{left:option<Tree>,more:seq<Tree>}");
    assert_eq!(text::<Term>(), "Term[Sum(Term,Term,u8),Number(i64)]");
    assert_eq!(text::<Endless>(), "Endless(Endless)");
    assert_eq!(text::<Nameless>(), "seq<?>");
    assert_eq!(text::<(Text, String)>(), "(%74ext,text)");
    let nested = text::<Either<Either<u8, u16>, Either<u8, u16>>>();
    assert_eq!(nested, "Either[Left(Either#2[Left(u8),Right(u16)]),Right(Either#2)]");
}

/// Rejects every sample, by a panic if `PANICS`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Picky<const PANICS: bool>;

impl<'de, const PANICS: bool> Deserialize<'de> for Picky<PANICS> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        u64::deserialize(deserializer)?;
        assert!(!PANICS, "not accepted");
        Err(D::Error::custom("not accepted"))
    }
}

#[derive(Deserialize)]
struct Behind<A> {
    first: A,
    second: u8,
}

#[test]
fn only_the_rest_of_a_tuple_stays_unknown_behind_a_type_that_rejects_all_samples() {
    assert_eq!(text::<Behind<Picky<false>>>(), "Behind{first:u64~?,second:u8}");
    assert_eq!(text::<Behind<Picky<true>>>(), "Behind{first:u64~?,second:u8}");
    assert_eq!(text::<BTreeMap<Picky<false>, u8>>(), "map<u64~?,u8>");
    assert_eq!(
        text::<(Vec<Picky<false>>, Either<Picky<false>, i8>, u8)>(),
        "(seq<u64~?>,Either[Left(u64~?),Right(i8)],u8)"
    );
    assert_eq!(text::<Behind<(Picky<false>, u8)>>(), "Behind{first:(u64~?,?),second:u8}");
    assert_eq!(Schema::of::<Behind<(Picky<false>, u8)>>().unknown_parts(), ["`Behind.first.1`"]);
}

#[derive(Deserialize)]
#[serde(tag = "type")]
enum Tagged {
    Card { cents: u64 },
}

#[derive(Deserialize)]
struct Reply {
    total: u64,
    #[serde(default)]
    count: u8,
    payment: Tagged,
    #[serde(alias = "comment")]
    note: Option<String>,
    strict: Strict,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Strict {
    #[serde(default)]
    count: u8,
    total: u64,
}

#[test]
fn a_self_describing_value_says_which_fields_may_be_missing() {
    let reply =
        "Reply{total:u64,count?:u8,payment:tagged1?,note|comment?:option<text>,strict:Strict{count?:u8,total:u64},..}";
    assert_eq!(text::<SelfDescribing<Reply>>(), format!("described<{reply}>"));
    assert_eq!(Schema::of::<SelfDescribing<Reply>>().unknown_parts(), ["`Reply.payment`"]);
}

#[test]
fn the_variants_of_an_enum_with_a_tag_are_counted_in_a_text_that_releases_can_read() {
    #[derive(Deserialize)]
    #[serde(tag = "type")]
    enum Open {
        #[serde(alias = "Cheque")]
        Cash,
        Card(Strict),
        #[serde(other)]
        Unknown,
    }

    let counted = text::<SelfDescribing<BTreeMap<String, Vec<Option<Open>>>>>();
    assert_eq!(counted, "described<map<text,seq<option<tagged3?>>>>");

    #[derive(Deserialize)]
    struct Twice {
        first: Option<Open>,
        second: Option<Open>,
    }
    let twice = text::<SelfDescribing<Twice>>();
    assert_eq!(twice, "described<Twice{first?:option<tagged3?>,second?:option<tagged3>,..}>");
    // A release reads the word like the name of any other type.
    assert!(
        Fit::Same
            .holds(&twice.replace("tagged", "Tagged"), &twice.replace("tagged3?", "any~?").replace("tagged3", "any~?"))
    );

    let fits = |later| [Fit::Same, Fit::Grows, Fit::Reads, Fit::Exchanges].map(|fit| fit.holds("tagged3?", later));
    assert_eq!(["any~?", "tagged4?", "tagged2?"].map(fits), [[true; 4], [false, true, true, false], [false; 4]]);
}

#[test]
fn an_untagged_enum_stays_unknown_even_if_it_accepts_any_value() {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Lenient {
        Cents(u64),
        Other(serde::de::IgnoredAny),
    }

    assert_eq!(text::<SelfDescribing<(serde::de::IgnoredAny, Lenient)>>(), "described<(any,any~?)>");
}

#[test]
fn optional_fields_fit_only_in_self_describing_values() {
    let fits =
        |earlier: &str, later: &str| [Fit::Same, Fit::Reads, Fit::Exchanges].map(|fit| fit.holds(earlier, later));
    let described = |earlier: &str, later: &str| fits(&format!("described<{earlier}>"), &format!("described<{later}>"));
    assert_eq!(fits("A{a:u8}", "A{a|b:u8}"), [true; 3]);
    assert_eq!(fits("(text~?,?)", "(text~?,u8)"), [true; 3]);
    assert_eq!(fits("text~?", "text~date"), [false; 3]);
    assert_eq!(described("A", "A{a?:u8,..}"), [false, true, true]);
    assert_eq!(described("A{b?:u8,..}", "A{b|a?:u8,..}"), [true; 3]);
    assert_eq!(described("A{b?:u8,..}", "A{a|b?:u8,..}"), [false, true, false], "the earlier type lacks the new name");
    assert_eq!(fits("A{a:u8}", "A{a:u8,b:option<u8>}"), [false; 3]);
    assert_eq!(described("A{a:u8,b:i8,..}", "B{b:i8,a:u8,..}"), [true; 3]);
    assert_eq!(described("A{a:u8,..}", "A{a:u8,b?:u8,..}"), [false, true, true]);
    assert_eq!(described("A{a:u8}", "A{a:u8,b?:u8}"), [false, true, false], "the earlier type denies unknown fields");
    assert_eq!(described("A{a:u8,b?:u8,..}", "A{a:u8,..}"), [false, false, true], "stored values would be dropped");
    assert_eq!(described("A[X]", "A[Y,X]"), [false, true, false]);
    for later in ["A{a:u8,b:u8,..}", "A{a:i8,..}", "A{b:u8,..}", "any"] {
        assert_eq!(described("A{a:u8,..}", later), [false; 3], "{later}");
    }
}

#[test]
fn a_text_that_is_nested_too_deeply_is_refused() {
    assert!(Schema::parse(&format!("{}u8{}", "seq<".repeat(100_000), ">".repeat(100_000))).is_none());
}

proptest! {
    #[test]
    fn any_text_is_refused_or_can_be_used(text in "(seq<|A|B#2|u8|any~\\?|%4|[\\[\\](){}>,:?|]|\\.\\.|é){0,12}") {
        if let Some(schema) = Schema::parse(&text) {
            drop(schema.unknown_parts());
            prop_assert!(Fit::Same.holds(&text, &schema.to_string()) || text.contains(['#', '%']), "{schema}");
        }
    }
}
