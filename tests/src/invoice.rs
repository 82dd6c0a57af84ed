//! Three versions of a value with `#[added]` fields in each kind of place, to test their codec.

use casty::codec::{Bincode, Codec, DecodeError, decode, encode};
use casty::testkit::decoders::Decoder;

/// The decoder of added fields.
pub const DECODER: Decoder = Decoder { name: "added_fields", run: added_fields, samples };

macro_rules! version {
    ($module:ident { empty $empty:tt invoice { $($invoice:tt)* } line { $($line:tt)* } open $open:tt }) => {
        #[allow(missing_docs, reason = "the names say it")]
        pub mod $module {
            use casty::prelude::*;

            #[message]
            #[derive(Clone, Debug, Default, PartialEq)]
            pub struct Invoice {
                pub lines: Vec<Line>,
                pub status: Status,
                pub stamps: Vec<Stamp>,
                /// Can look like a tail.
                pub scan: Vec<u8>,
                $($invoice)*
            }

            #[message]
            #[derive(Clone, Debug, Default, PartialEq)]
            pub struct Line { pub cents: i64, pub parts: Vec<Line>, $($line)* }

            #[message]
            #[derive(Clone, Debug, Default, PartialEq)]
            pub struct Stamp $empty

            #[message]
            #[derive(Clone, Debug, Default, PartialEq)]
            pub enum Status { #[default] Draft, Open $open, Paid(u8) }
        }
    };
}

version!(v1 { empty {} invoice {} line {} open {} });

version!(v2 {
    empty {}
    invoice { #[added] pub note: Option<String>, #[added] pub refund: Option<Line> }
    line { #[added] pub note: String }
    open {}
});

version!(v3 {
    empty { #[added(may_drop)] pub day: u32 }
    invoice { #[added] pub note: Option<String>, #[added] pub refund: Option<Line>, #[added] pub first: Line }
    line { #[added] pub note: String, #[added] pub stamp: Stamp }
    open { #[added] by: Option<String> }
});

impl v3::Invoice {
    /// Returns what version 2 knows of the invoice.
    pub fn to_v2(&self) -> v2::Invoice {
        fn line(of: &v3::Line) -> v2::Line {
            v2::Line { cents: of.cents, parts: of.parts.iter().map(line).collect(), note: of.note.clone() }
        }
        v2::Invoice {
            lines: self.lines.iter().map(line).collect(),
            status: match self.status {
                v3::Status::Draft => v2::Status::Draft,
                v3::Status::Open { .. } => v2::Status::Open {},
                v3::Status::Paid(day) => v2::Status::Paid(day),
            },
            stamps: vec![v2::Stamp {}; self.stamps.len()],
            scan: self.scan.clone(),
            note: self.note.clone(),
            refund: self.refund.as_ref().map(line),
        }
    }
}

impl v2::Invoice {
    /// Returns what version 1 knows of the invoice.
    pub fn to_v1(&self) -> v1::Invoice {
        fn line(of: &v2::Line) -> v1::Line {
            v1::Line { cents: of.cents, parts: of.parts.iter().map(line).collect() }
        }
        v1::Invoice {
            lines: self.lines.iter().map(line).collect(),
            status: match self.status {
                v2::Status::Draft => v1::Status::Draft,
                v2::Status::Open {} => v1::Status::Open {},
                v2::Status::Paid(day) => v1::Status::Paid(day),
            },
            stamps: vec![v1::Stamp {}; self.stamps.len()],
            scan: self.scan.clone(),
        }
    }
}

/// Decodes an invoice with each version, and asserts that they agree, and that the value survives encoding and decoding.
pub fn added_fields(bytes: &[u8]) -> bool {
    // A stored value may be nested to any depth, which is more than this thread can compare.
    let strict = decode::<v3::Invoice>(bytes);
    if bytes.len() > 256 || matches!(strict, Err(DecodeError::TooDeep { .. })) {
        return false;
    }
    let Ok(newest) = Bincode::decode_stored::<v3::Invoice>(bytes) else { return false };
    assert!(strict.is_err() || strict.as_ref() == Ok(&newest), "{bytes:?} is a {strict:?} as a message");

    let second = newest.to_v2();
    assert!(Bincode::decode_stored(bytes).as_ref() == Ok(&second), "version 2 reads another value from {bytes:?}");
    assert!(Bincode::decode_stored(bytes) == Ok(second.to_v1()), "version 1 reads another value from {bytes:?}");

    let again = encode(&newest).ok().and_then(|encoded| decode::<v3::Invoice>(&encoded).ok());
    assert!(again.as_ref() == Some(&newest), "{newest:?} becomes {again:?}");
    true
}

/// Returns an invoice in which each added field is set.
pub fn full() -> v3::Invoice {
    let line =
        |cents, note: &str, day| v3::Line { cents, parts: Vec::new(), note: note.to_owned(), stamp: v3::Stamp { day } };
    v3::Invoice {
        lines: vec![line(1, "", 0), v3::Line { parts: vec![line(-2, "part", 0)], ..line(300, "whole", 7) }],
        status: v3::Status::Open { by: Some("ann".to_owned()) },
        stamps: vec![v3::Stamp { day: 0 }, v3::Stamp { day: 9 }],
        scan: vec![1, 2],
        note: Some("é".to_owned()),
        refund: Some(line(5, "back", 3)),
        first: line(0, "first", 0),
    }
}

fn samples() -> Vec<Vec<u8>> {
    // An empty sample fails the test that all samples are accepted.
    [v3::Invoice::default(), full()].map(|invoice| encode(&invoice).unwrap_or_default()).into()
}
