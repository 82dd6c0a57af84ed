//! Counts durations in buckets that a node can read itself. The facade `metrics` cannot be read.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The number of buckets with an upper bound. The bounds are 4, 6, 8, 12, 16 and so on, up to 17 seconds.
const BOUNDED: usize = 45;

/// How many durations have fallen into each bucket. The last bucket has no upper bound.
#[derive(Debug)]
pub(crate) struct Tally([AtomicU64; BOUNDED + 1]);

impl Tally {
    /// Iterates over the largest duration of each bucket, in microseconds.
    pub(crate) fn bounds() -> impl Iterator<Item = u64> {
        (0..BOUNDED).map(|bucket| [4, 6][bucket % 2] << (bucket / 2))
    }

    #[inline]
    pub(crate) fn record(&self, took: Duration) {
        self.0[Self::bucket_of(took)].fetch_add(1, Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn bucket_of(took: Duration) -> usize {
        let below = (took.as_secs().min(60) * 1_000_000 + u64::from(took.subsec_micros())).max(4) - 1;
        let octave = below.ilog2();
        let bucket = 2 * octave as usize + (below >> (octave - 1) & 1) as usize - 3;
        bucket.min(BOUNDED)
    }

    /// Returns the duration that this percentage of the counted ones does not exceed, in microseconds. It is estimated within its bucket.
    pub(crate) fn percentile(counts: &[u64], percent: u8) -> Option<u64> {
        let mut rank = counts.iter().map(|count| *count as f64).sum::<f64>() * f64::from(percent) / 100.0;
        if rank == 0.0 {
            return None;
        }
        let mut lower = 0;
        for (count, upper) in counts.iter().map(|count| *count as f64).zip(Self::bounds()) {
            if rank <= count {
                return Some(lower + ((upper - lower) as f64 * rank / count) as u64);
            }
            rank -= count;
            lower = upper;
        }
        Some(lower)
    }

    pub(crate) fn counts(&self) -> Vec<u64> {
        self.0.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }
}

impl Default for Tally {
    fn default() -> Self {
        Self([const { AtomicU64::new(0) }; _])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_falls_into_the_first_bucket_whose_bound_it_does_not_exceed() {
        let bucket_of = |took| {
            let tally = Tally::default();
            tally.record(took);
            tally.counts().iter().position(|count| *count == 1).unwrap()
        };
        for (bucket, bound) in Tally::bounds().enumerate() {
            assert_eq!([bound, bound + 1].map(Duration::from_micros).map(bucket_of), [bucket, bucket + 1]);
        }
        assert_eq!([Duration::ZERO, Duration::MAX].map(bucket_of), [0, BOUNDED]);
    }

    #[test]
    fn a_percentile_lies_in_the_bucket_of_its_rank() {
        assert_eq!([50, 99].map(|percent| Tally::percentile(&[0, 0, 0, 90, 10], percent)), [Some(10), Some(15)]);
        assert_eq!(Tally::percentile(&[0, 0], 99), None);
        let beyond = [vec![0; BOUNDED], vec![1]].concat();
        assert_eq!(Tally::percentile(&beyond, 99), Tally::bounds().last());
    }
}
