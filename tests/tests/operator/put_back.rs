//! `casty put-back --at`, and `casty archive written`, whose output it reads.

use std::fs::File;

use serde_json::{Value, json};

use super::fixtures::{error_line, line_with, with};
use super::mock::{Mock, Ran, json_lines, ok};

const GOOD: &str = "7-0123456789abcdef";
const UNDO: &str = "9-fedcba9876543210";

fn line(field: &str) -> Value {
    line_with("archive-put-back", field)
}

fn change(id: &str, before: &str) -> Value {
    let changes =
        [("/change/diff/id", json!(id)), ("/change/diff/before", json!(before)), ("/change/writes", json!(2))];
    with(line("change"), changes)
}

fn absent(id: &str) -> Value {
    with(line("absent"), [("/absent", json!(id))])
}

fn undo() -> Value {
    with(line("undo"), [("/undo/id", json!(UNDO))])
}

fn end(found: u64, changed: u64) -> Value {
    with(line("end"), [("/end/found", json!(found)), ("/end/changed", json!(changed))])
}

fn answering(lines: &[Value]) -> Mock {
    Mock::new([ok(json_lines(lines))])
}

fn put_back(mock: &Mock, arguments: &[&str]) -> Ran {
    mock.run(&[&["put-back", "a", "--at", GOOD], arguments].concat())
}

fn request(rest: &str) -> String {
    format!("POST /api/v1/archive/put-back?type=a&at={GOOD}&{rest}")
}

#[test]
fn a_put_back_of_one_entity_says_how_to_undo_it() {
    let lines = [line("point"), change("ann", "stored"), undo(), end(1, 1)];
    let mock = answering(&lines);
    let ran = put_back(&mock, &["ann", "--yes"]);
    for text in [GOOD, "~ cents: 11 → 1", "undoes 2 later writes", &format!("--at {UNDO}"), "Put back 1 entity"] {
        assert!(ran.code == 0 && ran.out.contains(text), "{text}: {ran:?}");
    }
    assert_eq!(mock.requests(), [request("all=false&dry_run=false \"ann\"")]);

    let ran = put_back(&mock, &["ann", "--yes", "--json"]);
    let printed: Vec<Value> = ran.out.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert_eq!(printed, lines);
}

#[test]
fn a_dry_run_of_a_type_names_the_entities_that_return_and_those_that_stay() {
    let mock = answering(&[change("bob", "missing"), absent("dan\u{1b}"), end(3, 1)]);
    let ran = put_back(&mock, &["--all", "--dry-run"]);
    for text in ["DELETED", "dan\\u{1b} is not in the point", "Equal already: 2", "Nothing was changed."] {
        assert!(ran.code == 0 && ran.out.contains(text), "{text}: {ran:?}");
    }
    assert_eq!(mock.requests(), [request("all=true&dry_run=true")]);
}

#[test]
fn the_list_of_written_entities_is_a_file_of_ids() {
    let ids = ["ann", "007", " a\tb\n", "\"é\""];
    let entity = |id| {
        with(line_with("archive-written", "entity"), [("/entity/id", json!(id)), ("/entity/is_deleted", json!(true))])
    };
    let mut lines = ids.map(entity).to_vec();
    lines.push(line_with("archive-written", "end"));
    let expected = request(&format!("all=false&dry_run=false {}", ids.map(|id| json!(id).to_string()).join("\n")));
    for format in [None, Some("--json")] {
        let node = answering(&lines);
        let written =
            node.command(&["archive", "written", "--type", "a", "--from", GOOD]).args(format).output().unwrap();
        assert!(written.status.success(), "{written:?}");

        let mock = answering(&[end(4, 0)]);
        let file = mock.folder.write("ids", written.stdout);
        assert_eq!(put_back(&mock, &["--ids", "ids", "--yes"]).code, 0);
        let mut piped = mock.command(&["put-back", "a", "--at", GOOD, "--ids", "-", "--yes"]);
        assert!(piped.stdin(File::open(file).unwrap()).output().unwrap().status.success());
        assert_eq!(mock.requests(), [expected.as_str(); 2]);
    }
}

#[test]
fn a_put_back_that_breaks_off_fails_and_has_printed_its_undo() {
    let lines = [undo(), error_line(503, "cannot reach group 2")];
    for (lines, code) in [(&lines[..], 3), (&lines[..1], 4)] {
        let mock = answering(lines);
        let ran = put_back(&mock, &["--all", "--yes"]);
        assert!(ran.code == code && ran.out.contains(UNDO) && ran.err.contains("may be put back already"), "{ran:?}");
        assert_eq!(mock.requests().len(), 1);
    }
}

#[test]
fn a_skipped_entity_is_named_and_fails_the_command() {
    let skipped = |id, is_partial| {
        with(line("skipped"), [("/skipped/id", json!(id)), ("/skipped/is_partial", json!(is_partial))])
    };
    let mock = answering(&[change("ann", "missing"), skipped("ann", false), skipped("bob", true), end(4, 1)]);
    let ran = put_back(&mock, &["--all", "--yes"]);
    for text in ["ann is SKIPPED", "INCOMPLETE", "Put back 1 entity (deleted since: 0). Equal already: 1."] {
        assert!(ran.out.contains(text), "{text}: {ran:?}");
    }
    assert!(ran.code == 1 && ran.err.contains("2 entities") && ran.err.contains("repeat"), "{ran:?}");
    assert_eq!(put_back(&mock, &["--all", "--yes", "--json"]).code, 1);
}

#[test]
fn a_mistyped_id_is_a_failure() {
    let ran = put_back(&answering(&[absent("anm"), end(0, 0)]), &["anm", "--yes"]);
    assert!(ran.code == 1 && ran.err.contains("none of these"), "{ran:?}");
}

#[test]
fn wrong_arguments_make_no_request() {
    let mock = answering(&[end(1, 1)]);
    mock.folder.write("empty", "\r\n");
    mock.folder.write("cut", "ann\n\"bo");
    for (arguments, cause) in [
        (&["ann"][..], "--yes"),
        (&["--yes"], "--all"),
        (&["--yes", "ann", "--all"], "cannot be used with"),
        (&["--yes", "ann", "--backup", "x"], "cannot be used with"),
        (&["--yes", "--ids", "missing"], "cannot read the ids"),
        (&["--yes", "--ids", "empty"], "has none"),
        (&["--yes", "--ids", "cut"], "line 2"),
    ] {
        let ran = put_back(&mock, arguments);
        assert!(ran.code == 2 && ran.err.contains(cause), "{arguments:?}: {ran:?}");
    }
    assert!(mock.requests().is_empty());
}
