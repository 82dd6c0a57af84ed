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
    // A history adds nanoseconds to order the events of one step, and the times of the restore are whole steps.
    let is_after = |call: Duration, step: Duration| call.as_millis() > step.as_millis();
    let is_undone = |call: Duration| is_after(call, moment.end) && !is_after(call, *at);
    for operations in objects.values_mut() {
        operations.retain(|operation| !is_undone(operation.call));
        for operation in operations.iter_mut().filter(|operation| !is_after(operation.call, moment.end)) {
            if matches!(operation.end, End::Returned { at, .. } if at >= moment.start) {
                // The operation has overlapped with the backup, which may have it or not.
                operation.end = End::Unknown;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testkit::history::History;

    #[test]
    fn all_calls_of_one_step_are_on_the_same_side_of_a_point_and_of_the_restore() {
        let point = Duration::from_millis(10);
        let restore = Restore { moment: point..point, at: Duration::from_millis(20) };
        let history = History::new();
        for step in [9, 10, 10, 11, 20, 20, 21] {
            let now = Duration::from_millis(step);
            history.call(0, now, step).returned(now, ());
        }

        let mut objects = BTreeMap::from([(String::new(), history.operations())]);
        rewind_each(&mut objects, &restore);

        let kept: Vec<_> = objects[""].iter().map(|operation| (operation.input, operation.returned(&()))).collect();
        assert_eq!(kept, [(9, true), (10, false), (10, false), (21, true)]);
    }
}
