//! Reduces a recording to the history of a cluster that was restored from a backup.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::testkit::history::{End, Operation};
use crate::testkit::sim::Restore;
use crate::testkit::workload::Recording;

/// Removes the operations that the restore has undone. The restored cluster must continue the remaining history.
pub(crate) fn rewind(recording: &mut Recording, restore: &Restore) {
    rewind_each(&mut recording.registers, restore);
    rewind_each(&mut recording.counters, restore);
    rewind_each(&mut recording.lists, restore);
    rewind_each(&mut recording.accounts, restore);
}

fn rewind_each<I, O>(objects: &mut BTreeMap<String, Vec<Operation<I, O>>>, Restore { moment, at }: &Restore) {
    let is_undone = |call: Duration| moment.end < call && call <= *at;
    for operations in objects.values_mut() {
        operations.retain(|operation| !is_undone(operation.call));
        for operation in operations.iter_mut().filter(|operation| operation.call <= moment.end) {
            if matches!(operation.end, End::Returned { at, .. } if at >= moment.start) {
                // The operation has overlapped with the backup, which may have it or not.
                operation.end = End::Unknown;
            }
        }
    }
}
