//! `casty runs`.

use serde_json::{Value, json};

use super::commands::HOSTILE;
use super::mock::{Mock, ok, with};

fn line(id: &str, state: &str) -> Value {
    json!({
        "type": "order", "id": id, "run": "7f", "flow": "shop::Checkout", "version": 1, "state": state, "step": id,
        "began_ms": 0, "ended_ms": null, "has_cancel": false, "is_bound": false, "is_stuck": true, "left": 0,
    })
}

/// A cancelled run whose first undo fails.
fn run(text: &str) -> Value {
    let undo = json!({ "state": "under way", "ended_ms": null, "failures": 3, "error": text });
    json!({
        "type": "order", "id": "ann", "run": "7f", "flow": "shop::Checkout", "version": 1, "state": "undoing",
        "began_ms": 0, "ended_ms": null, "deadline_ms": null, "bound_by": null, "stuck": null, "skip": 6, "read_ms": 60_000,
        "cancel": { "cause": "operator", "reason": null, "is_forced": false, "waits": false },
        "steps": [{
            "number": 1, "kind": "call", "name": "shop::Hold", "target_type": "show", "target_id": "opera", "state": "ended",
            "began_ms": 0, "ended_ms": 2_000, "deadline_ms": null, "failures": 0, "error": null, "undo": undo,
        }],
    })
}

#[test]
fn a_list_follows_its_pages_and_shows_users_text_as_text() {
    let page = |id, has_more| ok(json!({ "runs": [line(id, "open")], "has_more": has_more }));
    let mock = Mock::new([page("ann", true), page(HOSTILE, false)]);
    let out = mock.run(&["runs", "--flow", "checkout", "--outcome", "open,failed"]).out;
    assert!(out.lines().count() == 3 && out.contains("stuck") && !out.contains('\u{1b}'), "{out}");
    let query =
        "GET /api/v1/runs?flow=checkout&state=open%2Cfailed&limit=99&after_type=order&after_id=ann&after_run=7f";
    assert_eq!(mock.requests()[1], query);
    assert!(!Mock::new([ok(run(HOSTILE))]).run(&["runs", "show", "order", "ann", "7f"]).out.contains('\u{1b}'));
}

#[test]
fn a_run_shows_its_steps_and_undos() {
    let out = Mock::new([ok(run("closed"))]).run(&["runs", "show", "order", "ann", "7f"]).out;
    let expected = "\
order ann 7f
shop::Checkout, version 1: undoing, begun 1m ago
   1  call shop::Hold to show opera: ended after 2s
      undo: under way, 3 failures: closed
Cancel: operator
";
    assert_eq!(out, expected);
}

#[test]
fn a_cancel_of_many_takes_the_queued_runs_first_and_fails_if_one_goes_on() {
    let list = json!({ "runs": [line("ann", "open"), line("bob", "queued")], "has_more": false });
    let bound = with(run(""), [("/cancel/waits", json!(true)), ("/bound_by", json!(1))]);
    let done = |run| ok(json!({ "done": [run], "errors": [] }));
    let mock = Mock::new([ok(list), done(run("")), done(bound)]);
    let ran = mock.run(&["runs", "cancel", "--step", "pay", "--yes"]);
    assert!(ran.code != 0 && ran.out.contains("goes on, because its step 1 has no undo"), "{ran:?}");
    let requests = mock.requests();
    assert!(requests[0].contains("state=queued%2Copen") && requests[1].contains("bob") && requests[2].contains("ann"));
}

#[test]
fn nothing_is_cancelled_or_skipped_without_a_target_or_without_consent() {
    for arguments in [&["cancel", "--yes"][..], &["cancel", "order", "ann", "7f"], &["skip", "order", "ann", "7f"]] {
        let mock = Mock::new([ok(run(""))]);
        assert_ne!(mock.run(&[&["runs"], arguments].concat()).code, 0);
        assert_eq!(mock.requests(), [""; 0]);
    }
}

#[test]
fn a_skip_names_the_undo_that_it_has_read() {
    let mock = Mock::new([ok(run("closed"))]);
    let out = mock.run(&["runs", "skip", "order", "ann", "7f", "--yes"]).out;
    assert!(out.contains("the undo of step 1, call shop::Hold to show opera"), "{out}");
    assert!(mock.requests()[1].contains(r#""skip":6"#), "{:?}", mock.requests());
}
