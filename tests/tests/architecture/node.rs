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
    let mut files = files_with(|line| line.contains("services::"));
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
