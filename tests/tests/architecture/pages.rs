//! The pages of `docs` name settings, errors, metrics and files that exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::{root, sources_with_http};

#[test]
fn pages_name_settings_and_errors_that_exist() {
    let sources = all_sources();
    let (mut items, mut of) = (Vec::new(), "");
    for line in sources.lines() {
        if ["impl", "pub enum", "pub trait"].iter().any(|start| line.starts_with(start)) {
            of = line;
        } else if let Some(item) = line.strip_prefix("    ") {
            let name = item.split_once("fn ").map_or(item, |(_, function)| function);
            items.extend(name.split(|char: char| !char.is_alphanumeric() && char != '_').next().map(|name| (of, name)));
        }
    }
    let exists = |of: &str, name: &str| items.iter().any(|(header, item)| *item == name && header.contains(of));
    for page in
        ["limits", "guarantees", "operations", "metrics", "upgrading", "console", "configuration", "command-line"]
    {
        let text = fs::read_to_string(repository().join(format!("docs/{page}.md"))).unwrap();
        let text = without_code_blocks(&text);
        let names = text.split('`').skip(1).step_by(2).filter_map(|code| code.split_once("::"));
        let names = names.filter(|(of, _)| of.starts_with(char::is_uppercase));
        let names = names.map(|(of, name)| (of, name.split('(').next().unwrap()));
        let missing: Vec<_> = names.filter(|(of, name)| !exists(of, name)).collect();
        assert!(missing.is_empty(), "docs/{page}.md names what does not exist: {missing:?}");
    }
}

#[test]
fn the_page_lists_every_metric() {
    let names = |text: &str, quote: char| -> BTreeSet<String> {
        let quoted = text.split(quote).skip(1).step_by(2);
        quoted.filter(|name| name.starts_with("casty_") && !name.contains(' ')).map(str::to_owned).collect()
    };
    let mut used = BTreeSet::new();
    for (path, _) in sources_with_http().iter().filter(|(path, _)| path.ends_with("meters.rs")) {
        used.extend(names(&fs::read_to_string(path).unwrap(), '"'));
    }
    let page = fs::read_to_string(repository().join("docs/metrics.md")).unwrap();
    let rows: String = page.lines().filter(|line| line.starts_with("| `casty_")).collect();
    assert_eq!(names(&rows, '`'), used, "docs/metrics.md (left) differs from the source (right)");
}

#[test]
fn pages_name_files_that_exist() {
    let files = files(&repository());
    let mut pages: Vec<_> =
        fs::read_dir(repository().join("docs/internals")).unwrap().map(|page| page.unwrap().path()).collect();
    pages.push(repository().join("ARCHITECTURE.md"));
    for page in pages {
        let text = without_code_blocks(&fs::read_to_string(&page).unwrap());
        let names = text.split('`').skip(1).step_by(2).filter(|code| code.ends_with(".rs") || code.ends_with('/'));
        let exists = |name: &&str| files.iter().any(|file| format!("/{file}").contains(&format!("/{name}")));
        let missing: Vec<_> = names.filter(|name| !exists(name)).collect();
        assert!(missing.is_empty(), "{} names files that do not exist: {missing:?}", page.display());
    }
}

fn repository() -> PathBuf {
    root().join("../..").canonicalize().unwrap()
}

fn all_sources() -> String {
    sources_with_http().into_iter().map(|(path, _)| fs::read_to_string(path).unwrap()).collect()
}

/// Code blocks contain backticks in threes, which would swap what is quoted and what is not.
fn without_code_blocks(page: &str) -> String {
    page.split("```").step_by(2).collect()
}

/// All files of the repository that hold code, relative to it.
fn files(repository: &Path) -> Vec<String> {
    let (mut found, mut folders) = (Vec::new(), vec![repository.to_owned()]);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            if path.is_dir() && name != "target" && !name.starts_with('.') {
                folders.push(path);
            } else if path.is_file() {
                found.push(path.strip_prefix(repository).unwrap().display().to_string());
            }
        }
    }
    found
}

#[test]
fn the_macros_know_the_names_of_the_prelude() {
    let read = |file: &str| fs::read_to_string(repository().join(file)).unwrap();
    let names = |text: &str| -> BTreeSet<String> {
        let words =
            text.split(|char: char| !char.is_alphanumeric()).filter(|word| word.starts_with(char::is_uppercase));
        words.map(str::to_owned).collect()
    };
    let prelude = read("casty/src/prelude.rs");
    let uses: String = prelude.split("pub use").skip(1).filter_map(|item| item.split(';').next()).collect();
    let macros = read("casty-macros/src/actor/namespace.rs");
    let (_, list) = macros.split_once("CASTY_PRELUDE: &[&str] = &[").unwrap();
    assert_eq!(names(list.split_once(']').unwrap().0), names(&uses), "`CASTY_PRELUDE` (left) differs from the prelude");
}
