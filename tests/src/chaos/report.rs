//! The report of a run.

use std::collections::BTreeMap;
use std::fmt;

use serde::Serialize;

use crate::payments::Audit;

/// The report of a run. Times are in milliseconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The seed of the random choices.
    pub seed: u64,
    /// The reports of the rounds.
    pub rounds: Vec<RoundReport>,
}

/// The report of a round. Times are in milliseconds.
#[derive(Clone, Debug, Default, Serialize)]
pub struct RoundReport {
    /// The seed of the random choices.
    pub seed: u64,
    /// The network that connected the nodes.
    pub wires: String,
    /// The number of operations that the clients began.
    pub operations: usize,
    /// The number of operations whose result is unknown.
    pub unknown: usize,
    /// The violated guarantees.
    pub violations: Vec<String>,
    /// The guarantees that could not be proven within the limits of the checks.
    pub unproven: Vec<String>,
    /// The number of asks that ended shortly after their deadlines. This is tolerated because test machines are busy.
    pub late_asks: usize,
    /// The longest time by which an ask missed its deadline.
    pub latest_ask_ms: u64,
    /// The injected faults and repairs, each with its time since the start.
    pub faults: Vec<String>,
    /// The number of nodes that left the cluster gracefully.
    pub leaves: usize,
    /// The number of nodes that were restarted after they were killed or had left, and got all their replicas back.
    pub replaced: usize,
    /// The number of nodes that found their data damaged, and repaired themselves.
    pub repairs: usize,
    /// The number of programs that all nodes got, not counting the first one.
    pub rollouts: usize,
    /// The number of transfers that flows have made or undone.
    pub transfers: usize,
    /// The payments of the provider, before and after the restore.
    pub payments: Audit,
    /// The number of data groups after the faults.
    pub groups: usize,
    /// The longest time without an answered write while a majority of the replicas ran and was connected, by object.
    pub unavailable_ms: BTreeMap<String, u64>,
    /// The longest failover: the time from the kill of a node in a healthy cluster until all objects had answered a new write.
    pub longest_failover_ms: Option<u64>,
    /// The time from the end of the faults until all objects had answered a new write.
    pub recovery_ms: Option<u64>,
    /// The time from the end of the faults until every group had all its replicas again.
    pub whole_ms: Option<u64>,
}

impl RoundReport {
    /// Returns whether all guarantees hold and are proven.
    pub fn is_good(&self) -> bool {
        self.violations.is_empty() && self.unproven.is_empty()
    }

    fn longest_unavailable_ms(&self) -> u64 {
        self.unavailable_ms.values().copied().max().unwrap_or(0)
    }
}

impl Report {
    /// Returns whether all guarantees hold and are proven in every round.
    pub fn is_good(&self) -> bool {
        self.rounds.iter().all(RoundReport::is_good)
    }
}

impl fmt::Display for RoundReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { seed, wires, operations, unknown, violations, unproven, late_asks, latest_ask_ms, .. } = self;
        write!(
            f,
            "round {seed} on {wires}: {operations} operations, {unknown} unknown, {} violations",
            violations.len()
        )?;
        write!(
            f,
            ", {} faults, longest without a write despite a majority {} ms",
            self.faults.len(),
            self.longest_unavailable_ms()
        )?;
        write!(f, ", longest failover {}", Ms(self.longest_failover_ms))?;
        write!(f, ", recovered within {}, replicas rebuilt within {}", Ms(self.recovery_ms), Ms(self.whole_ms))?;
        write!(f, ", {} left, {} replaced, {} repaired", self.leaves, self.replaced, self.repairs)?;
        write!(f, ", {} groups", self.groups)?;
        write!(f, ", {} rollouts, {} transfers by flows", self.rollouts, self.transfers)?;
        write!(f, ", {}", self.payments)?;
        if *late_asks > 0 {
            write!(f, ", {late_asks} asks late by up to {latest_ask_ms} ms")?;
        }
        violations.iter().try_for_each(|violation| write!(f, "\nviolated: {violation}"))?;
        unproven.iter().try_for_each(|unproven| write!(f, "\nnot proven: {unproven}"))?;
        if !self.is_good() {
            self.faults.iter().try_for_each(|fault| write!(f, "\n  {fault}"))?;
        }
        Ok(())
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sum = |of: fn(&RoundReport) -> usize| self.rounds.iter().map(of).sum::<usize>();
        let (operations, unknown) = (sum(|round| round.operations), sum(|round| round.unknown));
        let violations = sum(|round| round.violations.len());
        write!(f, "seed {}, {} rounds: {operations} operations, ", self.seed, self.rounds.len())?;
        write!(f, "{unknown} unknown, {violations} violations, {} faults", sum(|round| round.faults.len()))?;
        let longest = self.rounds.iter().map(RoundReport::longest_unavailable_ms).max().unwrap_or(0);
        let failover = self.rounds.iter().filter_map(|round| round.longest_failover_ms).max();
        let recovery = self.rounds.iter().filter_map(|round| round.recovery_ms).max();
        write!(f, "; longest without a write despite a majority {longest} ms, longest failover {}", Ms(failover))?;
        let whole = self.rounds.iter().filter_map(|round| round.whole_ms).max();
        let (leaves, replaced) = (sum(|round| round.leaves), sum(|round| round.replaced));
        write!(f, ", longest recovery {}, replicas rebuilt within {}", Ms(recovery), Ms(whole))?;
        write!(f, "; {leaves} nodes left, {replaced} took the places of others")?;
        write!(f, ", {} repaired themselves", sum(|round| round.repairs))?;
        write!(f, "; {} rollouts, {} transfers by flows", sum(|round| round.rollouts), sum(|round| round.transfers))?;
        let unsolvable = sum(|round| round.payments.unsolvable.values().sum());
        write!(f, "; {} payments, {unsolvable} more in unsolvable histories", sum(|round| round.payments.owed))
    }
}

/// Displays a time that may not have been measured.
struct Ms(Option<u64>);

impl fmt::Display for Ms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(ms) => write!(f, "{ms} ms"),
            None => f.write_str("(not seen)"),
        }
    }
}
