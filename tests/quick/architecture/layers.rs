//! The order of the layers inside a node.

use std::fs;

use super::{root, sources_in};

/// The modules below `node`, from the lowest to the highest. A module belongs to the longest entry that contains it.
const LAYERS: &[&str] = &[
    "ask",
    "cluster",
    "services",
    "ops::report",
    "ops::restore::offline",
    "ops::restore::backup",
    "ops::restore::archive",
    "ops::lines",
    "ops::mirror",
    "ops::monitor::view",
    "ops::monitor::protocol",
    "ops::monitor::health",
    "ops::monitor::watch",
    "ops::monitor::setup",
    "ops::monitor::own",
    "ops::monitor::queries",
    "ops::monitor::inspect",
    "ops::monitor::gather",
    "ops::monitor",
    "ops::meters",
    "ops::repairs",
    "ops::handle",
];

/// These modules only list their children.
const FOLDERS: &[&str] = &["ops", "ops::restore"];

fn layer_of(path: &str) -> Option<usize> {
    let contains = |layer: &usize| format!("{path}::").starts_with(&format!("{}::", LAYERS[*layer]));
    (0..LAYERS.len()).filter(contains).max_by_key(|layer| LAYERS[*layer].len())
}

/// Returns all paths in a source without its comments and its tests. `a::{b, c}` counts as `a::b` and `a::c`.
fn paths_in(source: &str) -> Vec<String> {
    let product = source.split("\nmod tests {").next().unwrap();
    let code: Vec<_> = product.lines().filter(|line| !line.trim_start().starts_with("//")).collect();

    let mut paths = Vec::new();
    // The path before each open brace. That of a block is empty.
    let mut prefixes = Vec::new();
    let mut path = String::new();
    for char in code.join("\n").chars() {
        if char.is_alphanumeric() || "_:".contains(char) {
            path.push(char);
            continue;
        }
        if char == '{' {
            prefixes.push(if path.ends_with("::") { path.clone() } else { String::new() });
        } else if !path.is_empty() {
            paths.push(prefixes.concat() + &path);
        }
        if char == '}' {
            prefixes.pop();
        }
        path.clear();
    }
    paths
}

/// Returns a path of a module as one below `node`, unless it leads elsewhere.
fn resolve(module: &str, mut path: &str) -> Option<String> {
    if !path.starts_with("super::") {
        return path.strip_prefix("crate::node::").map(str::to_owned);
    }

    let mut parts: Vec<_> = module.split("::").collect();
    while let Some(rest) = path.strip_prefix("super::") {
        parts.pop()?;
        path = rest;
    }
    parts.push(path);
    Some(parts.join("::"))
}

/// Returns the paths in the source of a module that lead to a higher layer.
fn upward(module: &str, source: &str) -> Vec<String> {
    let exported = paths_in(&fs::read_to_string(root().join("node/mod.rs")).unwrap());
    let origin = |path: String| exported.iter().find(|it| it.ends_with(&format!("::{path}"))).cloned().unwrap_or(path);

    let resolved = paths_in(source).into_iter().filter_map(|path| resolve(module, &path)).map(origin);
    resolved.filter(|path| layer_of(path) > layer_of(module) || FOLDERS.contains(&path.as_str())).collect()
}

#[test]
fn the_layers_of_a_node_import_downward_only() {
    let node = root().join("node");
    let mut wrong = Vec::new();
    for (file, top) in sources_in(node.clone()) {
        let name = file.strip_prefix(&node).unwrap().to_str().unwrap().replace(['/', '\\'], "::");
        let module = name.trim_end_matches(".rs").trim_end_matches("::mod");
        if layer_of(module).is_none() {
            assert!(top != "ops" || FOLDERS.contains(&module), "add `{module}` to the layers");
            continue;
        }
        for path in upward(module, &fs::read_to_string(&file).unwrap()) {
            wrong.push(format!("`{module}` imports `{path}`"));
        }
    }
    assert!(wrong.is_empty(), "imports against the order of the layers:\n{}", wrong.join("\n"));
}

#[test]
fn each_form_of_an_upward_import_is_noticed() {
    let module = "ops::monitor::watch::charts";
    for source in [
        "use crate::node::ops::handle::Monitor;",
        "use crate::node::ops::{report::Status, repairs};",
        "use super::super::Monitoring;",
        "use crate::node::{CompactError, NodeConfig};",
        "use crate::node::ops;",
        "fn new() { crate::node::ops::monitor::gather::Surveyor::new(); }",
    ] {
        assert_eq!(upward(module, source).len(), 1, "{source}");
    }
    assert!(upward(module, "use crate::node::ops::monitor::{health, view::Sample};").is_empty());
}
