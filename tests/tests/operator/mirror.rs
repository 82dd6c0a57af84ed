//! `casty mirror`, and the lines of mirrors in `casty status`.

use serde_json::{Value, json};

use super::fixtures::{answer, earlier_report, error_line, line_with, part, report, with};
use super::mock::{Mock, edited, ok, problem, recorded};

const FOLLOWING: &str = "reports: following, 300ms behind, 1,041 rows wait, none refused, the copy is complete\n";

fn mirror() -> Value {
    part("cluster", "/mirrors/0")
}

fn cluster_with(mirrors: &[Value]) -> Mock {
    Mock::new([edited("cluster", [("/mirrors", json!(mirrors))])])
}

/// Returns the answer to a wait: a line of progress, and then this text.
fn waited(last: &str) -> String {
    ok(format!("{}\n{last}", line_with("mirror-wait.timeout", "mirror")))
}

fn failed(status: u16, detail: &str) -> String {
    waited(&format!("{}\n", error_line(status, detail)))
}

#[test]
fn each_mirror_has_a_line_in_the_list_and_in_the_status() {
    let retired = with(mirror(), [("/name", json!("search")), ("/state", json!("retired"))]);
    let mock = cluster_with(&[mirror(), retired.clone()]);
    let ran = mock.run(&["mirror"]);
    assert_eq!((ran.code, ran.out), (0, format!("{FOLLOWING}search: retired\n")));
    assert!(mock.run(&["status"]).out.contains(&format!("\nMirror {FOLLOWING}Mirror search: retired\n")));
    let printed: Value = serde_json::from_str(&mock.run(&["mirror", "--json"]).out).unwrap();
    assert_eq!(printed, json!({ "mirrors": [mirror(), retired] }));
}

#[test]
fn the_list_fails_for_a_mirror_that_sends_nothing_or_lacks_rows() {
    let copying = with(mirror(), [("/state", json!("copying")), ("/is_complete", json!(false))]);
    let failing = with(mirror(), [("/state", json!("failing")), ("/cause", json!("the sink fails:\n\u{1b}[2J"))]);
    for (mirror, code, text) in [
        (copying, 0, "the copy has read 7 rows"),
        (failing, 1, "; the sink fails:"),
        (with(mirror(), [("/state", json!("stopped")), ("/is_complete", json!(false))]), 1, "is not complete"),
        (with(mirror(), [("/refused", json!(2))]), 1, ", 2 refused"),
        (with(mirror(), [("/state", json!("paused"))]), 1, "reports: paused"),
    ] {
        let ran = cluster_with(&[mirror]).run(&["mirror"]);
        assert!(ran.code == code && ran.out.contains(text) && ran.out.lines().count() == 1, "{ran:?}");
    }
}

#[test]
fn an_older_node_has_no_mirror_and_a_lost_node_cannot_tell() {
    let mock = Mock::new([ok(earlier_report())]);
    let ran = mock.run(&["mirror"]);
    assert_eq!((ran.code, &*ran.out), (0, "The cluster has no mirror.\n"));
    assert_eq!(mock.run(&["mirror", "--json"]).out, "{\"mirrors\":[]}\n");
    let ran = Mock::new([ok(with(report(3), [("/health/status", json!("unknown"))]))]).run(&["mirror"]);
    assert_eq!((ran.code, &*ran.out), (4, ""));
}

#[test]
fn a_pipe_gets_the_views_unchanged_and_nothing_else() {
    let sql = format!("create view \"a\tb\\\" as\n  select {};\n", "1 + ".repeat(10_000));
    let mock = Mock::new([edited("mirror-views", [("/sql", json!(sql))]), problem(409, "its sink has none")]);
    let output = mock.command(&["mirror", "views", "reports"]).output().unwrap();
    assert!(output.status.success() && output.stdout == sql.as_bytes(), "{output:?}");
    assert_eq!(mock.requests(), ["GET /api/v1/mirror/views?name=reports"]);
    let ran = mock.run(&["mirror", "views", "reports"]);
    assert_eq!((ran.code, &*ran.out), (1, ""));
}

#[test]
fn a_wait_outlasts_its_requests_and_a_restart_of_the_node() {
    let caught_up = waited(&format!("{}\n", line_with("mirror-wait", "end")));
    let answers = [failed(504, "not yet"), waited(""), String::new(), problem(503, "starting"), caught_up];
    let mock = Mock::new(answers);
    let ran = mock.run(&["mirror", "wait", "reports"]);
    assert_eq!((ran.code, &*ran.out), (0, "The mirror reports has all earlier writes.\n"));
    assert_eq!(mock.requests().len(), 5);
    assert_eq!(mock.requests()[0], "GET /api/v1/mirror/wait?name=reports&timeout_ms=86400000");
    assert_eq!(mock.run(&["mirror", "wait", "reports", "--json"]).out, "{\"is_caught_up\":true}\n");
}

#[test]
fn a_wait_succeeds_only_if_the_node_says_so() {
    for (answer, code, text) in [
        (failed(504, "not in time"), 4, "not in time"),
        (failed(409, "it has stopped\u{1b}"), 1, "it has stopped"),
        (problem(404, "no such mirror"), 1, "no such mirror"),
        (waited(""), 4, "the rest of the answer"),
        (waited("{\"end\":{"), 4, "the rest of the answer"),
        (ok("{}\n"), 4, "the rest of the answer"),
    ] {
        let ran = Mock::new([answer]).run(&["mirror", "wait", "reports", "--timeout", "1s"]);
        assert!(ran.code == code && ran.out.is_empty() && ran.err.contains(text), "{ran:?}");
    }
}

#[test]
fn refused_rows_are_listed_as_text() {
    let row = part("mirror-refused", "/rows/0");
    let hostile =
        with(row.clone(), [("/id", json!("b\n\u{1b}")), ("/entry", json!(null)), ("/cause", json!("\u{202e}no"))]);
    let rows = with(answer("mirror-refused"), [("/rows", json!([row, hostile]))]);
    let mock = Mock::new([ok(&rows), ok(&rows), edited("mirror-refused", [("/rows", json!([]))])]);
    let ran = mock.run(&["mirror", "refused", "reports"]);
    assert!(ran.code == 1 && ran.out.contains("lines[0]  no room\n") && ran.out.lines().count() == 5, "{ran:?}");
    let printed: Value = serde_json::from_str(&mock.run(&["mirror", "refused", "reports", "--json"]).out).unwrap();
    assert_eq!(printed, rows);
    let ran = mock.run(&["mirror", "refused", "reports"]);
    assert_eq!((ran.code, &*ran.out), (0, "The mirror reports has no refused rows.\n"));
}

#[test]
fn a_script_copies_and_retires_only_with_yes() {
    for action in ["copy", "retire"] {
        let mock = Mock::new([recorded(&format!("mirror-{action}")), problem(503, "group 2 has no leader")]);
        let ran = mock.run(&["mirror", action, "reports"]);
        assert!(ran.code == 2 && ran.err.contains("--yes"), "{ran:?}");
        assert_eq!(mock.run(&["mirror", action, "reports", "--yes"]).code, 0);
        assert_eq!(mock.requests(), [format!(r#"POST /api/v1/mirror/{action} {{"name":"reports"}}"#)]);
        let ran = mock.run(&["mirror", action, "reports", "--yes"]);
        assert_eq!((ran.code, &*ran.out), (3, ""));
    }
}
