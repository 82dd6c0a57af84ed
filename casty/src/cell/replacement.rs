//! Computes the state that an operator's replacement gives an entity.

use bytes::Bytes;

use crate::base::BoxError;
use crate::codec::fields::StateBytes;
use crate::ledger::Replacement;
use crate::state::declared::has_push;
use crate::state::map::{with_entries, with_highest_of};
use crate::state::{MapOf, headers_in, split_name};

/// The state of an entity before a replacement.
pub(super) struct Before<'a> {
    /// The encoded fields of the actor.
    pub(super) fields: &'a [u8],
    /// Whether these are stored. Otherwise they have the values of `new`, and each replaced one counts as changed.
    pub(super) is_known: bool,
    /// The stored state, which may be unreadable.
    pub(super) stored: &'a [u8],
    pub(super) maps: &'a [MapOf],
}

/// Returns the state with the new fields and entries, and the names of the fields that change. This reads the stored entries of maps.
pub(super) fn apply(replacement: &Replacement, before: &Before<'_>) -> Result<(Bytes, Vec<String>), BoxError> {
    let mut state = StateBytes::decode(before.fields)?;
    let fields = with_used_keys(&replacement.fields, before)?;
    let mut changed = Vec::new();
    for (name, value) in &fields {
        if state.fields.insert(name, value) != Some(value) || !before.is_known {
            changed.push(name.clone());
        }
    }
    // The entries belong into the state before it is restored, because `after_restore` may read them.
    let mut filled = Vec::new();
    for (position, map) in before.maps.iter().enumerate() {
        let mut own = replacement.entries.iter().filter(|(of, ..)| *of == position).peekable();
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

/// Returns the new fields, in which each map with `push` knows the keys that it has had in the stored state.
fn with_used_keys(fields: &[(String, Bytes)], before: &Before<'_>) -> Result<Vec<(String, Bytes)>, BoxError> {
    let mut fields = fields.to_vec();
    for (map, header) in headers_in(before.stored) {
        let is_pushed = before.maps.iter().any(|own| own.name == map && has_push(own.key));
        if is_pushed && let Some((_, field)) = fields.iter_mut().find(|(name, _)| split_name(name).0 == map) {
            *field = with_highest_of(field, header)?.into();
        }
    }
    Ok(fields)
}
