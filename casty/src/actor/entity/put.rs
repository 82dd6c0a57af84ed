//! Replaces the state of an entity for an operator, without a handler.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use super::data::Data;
use super::guards::OpenGuard;
use super::life::{CellTask, panicked};
use super::{Cause, Reply, Report};
use crate::actor::stored::{Replaced, Replacement};
use crate::base::BoxError;
use crate::codec::encode;
use crate::codec::fields::StateBytes;
use crate::state::declared::has_push;
use crate::state::map::{with_entries, with_highest_of};
use crate::state::{RecordedState, encode_fields, headers_in, split_name};

impl CellTask {
    /// Applies a replacement in one record, and continues with a new actor.
    pub(super) async fn replace(&mut self, cause: Cause, replacement: Replacement) -> Result<(), BoxError> {
        self.guard = Some(Box::new(OpenGuard::OfRunner));
        let reply = |replaced: Replaced| Reply::Value(encode(&replaced).unwrap_or_default());
        // `new`, `Serialize`, `Deserialize` and `after_restore` are the user's code.
        let replaced = catch_unwind(AssertUnwindSafe(|| self.replaced_state(&replacement)));
        let (state, changed) = match replaced.unwrap_or_else(panicked) {
            Ok(replaced) => replaced,
            Err(why) => {
                self.report(cause, None, reply(Err(why.to_string())), Vec::new());
                return Ok(());
            }
        };
        match catch_unwind(AssertUnwindSafe(|| self.record_replacement(&state))).unwrap_or_else(panicked) {
            Ok(change) => {
                self.unreadable = None;
                let write = self.next_write(change);
                self.report(cause, Some(write), reply(Ok(changed)), Vec::new());
                self.host.report(Report::Restarted);
                if self.has_begun { self.begin().await } else { Ok(()) }
            }
            Err(why) => {
                self.report(cause, None, reply(Err(why.to_string())), Vec::new());
                self.restart().await
            }
        }
    }

    /// Returns the present state with the new fields and entries, and the names of the fields that change.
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
        let stored = self.unreadable.as_ref().map_or(&present[..], |unreadable| &unreadable.state);
        let fields = self.with_used_keys(fields, stored)?;
        let mut changed = Vec::new();
        for (name, value) in &fields {
            if state.fields.insert(name, value) != Some(value) || !is_known {
                changed.push(name.clone());
            }
        }
        // The entries belong into the state before it is restored, because `after_restore` may read them.
        let _maps = self.data.as_deref().map(Data::restoring);
        let mut filled = Vec::new();
        for (position, map) in self.instance.declared().maps.iter().enumerate() {
            let mut own = entries.iter().filter(|(of, ..)| *of == position).peekable();
            if own.peek().is_some() {
                let field = state.fields.iter().find(|(name, _)| split_name(name).0 == map.name);
                let (name, field) = field.ok_or("its state lacks a map")?;
                filled.push((*name, with_entries(field, own.map(|(_, key, entry)| (key.clone(), entry.clone())))?));
            }
        }
        for (name, field) in &filled {
            state.fields.insert(name, field);
            changed.push((*name).to_owned());
        }
        Ok((state.encode()?.into(), changed))
    }

    /// Returns the new fields, in which each map with `push` knows the keys that it has had in the `stored` state.
    fn with_used_keys(&self, fields: &[(String, Bytes)], stored: &[u8]) -> Result<Vec<(String, Bytes)>, BoxError> {
        let mut fields = fields.to_vec();
        for (map, header) in headers_in(stored) {
            let is_pushed = self.instance.declared().maps.iter().any(|own| own.name == map && has_push(own.key));
            if is_pushed && let Some((_, field)) = fields.iter_mut().find(|(name, _)| split_name(name).0 == map) {
                *field = with_highest_of(field, header)?.into();
            }
        }
        Ok(fields)
    }

    /// Gives a new actor this state, and returns the change for its record. After an error, the actor has to restart.
    fn record_replacement(&mut self, state: &Bytes) -> Result<Option<Vec<u8>>, BoxError> {
        let maps = self.data.as_deref().map(Data::restoring);
        let Self { core, instance, scope, .. } = self;
        core.deep.watch(|| instance.restart(&scope.id, Some(state), &[]))?;
        drop(maps);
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
