//! Keeps the added fields that a program lacks when it changes a stored value.

use super::tail::{FieldRecord, Records, may_have_tail, put_tail, split};
use crate::base::label;
use crate::codec::Format;

/// The fields that a newer program has added to a stored value.
#[derive(Debug)]
pub(crate) struct UnknownFields {
    format: &'static Format,
    /// The encoded records of the struct that is the value itself. That struct is still there after any change.
    outermost: Vec<u8>,
    /// The name of a field without `may_drop` in any other struct. No program can tell which struct that is after a change.
    protected: Option<String>,
}

/// A change would lose a field that a newer program has added.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a struct inside it has the field `{}`, which a newer version has added and this one would lose; deploy that version again",
    label(.0)
)]
pub(crate) struct ProtectedField(Box<str>);

impl UnknownFields {
    /// Returns the added fields of a stored value that the type with this format lacks, if there are any.
    pub(crate) fn of(format: &'static Format, stored: &[u8]) -> Option<Self> {
        let reading = may_have_tail(stored).then(|| format.survey(stored))??;
        if reading.unknown.is_empty() {
            return None;
        }

        // The struct that is the value itself ends last.
        let outermost = reading.structs.checked_sub(1).filter(|_| format.shape().schema().is_struct());
        let mut fields = Self { format, outermost: Vec::new(), protected: None };
        for unknown in reading.unknown {
            let record = unknown.record;
            if !unknown.is_nested && Some(record.place.0) == outermost {
                record.put(&mut fields.outermost);
            } else if !record.may_drop {
                fields.protected.get_or_insert_with(|| record.name.to_owned());
            }
        }
        Some(fields)
    }

    /// Returns the bytes to store for the changed value, which this program has encoded.
    pub(crate) fn carry_into(&self, changed: &[u8]) -> Result<Vec<u8>, ProtectedField> {
        let Some(reading) = self.format.survey(changed) else {
            return Err(ProtectedField(self.first_name().into()));
        };
        // A value without any struct, such as `None` or an empty list, has lost the fields together with their structs.
        let Some(outermost) = reading.structs.checked_sub(1) else { return Ok(changed.to_vec()) };
        if let Some(name) = &self.protected {
            return Err(ProtectedField(name.as_str().into()));
        }

        let (body, own) = split(changed).filter(|_| reading.has_tail).unwrap_or((changed, Records::default()));
        let mut records = own.0.to_vec();
        for record in Records(&self.outermost) {
            FieldRecord { place: (outermost, record.place.1), ..record }.put(&mut records);
        }

        let mut stored = body.to_vec();
        put_tail(&records, &mut stored);
        Ok(stored)
    }

    /// Returns the unknown fields in the result of [`carry_into`](Self::carry_into).
    pub(crate) fn remaining_in(&self, stored: &[u8]) -> Option<Self> {
        Self::of(self.format, stored)
    }

    /// Returns the size of the records that a change keeps.
    pub(crate) fn bytes(&self) -> usize {
        self.outermost.len()
    }

    fn first_name(&self) -> &str {
        self.protected.as_deref().or_else(|| Some(Records(&self.outermost).next()?.name)).unwrap_or_default()
    }
}
