//! The verdicts on fields with `#[added]`.

use super::{MessageContract, Reversibility};
use crate::base::list;
use crate::codec::{NewField, NewVariants};
use crate::state::{Reader, split_name};

/// Returns the verdict on the fields that the types inside a state have gained, if the earlier version may run that state.
pub(super) fn verdict_on_stored_fields(earlier: &Reader, later: &Reader) -> Option<(Reversibility, String)> {
    let before = earlier.shape.version;
    let mut gained = Vec::new();
    let mut refused = Vec::new();
    let mut dropped = Vec::new();
    for (name, fields) in new_fields_of_state(earlier, later) {
        // The earlier version only appends to events.
        let inside = fields.iter().filter(|field| field.is_inside && later.shape.events.is_none());
        match inside.map(|field| field.may_drop).min() {
            Some(false) => refused.push(format!("`{name}`")),
            Some(true) => dropped.push(format!("`{name}`")),
            None => {}
        }
        gained.extend(fields);
    }

    let mut reason = format!(
        "version {} adds {}. Version {before} keeps that in a value that it changes in place. What it copies, moves or replaces lacks it.",
        later.shape.version,
        names_of(&gained)?
    );
    if !dropped.is_empty() {
        reason += &format!(" It drops it from a value of {} that it changes.", list(&dropped, "or"));
    }
    if refused.is_empty() {
        return Some((Reversibility::Reversible, reason));
    }
    reason += &format!(
        " Once it is set inside a value of {}, version {before} cannot change that value.",
        list(&refused, "or")
    );
    Some((Reversibility::UntilUsed, reason))
}

/// Returns the names of the fields that the types inside a state have gained, as a part of a sentence.
pub(super) fn stored_fields(earlier: &Reader, later: &Reader) -> Option<String> {
    let gained: Vec<_> = new_fields_of_state(earlier, later).into_iter().flat_map(|(_, fields)| fields).collect();
    names_of(&gained)
}

/// Returns the new fields inside each persistent field, map and the events.
fn new_fields_of_state<'a>(earlier: &'a Reader, later: &Reader) -> Vec<(&'a str, Vec<NewField>)> {
    let mut gained = Vec::new();
    for (name, before) in &earlier.schema.fields {
        if let Some(now) = later.schema.fields.get(name) {
            gained.push((split_name(name).0, NewField::between(before, now)));
        }
    }
    if let (Some(before), Some(now)) = (&earlier.schema.events, &later.schema.events) {
        gained.push(("events", NewField::between(before, now)));
    }
    gained
}

impl MessageContract {
    /// Returns whether the message or its reply has gained variants.
    pub(super) fn gains_variants(&self, later: &Self) -> bool {
        NewVariants::between(&self.message_shape, &later.message_shape).is_some()
            || NewVariants::between(&self.reply_shape, &later.reply_shape).is_some()
    }

    /// Returns the verdict on the fields that the message with this name, or its reply, has gained.
    pub(super) fn verdict_on_fields(&self, later: &Self, name: &str) -> Option<(Reversibility, String)> {
        let in_message = NewField::between(&self.message_shape, &later.message_shape);
        let in_reply = NewField::between(&self.reply_shape, &later.reply_shape);
        let is_protected = in_message.iter().any(|field| !field.may_drop);

        let mut sentences = Vec::new();
        if let Some(fields) = names_of(&in_message) {
            let effect = if is_protected {
                "A message that sets that needs an updated node, so after a rollback, stored ones wait."
            } else {
                "The earlier program drops that."
            };
            sentences.push(format!("`{name}` adds {fields}. {effect}"));
        }
        if let Some(fields) = names_of(&in_reply) {
            sentences
                .push(format!("the reply to `{name}` adds {fields}. The earlier program gets a copy without that."));
        }

        let reversibility = if is_protected { Reversibility::UntilUsed } else { Reversibility::Reversible };
        (!sentences.is_empty()).then(|| (reversibility, sentences.join(" Also, ")))
    }
}

/// Returns the names of some fields as a part of a sentence, or `None` if there are none.
pub(super) fn names_of(fields: &[NewField]) -> Option<String> {
    let mut names: Vec<String> = Vec::new();
    for field in fields {
        if !names.contains(&field.place) {
            names.push(field.place.clone());
        }
    }
    (!names.is_empty()).then(|| list(&names, "and"))
}
