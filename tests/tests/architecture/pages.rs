//! The pages name settings, errors, metrics, files and headings that exist.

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
    for page in markdown().filter(|page| page.parent() == Some(&repository().join("docs"))) {
        let text = fs::read_to_string(&page).unwrap();
        let text = without_code_blocks(&text);
        let names = text.split('`').skip(1).step_by(2).filter_map(|code| code.split_once("::"));
        let names = names.filter(|(of, _)| of.starts_with(char::is_uppercase));
        let names = names.map(|(of, name)| (of, name.split('(').next().unwrap()));
        let missing: Vec<_> = names.filter(|(of, name)| !exists(of, name)).collect();
        assert!(missing.is_empty(), "{} names what does not exist: {missing:?}", page.display());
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

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    let anchor = |heading: &str| {
        let kept = heading.trim().chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    let mut broken = Vec::new();
    // A link to a page, such as `casty/README.md`, has the links of its target.
    for page in markdown().filter(|page| !page.is_symlink()) {
        let text = without_code_blocks(&fs::read_to_string(&page).unwrap());
        let links = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        // The others are links of rustdoc, or lead to other sites.
        for link in links.filter(|link| !link.contains([':', '@'])) {
            let (file, heading) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.parent().unwrap().join(file) };
            let has_heading = || {
                let text = without_code_blocks(&fs::read_to_string(&target).unwrap());
                text.lines().any(|line| line.starts_with('#') && anchor(line.trim_start_matches('#')) == heading)
            };
            if !target.exists() || !(heading.is_empty() || has_heading()) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Returns all pages of the repository.
fn markdown() -> impl Iterator<Item = PathBuf> {
    files(&repository()).into_iter().filter(|file| file.ends_with(".md")).map(|file| repository().join(file))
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
            if path.is_dir() && !["target", "node_modules", "packed"].contains(&name.as_str()) && !name.starts_with('.')
            {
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
