//! Compares two contracts.

use std::fmt;

use super::{ActorContract, Contract, MessageContract};
use crate::base::list;
use crate::codec::Fit;
use crate::state::{Reader, Schemas};

/// A difference between two contracts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContractChange {
    /// The wire name of the actor.
    pub actor: String,
    /// The change.
    pub what: String,
    /// Whether the change breaks compatibility: programs with the two contracts cannot run in one cluster, or the later
    /// program cannot read the state that the earlier one stored.
    pub breaks: bool,
}

impl fmt::Display for ContractChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { actor, what, breaks } = self;
        write!(f, "{} {actor}: {what}", if *breaks { "breaks" } else { "fits  " })
    }
}

impl Contract {
    /// Returns the changes from this contract to a `later` one.
    pub fn changes_to(&self, later: &Self) -> Vec<ContractChange> {
        let mut changes = Vec::new();
        for (name, before) in &self.actors {
            let mut add = |what: String, breaks| changes.push(ContractChange { actor: name.clone(), what, breaks });
            match later.actors.get(name) {
                None => add("was removed".to_owned(), true),
                Some(now) => before.changes_to(now, later, [self.has_schemas, later.has_schemas], &mut add),
            }
        }
        let new = later.actors.keys().filter(|name| !self.actors.contains_key(*name));
        changes.extend(new.map(|name| ContractChange {
            actor: name.clone(),
            what: "is new".to_owned(),
            breaks: false,
        }));
        changes
    }
}

impl MessageContract {
    pub(super) fn fits(&self, later: &Self, fit: Fit, have_schemas: [bool; 2]) -> bool {
        match have_schemas {
            [true, true] => {
                fit.holds_for_message(&self.message_shape, &later.message_shape)
                    && fit.holds(&self.reply_shape, &later.reply_shape)
            }
            [false, false] => self == later,
            _ => self.fingerprint == later.fingerprint,
        }
    }
}

impl ActorContract {
    fn changes_to(
        &self,
        later: &Self,
        program: &Contract,
        have_schemas: [bool; 2],
        add: &mut impl FnMut(String, bool),
    ) {
        for (key @ (name, version), before) in &self.messages {
            match later.messages.get(key) {
                None => {
                    let advice = self.advice_on_rename(key, later, have_schemas).unwrap_or_default();
                    add(format!("no longer handles `{name}` of version {version}{advice}"), true);
                }
                Some(now) if before.fits(now, Fit::Same, have_schemas) => {}
                Some(now) if before.fits(now, Fit::Exchanges, have_schemas) => {
                    add(format!("`{name}` of version {version} or its reply has other optional fields"), false);
                }
                Some(now) if before.fits(now, Fit::Grows, have_schemas) => {
                    let gained = if before.gains_variants(now) { "new variants" } else { "added fields" };
                    add(format!("`{name}` of version {version} or its reply has {gained}"), false);
                }
                Some(now) => {
                    let what = format!(
                        "`{name}` of version {version} was `{} -> {}` and is `{} -> {}`: raise its version, and keep a handler for this one",
                        before.message_shape, before.reply_shape, now.message_shape, now.reply_shape
                    );
                    add(what, true);
                }
            }
            for change in later.messages.get(key).into_iter().flat_map(|now| before.changes_of_flow(now, program)) {
                let (what, breaks) = change.describe();
                add(format!("`{name}` of version {version} {what}"), breaks);
            }
        }
        for (name, version) in later.messages.keys().filter(|key| !self.messages.contains_key(*key)) {
            add(format!("now handles `{name}` of version {version}"), false);
        }
        match (&self.state, &later.state) {
            (None, None) => {}
            (None, Some(_)) => add("now has state".to_owned(), false),
            (Some(_), None) => add("no longer has state".to_owned(), true),
            (Some(before), Some(now)) => changes_of_state(before, now, have_schemas == [true, true], add),
        }
    }

    /// Returns how to keep the name of a removed message, if the later actor has a message with a new name and the same types.
    fn advice_on_rename(&self, removed: &(String, u32), later: &Self, have_schemas: [bool; 2]) -> Option<String> {
        let before = self.messages.get(removed)?;
        let is_new_name = |name: &String| self.messages.keys().all(|(known, _)| known != name);
        let candidates: Vec<_> = later
            .messages
            .iter()
            .filter(|((name, _), now)| is_new_name(name) && before.fits(now, Fit::Same, have_schemas))
            .map(|((name, _), _)| format!("`{name}`"))
            .collect();
        if candidates.is_empty() {
            return None;
        }

        let (name, version) = removed;
        // A `#[message]` may have steps too, but only a `#[flow]` answers with its run.
        let is_flow = before.steps.is_some() && before.reply_shape.starts_with("RunId");
        let attribute = if is_flow { "flow" } else { "message" };
        let version = if *version == 1 { String::new() } else { format!(", version = {version}") };
        Some(format!(
            ": if you renamed it to {}, keep its wire name with `#[{attribute}(name = {name:?}{version})]`",
            list(&candidates, "or")
        ))
    }
}

fn changes_of_state(earlier: &Reader, later: &Reader, have_schemas: bool, add: &mut impl FnMut(String, bool)) {
    let (before, now) = (earlier.shape.version, later.shape.version);
    let schemas: Schemas = have_schemas.then(|| (before, earlier.schema.clone())).into_iter().collect();
    match later.stands(std::slice::from_ref(&earlier.shape), &schemas) {
        Err(_) if is_undo(earlier, later) => add(format!("its state returns from version {before} to {now}"), false),
        Err(why) => add(format!("its state: {why}"), true),
        Ok(_) if before != now => add(format!("its state changes from version {before} to {now}"), false),
        Ok(_)
            if *earlier
                != (Reader { shape: earlier.shape.clone(), schema: earlier.schema.clone(), ..later.clone() }) =>
        {
            add("its declarations about earlier versions of its state changed".to_owned(), false);
        }
        Ok(_) => {}
    }
}

/// Returns whether the later state has an older version, which the `back_to` of the earlier one includes.
pub(super) fn is_undo(earlier: &Reader, later: &Reader) -> bool {
    earlier.back_to.is_some_and(|back_to| (back_to..earlier.shape.version).contains(&later.shape.version))
        && earlier.check_keeper(&later.shape, Some(&later.schema)).is_ok()
}
