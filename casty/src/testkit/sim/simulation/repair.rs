//! Disturbs the repair of a damaged node, and waits for its end.

use std::time::Duration;

use rand::RngExt;

use super::{Fault, FaultKind, Host, LOAD_TIME, Plan, Sim, Simulation, Violation};
use crate::base::{GroupId, NodeKey};

/// How long faults disturb a repair. A scrub finds the damage meanwhile.
const DISTURBED_TIME: Duration = Duration::from_secs(8);

/// How long clients run meanwhile.
const DISTURBED_LOAD_TIME: Duration = Duration::from_secs(4);

/// The average time between two random faults during a repair.
const FAULT_PERIOD: Duration = Duration::from_millis(1_500);

/// The faults that would cost a group a second replica.
const SECOND_LOSSES: [FaultKind; 6] = [
    FaultKind::NewName,
    FaultKind::Leave,
    FaultKind::LeaveDuringPause,
    FaultKind::ReusedAddress,
    FaultKind::DamagedJournal,
    FaultKind::LostWrites,
];

/// How many kills follow the steps of one repair.
const AIMED_KILLS: u32 = 4;

/// After the faults, a node must find its damage within this time. It is enough for a start and a scrub.
const REPORT_MAX: Duration = Duration::from_secs(10);

/// After that, all nodes must be sound and whole within this time.
const REPAIR_MAX: Duration = Duration::from_secs(30);

/// How often redb checks the files of lying disks, in milliseconds.
const VERDICT_PERIOD_MS: u128 = 250;

/// The observable state of a repair, which changes with each step.
#[derive(PartialEq, Eq)]
struct RepairProgress {
    has_note: bool,
    has_old_file: bool,
    key: Option<NodeKey>,
    groups: usize,
    /// The last entry of the meta group, which decides the repair and moves the replicas.
    last_decision: Option<u64>,
}

impl Simulation {
    /// Runs random faults, and kills processes shortly after the steps of a node's repair.
    pub(super) fn disturb_repair(&mut self, sim: &Sim, node: usize) -> Result<(), Violation> {
        let start = self.clock.now();
        let faults = SECOND_LOSSES.into_iter().fold(sim.faults.clone(), |faults, kind| faults.without(kind));
        let (faults, seed) = (faults.every(FAULT_PERIOD), self.rng.random());
        let mut plan = Plan::new(faults, self.hosts.len(), sim.nodes, (sim.replicas, sim.zones), start, seed);
        let mut progress = self.progress_of(node);
        let (mut kills_left, mut next_kill) = (AIMED_KILLS, None);

        while self.clock.now() < start + DISTURBED_TIME {
            let now = self.clock.now();
            if now >= start + DISTURBED_LOAD_TIME {
                self.shared.end();
            }
            // A cluster that removes nodes early could remove a second one.
            if let Some((fault, lasts)) = plan.draw(now, false)
                && self.is_awaited
                && self.has_to_survive(&fault)
            {
                self.begin_fault(fault, now + lasts);
            }
            self.split_before(next_kill.unwrap_or(plan.next_fault()));

            let earlier = std::mem::replace(&mut progress, self.progress_of(node));
            let is_step = progress != earlier && self.has_alarm(node);
            if is_step && kills_left > 0 && next_kill.is_none() && self.rng.random_ratio(1, 4) {
                kills_left -= 1;
                next_kill = Some(now + Duration::from_millis(self.rng.random_range(0..10)));
            }
            if next_kill.take_if(|due| *due <= now).is_some() {
                self.kill_during_repair(node);
            }
            self.step()?;
        }
        Ok(())
    }

    /// Kills the damaged node, the leader of the meta group, or all nodes.
    fn kill_during_repair(&mut self, damaged: usize) {
        let leader = self.cluster().nodes().find(|(_, node)| node.is_leader()).map(|(number, _)| number);
        let fault = match (self.rng.random_range(0..6), leader) {
            (0, _) => Fault::Blackout,
            (1, Some(node)) => Fault::Crash { node, power: self.rng.random() },
            _ => Fault::Crash { node: damaged, power: self.rng.random() },
        };
        let lasts = Duration::from_millis(self.rng.random_range(1..500));
        self.begin_fault(fault, self.clock.now() + lasts);
    }

    /// Ends all faults, and waits until each node has found its damage and is sound again. Nothing but a supervisor helps it.
    pub(super) fn await_repair(&mut self, sim: &Sim) -> Result<(), Violation> {
        self.end_faults();
        self.shared.end();
        self.hosts.iter().for_each(|host| host.disk().stop_lying());

        let is_known = |me: &Self, host: &Host| me.has_alarm(host.number) || host.disk().is_intact();
        self.run_until(REPORT_MAX, "damage is reported in time", |me| {
            me.is_verdict_due() && me.hosts.iter().all(|host| is_known(me, host))
        })?;

        let is_sound = |me: &Self, host: &Host| !me.has_alarm(host.number) && host.disk().is_intact();
        let is_repaired =
            |me: &Self| me.is_verdict_due() && me.is_whole(sim) && me.hosts.iter().all(|host| is_sound(me, host));
        self.run_until(REPAIR_MAX, "a damaged node repairs itself", is_repaired)?;

        // The remaining lies are about unused bytes. Without them, the checks compare this replica again.
        self.hosts.iter().for_each(|host| host.disk().take_back_lies());
        // A node may have got its permission just before a write replaced the bad page.
        self.run_for(2 * LOAD_TIME)?;
        self.run_until(REPAIR_MAX, "a damaged node repairs itself", is_repaired)?;

        self.note("all disks are sound".to_owned());
        self.hosts.iter_mut().for_each(|host| host.is_damaged = false);
        Ok(())
    }

    /// Returns whether a node knows of damage, or has not finished its repair.
    pub(super) fn has_alarm(&self, node: usize) -> bool {
        let disk = self.hosts[node].disk();
        disk.alarm().is_some() || disk.has_old_file()
    }

    fn is_verdict_due(&self) -> bool {
        self.clock.now().as_millis().is_multiple_of(VERDICT_PERIOD_MS)
    }

    fn progress_of(&self, node: usize) -> RepairProgress {
        let (cluster, disk) = (self.cluster(), self.hosts[node].disk());
        let groups =
            || cluster.nodes().flat_map(|(number, node)| node.groups().into_iter().map(move |it| (number, it)));
        let decisions = groups().filter(|(_, (group, _))| *group == GroupId::META);
        RepairProgress {
            has_note: disk.alarm().is_some(),
            has_old_file: disk.has_old_file(),
            key: self.key_of(node),
            groups: groups().filter(|(number, _)| *number == node).count(),
            last_decision: decisions.filter_map(|(_, (_, status))| status.last_index).max(),
        }
    }
}
