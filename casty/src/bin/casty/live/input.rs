//! Reads the input of an import as UTF-8, also if it is compressed or in UTF-16.

use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};

use flate2::bufread::MultiGzDecoder;

/// The first bytes of the formats that another program has to unpack, and its command.
const PACKED: [(&[u8], &str); 5] = [
    (b"\x28\xb5\x2f\xfd", "zstd -dc"),
    (b"\xfd7zXZ\0", "xz -dc"),
    (b"BZh", "bzip2 -dc"),
    (b"PK\x03\x04", "unzip -p"),
    (b"\x04\x22\x4d\x18", "lz4 -dc"),
];

/// Returns the text of an input.
pub(super) fn decoded<'a>(input: impl BufRead + 'a) -> io::Result<Box<dyn BufRead + 'a>> {
    let (mut start, mut input) = peek(Box::new(input))?;
    if start.starts_with(b"\x1f\x8b") {
        (start, input) = peek(Box::new(BufReader::new(MultiGzDecoder::new(input))))?;
    }
    if let Some((_, command)) = PACKED.iter().find(|(signature, _)| start.starts_with(signature)) {
        let why = format!("it is compressed, and not by gzip; unpack it, for example with `{command}`");
        return Err(io::Error::new(ErrorKind::InvalidData, why));
    }
    let unit = match start[..] {
        [0xff, 0xfe, ..] | [b'{', 0, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, b'{', ..] => u16::from_be_bytes,
        _ => return Ok(input),
    };
    Ok(Box::new(BufReader::new(Utf16 { input, unit })))
}

/// Returns the first bytes of an input, and the whole input.
fn peek<'a>(mut input: Box<dyn BufRead + 'a>) -> io::Result<(Vec<u8>, Box<dyn BufRead + 'a>)> {
    let mut start = Vec::new();
    input.by_ref().take(6).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(input))))
}

/// Converts UTF-16, which Windows PowerShell writes. The usual decoders would replace a broken character silently.
struct Utf16<'a> {
    input: Box<dyn BufRead + 'a>,
    unit: fn([u8; 2]) -> u16,
}

impl Utf16<'_> {
    fn next_unit(&mut self) -> io::Result<Option<u16>> {
        if self.input.fill_buf()?.is_empty() {
            return Ok(None);
        }
        let mut bytes = [0; 2];
        self.input.read_exact(&mut bytes)?;
        Ok(Some((self.unit)(bytes)))
    }
}

impl Read for Utf16<'_> {
    /// Fills `out` with whole characters. Its `BufReader` always has room for one.
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let mut length = 0;
        while length + 4 <= out.len()
            && let Some(first) = self.next_unit()?
        {
            let second = if (0xd800..0xdc00).contains(&first) { self.next_unit()? } else { None };
            let Some(Ok(char)) = char::decode_utf16([first].into_iter().chain(second)).next() else {
                return Err(io::Error::new(ErrorKind::InvalidData, "it is neither UTF-8 nor valid UTF-16"));
            };
            length += char.encode_utf8(&mut out[length..]).len();
        }
        Ok(length)
    }
}
