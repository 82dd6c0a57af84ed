//! Encodes values so that their bytes sort like the values, and none is a prefix of another. Tables store these bytes, so they never change.

use std::cmp::Reverse;
use std::ops::{Bound, RangeBounds};
use std::time::{Duration, SystemTime};

use crate::base::{Direction, EntityId, Span};

/// A type that can be the key of a [`Map`](crate::data::Map), or the value of an [`Index`](crate::data::Index).
///
/// Integers, `bool`, `char`, `String`, [`EntityId`], `SystemTime`, `Duration` and byte arrays have an order. So do `Option`, [`Reverse`]
/// and tuples of such types. Derive it for a struct or an enum: the order is that of `#[derive(Ord)]`, by fields and variants as they are
/// declared. Floats have none, so use an integer, such as cents.
///
/// These types are keys too, in the order of their `Ord`:
///
/// | Feature of casty | Types |
/// | --- | --- |
/// | none | `Vec<u8>`, `IpAddr`, `Ipv4Addr`, `Ipv6Addr` |
/// | `uuid` | `Uuid` |
/// | `rust_decimal` | `Decimal` |
/// | `chrono` | `DateTime<Utc>`, `DateTime<FixedOffset>`, `NaiveDate`, `NaiveTime`, `NaiveDateTime`, `TimeDelta` |
/// | `time` | `OffsetDateTime`, `UtcDateTime`, `Date`, `Time`, `PrimitiveDateTime`, `Duration` |
/// | `jiff` | `Timestamp`, `civil::Date`, `civil::Time`, `civil::DateTime`, `SignedDuration` |
///
/// Equal values are one key. So a time with an offset is read back in UTC, and the `Decimal` 1.50 as 1.5. For a `Zoned`, use its
/// `Timestamp`. The feature `time` enables `serde-human-readable` of that crate, so all JSON of your program has its types as texts.
/// So have its self-describing values, and a stored one then needs a new version and a migration.
///
/// ```
/// use casty::data::SortKey;
/// use casty::prelude::*;
///
/// #[message]
/// #[derive(SortKey)]
/// enum Priority {
///     Urgent,
///     Normal { weight: u8 },
/// }
/// ```
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no order that can be stored",
    label = "this is not a `SortKey`",
    note = "write `#[derive(casty::data::SortKey)]` on your own type, and use an integer in place of a float",
    note = "for a type of `uuid`, `chrono`, `time`, `jiff` or `rust_decimal`, enable the feature of casty with that name; convert other foreign types to a `String` or a number"
)]
pub trait SortKey: Sized {
    /// Describes the encoding. Clusters store this text, and take types with the same one for equal. serde cannot tell, because it does not
    /// see a `Reverse`.
    #[doc(hidden)]
    fn __describe() -> String;

    /// Appends the bytes of the value.
    #[doc(hidden)]
    fn __write(&self, out: &mut Vec<u8>);

    /// Takes a value from the beginning of `bytes`.
    #[doc(hidden)]
    fn __read(bytes: &mut &[u8]) -> Option<Self>;
}

/// A value that stands for a key of the type `K`: the key itself, a reference to it, a `&str` for a text, or a `&[u8]` for a `Vec<u8>`.
#[diagnostic::on_unimplemented(message = "the key is a `{K}`, and this is a `{Self}`", label = "expected a `{K}`")]
pub trait AsKey<K> {
    /// Appends the bytes of the key.
    #[doc(hidden)]
    fn __write_as(&self, out: &mut Vec<u8>);
}

/// A key that can be looked up by its beginning: a tuple by its first part, a text by its first characters, and a `Vec<u8>` by its first bytes.
#[diagnostic::on_unimplemented(
    message = "a `{Self}` has no prefix",
    note = "only a tuple, a text and a `Vec<u8>` have one; use `range` for other types"
)]
pub trait Prefixed: SortKey {
    /// The type of the beginning.
    type Prefix;

    /// How many bytes at the end of an encoded prefix are no part of the keys that begin with it.
    #[doc(hidden)]
    const __END: usize = 0;
}

/// Returns the bytes of a key.
pub(crate) fn bytes_of<K>(key: &impl AsKey<K>) -> Vec<u8> {
    let mut bytes = Vec::new();
    key.__write_as(&mut bytes);
    bytes
}

/// Returns the key that has exactly these bytes.
pub(crate) fn key_of<K: SortKey>(mut bytes: &[u8]) -> Option<K> {
    K::__read(&mut bytes).filter(|_| bytes.is_empty())
}

/// Returns the bytes of the keys that begin with `prefix`.
pub(crate) fn span_of_prefix<K: Prefixed>(prefix: &impl AsKey<K::Prefix>) -> Span {
    let mut bytes = bytes_of(prefix);
    bytes.truncate(bytes.len() - K::__END);
    Span::prefixed(bytes)
}

/// Returns the bytes of the keys in a range. The span stays right if other bytes follow each key.
pub(crate) fn span_of<K: SortKey>(range: &impl RangeBounds<K>) -> Span {
    between(range.start_bound().map(bytes_of::<K>), range.end_bound().map(bytes_of::<K>))
}

fn between(start: Bound<Vec<u8>>, end: Bound<Vec<u8>>) -> Span {
    let start = match start {
        Bound::Included(from) => Span { from, until: None },
        Bound::Excluded(key) => Span::beyond(&key, Direction::Up),
        Bound::Unbounded => Span::default(),
    };
    let until = match end {
        Bound::Included(key) => Span::prefixed(key).until,
        Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    };
    start.and(Span { from: Vec::new(), until })
}

impl<K: SortKey> AsKey<K> for K {
    fn __write_as(&self, out: &mut Vec<u8>) {
        self.__write(out);
    }
}

impl<K: SortKey> AsKey<K> for &K {
    fn __write_as(&self, out: &mut Vec<u8>) {
        K::__write(self, out);
    }
}

/// The first byte of zero. It is higher by the length of a positive number, and lower by that of a negative one.
const ZERO: u8 = 0x80;

/// Writes an integer with as few bytes as it needs. All integer types have the same bytes for the same number.
fn write_integer(bits: u128, is_negative: bool, out: &mut Vec<u8>) {
    let significant = if is_negative { !bits } else { bits };
    let length = 16 - (significant.leading_zeros() / 8) as u8;
    out.push(if is_negative { ZERO - 1 - length } else { ZERO + length });
    out.extend_from_slice(&bits.to_be_bytes()[usize::from(16 - length)..]);
}

fn read_integer<N: TryFrom<u128> + TryFrom<i128>>(bytes: &mut &[u8]) -> Option<N> {
    let first = *bytes.split_off_first()?;
    let is_negative = first < ZERO;
    let length = usize::from(if is_negative { ZERO - 1 - first } else { first - ZERO });
    let mut whole = [if is_negative { 0xff } else { 0 }; 16];
    whole.get_mut(16_usize.checked_sub(length)?..)?.copy_from_slice(bytes.split_off(..length)?);
    if is_negative { i128::from_be_bytes(whole).try_into().ok() } else { u128::from_be_bytes(whole).try_into().ok() }
}

macro_rules! integers {
    ($($integer:ty)*, $is_negative:expr) => {$(
        impl SortKey for $integer {
            fn __describe() -> String {
                stringify!($integer).to_owned()
            }

            fn __write(&self, out: &mut Vec<u8>) {
                let is_negative: fn(Self) -> bool = $is_negative;
                write_integer(*self as u128, is_negative(*self), out);
            }

            fn __read(bytes: &mut &[u8]) -> Option<Self> {
                read_integer(bytes)
            }
        }
    )*};
}

integers!(u8 u16 u32 u64 u128 usize, |_| false);
integers!(i8 i16 i32 i64 i128 isize, Self::is_negative);

impl SortKey for bool {
    fn __describe() -> String {
        "bool".to_owned()
    }

    fn __write(&self, out: &mut Vec<u8>) {
        out.push((*self).into());
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        (*bytes.split_off_first()?).try_into().ok()
    }
}

impl SortKey for char {
    fn __describe() -> String {
        "char".to_owned()
    }

    fn __write(&self, out: &mut Vec<u8>) {
        u32::from(*self).__write(out);
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        Self::from_u32(u32::__read(bytes)?)
    }
}

/// Writes each byte of a text as the next higher one, which UTF-8 leaves room for. So a zero can end the text.
fn write_text(text: &str, out: &mut Vec<u8>) {
    out.extend(text.bytes().map(|byte| byte + 1));
    out.push(0);
}

fn read_text(bytes: &mut &[u8]) -> Option<String> {
    let length = bytes.iter().position(|byte| *byte == 0)?;
    let text = bytes.split_off(..=length)?[..length].iter().map(|byte| byte - 1);
    String::from_utf8(text.collect()).ok()
}

macro_rules! texts {
    ($($text:ty)*) => {$(
        impl SortKey for $text {
            fn __describe() -> String {
                "text".to_owned()
            }

            fn __write(&self, out: &mut Vec<u8>) {
                write_text(self.as_str(), out);
            }

            fn __read(bytes: &mut &[u8]) -> Option<Self> {
                read_text(bytes).map(Self::from)
            }
        }

        impl AsKey<$text> for &str {
            fn __write_as(&self, out: &mut Vec<u8>) {
                write_text(self, out);
            }
        }

        impl Prefixed for $text {
            type Prefix = String;
            const __END: usize = 1;
        }
    )*};
}

texts!(String EntityId);

impl SortKey for Duration {
    fn __describe() -> String {
        "Duration".to_owned()
    }

    fn __write(&self, out: &mut Vec<u8>) {
        self.as_nanos().__write(out);
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        duration_of(u128::__read(bytes)?)
    }
}

fn duration_of(nanos: u128) -> Option<Duration> {
    Some(Duration::new((nanos / 1_000_000_000).try_into().ok()?, (nanos % 1_000_000_000) as u32))
}

impl SortKey for SystemTime {
    fn __describe() -> String {
        "SystemTime".to_owned()
    }

    fn __write(&self, out: &mut Vec<u8>) {
        let nanos = match self.duration_since(Self::UNIX_EPOCH) {
            Ok(since) => since.as_nanos().cast_signed(),
            Err(before) => -before.duration().as_nanos().cast_signed(),
        };
        nanos.__write(out);
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        let nanos = i128::__read(bytes)?;
        let distance = duration_of(nanos.unsigned_abs())?;
        if nanos < 0 { Self::UNIX_EPOCH.checked_sub(distance) } else { Self::UNIX_EPOCH.checked_add(distance) }
    }
}

impl<const N: usize> SortKey for [u8; N] {
    fn __describe() -> String {
        format!("[u8; {N}]")
    }

    fn __write(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        bytes.split_off(..N)?.try_into().ok()
    }
}

impl<K: SortKey> SortKey for Option<K> {
    fn __describe() -> String {
        format!("Option<{}>", K::__describe())
    }

    fn __write(&self, out: &mut Vec<u8>) {
        self.is_some().__write(out);
        if let Some(key) = self {
            key.__write(out);
        }
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        Some(if bool::__read(bytes)? { Some(K::__read(bytes)?) } else { None })
    }
}

impl<K: SortKey> SortKey for Reverse<K> {
    fn __describe() -> String {
        format!("Reverse<{}>", K::__describe())
    }

    fn __write(&self, out: &mut Vec<u8>) {
        let start = out.len();
        self.0.__write(out);
        for byte in &mut out[start..] {
            *byte = !*byte;
        }
    }

    fn __read(bytes: &mut &[u8]) -> Option<Self> {
        let inverted: Vec<u8> = bytes.iter().map(|byte| !byte).collect();
        let mut rest = &inverted[..];
        let key = K::__read(&mut rest)?;
        bytes.split_off(..inverted.len() - rest.len())?;
        Some(Self(key))
    }
}

macro_rules! tuples {
    ($(($($part:ident $at:tt),*))*) => {$(
        impl<A: SortKey, $($part: SortKey),*> SortKey for (A, $($part),*) {
            fn __describe() -> String {
                format!("({})", [A::__describe(), $($part::__describe()),*].join(", "))
            }

            fn __write(&self, out: &mut Vec<u8>) {
                self.0.__write(out);
                $(self.$at.__write(out);)*
            }

            fn __read(bytes: &mut &[u8]) -> Option<Self> {
                Some((A::__read(bytes)?, $($part::__read(bytes)?),*))
            }
        }

        impl<A: SortKey, $($part: SortKey),*> Prefixed for (A, $($part),*) {
            type Prefix = A;
        }
    )*};
}

tuples!((B 1) (B 1, C 2) (B 1, C 2, D 3) (B 1, C 2, D 3, E 4) (B 1, C 2, D 3, E 4, F 5));

#[cfg(test)]
mod tests {
    use std::fmt::Debug;

    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn bytes<K: SortKey>(key: K) -> Vec<u8> {
        bytes_of::<K>(&key)
    }

    #[test]
    fn the_bytes_of_keys_never_change() {
        assert_eq!(
            [0, 1, 256, -1, -2, -257].map(bytes::<i32>),
            [&b"\x80"[..], b"\x81\x01", b"\x82\x01\x00", b"\x7f", b"\x7e\xfe", b"\x7d\xfe\xff"]
        );
        assert_eq!(bytes(256_u16), bytes(256_i128));
        assert_eq!(bytes(("a\0".to_owned(), true, 'a', [7_u8; 2])), b"b\x01\x00\x01\x81a\x07\x07");
        assert_eq!(bytes((None::<u8>, Some(Reverse(1_u8)))), b"\x00\x01\x7e\xfe");
        let nanos = Duration::from_nanos(2);
        let described = <(EntityId, Option<Reverse<i8>>, [u8; 2], (bool, char, Duration, SystemTime))>::__describe();
        assert_eq!(described, "(text, Option<Reverse<i8>>, [u8; 2], (bool, char, Duration, SystemTime))");
        assert_eq!(bytes((nanos, SystemTime::UNIX_EPOCH - nanos)), b"\x81\x02\x7e\xfe");
    }

    fn assert_order<K: SortKey + Ord + Debug>(draw: impl Fn(&mut StdRng) -> K) {
        let mut rng = StdRng::seed_from_u64(1);
        for _ in 0..5_000 {
            let [one, other] = [(); 2].map(|()| draw(&mut rng));
            let [first, second] = [&one, &other].map(bytes_of::<K>);
            assert_eq!(first.cmp(&second), one.cmp(&other), "{one:?} and {other:?}");
            assert_eq!(first.starts_with(&second), one == other, "{one:?} begins with {other:?}");
            assert_eq!(key_of::<K>(&first[..first.len() - 1]), None);
            assert_eq!(key_of(&first), Some(one));
        }
    }

    #[test]
    fn bytes_sort_like_their_keys_and_are_read_back() {
        let number = |rng: &mut StdRng| rng.random::<i128>() >> rng.random_range(0..128);
        let text = |rng: &mut StdRng| -> String {
            (0..rng.random_range(0..4)).map(|_| ['\0', 'a', 'é', char::MAX][rng.random_range(0..4)]).collect()
        };
        assert_order(number);
        assert_order(|rng| rng.random::<u128>() >> rng.random_range(0..128));
        assert_order(|rng| (Reverse(text(rng)), number(rng) as i8));
        assert_order(|rng| (rng.random::<bool>().then(|| text(rng)), Reverse(Reverse(number(rng)))));
        assert_order(|rng| {
            let distance = Duration::from_nanos(number(rng) as u64 >> 8);
            if rng.random() { SystemTime::UNIX_EPOCH + distance } else { SystemTime::UNIX_EPOCH - distance }
        });
    }

    #[test]
    fn a_number_that_its_type_cannot_hold_is_not_read() {
        assert_eq!(key_of::<u8>(&bytes(256_u16)), None);
        assert_eq!(key_of::<u8>(&bytes(-1_i8)), None);
        assert_eq!(key_of::<u128>(&[0xff; 200]), None);
    }
}
