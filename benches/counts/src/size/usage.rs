//! The bytes and the processor time that this process uses. Bytes count whether or not the system has cached them.

use std::fs;
use std::ops::Sub;
use std::path::Path;
use std::time::Duration;

use casty::prelude::BoxError;
use tokio::time::sleep;

/// The thread that checks a file for damage.
const SCRUB_THREAD: &str = "casty-scrub";

/// Linux reports processor time in these parts of a second.
const TICKS_PER_SECOND: f64 = 100.0;

/// Background work has ended when the process reads and writes less than this in the time of one look.
const CALM_BYTES: f64 = 2e6;
const LOOK: Duration = Duration::from_secs(12);

/// The work of a process or a thread.
#[derive(Clone, Copy, Default)]
pub struct Usage {
    pub read: f64,
    pub written: f64,
    pub seconds: f64,
}

impl Usage {
    /// Returns the work of this process so far, without its checks for damage, which run beside all other work.
    pub fn so_far() -> Result<Self, BoxError> {
        Ok(Self::of(Path::new("/proc/self"))? - Self::of_scrubs()?)
    }

    /// Returns the work of the checks for damage so far.
    pub fn of_scrubs() -> Result<Self, BoxError> {
        let mut sum = Self::default();
        for thread in fs::read_dir("/proc/self/task")? {
            let thread = thread?.path();
            // Other threads may end meanwhile.
            if fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.trim() == SCRUB_THREAD) {
                let usage = Self::of(&thread)?;
                sum.read += usage.read;
                sum.seconds += usage.seconds;
            }
        }
        Ok(sum)
    }

    fn of(folder: &Path) -> Result<Self, BoxError> {
        let io = fs::read_to_string(folder.join("io"))?;
        let counter = |name| io.lines().find_map(|line| line.strip_prefix(name)).ok_or("a counter is missing");

        // The user's and the system's time are the twelfth and the thirteenth field after the name.
        let stat = fs::read_to_string(folder.join("stat"))?;
        let (_, fields) = stat.rsplit_once(") ").ok_or("the name of the process is missing")?;
        let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<f64>).sum::<Result<f64, _>>()?;

        let seconds = ticks / TICKS_PER_SECOND;
        Ok(Self { read: counter("rchar: ")?.parse()?, written: counter("wchar: ")?.parse()?, seconds })
    }

    /// Waits until `usage` has stopped growing, and returns it as it was then.
    pub async fn once_calm(usage: fn() -> Result<Self, BoxError>) -> Result<Self, BoxError> {
        loop {
            let before = usage()?;
            sleep(LOOK).await;
            let meanwhile = usage()? - before;
            if meanwhile.read + meanwhile.written < CALM_BYTES {
                return Ok(before);
            }
        }
    }
}

impl Sub for Usage {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self {
            read: self.read - other.read,
            written: self.written - other.written,
            seconds: self.seconds - other.seconds,
        }
    }
}
