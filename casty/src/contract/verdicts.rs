//! Says whether the deploy of a change can be undone.

use std::fmt;

use super::added::{stored_fields, verdict_on_stored_fields};
use super::changes::is_undo;
use super::flows::StepChange;
use super::{ActorContract, Contract};
use crate::base::list;
use crate::codec::Fit;
use crate::state::split_name;
use crate::state::{Gained, Reader, Schemas, StateMismatch};

/// Whether a deploy can be undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Reversibility {
    /// The earlier program can return at any time, and loses no value and no answered write.
    Reversible,
    /// The earlier program cannot run the entities that the later one has written. A return needs a backup.
    OneWay,
    /// The change is reversible if it is split into two deploys.
    TwoDeploys,
    /// An enum has a new variant, or a struct has an added field that the earlier program can't always keep. The deploy is reversible until a
    /// stored value uses it. After a later rollback, only the work that needs such a value waits for the later program, and nothing is lost.
    UntilUsed,
}

impl fmt::Display for Reversibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Reversible => "reversible",
            Self::OneWay => "one-way",
            Self::TwoDeploys => "two deploys",
            Self::UntilUsed => "until used",
        })
    }
}

/// The verdict on one edit of a program. `Display` gives one line.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeployVerdict {
    /// The wire name of the actor.
    pub actor: String,
    /// Whether its deploy can be undone.
    pub reversibility: Reversibility,
    /// The edit and the advice, as sentences.
    pub reason: String,
}

impl fmt::Display for DeployVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:12} {}: {}", self.reversibility, self.actor, self.reason)
    }
}

/// The worst verdict of a deploy, or `None` if a change breaks compatibility. `Display` answers "can I roll back?" in one line.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct RollbackAnswer(pub Option<Reversibility>);

impl fmt::Display for RollbackAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let answer = match self.0 {
            Some(Reversibility::Reversible) => "Yes, at any time.",
            Some(Reversibility::UntilUsed) => {
                "Yes, until a change marked `until used` is used. After that, the work that needs it waits for the new program."
            }
            Some(Reversibility::TwoDeploys) => "Only if you split each change marked `two deploys`.",
            Some(Reversibility::OneWay) => "No. After a change marked `one-way`, going back needs a backup.",
            None => "No. With a change marked `breaks`, the deploy itself is not safe.",
        };
        write!(f, "Can I roll back? {answer}")
    }
}

impl Contract {
    /// Returns for each edit from this contract to a `later` one whether its deploy can be undone.
    ///
    /// An edit that cannot be deployed at all has no verdict: [`changes_to`](Self::changes_to) says that it breaks. The verdicts hold for a
    /// cluster that has risen to the level of casty 0.1.2. Below it, each new version of a state is one-way. [`Reversibility::UntilUsed`]
    /// needs the level of 0.1.3.
    pub fn verdicts_to(&self, later: &Self) -> Vec<DeployVerdict> {
        let mut verdicts = Vec::new();
        let removed = self.actors.keys().filter(|name| !later.actors.contains_key(*name));
        for name in later.actors.keys().chain(removed) {
            let edits = match (self.actors.get(name), later.actors.get(name)) {
                (Some(before), Some(now)) => before.verdicts_to(now, later, [self.has_schemas, later.has_schemas]),
                (None, _) => vec![(Reversibility::Reversible, format!("it is new. {ENTITIES_WAIT}"))],
                (_, None) => {
                    let reason = "it was removed. Stop using it first, and remove it when it has no entities and no stored messages.";
                    vec![(Reversibility::TwoDeploys, reason.to_owned())]
                }
            };
            for (reversibility, reason) in edits {
                verdicts.push(DeployVerdict { actor: name.clone(), reversibility, reason });
            }
        }
        verdicts
    }

    /// Sums up the changes and the verdicts from this contract to a `later` one.
    #[doc(hidden)]
    pub fn rollback_from(&self, later: &Self) -> RollbackAnswer {
        if self.changes_to(later).iter().any(|change| change.breaks) {
            return RollbackAnswer(None);
        }

        let verdicts = self.verdicts_to(later);
        let worst_first = [Reversibility::OneWay, Reversibility::TwoDeploys, Reversibility::UntilUsed];
        let worst = worst_first.into_iter().find(|kind| verdicts.iter().any(|verdict| verdict.reversibility == *kind));
        RollbackAnswer(Some(worst.unwrap_or(Reversibility::Reversible)))
    }
}

const ENTITIES_WAIT: &str = "After a rollback, its entities and the posts to them wait.";

impl ActorContract {
    fn verdicts_to(&self, later: &Self, program: &Contract, have_schemas: [bool; 2]) -> Vec<(Reversibility, String)> {
        let mut verdicts = Vec::new();
        match (&self.state, &later.state) {
            (Some(before), Some(now)) => verdicts.extend(verdicts_on_state(before, now, have_schemas == [true, true])),
            (None, Some(_)) => {
                let reason = format!(
                    "it now has state. If it has run as a singleton, start that under another name. {ENTITIES_WAIT}"
                );
                verdicts.push((Reversibility::Reversible, reason));
            }
            (_, None) => {}
        }
        for (key @ (name, version), now) in &later.messages {
            let has_older_version = self.messages.keys().any(|(other, older)| other == name && older < version);
            verdicts.extend(match self.messages.get(key) {
                None if has_older_version => Some((
                    Reversibility::TwoDeploys,
                    format!("`{name}` has version {version}. Handle it first, and send it in the next deploy."),
                )),
                None => Some((
                    Reversibility::Reversible,
                    format!("it now handles `{name}` of version {version}. After a rollback, stored messages of this kind wait."),
                )),
                Some(before) if before.fits(now, Fit::Same, have_schemas) => None,
                Some(before) if before.fits(now, Fit::Grows, have_schemas) && !before.gains_variants(now) => None,
                Some(before) if before.fits(now, Fit::Grows, have_schemas) => Some((
                    Reversibility::TwoDeploys,
                    format!("`{name}` or its reply has a new variant, which the earlier program cannot read. Send it only while all programs have it."),
                )),
                Some(before) if !before.fits(now, Fit::Exchanges, have_schemas) => None,
                Some(before) if Fit::Same.holds_for_message(&before.message_shape, &now.message_shape) => Some((
                    Reversibility::Reversible,
                    format!("the reply to `{name}` has other optional fields. Each program ignores those that it lacks."),
                )),
                Some(_) => Some((
                    Reversibility::TwoDeploys,
                    format!("`{name}` has other optional fields, and a program drops those that it lacks. Set a field only while all programs have it."),
                )),
            });
            // A new variant must not hide the verdict on added fields.
            let grown = self.messages.get(key).filter(|before| before.fits(now, Fit::Grows, have_schemas));
            verdicts.extend(grown.and_then(|before| before.verdict_on_fields(now, name)));
            for change in self.messages.get(key).into_iter().flat_map(|before| before.changes_of_flow(now, program)) {
                verdicts.extend(verdict_on_step(name, &change));
            }
        }
        for ((name, version), before) in self.messages.iter().filter(|(key, _)| !later.messages.contains_key(*key)) {
            let when =
                if before.steps.is_some() { "`casty flows` shows no run of it" } else { "no stored message needs it" };
            let reason = format!(
                "it no longer handles `{name}` of version {version}. Stop sending it first, and remove the handler when {when}."
            );
            verdicts.push((Reversibility::TwoDeploys, reason));
        }
        verdicts
    }
}

fn verdict_on_step(flow: &str, change: &StepChange) -> Option<(Reversibility, String)> {
    Some(match change {
        StepChange::Added(step) => (
            Reversibility::Reversible,
            format!("`{flow}` has the added step {step}. After a rollback, the runs in that step or in its undo wait."),
        ),
        StepChange::Removed(step) => (
            Reversibility::Reversible,
            format!(
                "`{flow}` has lost the added step {step}. `casty runs --against` shows the runs that still need it."
            ),
        ),
        StepChange::Unguarded(step) => (
            Reversibility::TwoDeploys,
            format!(
                "`{flow}` makes the step {step} without `added`. `casty runs --against` shows the runs that still need the guard."
            ),
        ),
        StepChange::AddedFields { step, fields } => (
            Reversibility::UntilUsed,
            format!(
                "`{flow}` stores {fields} in the step {step}. After a rollback, the runs in which that is set wait."
            ),
        ),
        StepChange::Breaks(_) | StepChange::Harmless => return None,
    })
}

/// Returns the verdicts on a new version of a state, if a node would start with it.
fn verdicts_on_state(earlier: &Reader, later: &Reader, have_schemas: bool) -> Vec<(Reversibility, String)> {
    let (before, now) = (earlier.shape.version, later.shape.version);
    let schemas: Schemas = have_schemas.then(|| (before, earlier.schema.clone())).into_iter().collect();
    if is_undo(earlier, later) {
        if let Some(variants) = new_variants(later, earlier) {
            let reason = format!("version {now} returns. The entities that use {variants} wait for version {before}.");
            return vec![(Reversibility::UntilUsed, reason)];
        }
        return vec![(
            Reversibility::Reversible,
            format!("version {now} returns, and keeps the values of version {before}."),
        )];
    }
    if before == now && earlier.shape == later.shape {
        let is_lower = |back_to: &u32| earlier.back_to.is_none_or(|earlier| *back_to < earlier);
        let reason = |back_to| format!("version {now} now allows a return to version {back_to}.");
        let verdict = later.back_to.filter(is_lower).map(|back_to| (Reversibility::Reversible, reason(back_to)));
        return verdict.into_iter().collect();
    }
    if before >= now || later.stands(std::slice::from_ref(&earlier.shape), &schemas).is_err() {
        return Vec::new();
    }
    let added = later.shape.fields.keys().filter(|field| !earlier.shape.fields.contains_key(*field));
    let mut added: Vec<_> = added.map(|field| format!("`{}`", split_name(field).0)).collect();
    // A map has two names in a shape.
    added.dedup();
    let variants = new_variants(earlier, later);
    let has_new_fields = !added.is_empty();
    added.extend(variants.clone());
    let names = |added: &[String]| if added.is_empty() { "no field".to_owned() } else { list(added, "and") };
    if later.back_to.is_some_and(|back_to| back_to <= before) {
        let names = names(&added);
        let mut verdicts: Vec<_> = verdict_on_stored_fields(earlier, later).into_iter().collect();
        if variants.is_some() {
            let mut reason = format!(
                "version {now} adds {names}. It can be undone until a stored value uses a new variant. Afterwards, only the entities with such a value wait for version {now}."
            );
            if has_new_fields {
                reason += &format!(" Version {before} keeps the new fields, and does not update them.");
            }
            verdicts.push((Reversibility::UntilUsed, reason));
        } else if has_new_fields || verdicts.is_empty() {
            let reason =
                format!("version {now} adds {names}. Version {before} keeps the new values, and does not update them.");
            verdicts.push((Reversibility::Reversible, reason));
        }
        return verdicts;
    }
    added.extend(stored_fields(earlier, later));
    let names = names(&added);
    let reason = match obstacle(earlier, later, &schemas) {
        Some(edit) => format!("version {now} {edit}. A return needs a backup."),
        None if variants.is_some() && !has_new_fields => {
            format!(
                "version {now} only adds {names}. Write `back_to = {before}` to allow a return until a stored value uses that."
            )
        }
        None => {
            format!("version {now} only adds {names}. Write `back_to = {before}` if version {before} may ignore that.")
        }
    };
    vec![(Reversibility::OneWay, reason)]
}

/// Returns the variants that the stored values have gained, as a part of a sentence.
fn new_variants(earlier: &Reader, later: &Reader) -> Option<String> {
    let gained = Gained::between(&earlier.schema, &later.schema)?;
    let names: Vec<_> = gained.names.iter().map(|name| format!("`{name}`")).collect();
    Some(format!("the {} {}", if names.len() == 1 { "variant" } else { "variants" }, list(&names, "and")))
}

/// Returns the edit for which the macro or a node would refuse a `back_to` with the earlier version.
fn obstacle(earlier: &Reader, later: &Reader, schemas: &Schemas) -> Option<String> {
    let before = earlier.shape.version;
    if let Some(from) = later.migrated.range(before..).next() {
        return Some(format!("migrates version {from}"));
    }
    // These also name the fields of a version between the two, which was rolled back.
    if let Some(field) = later.renamed.keys().find(|field| before == 1 || !earlier.renamed.contains_key(*field)) {
        return Some(format!("renames `{field}`"));
    }
    if let Some(field) = later.removed.iter().find(|field| before == 1 || !earlier.removed.contains(*field)) {
        return Some(format!("removes `{field}`"));
    }
    if let Some((map, from)) = later.converted.iter().find(|(_, from)| *from >= before) {
        return Some(format!("converts the values that version {from} has in `{map}`"));
    }
    match later.check_keeper(&earlier.shape, schemas.get(&before)) {
        Err(StateMismatch::BackToField { field, .. }) => Some(format!("changes the type of `{field}`")),
        Err(_) => Some("changes the events".to_owned()),
        Ok(()) => later.upcast.range(before..).next().map(|from| format!("converts the events of version {from}")),
    }
}
