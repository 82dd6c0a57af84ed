//! The reader of the lines of an import.

use bytes::Bytes;

use super::whole::check_round_trip;
use crate::actor::{FromId, Registered};
use crate::base::{BoxError, EntityId};
use crate::codec::fields::StateBytes;
use crate::codec::stack;
use crate::ledger::Replacement;
use crate::node::ops::lines::JsonLines;
use crate::state::map::with_entries;
use crate::state::{Persistent, save, split_name};

/// The name that the lines give the entity type.
const TYPE: &str = "sample";

/// Reads the lines of an import of the entity type `sample`, whose actor is `A`. Lines that are accepted give states that can be
/// exported, and an import of that export gives the same states.
pub fn import<A: Registered + Persistent + FromId>(bytes: &[u8]) -> bool {
    let lines = JsonLines::of::<A>(TYPE).with_hidden();
    let import = |text: &[u8]| {
        let mut states = Vec::new();
        for (id, writes) in lines.writes_of(text)? {
            let state = state_after::<A>(&id, &writes);
            assert!(state.is_ok(), "the accepted lines of {id:?} give no state: {state:?}");
            states.push((id, state.ok()?));
        }
        Some(states)
    };
    let export = |states: &Vec<(EntityId, Bytes)>| {
        let mut text = Vec::new();
        for (id, state) in states {
            assert!(lines.export_state(id, state.clone(), &mut text), "cannot export the imported {id:?}");
        }
        text
    };
    stack::on_large(|| check_round_trip(bytes, import, export))
}

/// Returns the lines of an actor in the format of [`import`].
pub fn import_sample<A: Registered + Persistent + FromId>(id: &str, actor: &A) -> Vec<u8> {
    let mut text = Vec::new();
    let state = super::state_sample(actor).into();
    assert!(JsonLines::of::<A>(TYPE).with_hidden().export_state(&id.into(), state, &mut text), "cannot export {id}");
    text
}

/// Applies the writes to the state of a new actor.
fn state_after<A: Persistent + FromId>(id: &EntityId, writes: &[Replacement]) -> Result<Bytes, BoxError> {
    let mut encoded = save(&A::create(id).ok_or("the actor has no `new`")?)?;
    for write in writes {
        let mut state = StateBytes::decode(&encoded)?;
        for (name, value) in &write.fields {
            state.fields.insert(name, value);
        }
        let mut maps = Vec::new();
        for (position, map) in A::__DECLARED.maps.iter().enumerate() {
            let field = state.fields.iter().find(|(name, _)| split_name(name).0 == map.name);
            let (name, field) = field.ok_or("the state lacks a map")?;
            let entries = write.entries.iter().filter(|(of, ..)| *of == position);
            let entries = entries.map(|(_, key, entry)| (key.clone(), Some(entry.clone())));
            maps.push((*name, with_entries(A::LAYOUT, name, field, entries)?));
        }
        for (name, field) in &maps {
            state.fields.insert(name, field);
        }
        encoded = state.encode()?;
    }
    Ok(encoded.into())
}
