//! `casty runs`.

use serde_json::{Value, json};

use super::commands::HOSTILE;
use super::fixtures::{answer, part, with, without};
use super::mock::{Mock, edited, ok, problem, recorded};

const CONTRACT: &str = r#"format 2

actor shop.Order
  message shop::Checkout 1 0000000000000000 Checkout -> unit
    flow shop::Checkout 1
      step sleep "pause"
"#;

fn line(id: &str, state: &str) -> Value {
    let changes = [
        ("/id", json!(id)),
        ("/run", json!("7f")),
        ("/state", json!(state)),
        ("/step", json!(id)),
        ("/is_stuck", json!(true)),
    ];
    with(part("runs", "/runs/0"), changes)
}

/// A cancelled run whose first undo fails.
fn run(text: &str) -> Value {
    let step = with(part("run", "/steps/0"), [("/undo/error", json!(text))]);
    with(answer("run"), [("/run", json!("7f")), ("/steps", json!([step]))])
}

#[test]
fn a_list_follows_its_pages_and_shows_users_text_as_text() {
    let page = |id, has_more| edited("runs", [("/runs", json!([line(id, "open")])), ("/has_more", json!(has_more))]);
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
Started by: a request
Input: {\"seat\":\"opera\"}
   1  call shop::Buy to order opera: ended after 2s
      undo: under way, 3 failures: closed
Cancel: operator
";
    assert_eq!(out, expected);
}

#[test]
fn a_run_shows_its_error_its_caller_a_timeout_and_a_pause_as_text() {
    let changes = [
        ("/caller", json!(HOSTILE)),
        ("/input/seat", json!(HOSTILE)),
        ("/traceparent", json!("00-4bf9-00f0-01")),
        ("/steps/0/began_ms", json!(1_000)),
        ("/steps/0/ended_ms", json!(2_250)),
        ("/steps/0/has_timed_out", json!(true)),
        ("/steps/0/is_paused", json!(true)),
    ];
    let mut failed = with(run(""), changes);
    failed["result"] = json!({ "Err": "sold out" });

    let out = Mock::new([ok(failed)]).run(&["runs", "show", "order", "ann", "7f"]).out;
    for part in
        ["\nCaller: ", "\nTrace: 4bf9\n", "\nError: \"sold out\"\n", "timed out after 1.25s", "target is paused"]
    {
        assert!(out.contains(part) && !out.contains('\u{1b}'), "{part}: {out}");
    }
}

#[test]
fn a_list_by_time_continues_at_the_time_of_its_last_run() {
    let page = |has_more| edited("runs", [("/runs/1/began_ms", json!(1_500)), ("/has_more", json!(has_more))]);
    let mock = Mock::new([page(true), page(false)]);
    assert_eq!(mock.run(&["runs", "--since", "1970-01-01T00:00:01Z", "--before", "1970-01-01T00:00:02Z"]).code, 0);
    let requests = mock.requests();
    assert!(requests[0].contains("since_ms=1000&until_ms=2000"), "{requests:?}");
    assert!(requests[1].contains("since_ms=1000&until_ms=1500&limit=98&after_type=order"), "{requests:?}");
}

#[test]
fn a_cancel_of_many_takes_the_queued_runs_first_and_fails_if_one_goes_on() {
    let list = edited("runs", [("/runs", json!([line("ann", "open"), line("bob", "queued")]))]);
    let bound = with(run(""), [("/cancel/waits", json!(true)), ("/bound_by", json!(1))]);
    let done = |run| edited("cancel-runs", [("/done/0", run)]);
    let mock = Mock::new([list, done(run("")), done(bound)]);
    let ran = mock.run(&["runs", "cancel", "--step", "pay", "--yes"]);
    assert!(ran.code != 0 && ran.out.contains("goes on, because its step 1 has no undo"), "{ran:?}");
    let requests = mock.requests();
    assert!(requests[0].contains("state=queued%2Copen") && requests[1].contains("bob") && requests[2].contains("ann"));
}

#[test]
fn nothing_is_cancelled_or_skipped_without_a_target_or_without_consent() {
    let limited = &["--limit", "5", "cancel", "--flow", "checkout", "--yes"];
    for arguments in
        [&["cancel", "--yes"][..], limited, &["cancel", "order", "ann", "7f"], &["skip", "order", "ann", "7f"]]
    {
        let mock = Mock::new([ok(run(""))]);
        assert_ne!(mock.run(&[&["runs"], arguments].concat()).code, 0);
        assert_eq!(mock.requests(), [""; 0]);
    }
}

#[test]
fn a_skip_names_the_undo_that_it_has_read() {
    let mock = Mock::new([ok(run("closed"))]);
    let out = mock.run(&["runs", "skip", "order", "ann", "7f", "--yes"]).out;
    assert!(out.contains("the undo of step 1, call shop::Buy to order opera"), "{out}");
    assert!(mock.requests()[1].contains(r#""skip":6"#), "{:?}", mock.requests());
}

#[test]
fn a_fan_out_shows_its_counts_and_names_its_items_as_text() {
    let changes = [
        ("/steps/1/items/total", json!(9)),
        ("/steps/1/items/succeeded", json!(7)),
        ("/steps/1/items/refused", json!(2)),
        ("/steps/1/items/open", json!(0)),
        ("/steps/1/items/left", json!(1)),
        ("/steps/1/items/named/0/target_id", json!(HOSTILE)),
        ("/steps/1/items/named/0/state", json!("left")),
        ("/parent", part("run.child", "/parent")),
        ("/parent/run", json!("8a")),
    ];
    let run = with(answer("run.fan-out"), changes);
    let out = Mock::new([ok(run)]).run(&["runs", "show", "order", "ann", "7f"]).out;
    assert!(out.contains("9 items: 7 succeeded, 2 refused, 0 open, 1 left\n        left: order "), "{out}");
    assert!(out.contains("Parent: order ann 8a") && !out.contains('\u{1b}'), "{out}");
}

#[test]
fn a_contract_strands_the_runs_whose_version_or_open_step_it_lacks() {
    let folder = tempfile::tempdir().unwrap();
    let contract = folder.path().join("casty.contract");
    std::fs::write(&contract, CONTRACT).unwrap();
    let against = |counts: &[(u32, &str)], errors: &[&str]| {
        let count = |(version, step): &(u32, &str)| {
            let changes =
                [("/version", json!(version)), ("/kind", json!("sleep")), ("/step", json!(step)), ("/runs", json!(3))];
            // Nodes before 0.1.4 do not list the guards.
            without(with(part("flows", "/flows/0"), changes), ["/added_steps"])
        };
        let list = edited("flows", [("/flows", counts.iter().map(count).collect()), ("/errors", json!(errors))]);
        Mock::new([list]).run(&["runs", "--against", contract.to_str().unwrap()])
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
        let changes = [("/kind", json!("due")), ("/step", json!(null)), ("/added_steps", json!(["sleep \"new\""]))];
        let count = with(part("flows", "/flows/0"), changes);
        let step = |name| with(part("run.child", "/steps/0"), [("/kind", json!("sleep")), ("/name", json!(name))]);
        let steps: Vec<_> = names.iter().map(step).collect();
        let mock = Mock::new([
            edited("flows", [("/flows", json!([count]))]),
            edited("runs", [("/runs", json!([line("ann", "open")]))]),
            edited("run", [("/state", json!(state)), ("/steps", json!(steps))]),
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

#[test]
fn a_mistaken_filter_gets_a_hint_and_cancels_nothing() {
    for (option, value, hint) in [("--step", "until pay", "try `pay`"), ("--run", "9f3c2a7b", "the full id")] {
        let mock = Mock::new([edited("runs", [("/runs", json!([]))])]);
        let listed = mock.run(&["runs", option, value]);
        assert!(listed.code == 0 && listed.err.contains(hint), "{listed:?}");
        let cancelled = mock.run(&["runs", "cancel", option, value, "--yes"]);
        assert!(cancelled.code == 1 && cancelled.err.contains(hint), "{cancelled:?}");
        assert!(mock.requests().iter().all(|request| request.starts_with("GET") && !request.contains("step=pay")));

        assert_eq!(Mock::new([recorded("runs")]).run(&["runs", option, value]).err, "");
    }
}

#[test]
fn reversed_times_and_a_bare_run_id_are_rejected_with_advice() {
    let mock = Mock::new([recorded("runs")]);
    for (line, advice) in [("runs --since 1m --until 2h", "swap"), ("runs show 7f", "casty runs --run")] {
        let ran = mock.run_line(line);
        assert!(ran.code == 2 && ran.err.contains(advice), "{ran:?}");
    }
    assert_eq!(mock.requests(), [""; 0]);
    assert_eq!(mock.run_line("runs --since 2h --until 1m").code, 0);
}

#[test]
fn a_deleted_entity_lists_its_runs_and_still_fails() {
    let show = |line, runs| {
        let ran = Mock::new([problem(404, "it has no state"), runs]).run_line(line);
        assert!(ran.code == 1 && ran.err.contains("it has no state"), "{ran:?}");
        ran.out
    };
    assert!(show("entity order ann", recorded("runs")).contains("shop::Checkout"));
    assert_eq!(show("entity order ann --json", recorded("runs")), "");
    assert_eq!(show("entity order ann", problem(503, "no leader")), "");
}

#[cfg(target_os = "linux")]
#[test]
fn deleting_and_erasing_say_what_happens_to_a_running_run() {
    for command in ["delete", "erase"] {
        let ran = Mock::new([recorded("runs")]).run_at_terminal(&[command, "order", "ann"], "n\n");
        assert!(ran.err.contains("unless it is past the point of no return"), "{ran:?}");
    }
}

#[test]
fn a_dry_run_of_an_erasure_says_that_a_running_run_finishes() {
    let remains = edited("erase", [("/remains/0/kind", json!("open_run")), ("/remains/0/until_ms", json!(null))]);
    let out = Mock::new([remains]).run_line("erase order ann --dry-run").out;
    assert!(out.contains("the run finishes"), "{out}");
}

#[test]
fn a_posted_message_is_not_mistaken_for_an_http_post() {
    let out = Mock::new([edited("run", [("/started_by/kind", json!("post"))])]).run_line("runs show order ann 7f").out;
    assert!(out.contains("Started by: a message posted by an entity"), "{out}");
}
