//! Replaces the state of an entity for an operator, without a handler.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use super::data::Data;
use super::guards::OpenGuard;
use super::life::{CellTask, panicked};
use super::{Cause, Reply, Report};
use crate::actor::stored::Replacement;
use crate::base::BoxError;
use crate::codec::encode;
use crate::codec::fields::StateBytes;
use crate::state::{RecordedState, encode_fields};

impl CellTask {
    /// Applies a replacement in one record, and continues with a new actor. The reply names the stored fields that have changed.
    pub(super) async fn replace(&mut self, cause: Cause, replacement: Replacement) -> Result<(), BoxError> {
        self.guard = Some(Box::new(OpenGuard::OfRunner));
        let (state, changed) = match self.replaced_state(&replacement) {
            Ok(replaced) => replaced,
            Err(why) => {
                self.refuse(cause, why.to_string());
                return Ok(());
            }
        };
        // `new`, `Deserialize` and `after_restore` are the user's code.
        let recorded = catch_unwind(AssertUnwindSafe(|| self.record_replacement(&state, replacement)));
        match recorded.unwrap_or_else(panicked) {
            Ok(change) => {
                self.unreadable = None;
                let write = self.next_write(change);
                self.report(cause, Some(write), Reply::Value(encode(&changed).unwrap_or_default()), Vec::new());
                self.host.report(Report::Restarted);
                if self.has_begun || self.is_singleton { self.begin().await } else { Ok(()) }
            }
            Err(why) => {
                self.refuse(cause, why.to_string());
                self.restart().await
            }
        }
    }

    /// Returns the present state with the new fields, and the names of those that change.
    fn replaced_state(&self, replacement: &Replacement) -> Result<(Bytes, Vec<String>), BoxError> {
        let Replacement { version, fields, entries } = replacement;
        let layout = self.recorded.layout();
        if *version != layout.version {
            let own = layout.version;
            return Err(format!(
                "its node runs version {own} of the state, not {version}; wait until the deploy has ended"
            )
            .into());
        }
        if self.has_events && self.recorded.keeps_newer_fields() {
            return Err("a newer version has stored its events; deploy that version, or delete the entity first".into());
        }
        let is_known = self.has_state && self.unreadable.is_none();
        if !is_known && !layout.fields.iter().all(|field| fields.iter().any(|(name, _)| name == field.name)) {
            return Err("it has no readable state, so it needs values for all its fields".into());
        }
        let present = self.core.deep.watch(|| encode_fields(layout, |saver| self.instance.save(saver)))?;
        let mut state = StateBytes::decode(&present)?;
        let mut changed = Vec::new();
        for (name, value) in fields {
            if state.fields.insert(name, value) != Some(value) || !is_known {
                changed.push(name.clone());
            }
        }
        for (position, map) in self.instance.declared().maps.iter().enumerate() {
            if entries.iter().any(|(of, ..)| *of == position) {
                changed.push(map.name.to_owned());
            }
        }
        Ok((state.encode()?.into(), changed))
    }

    /// Gives a new actor this state and the entries, and returns the change for their record. After an error, the actor has to restart.
    fn record_replacement(&mut self, state: &Bytes, replacement: Replacement) -> Result<Option<Vec<u8>>, BoxError> {
        let maps = self.data.as_deref().map(Data::restoring);
        let Self { core, instance, scope, .. } = self;
        core.deep.watch(|| instance.restart(&scope.id, Some(state), &[]))?;
        drop(maps);
        let mut position = 0;
        self.instance.maps(&mut |map| {
            for (_, key, entry) in replacement.entries.iter().filter(|(of, ..)| *of == position) {
                map.put(key.clone(), entry.clone());
            }
            position += 1;
        });
        self.watch_state();
        if !self.has_events {
            return Ok(self.next_change(&[], true)?);
        }
        // No event describes the change, so it becomes a new snapshot.
        let layout = self.recorded.layout();
        let snapshot = RecordedState::new(layout, (None, Vec::new()), false, |saver| self.instance.save(saver))?;
        let before = std::mem::replace(&mut self.recorded, snapshot);
        match self.next_change(&[], true) {
            Ok(Some(change)) => Ok(Some(change)),
            failed => {
                self.recorded = before;
                Err(failed
                    .err()
                    .map_or_else(|| "its state is too large, or would not read back".into(), BoxError::from))
            }
        }
    }
}
