//! Reads the processor time and the memory of this process. Only Linux has these files, so other systems have no
//! figures.

use std::fs::read_to_string;
use std::time::Duration;

use crate::base::{MemoryLimit, resident_bytes};

/// The unit of the times in `/proc`. It is part of the kernel's interface, whatever its own tick is.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The time of all threads since the start.
    pub(crate) processor: Option<Duration>,
    pub(crate) memory_bytes: Option<u64>,
    /// The memory of the machine, or the limit of the container or the process if that is lower.
    pub(crate) memory_max_bytes: Option<u64>,
}

impl Usage {
    pub(crate) fn read() -> Self {
        Self {
            processor: processor_time(&read_to_string("/proc/self/stat").unwrap_or_default()),
            memory_bytes: resident_bytes(),
            memory_max_bytes: MemoryLimit::read().map(|limit| limit.bytes),
        }
    }
}

fn processor_time(stat: &str) -> Option<Duration> {
    // The name of the program precedes the numbers, and may have any characters.
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<u64>);
    let ticks = times.next()?.ok()? + times.next()?.ok()?;
    Some(Duration::from_millis(ticks * TICK.as_millis() as u64))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_is_read_behind_any_name_of_the_program() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 900 0 0 0 150 25 3 4 20 0 9 0";
        assert_eq!(processor_time(stat), Some(Duration::from_millis(1_750)));
    }
}
