//! Keeps the work of a runner whose node has lost its group without a handover.
//!
//! Its calls keep running for a moment, because after a hiccup the same node leads again. Its other tries have [marks](super::turn::Turn::mark)
//! that count them as crashes. If all processes turn out to be alive, the next leader is told so, and takes these marks back.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};

use super::carrier::{self, Carrier, Progress};
use crate::base::{GroupId, Level, SmallMap, deadline, join_all, spawn_boxed_on};
use crate::entity::api::handle::EntityPath;
use crate::entity::orders::{SURVIVED_TRY, SurvivedTry};
use crate::entity::scan::shard_for;
use crate::entity::table::{RowName, Timing};
use crate::entity::{EntityTypes, Router};
use crate::ledger::{Number, Space};

/// How often a node checks whether it should still keep its leftovers.
const CHECK_PERIOD: Duration = Duration::from_millis(50);

/// How long a node tries to report its survived tries. The rest wait as after a crash.
const REPORTING_MAX: Duration = Duration::from_secs(60);

/// The most reports that are under way for one group.
const REPORTS_AT_ONCE: usize = 64;

/// The work that was under way when a runner ended.
#[derive(Default)]
pub(super) struct Leftovers {
    pub(super) calls: Vec<KeptCall>,
    /// The tries with a mark and without a call.
    pub(super) tries: Vec<(RowName, SurvivedTry)>,
}

/// A call, and the part of its firing that the next runner needs.
pub(super) struct KeptCall {
    pub(super) row: RowName,
    pub(super) number: Number,
    pub(super) marked: Timing,
    /// `None` if the try has no mark.
    pub(super) unmarked: Option<Timing>,
    pub(super) is_step: bool,
    pub(super) progress: Progress,
}

/// The group and the [opening](super::RunnerParts::opening) of a runner.
type RunnerId = (GroupId, (u64, u64));

/// The calls that a node keeps.
#[derive(Default)]
pub(super) struct KeptCalls(Mutex<SmallMap<RunnerId, Vec<KeptCall>>>);

/// A runner that has ended.
pub(super) struct FormerRunner {
    pub(super) group: GroupId,
    pub(super) opening: (u64, u64),
    pub(super) router: Arc<Router>,
    pub(super) carrier: Arc<Carrier>,
    pub(super) types: EntityTypes,
    pub(super) ended_at: Instant,
}

impl Leftovers {
    pub(super) fn add_try(&mut self, row: RowName, number: Number, marked: Timing, unmarked: Timing) {
        let is_post = row.space == Space::Posts;
        let survived = SurvivedTry { is_post, name: row.name.clone(), number, marked, unmarked };
        self.tries.push((row, survived));
    }

    /// Drops calls, and keeps their marks.
    pub(super) fn add_tries_of(&mut self, calls: Vec<KeptCall>) {
        for KeptCall { row, number, marked, unmarked, .. } in calls {
            if let Some(unmarked) = unmarked {
                self.add_try(row, number, marked, unmarked);
            }
        }
    }
}

impl KeptCalls {
    /// Takes the calls of the earlier runners of a group.
    pub(super) fn take(&self, group: GroupId) -> Vec<KeptCall> {
        let mut kept = self.0.lock();
        let runners: Vec<_> = kept.keys().copied().filter(|(owner, _)| *owner == group).collect();
        runners.iter().filter_map(|runner| kept.remove(runner)).flatten().collect()
    }

    pub(super) fn clear(&self) {
        self.0.lock().clear();
    }
}

impl FormerRunner {
    /// Keeps the calls for the next runner of this node, and reports the tries that it doesn't resume.
    pub(super) fn leave(self, Leftovers { calls, tries }: Leftovers) {
        if calls.is_empty() && tries.is_empty() {
            return;
        }
        // A leader of an earlier release reads no reports, and would undo a try that still runs here.
        let has_level = self.router.level() >= Level::SURVIVED_TRIES;
        let runtime = match Handle::try_current() {
            Ok(runtime) if has_level && !self.node_stops() => runtime,
            _ => return self.warn_of_cut_off(&calls),
        };

        if !calls.is_empty() {
            self.carrier.kept.0.lock().insert((self.group, self.opening), calls);
        }
        spawn_boxed_on(&runtime, async move {
            let mut leftovers = Leftovers { calls: Vec::new(), tries };
            let cut_off = self.keep_calls().await;
            self.warn_of_cut_off(&cut_off);
            leftovers.add_tries_of(cut_off);

            let _ = timeout(REPORTING_MAX, self.report(&leftovers.tries)).await;
        });
    }

    /// Waits until the next runner has the calls, or none will come in time. Returns the calls in that case.
    async fn keep_calls(&self) -> Vec<KeptCall> {
        let kept = &self.carrier.kept.0;
        let key = (self.group, self.opening);
        let until = deadline(carrier::patience(&self.router));

        // Another leader repeats the calls, so they should end soon.
        while kept.lock().contains_key(&key)
            && Instant::now() < until
            && !self.router.is_led_elsewhere(self.group)
            && !self.node_stops()
        {
            sleep(CHECK_PERIOD).await;
        }
        kept.lock().remove(&key).unwrap_or_default()
    }

    fn node_stops(&self) -> bool {
        self.carrier.is_closing() || self.router.is_closing()
    }

    fn warn_of_cut_off(&self, calls: &[KeptCall]) {
        if !calls.is_empty() {
            tracing::warn!(
                target: "casty::entity::runner::task",
                group = %self.group,
                calls = calls.len(),
                "cut off `complete_later` calls or attempts of flows, because this node has lost the group or its majority; they are made again"
            );
        }
    }

    async fn report(&self, tries: &[(RowName, SurvivedTry)]) {
        if tries.is_empty() {
            return;
        }
        while !self.have_all_survived() {
            if self.node_stops() {
                return;
            }
            sleep(CHECK_PERIOD).await;
        }

        for together in tries.chunks(REPORTS_AT_ONCE) {
            join_all(together.iter().map(|(row, survived)| self.report_try(row, survived))).await;
        }
    }

    /// Returns whether no crash can have cost this node its group. A handler that blocks its thread may yet end this process.
    fn have_all_survived(&self) -> bool {
        // A handler may have called another node. The runner has outlasted the earlier failures, and has counted what they cut off.
        let since = self.ended_at.checked_sub(self.router.patience()).unwrap_or(self.ended_at);
        !self.types.steering().may_have_lost_process(since) && !self.router.env().entities_are_blocked()
    }

    async fn report_try(&self, row: &RowName, survived: &SurvivedTry) {
        let family = self.group.family();
        let path = EntityPath::of(self.router.clone(), family, row.entity_type, shard_for(family), row.entity.clone());
        while path.order::<bool>(SURVIVED_TRY, survived).await.is_err() && !self.node_stops() {
            sleep(CHECK_PERIOD).await;
        }
    }
}
