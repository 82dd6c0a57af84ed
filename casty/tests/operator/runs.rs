//! `casty runs`.

use serde_json::{Value, json};

use super::commands::HOSTILE;
use super::mock::{Mock, ok, with};

const CONTRACT: &str = r#"format 2

actor shop.Order
  message shop::Checkout 1 0000000000000000 Checkout -> unit
    flow shop::Checkout 1
      step sleep "pause"
"#;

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
        "began_ms": 0, "ended_ms": null, "deadline_ms": null, "bound_by": null, "stuck": null, "skip": 6, "round": 0, "read_ms": 60_000,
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

#[test]
fn a_fan_out_shows_its_counts_and_names_its_items_as_text() {
    let named = json!([{ "target_type": "seat", "target_id": HOSTILE, "state": "left" }]);
    let mut run = run("");
    run["steps"][0]["items"] =
        json!({ "total": 9, "succeeded": 7, "refused": 2, "open": 0, "left": 1, "named": named });
    run["parent"] = json!({ "type": "show", "id": "opera", "run": "8a" });
    let out = Mock::new([ok(run)]).run(&["runs", "show", "order", "ann", "7f"]).out;
    assert!(out.contains("9 items: 7 succeeded, 2 refused, 0 open, 1 left\n        left: seat "), "{out}");
    assert!(out.contains("Parent: show opera 8a") && !out.contains('\u{1b}'), "{out}");
}

#[test]
fn a_contract_strands_the_runs_whose_version_or_open_step_it_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let contract = folder.path().join("casty.contract");
    std::fs::write(&contract, CONTRACT).unwrap();
    let against = |counts: &[(u32, &str)], errors: &[&str]| {
        let count = |(version, step): &(u32, &str)| {
            json!({
                "type": "order", "flow": "shop::Checkout", "version": version, "kind": "sleep", "step": step, "runs": 3, "stuck": 0,
                "earliest_ms": 0, "earliest_id": "ann",
            })
        };
        let list = json!({ "flows": counts.iter().map(count).collect::<Vec<_>>(), "errors": errors });
        Mock::new([ok(list)]).run(&["runs", "--against", contract.to_str().unwrap()])
    };
    assert_eq!(against(&[(1, "pause")], &[]).code, 0);
    assert!(against(&[(1, "pause")], &["a group has no leader"]).code > 1);
    let ran = against(&[(1, "pause"), (1, "gone"), (9, "pause")], &[]);
    assert!(ran.code == 1 && ran.out.contains("would strand 6 runs"), "{ran:?}");
    assert!(ran.out.contains("the step sleep gone") && ran.out.contains("this version"), "{ran:?}");
}

#[test]
fn a_guard_can_be_removed_unless_a_run_has_skipped_its_step() {
    let folder = tempfile::tempdir().unwrap();
    let contract = folder.path().join("casty.contract");
    std::fs::write(&contract, format!("{CONTRACT}      step sleep \"new\"\n      step sleep \"last\"\n")).unwrap();
    let against = |state: &str, names: &[&str]| {
        let count = json!({
            "type": "order", "flow": "shop::Checkout", "version": 1, "kind": "due", "step": null, "runs": 1, "stuck": 0,
            "earliest_ms": 0, "earliest_id": "ann", "added_steps": ["sleep \"new\""],
        });
        let steps: Vec<_> = names.iter().map(|name| json!({ "kind": "sleep", "name": name })).collect();
        let mock = Mock::new([
            ok(json!({ "flows": [count], "errors": [] })),
            ok(json!({ "runs": [line("ann", "open")], "has_more": false })),
            ok(json!({ "version": 1, "state": state, "steps": steps })),
        ]);
        mock.run(&["runs", "--against", contract.to_str().unwrap()])
    };

    let ran = against("open", &["pause", "last"]);
    assert!(ran.code == 1 && ran.out.contains("the `added` guard of sleep \"new\""), "{ran:?}");
    assert!(!ran.out.contains("can be removed"), "{ran:?}");
    // The step may be the last one in a loop.
    assert_eq!(against("open", &["pause", "pause"]).code, 1);

    let unaffected = [("open", &["pause"][..]), ("open", &["pause", "new", "last"]), ("undoing", &["pause", "last"])];
    for (state, names) in unaffected {
        let ran = against(state, names);
        assert!(ran.code == 0 && ran.out.contains("can be removed"), "{ran:?}");
    }
}
