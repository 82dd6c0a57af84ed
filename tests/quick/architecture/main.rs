//! The order of the modules: each imports only from those to its left.

#![cfg(test)]

mod cell;
#[cfg(unix)]
mod commands;
mod dependencies;
mod guide;
mod http;
mod layers;
mod limits;
mod logs;
mod markdown;
mod node;
mod pages;
mod tiers;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// The modules of casty, by rank. Modules of one rank do not import one another.
const RANKS: &[&[&str]] = &[
    &["base"],
    &["codec"],
    &["state", "storage"],
    &["ledger"],
    &["actor"],
    &["cell"],
    &["net", "contract"],
    &["raft", "remote"],
    &["entity"],
    &["node"],
    &["client"],
    &["config", "testkit"],
    &["bin"],
];

/// The crate's front: it re-exports, and nobody inside imports from it.
const FRONT: &[&str] = &[
    "lib",
    "prelude",
    "__private",
    "admin",
    "archive",
    "cluster",
    "data",
    "durable",
    "guide",
    "machine",
    "mirror",
    "monitor",
    "text",
];

/// The test kit's actors are written as users write theirs.
const AS_USERS_DO: &[(&str, &str)] = &[("testkit", "prelude")];

/// The only file of `actor` that imports upward. It registers an actor as an entity.
const NAMES_THE_CELL: &str = "actor/registration.rs";

#[test]
fn modules_import_downward_only() {
    let ranks = ranks();
    let mut wrong = Vec::new();
    for (file, module) in sources() {
        // In the command line tool, `crate` is the tool itself.
        let Some(&rank) = ranks.get(module.as_str()).filter(|_| module != "bin") else { continue };
        for (line, import) in imports(&fs::read_to_string(&file).unwrap()) {
            let lower = ranks.get(import.as_str()).is_some_and(|other| *other < rank);
            let names_cell = import == "cell" && file.ends_with(NAMES_THE_CELL);
            let allowed =
                import == module || lower || names_cell || AS_USERS_DO.contains(&(module.as_str(), import.as_str()));
            if !allowed {
                wrong.push(format!("{}:{line}: `{module}` imports `{import}`", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "imports against the order of the modules:\n{}", wrong.join("\n"));
}

#[test]
fn every_module_has_its_place() {
    let ranks = ranks();
    let strangers: Vec<_> = sources().into_iter().map(|(_, module)| module).collect();
    let known = |module: &String| ranks.contains_key(module.as_str()) || FRONT.contains(&module.as_str());
    let strangers: Vec<_> = strangers.into_iter().filter(|module| !known(module)).collect();
    assert!(strangers.is_empty(), "modules without a place in the order: {strangers:?}");
}

/// A file is split when it has two jobs. This limit only catches one that nobody has looked at.
#[test]
fn no_file_has_more_than_a_thousand_lines() {
    let mut long = sources_with_http();
    long.retain(|(file, _)| fs::read_to_string(file).unwrap().lines().count() > 1_000);
    assert!(long.is_empty(), "split these by their jobs, and do not squeeze them: {long:?}");
}

#[test]
fn only_the_engine_names_the_raft_library() {
    only("openraft", "raft/engine");
}

#[test]
fn only_the_codec_names_the_format() {
    only("bincode::", "codec");
    only("cbor4ii::", "codec/described");
}

#[test]
fn only_membership_names_the_gossip_library() {
    only("foca::", "net/membership");
}

#[test]
fn only_discovery_names_the_resolver() {
    only("hickory_resolver::", "net/discovery");
}

#[test]
fn only_the_store_names_the_storage_library() {
    only("redb::", "storage/disk");
    only("object_store::", "storage/archive/s3");
}

#[test]
fn only_stores_and_sinks_name_their_databases() {
    only("rusqlite::", "storage/entities/sqlite.rs");
    only_in("tokio_postgres::", &["storage/postgres", "storage/entities/postgres", "storage/mirror/postgres"]);
}

#[test]
fn the_core_of_a_region_does_no_io_and_its_parts_do_not_know_each_other() {
    const PARTS: [&str; 5] = ["sessions", "cells", "log", "external", "reads"];
    let core = root().join("entity/region/open");
    for (file, _) in sources().into_iter().filter(|(file, _)| file.starts_with(&core) && !file.ends_with("tests.rs")) {
        let source = fs::read_to_string(&file).unwrap();
        let is_part = PARTS.iter().any(|part| file.ends_with(format!("{part}.rs")));
        let mut forbidden = ["spawn", ".await", "::now()", ".elapsed()"].map(String::from).to_vec();
        forbidden.extend(PARTS.iter().filter(|_| is_part).map(|part| format!("super::{part}::")));
        forbidden.extend((!file.ends_with("mod.rs")).then(|| "OpenRegion".to_owned()));
        forbidden.retain(|word| source.contains(word));
        assert!(forbidden.is_empty(), "{} has {forbidden:?}", file.display());
    }
}

/// Whoever locks with the standard library's has to say what a panic under the lock means.
#[test]
fn locks_know_no_poison() {
    only("PoisonError", "nowhere");
}

#[test]
fn an_import_is_found_however_it_is_written() {
    let source = "use crate::actor::Env;\nlet x = crate::net::Kind::RAFT;\n// use crate::node::Node;\nuse crate::{base::GroupId, raft::Group};\n";
    let found: Vec<_> = imports(source).into_iter().map(|(_, import)| import).collect();
    assert_eq!(found, ["actor", "net", "base", "raft"]);
}

fn only(name: &str, place: &str) {
    only_in(name, &[place]);
}

fn only_in(name: &str, places: &[&str]) {
    let mut wrong = Vec::new();
    for (file, _) in sources() {
        let inside = places.iter().any(|place| file.strip_prefix(root()).unwrap().starts_with(place));
        let source = fs::read_to_string(&file).unwrap();
        let mut code = source.lines().filter(|line| !line.trim_start().starts_with("//"));
        if !inside && code.any(|line| line.contains(name)) {
            wrong.push(file);
        }
    }
    assert!(wrong.is_empty(), "only {places:?} may name `{name}`: {wrong:?}");
}

fn ranks() -> BTreeMap<&'static str, usize> {
    RANKS.iter().enumerate().flat_map(|(rank, modules)| modules.iter().map(move |module| (*module, rank))).collect()
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../casty/src").canonicalize().unwrap()
}

fn repository() -> PathBuf {
    root().join("../..").canonicalize().unwrap()
}

/// Every source file of casty, with the top-level module it belongs to.
fn sources() -> Vec<(PathBuf, String)> {
    sources_in(root())
}

/// Every source file of casty and of casty-http.
fn sources_with_http() -> Vec<(PathBuf, String)> {
    [sources(), sources_in(root().join("../../casty-http/src").canonicalize().unwrap())].concat()
}

fn sources_in(root: PathBuf) -> Vec<(PathBuf, String)> {
    let (mut found, mut folders) = (Vec::new(), vec![root.clone()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                let first = path.strip_prefix(&root).unwrap().components().next().unwrap();
                let module = first.as_os_str().to_str().unwrap().trim_end_matches(".rs").to_owned();
                found.push((path, module));
            }
        }
    }
    found
}

/// The modules that a source names behind `crate::`, with their lines. Comments do not count.
fn imports(source: &str) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    for (number, line) in source.lines().enumerate() {
        let code = line.split("//").next().unwrap_or_default();
        for (at, _) in code.match_indices("crate::") {
            if code[..at].ends_with(|before: char| before.is_alphanumeric() || before == '_' || before == '$') {
                continue;
            }
            let rest = &code[at + "crate::".len()..];
            match rest.strip_prefix('{') {
                Some(group) => found.extend(group.split(',').filter_map(first_name).map(|name| (number + 1, name))),
                None => found.extend(first_name(rest).map(|name| (number + 1, name))),
            }
        }
    }
    found
}

fn first_name(path: &str) -> Option<String> {
    let name: String = path.trim().chars().take_while(|next| next.is_alphanumeric() || *next == '_').collect();
    (!name.is_empty() && name.chars().all(|next| next.is_lowercase() || next == '_')).then_some(name)
}
