//! Reads and edits the answers of real nodes, which `casty-http/tests/admin/fixtures` records.
//!
//! An edit fails if its field does not exist, so a test cannot rely on a field that nodes no longer send.

use std::fs;

use serde::Deserialize;
use serde_json::{Value, json};

/// The time of all recorded answers.
pub(crate) const NOW_MS: u64 = 1_767_225_600_000;

#[derive(Deserialize)]
pub(crate) struct Fixture {
    /// The method and the target.
    pub(crate) request: String,
    pub(crate) request_body: Value,
    pub(crate) status: u16,
    /// A streamed answer is the list of its lines.
    pub(crate) answer: Value,
}

impl Fixture {
    pub(crate) fn read(name: &str) -> Self {
        let path = format!("{}/fixtures/admin/{name}.json", env!("CARGO_MANIFEST_DIR"));
        serde_json::from_slice(&fs::read(&path).expect(&path)).unwrap()
    }
}

pub(crate) fn answer(name: &str) -> Value {
    Fixture::read(name).answer
}

/// Returns the part of an answer at a JSON pointer.
pub(crate) fn part(name: &str, pointer: &str) -> Value {
    at(&mut answer(name), pointer).take()
}

/// Returns the first line of a streamed answer that has this field.
pub(crate) fn line_with(name: &str, field: &str) -> Value {
    let lines = answer(name);
    let line = lines.as_array().unwrap().iter().find(|line| line.get(field).is_some());
    line.unwrap_or_else(|| panic!("no line of {name} has `{field}`")).clone()
}

/// Returns the last line of a streamed answer that fails. It is the same for all routes.
pub(crate) fn error_line(status: u16, detail: &str) -> Value {
    with(
        line_with("mirror-wait.timeout", "error"),
        [("/error/status", json!(status)), ("/error/detail", json!(detail))],
    )
}

/// Returns `value` with other values at these JSON pointers.
pub(crate) fn with<const N: usize>(mut value: Value, changes: [(&str, Value); N]) -> Value {
    for (pointer, new) in changes {
        *at(&mut value, pointer) = new;
    }
    value
}

/// Returns `value` without the fields at these JSON pointers, as an earlier release sends it.
pub(crate) fn without<const N: usize>(mut value: Value, pointers: [&str; N]) -> Value {
    for pointer in pointers {
        let (parent, field) = pointer.rsplit_once('/').unwrap();
        let removed = at(&mut value, parent).as_object_mut().unwrap().remove(field);
        assert!(removed.is_some(), "the fixture has no {pointer}");
    }
    value
}

fn at<'a>(value: &'a mut Value, pointer: &str) -> &'a mut Value {
    value.pointer_mut(pointer).unwrap_or_else(|| panic!("the fixture has no {pointer}"))
}

/// Returns the report of a healthy cluster with one group for each node, and no backup, archive or mirror.
pub(crate) fn report(size: usize) -> Value {
    let recorded = answer("cluster");
    let name = |index: usize| format!("node-{}", index % size + 1);
    let mut nodes = Vec::new();
    let mut groups = Vec::new();
    for index in 0..size {
        let address = format!("10.0.0.{}:8001", index + 1);
        let changes = [("/id", json!(name(index))), ("/address", json!(address)), ("/stop/allowed", json!(true))];
        nodes.push(with(recorded["nodes"][0].clone(), changes));

        let group = &recorded["groups"][1];
        let replicas = [0, 1, 2].map(|next| with(group["replicas"][0].clone(), [("/node", json!(name(index + next)))]));
        let changes = [("/id", json!(index)), ("/leader", json!(name(index))), ("/replicas", json!(replicas))];
        groups.push(with(group.clone(), changes));
    }

    let changes = [
        ("/health/headline", json!("All nodes are up.")),
        ("/health/advice", json!("Any 1 node may fail.")),
        ("/nodes", json!(nodes)),
        ("/groups", json!(groups)),
        ("/types/0/in_memory", json!(118_204)),
        ("/backup", json!(null)),
        ("/last_backup", json!(null)),
        ("/archive", json!(null)),
        ("/mirrors", json!([])),
    ];
    with(recorded, changes)
}

/// Returns the report of three nodes without the fields that the first release of the admin service lacks.
pub(crate) fn earlier_report() -> Value {
    let mut report = without(report(3), ["/last_backup", "/archive", "/mirrors", "/pauses", "/calls"]);
    for node in report["nodes"].as_array_mut().unwrap() {
        *node = without(node.take(), ["/program", "/build", "/is_canary", "/process"]);
    }
    report
}
