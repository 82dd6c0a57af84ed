//! Finds a position in each log, so that all are of one moment.
//!
//! Each leader stops its proposals until all have done so. So an entry up to these positions has no cause after them. That includes
//! the causes that no message of the cluster carries, such as the order of a client's calls.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::fault::Fault;
use super::upload::Writer;
use crate::base::{CollectTree, GroupId};
use crate::node::ops::restore::backup::protocol::{Answer, End, Step};
use crate::node::ops::restore::backup::round::{PART_WAIT_MAX, Round};
use crate::storage::archive::content::Positions;

/// A gate opens by itself after this time, unless the network is slow or several cuts have failed.
const HOLD: Duration = Duration::from_millis(50);

/// From this many failed cuts in a row on, the time doubles.
const PATIENT_AFTER: u32 = 5;

/// Before an urgent cut, the gates stay open for this many times as long as they were closed.
const URGENT_REST: u32 = 9;

/// The longest rest before an urgent cut. An order waits three times as long.
const URGENT_REST_MAX: Duration = Duration::from_secs(10);

pub(super) struct Cutter {
    /// The state machines that no program had started at the last cut.
    pub(super) left_out: BTreeSet<GroupId>,
    /// No scheduled cut begins before this time, so that the gates are open for more than 98 % of the time.
    pub(super) rests_until: Instant,
    /// The end of the shorter rest before a cut that an order or a gap needs.
    pub(super) urgent_from: Instant,
    failures: u32,
}

pub(super) struct Moment {
    pub(super) round: Round,
    pub(super) positions: Positions,
    pub(super) time_ms: u64,
}

impl Cutter {
    pub(super) fn new() -> Self {
        Self { left_out: BTreeSet::new(), rests_until: Instant::now(), urgent_from: Instant::now(), failures: 0 }
    }

    pub(super) async fn cut(&mut self, Writer { node, settings, .. }: &Writer) -> Result<Moment, Fault> {
        node.set_awaits_leaders(true);
        let round = Round::begin(&node.backups, &self.left_out).await?;
        self.left_out.clone_from(&round.participants.left_out);
        let limit = self.limit(round.participants.round_trip).min(node.core.host().settings().election_max);
        let begun = Instant::now();
        // After a failure, nobody knows how long the gates were closed.
        self.rest(begun, limit, settings.pace.rest);
        self.failures += 1;
        let close =
            |groups: &[GroupId]| Step::Close { groups: groups.to_vec(), limit_micros: limit.as_micros() as u64 };
        round.ask_all(close, limit).await?;
        let time_ms = node.now_ms();
        let (positions, held) = positions_in(round.ask_all(|_| Step::Continue, PART_WAIT_MAX).await?, &round)?;
        // A process that was paused reports more than the limit, and has not served anything meanwhile anyway.
        self.rest(begun, held.min(limit), settings.pace.rest);
        self.failures = 0;
        // Only the leader of the meta group is sure to have applied the decisions up to the cut.
        let leads_meta =
            round.participants.leaders.get(&node.core.me()).is_some_and(|groups| groups.contains(&GroupId::META));
        let topology = node.core.topology().filter(|_| leads_meta).ok_or(Fault::Replaced)?;
        round.check_groups(&topology)?;
        node.set_awaits_leaders(false);
        Ok(Moment { round, positions, time_ms })
    }

    fn rest(&mut self, begun: Instant, held: Duration, factor: u32) {
        self.rests_until = begun + held * factor;
        self.urgent_from = self.rests_until.min(begun + held + (held * URGENT_REST).min(URGENT_REST_MAX));
    }

    fn limit(&self, round_trip: Duration) -> Duration {
        let doublings = (self.failures + 1).saturating_sub(PATIENT_AFTER).min(10);
        HOLD.max(4 * round_trip) * (1 << doublings)
    }
}

/// Returns the positions in the answers of all leaders, and the longest hold.
pub(super) fn positions_in(answers: Vec<Answer>, round: &Round) -> Result<(Positions, Duration), Fault> {
    let mut all = Vec::new();
    let mut held = Duration::ZERO;
    for (node, answer) in round.participants.leaders.keys().zip(answers) {
        let Answer::Ends { ends, held_micros } = answer else { return Err(round.unexpected(*node).into()) };
        all.extend(ends);
        held = held.max(Duration::from_micros(held_micros));
    }
    if !has_each_bucket(&all, round.families()) {
        return Err(Fault::Splitting);
    }
    Ok((all.iter().map(|end| (end.group, end.position)).collect_tree(), held))
}

/// Returns whether each table ends where the next one begins. A group that is split off runs before the meta group knows it.
fn has_each_bucket(ends: &[End], families: u16) -> bool {
    let mut tables = ends.iter().filter(|end| end.group.is_data(families));
    tables.all(|end| end.bucket == Some(end.group.buckets_among(ends.iter().map(|other| other.group)).end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_that_lacks_a_child_or_has_its_rows_twice_does_not_count() {
        let counts = |tables: &[(u16, Option<u8>)]| {
            let end = |&(group, bucket)| End { group: GroupId(group), position: Default::default(), bucket };
            has_each_bucket(&tables.iter().map(end).collect::<Vec<_>>(), 1)
        };
        assert!(counts(&[(0, None), (1, Some(64)), (2, None), (0x8040, Some(128))]));
        assert!(!counts(&[(1, Some(64))]) && !counts(&[(1, None)]));
        assert!(!counts(&[(1, Some(128)), (0x8040, Some(128))]));
    }

    #[test]
    fn the_limit_grows_with_the_round_trip_and_after_five_failures() {
        let limit = |failures, ms| Cutter { failures, ..Cutter::new() }.limit(Duration::from_millis(ms)).as_millis();
        assert_eq!([limit(0, 1), limit(4, 1), limit(5, 1), limit(6, 1), limit(0, 30)], [50, 50, 100, 200, 120]);
    }
}
