//! The finding about stored work that fails at a limit. Pure.

use crate::base::label;
use crate::entity::Stuck;
use crate::ledger::Refusal;
use crate::node::ops::report::words::form;
use crate::node::ops::report::{Finding, FindingKind, Status};

/// Returns a finding if the last attempt of some listed work has exceeded a limit. Unlike an outage of another system,
/// that does not end by itself, and no caller gets the error.
pub(crate) fn work_over_limit(stuck: &[Stuck]) -> Option<Finding> {
    let mut over_limit = stuck.iter().filter(|stuck| Refusal::names_limit(stuck.reason()));
    let oldest = over_limit.next()?;
    let count = 1 + over_limit.count();

    let subject = form(count, "A reminder, post or flow exceeds", "Reminders, posts or flows exceed");
    let which = form(count, "It", "The oldest");
    let text = format!("{subject} a limit. {which} belongs to `{}`.", label(&oldest.entity_type()));
    // The cause may quote values, which not every operator may see.
    let remedy = "`casty stuck` names the limit. Deploy a program that stays within it, for example by working in \
                  batches, or repair the entity.";
    Some(Finding::new(FindingKind::WorkOverLimit, Status::Degraded, text, remedy))
}
