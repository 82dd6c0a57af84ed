//! Reports a disk that is too slow.

use std::path::Path;
use std::time::Duration;

use crate::base::line;

/// A transaction that takes longer than this is slow.
const SLOW: Duration = Duration::from_millis(100);

/// Transactions with more bytes than this may take long on any disk.
const SMALL_BYTES: u64 = 1 << 20;

/// The disk is reported after this many slow transactions in a row.
const SLOW_IN_A_ROW: u32 = 10;

/// Counts slow transactions. The log names the disk once.
#[derive(Default)]
pub(super) struct SlowDisk {
    in_a_row: u32,
}

impl SlowDisk {
    /// Records a transaction on a file. Returns whether the disk was reported now.
    pub(super) fn synced(&mut self, file: &Path, bytes: u64, took: Duration) -> bool {
        if self.in_a_row >= SLOW_IN_A_ROW || bytes > SMALL_BYTES {
            return false;
        }
        self.in_a_row = if took < SLOW { 0 } else { self.in_a_row + 1 };
        let is_slow = self.in_a_row == SLOW_IN_A_ROW;
        if is_slow {
            tracing::warn!(
                target: "casty::storage::disk::slow_disk",
                file = %line(&file.display()),
                after = ?took,
                "the disk needs long for each sync, so writes and elections are slow"
            );
        }
        is_slow
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_disk_is_reported_once_and_a_single_slow_write_is_not() {
        let mut disk = SlowDisk::default();
        let mut reports = |count, bytes, took| {
            (0..count).filter(|_| disk.synced(Path::new("casty.redb"), bytes, Duration::from_millis(took))).count()
        };
        assert_eq!(reports(9, 100, 150), 0);
        assert_eq!(reports(1, 100, 5), 0);
        assert_eq!(reports(20, 4 << 20, 150), 0, "large transactions do not count");
        assert_eq!(reports(10, 100, 150), 1);
        assert_eq!(reports(100, 100, 150), 0);
    }
}
