//! The measurements of a run, and what they have to show.

use std::fmt;
use std::iter::Sum;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The largest size of a node, in bytes.
const NODE_BYTES_MAX: u64 = 400 << 20;

/// How many small requests there are for each large one.
const SMALL_PER_LARGE: u64 = 49;

/// The counts of one second.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Second {
    /// The requests that were sent.
    pub(super) asked: u64,
    /// The small requests that were answered.
    pub(super) small: u64,
    /// The large requests that were answered.
    pub(super) large: u64,
    /// The processor time of the handlers whose requests were answered.
    pub(super) useful: Duration,
    /// The requests that were refused, and certainly not handled.
    pub(super) refused: u64,
    /// The requests that were sent to a node, and not answered in time.
    pub(super) unknown: u64,
    /// The requests that ended in another way.
    pub(super) other: u64,
    /// The requests that ended too late.
    pub(super) late: u64,
    /// The memory of the largest node.
    pub(super) node_bytes: u64,
}

impl Second {
    pub(super) fn answered(&self) -> u64 {
        self.small + self.large
    }
}

impl Sum for Second {
    /// Adds up the requests. The memory is the largest.
    fn sum<I: Iterator<Item = Self>>(seconds: I) -> Self {
        seconds.fold(Self::default(), |total, second| Self {
            asked: total.asked + second.asked,
            small: total.small + second.small,
            large: total.large + second.large,
            useful: total.useful + second.useful,
            refused: total.refused + second.refused,
            unknown: total.unknown + second.unknown,
            other: total.other + second.other,
            late: total.late + second.late,
            node_bytes: total.node_bytes.max(second.node_bytes),
        })
    }
}

impl fmt::Display for Second {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { asked, small, large, useful, refused, unknown, other, late, node_bytes } = self;
        write!(f, "{asked} asked, {small} small and {large} large answered in {useful:.2?}, {refused} refused, ")?;
        write!(f, "{unknown} not answered in time, {other} ended otherwise, {late} late, ")?;
        write!(f, "largest node {} MiB", node_bytes >> 20)
    }
}

/// The three phases of a run.
#[derive(Debug, Default)]
pub(super) struct Run {
    pub(super) before: Vec<Second>,
    pub(super) during: Vec<Second>,
    pub(super) after: Vec<Second>,
}

/// Returns the median number of answers in a second.
pub(super) fn answered(seconds: &[Second]) -> u64 {
    median(seconds.iter().map(Second::answered))
}

/// Returns the median of the useful processor time in a second.
fn useful(seconds: &[Second]) -> Duration {
    median(seconds.iter().map(|second| second.useful))
}

fn median<T: Copy + Default + Ord>(values: impl Iterator<Item = T>) -> T {
    let mut values: Vec<_> = values.collect();
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or_default()
}

impl Run {
    /// Returns whether the nodes did as much useful work as before, whatever was asked, and nothing else went wrong. The number of
    /// answers cannot tell this, because the speed of a virtual machine changes within minutes.
    pub(super) fn is_steady(&self) -> bool {
        let [before, during, after] = [&self.before, &self.during, &self.after].map(|phase| useful(phase));
        let total: Second = self.during.iter().copied().sum();
        during.min(after) * 10 >= before * 9
            && total.late + total.other == 0
            && total.large * SMALL_PER_LARGE * 2 >= total.small
            && total.node_bytes <= NODE_BYTES_MAX
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [before, during, after] = [&self.before, &self.during, &self.after].map(|phase| answered(phase));
        let total: Second = self.during.iter().copied().sum();
        writeln!(f, "answers in a second (median): {before} before, {during} with ten times the load, {after} after")?;
        let [before, during, after] = [&self.before, &self.during, &self.after].map(|phase| useful(phase));
        writeln!(
            f,
            "processor time of their handlers: {before:.1?} before, {during:.1?} with the load, {after:.1?} after"
        )?;
        writeln!(f, "with ten times the load: {total}")?;
        write!(f, "{}", if self.is_steady() { "steady" } else { "NOT STEADY" })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a phase with so many answers in a second, whose handlers take so many microseconds each.
    fn phase(answers: u64, micros: u64) -> Vec<Second> {
        let useful = Duration::from_micros(answers * micros);
        vec![Second { small: answers - 6, large: 6, useful, ..Second::default() }]
    }

    #[test]
    fn a_slower_machine_is_steady_and_wasted_time_is_not() {
        let run = |during, after| Run { before: phase(300, 3_000), during, after };
        assert!(run(phase(250, 3_600), phase(200, 4_500)).is_steady());
        assert!(!run(phase(269, 3_000), phase(300, 3_000)).is_steady());
        assert!(!run(phase(300, 3_000), phase(269, 3_000)).is_steady());
        assert!(!run(phase(300, 2_000), phase(300, 2_000)).is_steady(), "a faster machine hides nothing");
    }
}
