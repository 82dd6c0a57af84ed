//! Encodes the persistent fields of an actor, and finds those that changed since the last record.

use std::any::type_name;

use serde::Serialize;

use super::recorded::{RecordError, RecordLimits};
use super::{FieldOf, Layout};
use crate::base::CollectTree;
use crate::codec::fields::{ChangeBytes, Fields, StateBytes};
use crate::codec::{Doubt, EncodeError, Format, Use};

/// The persistent fields as of the last record, each encoded.
#[derive(Debug)]
pub(crate) struct Captured {
    layout: &'static Layout,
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
    /// Why the value would not read back. An entity may have such a value in memory, as long as it stores nothing.
    flaw: Option<Box<EncodeError>>,
}

/// The fields that differ from the captured ones, each with its index.
#[derive(Debug)]
struct ChangedFields(Vec<(usize, Field)>);

/// Compares the fields of an actor with the captured ones. The fields must always come in the same order.
#[derive(Debug)]
pub struct Saver<'a> {
    declared: &'static [FieldOf],
    captured: &'a [Field],
    buffer: &'a mut Vec<u8>,
    index: usize,
    changed: Vec<(usize, Field)>,
}

impl Saver<'_> {
    /// Encodes the next field, and keeps the value if it has changed.
    pub fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), EncodeError> {
        let format = self.begin(name);
        let written = format.write(value, Use::Field(name), self.buffer);
        self.end(name, type_name::<T>(), format, written)
    }

    /// Prepares for the next field, and returns its format.
    fn begin(&mut self, name: &str) -> &'static Format {
        self.buffer.clear();
        let is_declared = |field: &&FieldOf| field.name == name;
        let declared =
            self.declared.get(self.index).filter(is_declared).or_else(|| self.declared.iter().find(is_declared));
        declared.map_or_else(Format::unchecked, |field| Format::of(field.shape))
    }

    /// Keeps the field in the buffer if it has changed. Only such a field has to be verified.
    fn end(
        &mut self,
        name: &'static str,
        of: &'static str,
        format: &Format,
        written: Result<Option<Doubt>, EncodeError>,
    ) -> Result<(), EncodeError> {
        let (index, same) = (self.index, self.captured.get(self.index).filter(|field| field.value == *self.buffer));
        self.index += 1;
        let flaw = match written {
            Ok(doubt)
                if same.is_some_and(|same| same.flaw.is_none()) && !doubt.is_some_and(|doubt| doubt.is_certain()) =>
            {
                return Ok(());
            }
            Ok(doubt) => match format.verify(of, Use::Field(name), self.buffer, doubt).err().map(Box::new) {
                flaw if same.is_some_and(|same| same.flaw == flaw) => return Ok(()),
                flaw => flaw,
            },
            // The bytes are incomplete, so the value may have changed.
            Err(error) if error.is_unsupported => Some(Box::new(error)),
            Err(error) => return Err(error),
        };
        self.changed.push((index, Field { name, value: std::mem::take(self.buffer), flaw }));
        Ok(())
    }
}

impl Captured {
    /// Creates an empty capture.
    pub(super) fn new(layout: &'static Layout) -> Self {
        Self { layout, fields: Vec::new(), all_fields_due: true, buffer: Vec::new() }
    }

    /// Returns an error if a captured field would not read back.
    pub(super) fn check(&self) -> Result<(), EncodeError> {
        self.check_with(&ChangedFields(Vec::new()))
    }

    /// Returns an error if a field would not read back after these changes.
    fn check_with(&self, changed: &ChangedFields) -> Result<(), EncodeError> {
        let is_kept = |index: usize| changed.0.iter().all(|(at, _)| *at != index);
        let kept = self.fields.iter().enumerate().filter(|(index, field)| field.flaw.is_some() && is_kept(*index));
        let mut fields = changed.0.iter().map(|(_, field)| field).chain(kept.map(|(_, field)| field));
        fields.find_map(|field| field.flaw.as_deref()).map_or(Ok(()), |flaw| Err(flaw.clone()))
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
        self.check_with(&changed)?;
        limits.check(self.bytes_with(&changed))?;
        let change = self.change(&changed)?;
        self.apply(changed);
        self.mark_stored();
        Ok(Some(change))
    }

    /// Returns a record with all captured fields, if they are due and fit.
    pub(super) fn first_record(&mut self, limits: RecordLimits) -> Option<Vec<u8>> {
        let none = ChangedFields(Vec::new());
        if !self.all_fields_due || self.fields.is_empty() || limits.check(self.bytes_with(&none)).is_err() {
            return None;
        }
        self.change(&none).ok().inspect(|_| self.mark_stored())
    }

    /// Returns the fields that `save` saves and that differ from the captured ones.
    fn changed_fields(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> Result<Option<ChangedFields>, EncodeError> {
        let Self { layout, fields, buffer, .. } = self;
        let mut saver = Saver { declared: layout.fields, captured: fields, buffer, index: 0, changed: Vec::new() };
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
            true => ChangeBytes::Whole(StateBytes { version: self.layout.version, fields }).encode(),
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

    /// Returns the first captured field.
    pub(super) fn into_first(self) -> Option<Vec<u8>> {
        self.fields.into_iter().next().filter(|field| field.flaw.is_none()).map(|field| field.value)
    }

    /// Encodes all fields as a state.
    pub(super) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        StateBytes { version: self.layout.version, fields: self.all() }.encode()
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
        let mut captured = Captured::new(&Layout::NONE);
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
        let mut captured = Captured::new(&Layout::NONE);
        captured.capture(save(&[7; 100], &0)).unwrap();
        captured.mark_stored();
        let before = captured.encode().unwrap();
        let next = captured.next_record(save(&[7; 100], &1), limits(100));
        assert!(matches!(next, Err(RecordError::TooLarge { bytes: 101.., max: 100 })), "all fields count: {next:?}");
        assert_eq!(captured.encode().unwrap(), before);
    }
}
