//! The structure of a [`SortKey`], read from the text that describes it. It tells whether an enum in a key has only gained variants.

use std::net::IpAddr;

use super::SortKey;

/// Begins the text under which a schema has a key.
pub(super) const SORTED: &str = "sorted ";

/// A text that is nested more deeply is not read, and then fits only itself.
const DEEPEST: usize = 64;

/// The type of a key.
#[derive(Debug)]
pub(super) enum KeyType {
    Leaf(String),
    Option(Box<Self>),
    Reverse(Box<Self>),
    /// A tuple, a struct or the content of a variant. The parts of a tuple have empty names.
    Fields(Vec<(String, Self)>),
    Enum(Vec<(String, Self)>),
}

impl KeyType {
    /// Reads the text of a schema. Returns `None` unless it describes a key.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let mut parser = Parser(text.strip_prefix(SORTED)?);
        let key = parser.key(0)?;
        parser.0.is_empty().then_some(key)
    }

    /// Returns the variants that a `later` text has gained at the ends of its enums, or `None` if it differs in another way.
    pub(super) fn gained(earlier: &str, later: &str) -> Option<Vec<String>> {
        let mut names = Vec::new();
        Self::parse(earlier)?.grows_into(&Self::parse(later)?, &mut names).then_some(names)
    }

    fn grows_into(&self, later: &Self, names: &mut Vec<String>) -> bool {
        let (ours, theirs) = match (self, later) {
            (Self::Leaf(ours), Self::Leaf(theirs)) => return ours == theirs,
            (Self::Option(ours), Self::Option(theirs)) | (Self::Reverse(ours), Self::Reverse(theirs)) => {
                return ours.grows_into(theirs, names);
            }
            (Self::Fields(ours), Self::Fields(theirs)) if ours.len() == theirs.len() => (ours, theirs),
            (Self::Enum(ours), Self::Enum(theirs)) if ours.len() <= theirs.len() => (ours, theirs),
            _ => return false,
        };
        names.extend(theirs[ours.len()..].iter().map(|(name, _)| name.clone()));
        ours.iter().zip(theirs).all(|(ours, theirs)| ours.0 == theirs.0 && ours.1.grows_into(&theirs.1, names))
    }

    /// Returns whether [`has`](Self::has) knows the bytes of all parts.
    pub(super) fn is_known(&self) -> bool {
        match self {
            Self::Leaf(name) => length_of_array(name).is_some() || reader_of(name).is_some(),
            Self::Option(key) | Self::Reverse(key) => key.is_known(),
            Self::Fields(parts) | Self::Enum(parts) => parts.iter().all(|(_, key)| key.is_known()),
        }
    }

    /// Returns whether these bytes are a key of this type.
    pub(super) fn has(&self, mut key: &[u8]) -> bool {
        self.pass(&mut key).is_some() && key.is_empty()
    }

    fn pass(&self, bytes: &mut &[u8]) -> Option<()> {
        match self {
            Self::Leaf(name) => match length_of_array(name) {
                Some(length) => bytes.split_off(..length).map(drop),
                None => reader_of(name)?(bytes),
            },
            Self::Option(key) => match bool::__read(bytes)? {
                true => key.pass(bytes),
                false => Some(()),
            },
            Self::Reverse(key) => {
                let inverted: Vec<u8> = bytes.iter().map(|byte| !byte).collect();
                let mut rest = &inverted[..];
                key.pass(&mut rest)?;
                bytes.split_off(..inverted.len() - rest.len()).map(drop)
            }
            Self::Fields(parts) => parts.iter().try_for_each(|(_, key)| key.pass(bytes)),
            Self::Enum(variants) => variants.get(usize::__read(bytes)?)?.1.pass(bytes),
        }
    }
}

fn length_of_array(name: &str) -> Option<usize> {
    name.strip_prefix("[u8; ")?.strip_suffix(']')?.parse().ok()
}

/// Passes over a key at the beginning of some bytes.
type Pass = fn(&mut &[u8]) -> Option<()>;

/// Returns the reader of a type that has the same bytes as the one with this name. A node needs no feature for it.
fn reader_of(name: &str) -> Option<Pass> {
    fn pass<K: SortKey>(bytes: &mut &[u8]) -> Option<()> {
        K::__read(bytes).map(drop)
    }
    fn integers<const COUNT: usize>(bytes: &mut &[u8]) -> Option<()> {
        (0..COUNT).try_for_each(|_| pass::<i128>(bytes))
    }
    Some(match name {
        "u8" | "u16" | "u32" | "u64" | "u128" | "usize" | "char" | "Duration" => pass::<u128>,
        "i8" | "i16" | "i32" | "i64" | "i128" | "isize" | "SystemTime" => pass::<i128>,
        "bool" => pass::<bool>,
        "text" => pass::<String>,
        "bytes" => pass::<Vec<u8>>,
        "IpAddr" => pass::<IpAddr>,
        "Ipv4Addr" => pass::<[u8; 4]>,
        "Ipv6Addr" | "Uuid" => pass::<[u8; 16]>,
        "ChronoDate" | "TimeDate" | "TimeUtc" | "TimeInstant" | "JiffInstant" => integers::<1>,
        "Decimal" | "ChronoTime" | "ChronoDuration" | "TimeDuration" | "JiffDuration" => integers::<2>,
        "ChronoDateTime" | "ChronoInstant" | "JiffDate" => integers::<3>,
        "TimeTime" | "JiffTime" => integers::<4>,
        "TimeDateTime" => integers::<5>,
        "JiffDateTime" => integers::<7>,
        _ => return None,
    })
}

/// The rest of a text such as `(text, [Open() | Held(days: u8)], [(0: Option<u8>)])`.
struct Parser<'a>(&'a str);

impl Parser<'_> {
    /// Consumes `text` if it comes next.
    fn skip(&mut self, text: &str) -> bool {
        self.0.strip_prefix(text).map(|rest| self.0 = rest).is_some()
    }

    /// Returns the text before `end`, and consumes both.
    fn until(&mut self, end: &str) -> Option<String> {
        let (word, rest) = self.0.split_once(end)?;
        self.0 = rest;
        Some(word.to_owned())
    }

    fn key(&mut self, depth: usize) -> Option<KeyType> {
        if depth == DEEPEST {
            None
        } else if self.skip("Option<") {
            self.content(depth).map(KeyType::Option)
        } else if self.skip("Reverse<") {
            self.content(depth).map(KeyType::Reverse)
        } else if self.0.starts_with("[u8; ") {
            Some(KeyType::Leaf(self.until("]")? + "]"))
        } else if self.skip("(") {
            self.fields(depth, "")
        } else if self.skip("[(") {
            let fields = self.fields(depth, ": ")?;
            self.skip("]").then_some(fields)
        } else if self.skip("[") {
            let mut variants = Vec::new();
            while !self.skip("]") {
                self.skip(" | ");
                variants.push((self.until("(")?, self.fields(depth, ": ")?));
            }
            Some(KeyType::Enum(variants))
        } else {
            let (name, rest) = self.0.split_at(self.0.find([',', ')', '>']).unwrap_or(self.0.len()));
            self.0 = rest;
            (!name.is_empty()).then(|| KeyType::Leaf(name.to_owned()))
        }
    }

    fn content(&mut self, depth: usize) -> Option<Box<KeyType>> {
        let key = self.key(depth + 1)?;
        self.skip(">").then(|| Box::new(key))
    }

    /// Reads fields up to their closing bracket. `after_name` is empty if they have no names.
    fn fields(&mut self, depth: usize, after_name: &str) -> Option<KeyType> {
        let mut fields = Vec::new();
        while !self.skip(")") {
            self.skip(", ");
            fields.push((self.until(after_name)?, self.key(depth + 1)?));
        }
        Some(KeyType::Fields(fields))
    }
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::state::bytes_of;

    /// Checks that the variant behind a key is found. A number has the bytes of a variant.
    fn assert_is_passed<K: SortKey>(key: K) {
        let text = format!("sorted ({}, Reverse<[Open() | Paid()]>)", K::__describe());
        let parsed = KeyType::parse(&text).unwrap();
        let has = |variant| parsed.has(&[bytes_of::<K>(&key), bytes_of::<Reverse<u32>>(&Reverse(variant))].concat());
        assert!(parsed.is_known(), "{text}");
        assert_eq!([0, 1, 2].map(has), [true, true, false], "{text}");
    }

    #[test]
    fn a_variant_is_found_behind_each_kind_of_key() {
        assert_is_passed((u128::MAX, i128::MIN, 'é', true, "a".to_owned(), [7_u8; 3]));
        assert_is_passed((None::<u8>, Some(Reverse(-3_i8)), Duration::MAX, SystemTime::UNIX_EPOCH));
    }

    #[test]
    fn the_keys_of_other_crates_are_passed() {
        let fixture = include_str!("../../../tests/fixtures/8e07ee94/keys.txt");
        let (text, list) = fixture.trim_end().split_once('\n').unwrap();
        let bytes: Vec<u8> =
            list.trim_matches(['[', ']']).split(", ").map(|byte| byte.parse::<u8>().unwrap()).collect();
        assert!(KeyType::parse(&format!("{SORTED}{text}")).unwrap().has(&bytes));
    }

    #[test]
    fn only_a_variant_at_the_end_lets_a_key_grow() {
        let gained = |later| KeyType::gained("sorted [(at: [A() | B(0: u8)])]", &format!("sorted [(at: {later})]"));
        assert_eq!(gained("[A() | B(0: u8) | C(x: text, y: u8)]"), Some(vec!["C".to_owned()]));
        for later in ["[A()]", "[A() | C() | B(0: u8)]", "[A() | B(0: i8)]", "Reverse<[A() | B(0: u8)]>", "(", "["] {
            assert_eq!(gained(later), None, "{later}");
        }
        assert!(KeyType::parse(&format!("sorted {}", "(".repeat(100_000))).is_none());
    }
}
