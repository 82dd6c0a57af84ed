//! Checks that every entity is linearizable.

use std::collections::BTreeMap;

use super::Report;
use super::ending::LongestReadModel;
use super::lists::durable;
use crate::testkit::history::Operation;
use crate::testkit::linearizability::models::{AppendList, Counter, Register};
use crate::testkit::linearizability::{Limits, Model, Verdict, check as search};
use crate::testkit::workload::{AccountModel, Recording};

/// The limits for objects with a small state. Long faults leave so many unknown outcomes that a few histories need more than the default.
const SMALL_STATE_LIMITS: Limits = Limits { steps: 20_000_000, time: None };

/// Checks each object on its own: it must behave as if it executed one operation at a time.
pub(super) fn check(recording: &Recording, report: &mut Report) {
    each(&Register::default(), &recording.registers, report);
    each(&Counter, &recording.counters, report);
    lists(recording, report);
    each(&AccountModel, &recording.accounts, report);
}

/// Checks lists. The longest read of a list gives the order of its appends, which makes the check fast. If there is no such read,
/// or if the fast check finds a violation, a search over all orders follows. Its counterexample explains a violation better.
fn lists(recording: &Recording, report: &mut Report) {
    for (id, operations) in durable(recording) {
        let fast =
            LongestReadModel::of(operations).map(|(model, relevant)| search(&model, &relevant, Limits::default()));
        let verdict = match (fast, || search(&AppendList, operations, Limits::default())) {
            (Some(Verdict::Linearizable), _) => Verdict::Linearizable,
            (Some(violation @ Verdict::Violation(_)), full_search) => match full_search() {
                explained @ Verdict::Violation(_) => explained,
                _ => violation,
            },
            (_, full_search) => full_search(),
        };
        add(id, verdict, report);
    }
}

/// The operations of several objects, by object id.
type Objects<M> = BTreeMap<String, Vec<Operation<<M as Model>::Input, <M as Model>::Output>>>;

fn each<M: Model>(model: &M, objects: &Objects<M>, report: &mut Report) {
    for (id, operations) in objects {
        add(id, search(model, operations, SMALL_STATE_LIMITS), report);
    }
}

fn add(id: &str, verdict: Verdict, report: &mut Report) {
    match verdict {
        Verdict::Linearizable => {}
        Verdict::Violation(counterexample) => {
            report.add("every entity is linearizable", vec![format!("{id} is not linearizable:\n{counterexample}")]);
        }
        Verdict::Unknown { steps } => {
            report.unproven.push(format!("{id} is linearizable (search stopped after {steps} steps)"));
        }
    }
}
