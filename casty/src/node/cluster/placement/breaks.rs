//! Remembers how often the link to each node has broken, so that leaderships stay away from a node that keeps failing.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::{NodeKey, SmallMap};

/// How long a node gets no leadership after the second break of a series. Each further break doubles the time.
const HOLD_BACK_MIN: Duration = Duration::from_secs(4);
const HOLD_BACK_MAX: Duration = Duration::from_secs(60);

/// A series ends when its link has lasted this much longer than its node was held back.
const CALM_TIME: Duration = Duration::from_secs(60);

/// Breaks within this time have one cause. A node that stops or starts may open and close a link once more.
const SAME_BREAK: Duration = Duration::from_secs(1);

/// The log and the status name a link from this break of a series on.
const REPORTED_BREAKS: u32 = 3;

/// How long the status names such a link after its last break.
const REPORTED_FOR: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct LinkBreaks(SmallMap<NodeKey, BreakSeries>);

struct BreakSeries {
    count: u32,
    last_at: Instant,
}

impl BreakSeries {
    fn held_until(&self) -> Instant {
        // One break may be a restart, after which the node should lead again at once.
        let Some(doublings) = self.count.checked_sub(2) else { return self.last_at };
        self.last_at + HOLD_BACK_MIN.saturating_mul(2_u32.saturating_pow(doublings)).min(HOLD_BACK_MAX)
    }
}

impl LinkBreaks {
    /// Records a break. Returns `true` once for each series, when it has become worth a warning.
    pub(super) fn record(&mut self, node: NodeKey, now: Instant) -> bool {
        self.0.retain(|_, series| now < series.held_until() + CALM_TIME);

        let series = self.0.entry(node).or_insert(BreakSeries { count: 0, last_at: now });
        if series.count > 0 && now < series.last_at + SAME_BREAK {
            return false;
        }
        series.count = series.count.saturating_add(1);
        series.last_at = now;
        series.count == REPORTED_BREAKS
    }

    /// Returns the nodes that should get no leadership now.
    pub(super) fn held_back(&self, now: Instant) -> Vec<NodeKey> {
        self.0.iter().filter(|(_, series)| now < series.held_until()).map(|(node, _)| *node).collect()
    }

    /// Returns whether the link to a node has broken several times, the last time a moment ago.
    pub(super) fn keeps_breaking(&self, node: NodeKey, now: Instant) -> bool {
        self.0.get(&node).is_some_and(|series| series.count >= REPORTED_BREAKS && now < series.last_at + REPORTED_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeKey = NodeKey(1);

    #[test]
    fn each_break_after_the_first_holds_a_node_back_for_longer() {
        let mut breaks = LinkBreaks::default();
        let mut now = Instant::now();
        assert!(!breaks.record(NODE, now));
        assert_eq!(breaks.held_back(now), []);

        for (seconds, warns) in [(4, false), (8, true), (16, false), (32, false), (60, false), (60, false)] {
            now += Duration::from_secs(5);
            assert_eq!(breaks.record(NODE, now), warns);
            assert_eq!(breaks.keeps_breaking(NODE, now), seconds > 4);

            now += Duration::from_secs(seconds);
            assert_eq!(breaks.held_back(now - Duration::from_millis(1)), [NODE]);
            assert_eq!(breaks.held_back(now), []);
        }
        assert!(!breaks.keeps_breaking(NODE, now));
    }

    #[test]
    fn breaks_at_one_moment_or_far_apart_hold_no_node_back() {
        let mut breaks = LinkBreaks::default();
        let mut now = Instant::now();
        for pause in [Duration::ZERO, SAME_BREAK / 2, CALM_TIME, CALM_TIME] {
            now += pause;
            assert!(!breaks.record(NODE, now));
            assert_eq!(breaks.held_back(now), []);
        }
    }
}
