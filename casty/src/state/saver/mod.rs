//! Encodes the persistent fields of an actor, and finds those that changed since the last record.

use std::any::type_name;
use std::cell::{Cell, OnceCell};
use std::ops::Range;

use serde::Serialize;

use super::recorded::{RecordError, RecordLimits};
use super::{FieldOf, Layout, NewerEntry, RawMap, split_name};
use crate::base::CollectTree;
use crate::codec::edits::{Edit, PATCHED_FROM, encode_edits};
use crate::codec::fields::{ChangeBytes, Fields, StateBytes};
use crate::codec::own::encode_into;
use crate::codec::{Doubt, EncodeError, Format, UnknownFields, Use};

/// The largest buffer that a thread keeps for encoding fields, in bytes. The largest state fits.
const SPARE_BYTES: usize = 4 << 20;

thread_local! {
    /// The buffers of the last save, so that an entity keeps none.
    static SPARE: Cell<(Vec<u8>, Vec<Changed>)> = const { Cell::new((Vec::new(), Vec::new())) };
}

/// The persistent fields as of the last record, each encoded.
#[derive(Debug)]
pub(crate) struct Captured {
    pub(super) layout: &'static Layout,
    fields: Vec<Field>,
    /// Whether the next record must hold all fields, because nothing is stored yet or the stored state has another
    /// layout.
    all_fields_due: bool,
    /// Whether the stored row had unknown added fields when it was loaded.
    has_unknown_fields: bool,
    /// The version of that row.
    newer_version: u32,
}

/// A captured field.
#[derive(Debug, Default)]
struct Field {
    name: &'static str,
    value: Box<[u8]>,
    /// Why the value would not read back. An entity may have such a value in memory, as long as it stores nothing.
    flaw: Option<Box<EncodeError>>,
    /// Whether exactly these bytes are stored, so that a record may patch them. A loaded value can have other ones: a hash map
    /// has another order each time.
    is_stored: bool,
    /// The added fields that the stored value has, and this program lacks. `value` doesn't have them.
    unknown: Option<Box<UnknownFields>>,
}

/// A field that differs from the captured one.
#[derive(Debug)]
struct Changed {
    index: usize,
    name: &'static str,
    /// The place of its value in [`ChangedFields::bytes`].
    value: Range<usize>,
    /// The only range of the captured value that has changed, if a patch has found it.
    patched: OnceCell<Range<usize>>,
    flaw: Option<Box<EncodeError>>,
}

/// The fields that differ from the captured ones.
#[derive(Debug)]
struct ChangedFields {
    bytes: Vec<u8>,
    fields: Vec<Changed>,
}

impl ChangedFields {
    fn new() -> Self {
        let (bytes, fields) = SPARE.try_with(Cell::take).unwrap_or_default();
        Self { bytes, fields }
    }

    fn value(&self, field: &Changed) -> &[u8] {
        &self.bytes[field.value.clone()]
    }
}

impl Drop for ChangedFields {
    fn drop(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(SPARE_BYTES);
        self.fields.clear();
        let _ = SPARE.try_with(|spare| spare.set((std::mem::take(&mut self.bytes), std::mem::take(&mut self.fields))));
    }
}

/// Compares the fields of an actor with the captured ones. The fields must always come in the same order.
#[derive(Debug)]
pub struct Saver<'a> {
    declared: &'static [FieldOf],
    captured: &'a [Field],
    index: usize,
    changed: &'a mut ChangedFields,
}

impl Saver<'_> {
    /// Encodes the next field, and keeps the value if it has changed.
    pub fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) -> Result<(), EncodeError> {
        let format = self.begin(name);
        let written = format.write(value, Use::Field(name), &mut self.changed.bytes);
        self.end(name, type_name::<T>(), format, written)
    }

    /// Encodes the header of the next field, which is a map, and the entries that no record has.
    #[doc(hidden)]
    pub fn map(&mut self, name: &'static str, map: &RawMap) -> Result<(), EncodeError> {
        self.changed.bytes.truncate(self.start());
        let written = encode_into(&map.saved(), &mut self.changed.bytes).map(|()| None);
        self.end(name, "a map", Format::unchecked(), written)
    }

    /// Returns where the value of the current field begins in the buffer.
    fn start(&self) -> usize {
        self.changed.fields.last().map_or(0, |last| last.value.end)
    }

    /// Prepares for the next field, and returns its format.
    fn begin(&mut self, name: &str) -> &'static Format {
        self.changed.bytes.truncate(self.start());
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
        let (index, value) = (self.index, self.start()..self.changed.bytes.len());
        let bytes = &self.changed.bytes[value.clone()];
        let same = self.captured.get(index).filter(|field| *field.value == *bytes);
        self.index += 1;
        let flaw = match written {
            Ok(doubt)
                if same.is_some_and(|same| same.flaw.is_none()) && !doubt.is_some_and(|doubt| doubt.is_certain()) =>
            {
                return Ok(());
            }
            Ok(doubt) => match format.verify(of, Use::Field(name), bytes, doubt).err().map(Box::new) {
                flaw if same.is_some_and(|same| same.flaw == flaw) => return Ok(()),
                flaw => flaw,
            },
            // The bytes are incomplete, so the value may have changed.
            Err(error) if error.is_unsupported => Some(Box::new(error)),
            Err(error) => return Err(error),
        };
        self.changed.fields.push(Changed { index, name, value, patched: OnceCell::new(), flaw });
        Ok(())
    }
}

impl Captured {
    /// Creates an empty capture.
    pub(super) fn new(layout: &'static Layout) -> Self {
        Self {
            layout,
            fields: Vec::with_capacity(layout.fields.len()),
            all_fields_due: true,
            has_unknown_fields: false,
            newer_version: 0,
        }
    }

    /// Returns the size of the captured values.
    pub(super) fn value_bytes(&self) -> usize {
        self.fields.iter().map(|field| field.value.len()).sum()
    }

    /// Returns an error if a captured field would not read back.
    pub(super) fn check(&self) -> Result<(), EncodeError> {
        self.check_with(&[])
    }

    /// Returns an error if a field would not read back after these changes.
    fn check_with(&self, changed: &[Changed]) -> Result<(), EncodeError> {
        let is_kept = |index: usize| changed.iter().all(|field| field.index != index);
        let kept = self.fields.iter().enumerate().filter(|(index, field)| field.flaw.is_some() && is_kept(*index));
        let mut flaws = changed.iter().map(|field| &field.flaw).chain(kept.map(|(_, field)| &field.flaw));
        flaws.find_map(Option::as_deref).map_or(Ok(()), |flaw| Err(flaw.clone()))
    }

    /// Captures the fields that `save` saves.
    pub(super) fn capture(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut changed = ChangedFields::new();
        save(&mut self.saver(&mut changed))?;
        self.apply(&mut changed, false);
        Ok(())
    }

    /// Captures the fields that `save` saves and returns the next record, or `None` if no field changed. All fields
    /// together must fit into `limits`, even if only some of them changed.
    pub(super) fn next_record(
        &mut self,
        save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>,
        limits: RecordLimits,
    ) -> Result<Option<Vec<u8>>, RecordError> {
        let mut changed = ChangedFields::new();
        save(&mut self.saver(&mut changed))?;
        if changed.fields.is_empty() {
            return Ok(None);
        }
        self.check_with(&changed.fields)?;
        limits.check(self.bytes_with(&changed.fields))?;
        if self.all_fields_due {
            self.apply(&mut changed, false);
            return Ok(Some(self.whole_record()?));
        }
        changed.fields.sort_unstable_by_key(|field| field.name);
        if self.has_unknown_fields {
            return self.next_record_with_unknown(&mut changed).map(Some);
        }
        let edits = changed.fields.iter().map(|field| {
            let stored =
                self.fields.get(field.index).filter(|old| limits.may_patch && old.is_stored && old.name == field.name);
            Edit { name: field.name, value: changed.value(field), stored: stored.map(|old| &*old.value) }
        });
        let change = encode_edits(edits, |position, range| _ = changed.fields[position].patched.set(range));
        self.apply(&mut changed, true);
        Ok(Some(change))
    }

    /// Returns a record that replaces the changed fields, and keeps the added fields that this program lacks in them.
    #[cold]
    fn next_record_with_unknown(&mut self, changed: &mut ChangedFields) -> Result<Vec<u8>, RecordError> {
        let mut values = Vec::new();
        for field in &changed.fields {
            let value = changed.value(field);
            values.push(match self.fields.get(field.index).and_then(|old| old.unknown.as_deref()) {
                Some(unknown) => {
                    let (name, version) = (field.name, self.newer_version);
                    let refusal = |field| RecordError::Protected(NewerEntry::InState { name, field, version });
                    unknown.carry_into(value).map_err(refusal)?
                }
                None => value.to_vec(),
            });
        }

        let edits =
            changed.fields.iter().zip(&values).map(|(field, value)| Edit { name: field.name, value, stored: None });
        let change = encode_edits(edits, |_, _| {});

        for (field, value) in changed.fields.iter().zip(&values) {
            if let Some(old) = self.fields.get_mut(field.index) {
                // Fields with `may_drop` may be gone now, and so may whole structs.
                old.unknown = old.unknown.take().and_then(|unknown| unknown.remaining_in(value)).map(Box::new);
            }
        }
        self.apply(changed, false);
        Ok(change)
    }

    /// Notes the added fields that this program lacks in `state`, which this newer version has stored.
    pub(super) fn find_unknown_fields(&mut self, state: &[u8], version: u32) {
        self.newer_version = version;
        let Ok(stored) = StateBytes::decode(state) else { return };
        for field in &mut self.fields {
            let (Some(declared), Some(value)) = (self.layout.field(field.name), stored.fields.get(field.name)) else {
                continue;
            };
            // The shape of a map is that of its values.
            if split_name(field.name).1.is_empty() {
                field.unknown = UnknownFields::of(Format::of(declared.shape), value).map(Box::new);
                self.has_unknown_fields |= field.unknown.is_some();
            }
        }
    }

    /// Captures the fields again that have unknown added fields, after they were restored from the captured ones. A restored hash table has
    /// another order, and must not pass for a change.
    pub(super) fn note_restored(&mut self, save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>) {
        if !self.has_unknown_fields {
            return;
        }
        let mut changed = ChangedFields::new();
        if save(&mut self.saver(&mut changed)).is_ok() {
            changed.fields.retain(|field| self.fields.get(field.index).is_some_and(|old| old.unknown.is_some()));
            self.apply(&mut changed, false);
        }
    }

    /// Returns the bytes of the unknown added fields that each record keeps.
    pub(super) fn unknown_bytes(&self) -> usize {
        self.fields.iter().filter_map(|field| field.unknown.as_deref()).map(UnknownFields::bytes).sum()
    }

    /// Returns whether the fields that `save` saves differ from the captured ones, or cannot be saved.
    pub(super) fn differs(&self, save: impl FnOnce(&mut Saver<'_>) -> Result<(), EncodeError>) -> bool {
        let mut changed = ChangedFields::new();
        save(&mut self.saver(&mut changed)).is_err() || !changed.fields.is_empty()
    }

    /// Returns whether the fields are stored in the version of the layout.
    pub(super) fn is_stored(&self) -> bool {
        !self.all_fields_due
    }

    /// Returns a record with all captured fields, if they are due and fit.
    pub(super) fn first_record(&mut self, limits: RecordLimits) -> Option<Vec<u8>> {
        let is_due = self.all_fields_due && !self.fields.is_empty() && limits.check(self.bytes_with(&[])).is_ok();
        is_due.then(|| self.whole_record().ok())?
    }

    /// Returns a record with all captured fields. From now on a record holds only the changed fields.
    fn whole_record(&mut self) -> Result<Vec<u8>, EncodeError> {
        let change = ChangeBytes::Whole(StateBytes { version: self.layout.version, fields: self.all() }).encode()?;
        self.fields.iter_mut().for_each(|field| field.is_stored = true);
        self.all_fields_due = false;
        Ok(change)
    }

    fn saver<'a>(&'a self, changed: &'a mut ChangedFields) -> Saver<'a> {
        Saver { declared: self.layout.fields, captured: &self.fields, index: 0, changed }
    }

    /// Notes that the captured fields were loaded from `state`, which has this layout. From now on a record holds only the changed
    /// fields.
    pub(super) fn loaded_from(&mut self, state: &[u8]) {
        self.all_fields_due = false;
        let may_be_patched = self.fields.iter().any(|field| field.value.len() >= PATCHED_FROM);
        let Some(Ok(stored)) = may_be_patched.then(|| StateBytes::decode(state)) else { return };
        for field in &mut self.fields {
            field.is_stored = stored.fields.get(field.name) == Some(&&*field.value);
        }
    }

    /// Returns the size that the state would have with these changes, in bytes.
    fn bytes_with(&self, changed: &[Changed]) -> usize {
        let field_bytes = |index: usize, field: &Field| {
            let replacement = changed.iter().find(|changed| changed.index == index);
            field.name.len() + replacement.map_or(field.value.len(), |changed| changed.value.len())
        };
        self.fields.iter().enumerate().map(|(index, field)| field_bytes(index, field)).sum()
    }

    /// Replaces the captured fields by the changed ones.
    fn apply(&mut self, changed: &mut ChangedFields, is_stored: bool) {
        for Changed { index, name, value, patched, flaw } in changed.fields.drain(..) {
            if index >= self.fields.len() {
                self.fields.resize_with(index + 1, Field::default);
            }
            let (field, value) = (&mut self.fields[index], &changed.bytes[value]);
            if field.value.len() == value.len() {
                // The length is the same, so the bytes behind the range have kept their places.
                let range = patched.into_inner().unwrap_or(0..value.len());
                field.value[range.clone()].copy_from_slice(&value[range]);
                debug_assert!(*field.value == *value);
            } else {
                field.value = value.into();
            }
            (field.name, field.flaw, field.is_stored) = (name, flaw, is_stored);
        }
    }

    /// Returns the first captured field.
    pub(super) fn into_first(self) -> Option<Vec<u8>> {
        self.fields.into_iter().next().filter(|field| field.flaw.is_none()).map(|field| field.value.into_vec())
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
mod tests;
