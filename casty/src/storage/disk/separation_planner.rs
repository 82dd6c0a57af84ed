//! Chooses the steps of the [separation](super::separation), and keeps it from filling the disk.
//!
//! Nobody knows how much space a copy will take, because redb does not tell how many of its pages are free. So a pass starts with all
//! groups, watches the disk, and gives up some of its copies whenever the space gets short. Their pages are then free for the others.

use std::sync::Arc;

use super::StoreError;
use super::file::StoreFile;
use super::free_space::{Space, disk_reserve};
use super::rows::{Generation, GenerationNumbers, SWEEP_BYTES};
use super::separation::{CopyPass, RowCopy, SeparationStep};
use super::tables::{self, SnapshotPlace};
use crate::base::{GroupId, line};
use crate::storage::SeparationState;

/// The largest step. Each transaction also writes the list of the file's free pages, so a larger file takes larger steps.
const SEPARATION_STEP_BYTES_MAX: usize = 8 << 20;

/// The size of a file divided by that of its steps.
const STEPS_PER_FILE: u64 = 2_048;

/// Returns the used and the free bytes of the disk, if they are known.
pub(super) type DiskBytes<'a> = &'a dyn Fn() -> Option<(u64, u64)>;

pub(super) struct SeparationPlanner {
    numbers: Arc<GenerationNumbers>,
    /// Tests and simulations have little data, and need small steps.
    fixed_step_bytes: Option<usize>,
    /// The space that stays free during the present pass.
    spared: u64,
    /// With less free space than this, the pass gives up some copies.
    shrinks_below: u64,
    /// How many copies have fitted into the last pass that was short of space.
    copies_max: usize,
    /// Whether the last pass has given up its last copy for lack of space.
    has_given_up: bool,
    /// The free space at which another attempt is worthwhile.
    retries_at: u64,
    /// The state that the log has reported last.
    reported: SeparationState,
}

impl SeparationPlanner {
    /// Returns a planner that first looks for the splits of earlier processes.
    pub(super) fn new(file: &StoreFile, numbers: Arc<GenerationNumbers>, fixed_step_bytes: Option<usize>) -> Self {
        file.moments().separation.set_state(SeparationState::UnderWay);
        Self {
            numbers,
            fixed_step_bytes,
            spared: 0,
            shrinks_below: 0,
            copies_max: usize::MAX,
            has_given_up: false,
            retries_at: 0,
            reported: SeparationState::Finished,
        }
    }

    /// Returns the next step, unless the separation has finished or has to wait. The step before it must be written.
    pub(super) fn next_step(
        &mut self,
        file: &StoreFile,
        disk: DiskBytes<'_>,
    ) -> Result<Option<SeparationStep>, StoreError> {
        let separation = &file.moments().separation;
        match separation.state() {
            SeparationState::Finished => return Ok(None),
            SeparationState::LacksSpace => match disk() {
                Some((_, free)) if free >= self.retries_at => self.retries_at = free,
                _ => return Ok(None),
            },
            SeparationState::UnderWay => {}
        }
        separation.set_state(SeparationState::UnderWay);
        // A step could meet the damage, and stop a node that still serves.
        if file.damage.why().is_some() {
            return Ok(None);
        }

        loop {
            // Sweeps go first, because the copies need their pages.
            let unswept = separation.unswept();
            if !unswept.is_empty() {
                if file.space() < Space::Enough {
                    return Ok(None);
                }
                let unread = unswept.into_iter().find(|generation| !file.moments().is_read(*generation));
                return Ok(unread.map(|generation| SeparationStep::Sweep(generation, self.step_bytes(file))));
            }
            // A rewrite needs the space too, and would have to copy each step again.
            if file.rewriting.is_locked() {
                return Ok(None);
            }

            match separation.pass() {
                Some(CopyPass { next: None, .. }) => return Ok(Some(SeparationStep::Switch)),
                Some(pass) if self.give_up_some(file, &pass, disk) => {}
                Some(_) if file.space() < Space::Enough => return Ok(None),
                Some(_) => return Ok(Some(SeparationStep::Copy(self.step_bytes(file)))),
                None => {
                    let state = self.start_pass(file, disk)?;
                    separation.set_state(state);
                    self.report(file, state);
                    if state != SeparationState::UnderWay {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Returns the size of a step. [`StoreFile::rows_bytes`] would stay small during an upgrade, because it follows the journal.
    fn step_bytes(&self, file: &StoreFile) -> usize {
        self.fixed_step_bytes.unwrap_or_else(|| {
            let share = file.bytes().unwrap_or(0) / STEPS_PER_FILE;
            share.clamp(SWEEP_BYTES as u64, SEPARATION_STEP_BYTES_MAX as u64) as usize
        })
    }

    /// Starts a pass if groups share a generation, and the disk has space.
    fn start_pass(&mut self, file: &StoreFile, disk: DiskBytes<'_>) -> Result<SeparationState, StoreError> {
        let has_given_up = std::mem::take(&mut self.has_given_up);
        let Some((source, leaving)) = find_shared(&file.read(tables::snapshot_places)?) else {
            self.copies_max = usize::MAX;
            self.retries_at = 0;
            return Ok(SeparationState::Finished);
        };

        if let Some((used, free)) = disk() {
            self.spared = spared_bytes(used.saturating_add(free), file.bytes());
            if has_given_up || free < self.spared {
                // This never falls, so space that a failed attempt has taken and returned does not cause attempts without end.
                self.retries_at = self.retries_at.max(free).max(self.spared) + self.spared / 8;
                self.copies_max = usize::MAX;
                return Ok(SeparationState::LacksSpace);
            }
            self.set_limit(free);
        }

        let mut copies = Vec::new();
        for (group, place) in leaving.into_iter().take(self.copies_max) {
            copies.push(RowCopy { buckets: place.buckets, target: self.numbers.next(group) });
        }
        file.moments().separation.start_pass(source, copies);
        Ok(SeparationState::UnderWay)
    }

    /// Gives up copies if the space is short, and returns whether it has.
    fn give_up_some(&mut self, file: &StoreFile, pass: &CopyPass, disk: DiskBytes<'_>) -> bool {
        let Some((_, free)) = disk() else { return false };
        let kept = if free < self.spared {
            0
        } else if free < self.shrinks_below && pass.copies.len() > 1 {
            pass.copies.len() * 2 / 3
        } else {
            return false;
        };

        let given_up = pass.copies[kept..].iter().map(|copy| copy.buckets.mask()).sum();
        file.moments().separation.abandon(pass.source, given_up);
        self.has_given_up = kept == 0;
        self.copies_max = kept;
        self.set_limit(free);
        true
    }

    /// Lets the pass shrink well before it reaches the spared space. Below that point it still gets a little space each time, because
    /// redb does not always reuse a free page before it takes a new one.
    fn set_limit(&mut self, free: u64) {
        self.shrinks_below = (self.spared + self.spared / 4).min(free.saturating_sub(self.spared / 40));
    }

    fn report(&mut self, file: &StoreFile, state: SeparationState) {
        if std::mem::replace(&mut self.reported, state) == state {
            return;
        }
        let file = file.path().display();
        match state {
            SeparationState::UnderWay => tracing::debug!(
                target: "casty::storage::disk::separation",
                file = %line(&file),
                "separating the rows of groups that have split"
            ),
            SeparationState::Finished => tracing::debug!(
                target: "casty::storage::disk::separation",
                file = %line(&file),
                "each group has its own rows"
            ),
            SeparationState::LacksSpace => tracing::warn!(
                target: "casty::storage::disk::separation",
                file = %line(&file),
                "the disk has no room to separate the rows of split groups, so backups and lookups read more; enlarge it"
            ),
        }
    }
}

/// Returns the space that a separation leaves free: a fifth of the disk, unless that is far more than the file has.
fn spared_bytes(disk_bytes: u64, file_bytes: Option<u64>) -> u64 {
    let for_growth = file_bytes.map_or(u64::MAX, |bytes| bytes.saturating_mul(4));
    // The step that crosses the limit must not reach the reserve.
    let above_reserve = disk_reserve(disk_bytes) / 8 * 9;
    (disk_bytes / 5).min(for_growth).max(above_reserve)
}

/// Returns a generation with several owners, and those that have to leave it. The one with the most buckets stays.
fn find_shared(places: &[(GroupId, SnapshotPlace)]) -> Option<(Generation, Vec<(GroupId, SnapshotPlace)>)> {
    for (_, first) in places {
        let mut owners = places.to_vec();
        owners.retain(|(_, place)| place.generation == first.generation);
        if owners.len() > 1 {
            let width = |position: &usize| owners[*position].1.buckets.mask().count_ones();
            let staying = (0..owners.len()).rev().max_by_key(width)?;
            owners.remove(staying);
            return Some((first.generation, owners));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fifth_of_the_disk_is_spared_unless_the_file_is_a_small_part_of_it() {
        assert_eq!(spared_bytes(100 << 30, Some(60 << 30)), 20 << 30);
        assert_eq!(spared_bytes(10_000 << 30, Some(10 << 30)), 40 << 30);
        assert!(spared_bytes(4 << 30, Some(2 << 30)) > disk_reserve(4 << 30));
    }
}
