//! Writes and reads numbers and bytes in the format of [`Wire`](super::Wire), without serde.
//!
//! Every replica reads each record of a log and the fields that it changes. serde takes three times as long for that.

/// Appends a number.
#[inline]
pub(crate) fn put_number(number: u64, out: &mut Vec<u8>) {
    let [a, b, c, d, e, f, g, h] = number.to_le_bytes();
    match number {
        ..=250 => out.push(a),
        251..=0xffff => out.extend_from_slice(&[251, a, b]),
        0x1_0000..=0xffff_ffff => out.extend_from_slice(&[252, a, b, c, d]),
        _ => out.extend_from_slice(&[253, a, b, c, d, e, f, g, h]),
    }
}

/// Appends bytes or a text, after their length.
#[inline]
pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_number(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// The bytes that are not read yet. Each method returns `None` if they do not begin with what it reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

impl<'a> Cursor<'a> {
    #[inline]
    pub(crate) fn number<N: TryFrom<u64>>(&mut self) -> Option<N> {
        let number = match self.array()? {
            [number @ ..=250] => number.into(),
            [251] => u16::from_le_bytes(self.array()?).into(),
            [252] => u32::from_le_bytes(self.array()?).into(),
            [253] => u64::from_le_bytes(self.array()?),
            _ => return None,
        };
        N::try_from(number).ok()
    }

    /// Reads a `bool`, whether an `Option` has a value, or which of two variants follows.
    #[inline]
    pub(crate) fn flag(&mut self) -> Option<bool> {
        self.array().filter(|[flag]| *flag <= 1).map(|[flag]| flag == 1)
    }

    #[inline]
    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        // The replay of a flow reads thousands of short names.
        let length = if let [short @ ..=250, rest @ ..] = self.0 {
            self.0 = rest;
            usize::from(*short)
        } else {
            self.number()?
        };
        self.0.split_off(..length)
    }

    #[inline]
    pub(crate) fn text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.bytes()?).ok()
    }

    /// Reads bytes that have no length before them.
    #[inline]
    pub(crate) fn array<const LENGTH: usize>(&mut self) -> Option<[u8; LENGTH]> {
        let (array, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*array)
    }

    /// Returns the bytes that were read since this was `earlier`.
    #[inline]
    pub(crate) fn since(self, earlier: Self) -> &'a [u8] {
        &earlier.0[..earlier.0.len() - self.0.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::encode;

    #[test]
    fn the_format_is_that_of_serde() {
        for number in [0, 250, 251, 0xffff, 0x1_0000, 0xffff_ffff, 0x1_0000_0000, u64::MAX] {
            let (text, mut out) = ("é".repeat(number.min(300) as usize), Vec::new());
            put_number(number, &mut out);
            put_bytes(text.as_bytes(), &mut out);
            out.push(1);
            assert_eq!(out, encode(&(number, &text, true)).unwrap());
            let mut cursor = Cursor(&out);
            assert_eq!((cursor.number(), cursor.text(), cursor.flag()), (Some(number), Some(&*text), Some(true)));
            assert_eq!(cursor.since(Cursor(&out)), out);
        }
    }

    #[test]
    fn malformed_bytes_are_refused() {
        assert_eq!(Cursor(&[251, 0]).number::<u64>(), None, "too short");
        assert_eq!(Cursor(&[254; 17]).number::<u64>(), None, "too wide");
        assert_eq!(Cursor(&[251, 0, 1]).number::<u8>(), None, "too large");
        assert_eq!((Cursor(&[2]).flag(), Cursor(&[2, 7]).bytes(), Cursor(&[1, 0xff]).text()), (None, None, None));
    }
}
