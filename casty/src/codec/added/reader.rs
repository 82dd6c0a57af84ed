//! Hands the records of a tail to the added fields that a type asks for, and collects the others.

use super::tail::{FieldPlace, FieldRecord, Records};

/// The records of one value while its body is read.
#[derive(Debug, Default)]
pub(in crate::codec) struct TailReader<'a> {
    /// The remaining records of the value, or of the added field that is being read.
    records: Records<'a>,
    /// The same for each value around that field, the outermost first.
    outer: Vec<Records<'a>>,
    /// Whether the type has taken a record.
    pub(in crate::codec) has_matched: bool,
    pub(in crate::codec) unknown: Vec<UnknownRecord<'a>>,
}

/// A record that the type hasn't asked for.
#[derive(Clone, Copy, Debug)]
pub(in crate::codec) struct UnknownRecord<'a> {
    pub(in crate::codec) record: FieldRecord<'a>,
    /// Whether it belongs to the value of another added field.
    pub(in crate::codec) is_nested: bool,
}

impl<'a> TailReader<'a> {
    pub(in crate::codec) fn new(records: Records<'a>) -> Self {
        Self { records, ..Self::default() }
    }

    /// Returns the record of a field, if the value has one. Later calls concern the records inside it, until [`leave`](Self::leave).
    pub(in crate::codec) fn enter(&mut self, place: FieldPlace) -> Option<FieldRecord<'a>> {
        loop {
            let mut rest = self.records;
            let record = rest.next().filter(|record| record.place <= place)?;
            if record.place == place {
                self.outer.push(rest);
                self.records = record.records;
                self.has_matched = true;
                return Some(record);
            }

            self.records = rest;
            self.unknown.push(UnknownRecord { record, is_nested: !self.outer.is_empty() });
        }
    }

    /// Ends the field that was entered last, or the whole value. Its remaining records are unknown.
    pub(in crate::codec) fn leave(&mut self) {
        let is_nested = !self.outer.is_empty();
        self.unknown.extend(self.records.map(|record| UnknownRecord { record, is_nested }));
        self.records = self.outer.pop().unwrap_or_default();
    }
}

/// The rule for the added fields that a type lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::codec) enum UnknownRule {
    /// The value is read without them.
    Ignore,
    /// The value is rejected, unless they all have `may_drop`.
    RejectProtected,
    /// The value is rejected.
    Reject,
}

impl UnknownRule {
    /// Returns the name of the first field for which the value is rejected.
    pub(in crate::codec) fn rejected<'a>(self, unknown: &[UnknownRecord<'a>]) -> Option<&'a str> {
        let is_rejected = |record: &FieldRecord<'_>| match self {
            Self::Ignore => false,
            Self::RejectProtected => !record.may_drop,
            Self::Reject => true,
        };
        unknown.iter().map(|unknown| unknown.record).find(is_rejected).map(|record| record.name)
    }
}
