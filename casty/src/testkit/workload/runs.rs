//! Counts how often handlers begin. Unlike the state of an entity, these counts survive a handler that is dropped or undone.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::actor::{Actor, Ctx};

/// How many findings a report names.
const NAMED: usize = 4;

/// The runs of the handlers on all nodes of a simulation. Each node provides a clone.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Runs(Arc<Mutex<BTreeMap<(u64, String), u32>>>);

impl Runs {
    /// Returns the value that the node of a handler provides.
    pub(super) fn of<A: Actor>(ctx: &Ctx<A>) -> Self {
        ctx.provided::<Self>().map_or_else(Self::default, |runs| Self::clone(&runs))
    }

    /// Counts that a step of a job begins.
    pub(super) fn begin(&self, job: u64, step: impl Into<String>) {
        *self.0.lock().entry((job, step.into())).or_default() += 1;
    }

    /// Fails if a step of a job has begun more than once.
    pub(in crate::testkit) fn check_once(&self) -> Result<(), String> {
        let runs = self.0.lock();
        let repeated = runs.iter().filter(|(_, times)| **times > 1);
        report(repeated.map(|((job, step), times)| format!("{step} of job {job:#x} has begun {times} times")).collect())
    }
}

/// Fails with the first findings, if there are any.
pub(super) fn report(findings: Vec<String>) -> Result<(), String> {
    match findings.len() {
        0 => Ok(()),
        all if all <= NAMED => Err(findings.join("; ")),
        all => Err(format!("{}; and {} more", findings[..NAMED].join("; "), all - NAMED)),
    }
}
