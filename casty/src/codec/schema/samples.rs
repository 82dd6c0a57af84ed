//! The values that the tracer offers to a type, in order. A type that rejects one of them may accept a later one.
//!
//! Stored schemas name the first sample that each type accepts. So the samples must stay as they are.

use super::Kind;

/// One value of each kind.
#[derive(Clone, Copy, Debug)]
pub(in crate::codec) struct Sample {
    /// The name in the text of a schema.
    pub(super) name: &'static str,
    pub(in crate::codec) number: u8,
    pub(in crate::codec) text: &'static str,
    pub(in crate::codec) bytes: &'static [u8],
}

/// The name and the value.
const TEXTS: [(&str, &str); 15] = [
    ("", ""),
    ("word", "a"),
    ("number", "1"),
    ("date", "2001-02-03"),
    ("time", "04:05:06"),
    ("datetime", "2001-02-03T04:05:06"),
    ("timestamp", "2001-02-03T04:05:06Z"),
    ("zoned", "2001-02-03T04:05:06+00:00[+00:00]"),
    ("duration", "PT1S"),
    ("url", "https://example.org/"),
    ("mail", "a@example.org"),
    ("uuid", "01010101-0101-4101-8101-010101010101"),
    ("address", "192.0.2.1"),
    ("version", "1.2.3"),
    ("currency", "EUR"),
];

const NUMBERS: [(&str, u8); 4] = [("", 0), ("1", 1), ("10", 10), ("100", 100)];

/// The name and the length.
const BYTES: [(&str, usize); 7] = [("", 0), ("1", 1), ("12", 12), ("16", 16), ("20", 20), ("32", 32), ("64", 64)];

impl Sample {
    /// The most samples of any kind.
    pub(super) const COUNT: usize = TEXTS.len();

    /// Returns a sample for a node of this kind, or `None` if there are no more.
    pub(in crate::codec) fn of(kind: Kind, index: usize) -> Option<Self> {
        let first = Self { name: "", number: 0, text: "", bytes: &[] };
        match kind {
            Kind::Text => TEXTS.get(index).map(|&(name, text)| Self { name, text, ..first }),
            // The first sample stands for a list of nulls, which only a type for any value accepts.
            Kind::Any => {
                TEXTS.get(index).map(|&(_, text)| Self { name: if index == 0 { "" } else { "?" }, text, ..first })
            }
            Kind::Bytes => BYTES.get(index).map(|&(name, length)| Self { name, bytes: &[1; 64][..length], ..first }),
            Kind::Bool => NUMBERS[..2].get(index).map(|&(name, number)| Self { name, number, ..first }),
            Kind::Char | Kind::Unit => (index == 0).then_some(first),
            _ => NUMBERS.get(index).map(|&(name, number)| Self { name, number, ..first }),
        }
    }
}
