//! A new flow in an example or a page fails this test until it has a check.

use std::fs;
use std::path::{Path, PathBuf};

/// Returns all files with this extension below a directory.
fn files_in(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(files_in(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            files.push(path);
        }
    }
    files
}

/// Returns the code of each flow in a file, from its name on and without indentation.
fn flows_in(file: &Path) -> Vec<String> {
    let text = fs::read_to_string(file).unwrap();
    let mut flows = Vec::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if !line.trim_start().starts_with("#[flow") {
            continue;
        }

        let end = format!("{}}}", line.split_once('#').unwrap().0);
        let code: Vec<_> = lines.by_ref().take_while(|line| *line != end).map(str::trim).collect();
        flows.push(code.join("\n").split_once("async fn ").unwrap().1.to_owned());
    }
    flows
}

#[test]
fn each_flow_of_the_examples_and_the_pages_is_checked() {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let repository = package.join("../..");
    let mut sources = files_in(&repository.join("examples"), "rs");
    sources.extend(files_in(&repository.join("docs"), "md"));
    sources.push(repository.join("README.md"));

    let copies = flows_in(&Path::new(env!("OUT_DIR")).join("originals.txt"));
    let checks: String =
        files_in(&package.join("checks"), "rs").iter().map(|file| fs::read_to_string(file).unwrap()).collect();
    assert!(!copies.is_empty());

    for source in sources {
        // Pages and later chapters repeat flows, so one copy may stand for several sources.
        for flow in flows_in(&source) {
            let name = flow.split_once('(').unwrap().0;
            assert!(copies.contains(&flow), "add the flow `{name}` of {} to build.rs", source.display());
        }
    }
    let names: Vec<_> = copies.iter().map(|flow| flow.split_once('(').unwrap().0).collect();
    for name in &names {
        let flows = names.iter().filter(|other| *other == name).count();
        let checked = checks.matches(&format!(", \"{name}\", async |trial|")).count();
        assert!(checked >= flows, "{flows} flows have the name `{name}`, but only {checked} have a check");
    }
}
