//! Measures the memory of this process, and judges a history of such samples.

use std::{fmt, fs, io};

use peak_alloc::PeakAlloc;
use serde::{Deserialize, Serialize};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// How much the memory may grow from the third quarter of a run to the last.
const GROWTH_MAX: f64 = 1.05;

const MIB: f64 = 1024.0 * 1024.0;

/// The memory of a process at one moment.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct MemorySample {
    /// The bytes that are allocated and not yet freed. Only a leak or a cache makes these grow.
    heap_bytes: usize,
    /// The anonymous resident bytes, which include the free memory that the allocator keeps.
    resident_bytes: usize,
}

impl MemorySample {
    pub(crate) fn take() -> io::Result<Self> {
        let status = fs::read_to_string("/proc/self/status")?;
        let field = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
        let kibibytes = field.and_then(|field| field.trim().strip_suffix(" kB")?.parse::<usize>().ok());
        let resident_bytes = kibibytes.ok_or(io::ErrorKind::InvalidData)? * 1024;
        Ok(Self { heap_bytes: ALLOCATOR.current_usage(), resident_bytes })
    }
}

impl fmt::Display for MemorySample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "heap {:.1}, resident {:.1} MiB", self.heap_bytes as f64 / MIB, self.resident_bytes as f64 / MIB)
    }
}

/// Returns whether the last quarter of at least four samples needs about as much memory as the quarter before it.
pub(crate) fn has_levelled_off(history: &[MemorySample]) -> bool {
    let quarter = history.len() / 4;
    let (before, last) = history[history.len() - 2 * quarter..].split_at(quarter);

    // The journal and the log fill and empty again, so single samples say little.
    let total = |samples: &[MemorySample], bytes: fn(&MemorySample) -> usize| samples.iter().map(bytes).sum::<usize>();
    let is_level = |bytes| total(last, bytes) as f64 <= GROWTH_MAX * total(before, bytes) as f64;
    is_level(|sample| sample.heap_bytes) && is_level(|sample| sample.resident_bytes)
}
