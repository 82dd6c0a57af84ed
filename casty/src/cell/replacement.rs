//! Computes the state that an operator's replacement gives an entity.

use bytes::Bytes;

use crate::base::BoxError;
use crate::codec::fields::StateBytes;
use crate::ledger::{Amendment, Replacement};
use crate::state::declared::has_push;
use crate::state::map::{entry_in, has_newer_entries, with_entries, with_highest_of};
use crate::state::{Layout, MapOf, headers_in, split_name};

/// The state of an entity before a replacement.
pub(super) struct Before<'a> {
    /// The encoded fields of the actor.
    pub(super) fields: &'a [u8],
    /// Whether these are stored. Otherwise they have the values of `new`, and each replaced one counts as changed.
    pub(super) is_known: bool,
    /// The stored state, which may be unreadable.
    pub(super) stored: &'a [u8],
    pub(super) maps: &'a [MapOf],
    pub(super) layout: &'static Layout,
    /// Whether a newer version has stored the entity.
    pub(super) is_newer: bool,
}

/// Returns whether the entity still has the values from which an amendment was computed. This reads the stored entries of maps.
pub(super) fn has_values_of(amendment: &Amendment, before: &Before<'_>, records: u64) -> Result<bool, BoxError> {
    let state = StateBytes::decode(before.fields)?;
    for (name, hashes) in &amendment.fields {
        let Some(value) = state.fields.get(name.as_str()) else { return Ok(false) };
        // The number of records alone proves nothing, because it begins again after a delete.
        let is_reordered = || amendment.records == records && hashes.contains(&Amendment::unordered_hash(value));
        if !hashes.contains(&Amendment::hash(value)) && !is_reordered() {
            return Ok(false);
        }
    }
    for (position, key, hash) in &amendment.entries {
        let (_, field) = field_of(before.maps.get(*position).ok_or("its state lacks a map")?, &state)?;
        if entry_in(field, key)?.map(|entry| Amendment::hash(&entry)) != *hash {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the stored name and the encoded field of a map.
fn field_of<'a>(map: &MapOf, state: &StateBytes<'a>) -> Result<(&'a str, &'a [u8]), BoxError> {
    let field = state.fields.iter().find(|(name, _)| split_name(name).0 == map.name);
    field.map(|(name, field)| (*name, *field)).ok_or_else(|| "its state lacks a map".into())
}

/// Returns the state with the new fields and entries, and the names of the fields that change. This reads the stored entries of maps.
pub(super) fn apply(
    replacement: &Replacement,
    removed: &[(usize, Vec<u8>)],
    before: &Before<'_>,
) -> Result<(Bytes, Vec<String>), BoxError> {
    let mut state = StateBytes::decode(before.fields)?;
    if before.is_newer {
        check_replaced_maps(replacement, &state, before.layout)?;
    }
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
        let set = replacement.entries.iter().filter(|(of, ..)| *of == position);
        let set = set.map(|(_, key, entry)| (key.clone(), Some(entry.clone())));
        let removed = removed.iter().filter(|(of, _)| *of == position).map(|(_, key)| (key.clone(), None));
        let mut changes = set.chain(removed).peekable();
        if changes.peek().is_some() {
            let (name, field) = field_of(map, &state)?;
            filled.push((name, with_entries(before.layout, name, field, changes)?));
        }
    }
    for (name, field) in &filled {
        state.fields.insert(name, field);
        changed.push((*name).to_owned());
    }
    Ok((state.encode()?.into(), changed))
}

/// Fails if a whole map would be replaced whose entries have added fields that this program lacks. Its export has left them out.
fn check_replaced_maps(replacement: &Replacement, state: &StateBytes<'_>, layout: &Layout) -> Result<(), BoxError> {
    for (name, _) in &replacement.fields {
        let (map, part) = split_name(name);
        let Some(stored) = state.fields.get(name.as_str()).filter(|_| !part.is_empty()) else { continue };
        if has_newer_entries(layout, name, stored)? {
            let why = format!(
                "a newer version has added fields to the entries of `{map}`, and replacing that map would lose them; deploy that \
                 version, or change single entries"
            );
            return Err(why.into());
        }
    }
    Ok(())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::fields::Fields;

    #[test]
    fn the_same_number_of_records_excuses_only_another_order() {
        let hashes = vec![Amendment::hash(b"ba"), Amendment::unordered_hash(b"ba")];
        let amendment = Amendment { records: 1, fields: vec![("tags".to_owned(), hashes)], ..Amendment::default() };
        for (value, records, fits) in [(b"ba", 2, true), (b"ab", 1, true), (b"ab", 2, false), (b"cd", 1, false)] {
            let fields = StateBytes { version: 1, fields: Fields::from([("tags", &value[..])]) }.encode().unwrap();
            let before = Before {
                fields: &fields,
                is_known: true,
                stored: &fields,
                maps: &[],
                layout: &Layout::NONE,
                is_newer: false,
            };
            assert_eq!(has_values_of(&amendment, &before, records).unwrap(), fits, "{value:?}, {records}");
        }
    }
}
