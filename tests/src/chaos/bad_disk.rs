//! Damages or reverts the data of one node, and acts as its supervisor until it has repaired itself.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use tokio::time::{Instant, interval, sleep};

use crate::processes::{HarnessError, Processes};

const FILE: &str = "casty.redb";

/// The notes of a damaged directory, and the start of the name of the files that a repair has set aside.
const ALARMS: [&str; 3] = ["damaged", "outdated", "casty.redb.given-up-repair-"];

const PAGE: usize = 4096;

/// How many pages are damaged. Most pages of a file are free.
const DAMAGED_PAGES: usize = 12;

/// How long a node runs between the copy of its directory and the damage.
const AGING_TIME: Duration = Duration::from_secs(1);

/// A node counts as sound when it has been ready for this time without an alarm. Its first scrub has ended by then.
const QUIET_TIME: Duration = Duration::from_secs(3);

/// The time within which a node must have repaired itself.
const REPAIR_LIMIT: Duration = Duration::from_secs(40);

/// How often the supervisor looks at the process and its directory.
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// A fault applied to a stopped node's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DiskFault {
    FlippedBits,
    StalePages,
    EarlierFile,
    EarlierDirectory,
}

/// The files of a directory, by their names.
type DirectoryCopy = BTreeMap<OsString, Vec<u8>>;

impl DiskFault {
    pub(super) fn choose(rng: &mut StdRng) -> Self {
        [Self::FlippedBits, Self::StalePages, Self::EarlierFile, Self::EarlierDirectory][rng.random_range(0..4)]
    }

    /// Copies the directory of a node, restarts the node, and then kills it and damages its data.
    pub(super) async fn inject(
        self,
        processes: &mut Processes,
        node: usize,
        rng: &mut StdRng,
    ) -> Result<(), HarnessError> {
        let directory = processes.data_dir(node);
        let failed = |action, source| HarnessError::File { action, path: directory.clone(), source };

        processes.kill(node).await?;
        let copy = copy_of(&directory).map_err(|error| failed("copy", error))?;
        // A copy that lacks no restart could not be told from lag.
        processes.restart(node).await?;
        sleep(AGING_TIME).await;

        processes.kill(node).await?;
        self.apply(&directory, &copy, rng).map_err(|error| failed("damage", error))
    }

    fn apply(self, directory: &Path, copy: &DirectoryCopy, rng: &mut StdRng) -> io::Result<()> {
        let earlier = copy.get(&OsString::from(FILE)).ok_or(io::ErrorKind::NotFound)?;
        let mut file = fs::read(directory.join(FILE))?;

        match self {
            Self::FlippedBits => {
                let written = file.chunks_mut(PAGE).filter(|page| page.iter().any(|byte| *byte != 0));
                for page in written.sample(rng, DAMAGED_PAGES) {
                    // The end of a page is often unused.
                    let used = page.iter().rposition(|byte| *byte != 0).unwrap_or(0);
                    page[rng.random_range(0..=used)] ^= 1 << rng.random_range(0..8);
                }
            }
            Self::StalePages => {
                let pages = file.as_chunks_mut::<PAGE>().0.iter_mut().zip(earlier.as_chunks::<PAGE>().0);
                for (page, earlier) in pages.filter(|(page, earlier)| page != earlier).sample(rng, DAMAGED_PAGES) {
                    page.copy_from_slice(earlier);
                }
            }
            Self::EarlierFile => file.clone_from(earlier),
            Self::EarlierDirectory => {
                for entry in fs::read_dir(directory)? {
                    fs::remove_file(entry?.path())?;
                }
                return copy.iter().try_for_each(|(name, bytes)| fs::write(directory.join(name), bytes));
            }
        }
        fs::write(directory.join(FILE), file)
    }

    /// Returns whether the node has to notice the fault. Damaged pages may all be free.
    pub(super) fn is_certain(self) -> bool {
        matches!(self, Self::EarlierFile | Self::EarlierDirectory)
    }
}

/// Starts a stopped node, and starts it again whenever its process ends, until it is ready and sound. Returns whether it has repaired
/// itself.
pub(super) async fn supervise(processes: &mut Processes, node: usize) -> Result<bool, HarnessError> {
    let directory = processes.data_dir(node);
    let deadline = Instant::now() + REPAIR_LIMIT;
    let (mut had_alarm, mut last_trouble) = (false, Instant::now());
    let mut looks = interval(LOOK_PERIOD);
    processes.begin(node)?;

    loop {
        looks.tick().await;
        let failed = |source| HarnessError::File { action: "read", path: directory.clone(), source };
        let has_alarm = has_alarm(&directory).map_err(failed)?;
        had_alarm |= has_alarm;

        let process = processes.process(node)?;
        if has_alarm || !process.is_ready() {
            last_trouble = Instant::now();
        } else if last_trouble.elapsed() >= QUIET_TIME {
            return Ok(had_alarm);
        }

        if Instant::now() >= deadline {
            let (node, log) = (process.name().to_owned(), process.log());
            return Err(HarnessError::Late { node, awaited: "repaired itself", limit: REPAIR_LIMIT, log });
        }
        if process.check_running().is_err() {
            drop(processes.take(node)?);
            processes.begin(node)?;
        }
    }
}

fn copy_of(directory: &Path) -> io::Result<DirectoryCopy> {
    let mut copy = DirectoryCopy::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        copy.insert(entry.file_name(), fs::read(entry.path())?);
    }
    Ok(copy)
}

/// Returns whether a directory is known to be damaged, or still has the files that a repair has set aside.
fn has_alarm(directory: &Path) -> io::Result<bool> {
    for entry in fs::read_dir(directory)? {
        let name = entry?.file_name();
        if ALARMS.iter().any(|alarm| name.to_string_lossy().starts_with(alarm)) {
            return Ok(true);
        }
    }
    Ok(false)
}
