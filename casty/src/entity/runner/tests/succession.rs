//! A runner ends without a handover, and the next one gets its leftovers.

use futures_util::FutureExt;
use tokio::sync::oneshot;

use super::{HOUR, SECOND, Test, message, name, reminder};
use crate::base::Level;
use crate::entity::orders::CallEnd;
use crate::entity::runner::core::Input;
use crate::entity::runner::leftovers::Leftovers;
use crate::entity::table::RowName;
use crate::ledger::{Completing, InvocationId, RunRow};

impl Test {
    /// Ends the runner, and drops its calls. Returns the next one, and the reports that it may get.
    fn depose(mut self) -> (Self, Vec<Input>) {
        let Leftovers { calls, tries } = self.core.leave();
        let mut leftovers = Leftovers { calls: Vec::new(), tries };
        leftovers.add_tries_of(calls);
        let reports = leftovers.tries.into_iter().map(|(row, survived)| Input::Survived(row, survived));
        (self.next_leader(), reports.collect())
    }
}

/// Returns a runner that has marked and begun a reminder and a post.
fn with_marked_tries() -> (Test, [RowName; 2]) {
    let mut test = Test::new();
    let firing = name(1, "a", "r");
    test.remind(&firing, test.now);
    let post = test.post("target", "a");

    test = test.next_leader();
    test.commit();
    (test, [firing, post])
}

#[test]
fn tries_that_have_crashed_no_process_are_repeated_without_a_delay() {
    let (mut test, rows) = with_marked_tries();
    for _ in 0..5 {
        let (next, reports) = test.depose();
        test = next;
        assert!(test.requests.is_empty(), "the tries may have crashed their node");

        test.turn(reports);
        test.commit();
        test.commit();
        assert_eq!(test.requests.len(), 2);
        assert_eq!(rows.each_ref().map(|row| test.row(row).timing.lost), [1, 1]);
    }
}

#[test]
fn a_late_report_takes_back_only_its_own_try() {
    let (test, rows) = with_marked_tries();
    let (mut test, late) = test.depose();
    test.wait(6 * SECOND);
    test.commit();
    test.turn(late);
    test.commit();
    assert_eq!(rows.each_ref().map(|row| test.row(row).timing.lost), [2, 2], "the second try may still crash");

    let (mut test, reports) = test.depose();
    test.turn(reports);
    test.commit();
    test.commit();
    assert_eq!(test.requests.len(), 2);
    assert_eq!(rows.each_ref().map(|row| test.row(row).timing.lost), [1, 1]);
}

#[test]
fn a_report_does_not_take_back_a_later_crash() {
    let (test, rows) = with_marked_tries();
    let (mut test, late) = test.depose();
    test.wait(6 * SECOND);
    test.commit();

    test = test.next_leader();
    test.turn(late);
    test.commit();
    assert!(test.requests.is_empty());
    assert_eq!(rows.each_ref().map(|row| test.row(row).timing.lost), [2, 2]);
}

#[test]
fn a_resumed_call_delivers_a_result_that_has_arrived_between_two_runners() {
    let mut test = Test::new();
    let row = name(1, "a", "r");
    test.remind(&row, test.now);
    let number = test.requests[0].number;
    let (answer, answered) = oneshot::channel::<()>();
    let future = answered.map(|_| Ok(message())).boxed();
    test.turn([Input::LeftOpen(row.clone(), number, Completing::later(future))]);
    test.set_open(&row, None);
    test.answer(Ok(()));

    let kept = test.core.leave().calls;
    answer.send(()).unwrap();
    assert!(test.calls.remove(0).task.run().now_or_never().flatten().is_some());

    let mut test =
        Test::starting_with(test.table, test.now, test.rows, kept.into_iter().map(Box::new).map(Input::Resumed));
    assert!(test.requests.is_empty() && test.moves.is_empty(), "the handler is not run again");
    let end = test.calls.remove(0).task.run().now_or_never().flatten().unwrap();
    assert_eq!(end, CallEnd::Answered(message()));
    test.turn([Input::Completed(row, number, end)]);
    assert!(test.has_result());
}

#[test]
fn a_call_is_not_resumed_after_its_reminder_was_removed() {
    let mut test = Test::new();
    let row = name(1, "a", "r");
    test.remind(&row, test.now);
    test.leave_open();
    let kept = test.core.leave().calls;
    test.remove(&row);

    let next = Test::starting_with(
        test.table.clone(),
        test.now,
        test.rows,
        kept.into_iter().map(Box::new).map(Input::Resumed),
    );
    assert!(next.calls.is_empty());
    assert!(test.is_cancelled());
}

#[test]
fn a_try_that_finds_its_run_cancelled_takes_its_mark_back() {
    let mut test = Test::new();
    let row = name(1, "a", "m");
    let run = RunRow::begin(InvocationId::of(&[]), &reminder(test.now), &message(), None, Level::NEWEST);
    let run = run.cancelled_in_attempt(test.now, test.now + HOUR);
    test.store(row.clone(), test.now, run.pack());

    test = test.next_leader();
    test.commit();
    let number = test.requests[0].number;
    test.turn([Input::LeftOpen(row, number, Completing::later(std::future::pending().boxed()))]);
    test.answer(Ok(()));
    test.commit();
    test.commit();
    assert!(test.calls.is_empty());
    assert_eq!(test.requests.len(), 1, "the run goes on to its undos");
}
