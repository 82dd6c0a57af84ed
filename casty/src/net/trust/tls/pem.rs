//! Reads PEM files in all forms in which editors and secret stores save them: with a byte-order mark, in UTF-16, on one
//! line, or with escaped line ends.

use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The dashes on both sides of a label.
const DASHES: &str = "-----";

/// Why a file has no usable certificates, or no usable key.
pub(crate) enum PemFault {
    Empty,
    Encrypted,
    Malformed(String),
}

impl From<Error> for PemFault {
    fn from(error: Error) -> Self {
        match error {
            Error::NoItemsFound => Self::Empty,
            error => Self::Malformed(describe(&error).to_owned()),
        }
    }
}

/// Reads all certificates of a file. An invalid certificate is an error, because peers may need it.
pub(crate) fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, PemFault> {
    let text = PemText::new(file);
    let all = CertificateDer::pem_slice_iter(text.sections().as_bytes()).collect::<Result<Vec<_>, _>>()?;
    match (all.len(), text.announced_certificates()) {
        (read, announced) if read < announced => {
            Err(PemFault::Malformed(format!("only {read} of its {announced} certificates are in PEM form")))
        }
        (0, _) => Err(PemFault::Empty),
        _ => Ok(all),
    }
}

/// Reads the first private key of a file.
pub(crate) fn private_key(file: &[u8]) -> Result<PrivateKeyDer<'static>, PemFault> {
    let text = PemText::new(file);
    let key = PrivateKeyDer::from_pem_slice(text.sections().as_bytes());
    key.map_err(|error| if text.has_encrypted_key() { PemFault::Encrypted } else { error.into() })
}

/// The text of a PEM file.
struct PemText(String);

impl PemText {
    /// Reads the bytes of a file. Text outside of the sections is skipped.
    fn new(file: &[u8]) -> Self {
        Self(text(file).replace("\\r", "\n").replace("\\n", "\n"))
    }

    /// Returns the sections, with each label and each word between two labels on a line of its own.
    fn sections(&self) -> String {
        let mut sections = String::with_capacity(self.0.len());
        let mut inside = false;
        for part in self.0.split(DASHES) {
            if is_label(part) {
                inside = part.starts_with("BEGIN ");
                sections.extend([DASHES, part, DASHES, "\n"]);
            } else if inside {
                sections.extend(part.split_whitespace().flat_map(|word| [word, "\n"]));
            }
        }
        sections
    }

    /// Returns how many certificates the file announces, whether or not they can be read.
    fn announced_certificates(&self) -> usize {
        let labels = self.0.split("BEGIN ").skip(1).filter_map(|rest| rest.split(['-', '\n']).next());
        labels.filter(|label| label.trim_end().ends_with("CERTIFICATE")).count()
    }

    /// Returns whether a key in the file needs a password.
    fn has_encrypted_key(&self) -> bool {
        self.0.contains("BEGIN ENCRYPTED PRIVATE KEY") || self.0.contains("Proc-Type: 4,ENCRYPTED")
    }
}

/// Describes an error without the content of the file, which may be a private key.
fn describe(error: &Error) -> &'static str {
    match error {
        Error::MissingSectionEnd { .. } => "a section has no end: its last line must be `-----END …-----`",
        Error::IllegalSectionStart { .. } => "a section does not begin with `-----BEGIN …-----`",
        Error::Base64Decode(_) => "a section is not in base64; check whether the file was cut off or edited",
        _ => "it is not in PEM form",
    }
}

fn is_label(part: &str) -> bool {
    let label = part.strip_prefix("BEGIN ").or_else(|| part.strip_prefix("END "));
    label.is_some_and(|label| label.bytes().all(|byte| byte == b' ' || byte.is_ascii_alphanumeric()))
}

/// Decodes UTF-8 or UTF-16, with or without a byte-order mark.
fn text(file: &[u8]) -> String {
    let units = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = file.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    match file {
        [0xff, 0xfe, ..] | [_, 0, ..] => units(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => units(u16::from_be_bytes),
        _ => String::from_utf8_lossy(file).into_owned(),
    }
}
