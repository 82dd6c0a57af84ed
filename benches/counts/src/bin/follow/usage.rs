//! The CPU time and the memory of processes, with their children.

use std::fs;

use casty::BoxError;

/// The unit of the times in `/proc`.
const TICK_SECONDS: f64 = 0.01;

#[derive(Default)]
pub struct Usage {
    /// In user space and in the kernel.
    pub cpu_seconds: f64,
    /// Resident memory, without files, shared buffers and the kernel's sockets.
    pub bytes: f64,
}

impl Usage {
    pub fn of(processes: &[u32]) -> Result<Self, BoxError> {
        let mut usage = Self::default();
        for entry in fs::read_dir("/proc")? {
            let entry = entry?;
            let read = |name| fs::read_to_string(entry.path().join(name));
            let Ok(id) = entry.file_name().to_string_lossy().parse() else { continue };
            // The process may have ended meanwhile.
            let (Ok(stat), Ok(status)) = (read("stat"), read("status")) else { continue };
            let fields: Vec<_> = stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
            if !processes.contains(&id) && !processes.contains(&fields[1].parse()?) {
                continue;
            }

            // `utime`, `stime`, and the same for children that have ended.
            for ticks in &fields[11..15] {
                usage.cpu_seconds += ticks.parse::<f64>()? * TICK_SECONDS;
            }
            if let Some(size) = status.lines().find_map(|line| line.strip_prefix("RssAnon:")?.strip_suffix("kB")) {
                usage.bytes += size.trim().parse::<f64>()? * 1_024.0;
            }
        }
        Ok(usage)
    }
}
