//! The walls between the parts of a node.

use std::fs;

use super::{root, sources_in};

/// Returns the files of `node` with a line of code that fulfils a condition, as paths below `node`.
fn files_with(condition: impl Fn(&str) -> bool) -> Vec<String> {
    let node = root().join("node");
    let mut files = Vec::new();
    for (file, _) in sources_in(node.clone()) {
        let source = fs::read_to_string(&file).unwrap();
        if source.lines().filter(|line| !line.trim_start().starts_with("//")).any(&condition) {
            files.push(file.strip_prefix(&node).unwrap().to_str().unwrap().replace('\\', "/"));
        }
    }
    files.sort();
    files
}

fn names(line: &str, name: &str) -> bool {
    line.split(|next: char| !next.is_alphanumeric() && next != '_').any(|word| word == name)
}

#[test]
fn the_methods_of_the_whole_node_are_in_few_files() {
    let files = files_with(|line| line.starts_with("impl Inner "));
    assert!((1..=5).contains(&files.len()), "make a service instead: {files:?}");
}

#[test]
fn no_service_and_no_part_of_the_cluster_reaches_the_whole_node() {
    let mut files = files_with(|line| names(line, "Inner") || line.starts_with("impl Node "));
    assert!(files.contains(&"inner.rs".to_owned()));
    files.retain(|file| file.starts_with("services/") || file.starts_with("ops/") || file.starts_with("cluster/"));
    assert!(files.is_empty(), "pass them the parts that they need: {files:?}");
}

#[test]
fn the_core_and_the_cluster_name_no_service() {
    let mut files = files_with(|line| line.contains("services::") || line.contains("ops::") && !line.contains("std::"));
    files.retain(|file| file == "core.rs" || file.starts_with("cluster/"));
    assert!(files.is_empty(), "{files:?}");
}

#[test]
fn the_fields_of_the_core_and_the_replicas_are_private() {
    for (file, name) in [("core.rs", "Core"), ("cluster/replicas.rs", "Replicas")] {
        let source = fs::read_to_string(root().join("node").join(file)).unwrap();
        let (_, rest) = source.split_once(&format!("struct {name} {{")).unwrap();
        let (fields, _) = rest.split_once("\n}").unwrap();
        assert!(!fields.lines().any(|line| line.trim_start().starts_with("pub")), "{name} has an open field");
    }
}

#[test]
fn few_files_compare_the_level_of_a_peer() {
    let levels = ["common_level", "allowed_level", "level_of_client"];
    let files = files_with(|line| levels.iter().any(|name| names(line, name)));
    assert!((1..=2).contains(&files.len()), "add a `Capability` instead: {files:?}");
}

#[test]
fn the_monitor_only_reads() {
    let changes = ["Proposals", "Put", "Command"];
    let mut files = files_with(|line| {
        changes.iter().any(|name| names(line, name)) || line.contains(".retry()") || line.contains(".discard()")
    });
    assert!(files.iter().any(|file| file.starts_with("ops/repairs/")));
    files.retain(|file| file.starts_with("ops/monitor/"));
    assert!(files.is_empty(), "move the change to `ops/repairs`: {files:?}");
}

#[test]
fn the_monitor_has_no_hub() {
    assert_eq!(files_with(|line| line.starts_with("impl Monitoring ")), ["ops/monitor/mod.rs"]);
    let source = fs::read_to_string(root().join("node/ops/monitor/mod.rs")).unwrap();
    assert_eq!(source.matches(" fn ").count(), 1, "give the method to the part whose state it uses");

    let mut files = files_with(|line| line.contains(".lock()") || names(line, "Mutex"));
    files.retain(|file| file.starts_with("ops/handle/") || file == "ops/monitor/mod.rs");
    assert!(files.is_empty(), "give the state to a part: {files:?}");
}

#[test]
fn the_lines_and_the_health_wait_for_nothing() {
    let mut files = files_with(|line| line.contains(".await") || names(line, "Core"));
    files.retain(|file| file.starts_with("ops/lines/") || file.starts_with("ops/monitor/health/"));
    assert!(files.is_empty(), "pass them the values: {files:?}");
}

#[test]
fn only_proposals_and_state_machines_ask_other_nodes_by_themselves() {
    let files = files_with(|line| line.contains("calls().ask") || line.trim() == ".calls()");
    assert_eq!(files, ["ask/mod.rs", "cluster/proposals.rs", "services/machines/access.rs"], "use `ask`");
}

#[test]
fn an_error_is_a_sentence_only_where_a_release_has_made_it_one() {
    let released = [
        "pub(crate) type Outcome = Option<Result<Point, String>>;",
        "pub(crate) type Outcome = Result<Done, String>;",
        "pub(crate) type Purged = Result<Indexes, String>;",
        "TookOver(Result<(), String>),",
        "pub fn entries_of_maps(",
        "pub fn has_stored(",
    ];
    let files = files_with(|line| {
        let Some((_, rest)) = line.split_once("Result<") else { return false };
        let is_sentence = rest.contains(", String>") || rest.contains(", &'static str>");
        is_sentence && !released.iter().any(|start| line.trim().starts_with(start))
    });
    assert!(files.is_empty(), "give these errors a type: {files:?}");
}
