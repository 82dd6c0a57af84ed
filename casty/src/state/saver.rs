//! Encodes the persistent fields of an actor, and finds those that changed since the last record.

use serde::Serialize;

use super::recorded::{RecordError, RecordLimits};
use crate::base::CollectTree;
use crate::codec::fields::{ChangeBytes, Fields, StateBytes};
use crate::codec::{EncodeError, encode_into};

/// The persistent fields as of the last record, each encoded.
#[derive(Debug)]
pub(crate) struct Captured {
    version: u32,
    fields: Vec<Field>,
    /// Whether the next record must hold all fields, because nothing is stored yet or the stored state has another
    /// layout.
    all_fields_due: bool,
    /// A reusable buffer to encode fields that turn out to be unchanged.
    buffer: Vec<u8>,
}

/// A captured field.
#[derive(Debug)]
struct Field {
    name: &'static str,
    value: Vec<u8>,
}

/// The fields that differ from the captured ones, each with its index.
#[derive(Debug)]
struct ChangedFields(Vec<(usize, Field)>);

/// Compares the fields of an actor with the captured ones. The fields must always come in the same order.
#[derive(Debug)]
pub struct Saver<'a> {
    captured: &'a [Field],
    buffer: &'a mut Vec<u8>,
    index: usize,
    changed: Vec<(usize, Field)>,
}

impl Saver<'_> {
    /// Encodes the next field, and keeps the value if it has changed.
    pub fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), EncodeError> {
        self.buffer.clear();
        encode_into(value, self.buffer)?;
        if self.captured.get(self.index).is_none_or(|field| field.value != *self.buffer) {
            self.changed.push((self.index, Field { name, value: std::mem::take(self.buffer) }));
        }
        self.index += 1;
        Ok(())
    }
}

impl Captured {
    /// Creates an empty capture.
    pub(super) fn new(version: u32) -> Self {
        Self { version, fields: Vec::new(), all_fields_due: true, buffer: Vec::new() }
    }

    /// Captures the fields that `save` saves.
    pub(super) fn capture(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        if let Some(changed) = self.changed_fields(save)? {
            self.apply(changed);
        }
        Ok(())
    }

    /// Captures the fields that `save` saves and returns the next record, or `None` if no field changed. All fields
    /// together must fit into `limits`, even if only some of them changed.
    pub(super) fn next_record(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
        limits: RecordLimits,
    ) -> Result<Option<Vec<u8>>, RecordError> {
        let Some(changed) = self.changed_fields(save)? else { return Ok(None) };
        limits.check(self.bytes_with(&changed))?;
        let change = self.change(&changed)?;
        self.apply(changed);
        self.mark_stored();
        Ok(Some(change))
    }

    /// Returns the fields that `save` saves and that differ from the captured ones.
    fn changed_fields(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> Result<Option<ChangedFields>, EncodeError> {
        let Self { fields, buffer, .. } = self;
        let mut saver = Saver { captured: fields, buffer, index: 0, changed: Vec::new() };
        save(&mut saver)?;
        Ok((!saver.changed.is_empty()).then_some(ChangedFields(saver.changed)))
    }

    /// Marks the state as stored in this layout. From now on a record holds only the changed fields.
    pub(super) fn mark_stored(&mut self) {
        self.all_fields_due = false;
    }

    /// Returns the size that the state would have with these changes, in bytes.
    fn bytes_with(&self, changed: &ChangedFields) -> usize {
        let field_bytes = |index: usize, field: &Field| {
            let replacement = changed.0.iter().find(|(at, _)| *at == index);
            field.name.len() + replacement.map_or(&field.value, |(_, field)| &field.value).len()
        };
        self.fields.iter().enumerate().map(|(index, field)| field_bytes(index, field)).sum()
    }

    /// Encodes the record of these changes.
    fn change(&self, changed: &ChangedFields) -> Result<Vec<u8>, EncodeError> {
        let mut fields = if self.all_fields_due { self.all() } else { Fields::new() };
        fields.extend(changed.0.iter().map(|(_, field)| (field.name, &*field.value)));
        match self.all_fields_due {
            true => ChangeBytes::Whole(StateBytes { version: self.version, fields }).encode(),
            false => ChangeBytes::Some(fields).encode(),
        }
    }

    /// Replaces the captured fields by the changed ones.
    fn apply(&mut self, changed: ChangedFields) {
        for (index, field) in changed.0 {
            match self.fields.get_mut(index) {
                Some(captured) => *captured = field,
                None => self.fields.push(field),
            }
        }
    }

    /// Encodes all fields as a state.
    pub(super) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        StateBytes { version: self.version, fields: self.all() }.encode()
    }

    fn all(&self) -> Fields<'_> {
        self.fields.iter().map(|field| (field.name, &*field.value)).collect_tree()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn save<'a>(large: &'a [u8], counter: &'a u64) -> impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError> {
        move |saver| {
            saver.field("large", large)?;
            saver.field("counter", counter)
        }
    }

    fn limits(record: usize) -> RecordLimits {
        RecordLimits { overhead: 0, record, snapshot: 0 }
    }

    #[test]
    fn only_the_first_record_holds_all_fields() {
        let large = vec![7; 1 << 20];
        let mut captured = Captured::new(1);
        captured.capture(save(&large, &0)).unwrap();
        let first = captured.next_record(save(&large, &1), limits(usize::MAX)).unwrap().unwrap();
        assert!(first.len() > 1 << 20);
        assert!(matches!(ChangeBytes::decode(&first).unwrap(), ChangeBytes::Whole(state) if state.fields.len() == 2));
        assert!(captured.next_record(save(&large, &1), limits(usize::MAX)).unwrap().is_none());
        let second = captured.next_record(save(&large, &2), limits(usize::MAX)).unwrap().unwrap();
        assert_eq!(ChangeBytes::decode(&second).unwrap(), ChangeBytes::Some(Fields::from([("counter", &[2][..])])));
    }

    #[test]
    fn a_state_over_the_limit_is_not_captured() {
        let mut captured = Captured::new(1);
        captured.capture(save(&[7; 100], &0)).unwrap();
        captured.mark_stored();
        let before = captured.encode().unwrap();
        let next = captured.next_record(save(&[7; 100], &1), limits(100));
        assert!(matches!(next, Err(RecordError::TooLarge { bytes: 101.., max: 100 })), "all fields count: {next:?}");
        assert_eq!(captured.encode().unwrap(), before);
    }
}
