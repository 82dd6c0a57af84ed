//! Reads the processor time and the memory of this process. Only Linux has these files, so other systems have no
//! figures.

use std::fs::read_to_string;
use std::path::Path;
use std::time::Duration;

/// The unit of the times in `/proc`. It is part of the kernel's interface, whatever its own tick is.
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// The time of all threads since the start.
    pub(crate) processor: Option<Duration>,
    pub(crate) memory_bytes: Option<u64>,
    /// The memory of the machine, or the limit of the container if that is lower.
    pub(crate) memory_max_bytes: Option<u64>,
}

impl Usage {
    pub(crate) fn read() -> Self {
        let text = |path: &str| read_to_string(path).unwrap_or_default();
        let machine = kibibytes(&text("/proc/meminfo"), "MemTotal:");
        Self {
            processor: processor_time(&text("/proc/self/stat")),
            memory_bytes: kibibytes(&text("/proc/self/status"), "VmRSS:"),
            memory_max_bytes: machine.into_iter().chain(limit_of_group(&text("/proc/self/cgroup"))).min(),
        }
    }
}

fn processor_time(stat: &str) -> Option<Duration> {
    // The name of the program precedes the numbers, and may have any characters.
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<u64>);
    let ticks = times.next()?.ok()? + times.next()?.ok()?;
    Some(Duration::from_millis(ticks * TICK.as_millis() as u64))
}

fn kibibytes(text: &str, key: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(key))?;
    value.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1_024)
}

/// Returns the lowest limit of the control group and of those above it.
fn limit_of_group(groups: &str) -> Option<u64> {
    let group = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::/"))?);
    let limit = |group: &Path| read_to_string(Path::new("/sys/fs/cgroup").join(group).join("memory.max")).ok();
    group.ancestors().filter_map(|group| limit(group)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_is_read_behind_any_name_of_the_program() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 900 0 0 0 150 25 3 4 20 0 9 0";
        assert_eq!(processor_time(stat), Some(Duration::from_millis(1_750)));
        assert_eq!(kibibytes("VmHWM:\t 9 kB\nVmRSS:\t    3 kB\n", "VmRSS:"), Some(3_072));
    }
}
