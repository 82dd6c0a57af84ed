//! The pages name settings, errors, metrics, files and headings that exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use super::markdown::{Part, anchors, is_hidden, is_rust, is_rustdoc_link, links, parts, without_code_blocks};
use super::{repository, sources_with_http};

#[test]
fn pages_name_settings_and_errors_that_exist() {
    let sources = all_sources();
    let (mut items, mut of) = (Vec::new(), "");
    for line in sources.lines() {
        if ["impl", "pub enum", "pub struct", "pub trait"].iter().any(|start| line.starts_with(start)) {
            of = line;
        } else if let Some(item) = line.strip_prefix(if of.starts_with("pub struct") { "    pub " } else { "    " }) {
            let name = item.split_once("fn ").map_or(item, |(_, function)| function);
            items.extend(name.split(|char: char| !char.is_alphanumeric() && char != '_').next().map(|name| (of, name)));
        }
    }
    let exists = |of: &str, name: &str| items.iter().any(|(header, item)| *item == name && header.contains(of));
    let checked = ["docs", "docs/reference"].map(|directory| repository().join(directory));
    let others = ["docs/runbooks/README.md", "docs/internals/formats.md", "docs/internals/benchmarks.md"];
    for page in markdown() {
        let is_checked = checked.iter().any(|directory| page.parent() == Some(directory));
        if !is_checked && !others.iter().any(|other| page.ends_with(other)) {
            continue;
        }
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
    let mut broken = Vec::new();
    for page in browsed() {
        for link in links(&fs::read_to_string(&page).unwrap()) {
            if let Err(why) = follow(&page, &link) {
                broken.push(format!("{}: {link} {why}", page.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_readme_leads_to_every_page_of_the_manual() {
    // The table of contents links to every page, so following its links would prove nothing.
    let mut reached = BTreeSet::from([repository().join("docs/SUMMARY.md")]);
    let mut next = vec![repository().join("README.md")];
    while let Some(page) = next.pop() {
        if page.extension().is_some_and(|extension| extension == "md") && reached.insert(page.clone()) {
            let links = links(&fs::read_to_string(&page).unwrap());
            next.extend(links.iter().filter_map(|link| follow(&page, link).ok().flatten()));
        }
    }
    let manual = browsed().filter(|page| page.starts_with(repository().join("docs")));
    let missed: Vec<_> = manual.filter(|page| !reached.contains(page)).collect();
    assert!(missed.is_empty(), "no chain of links leads from the README to {missed:#?}");
}

#[test]
fn the_table_of_contents_lists_every_page() {
    let summary = repository().join("docs/SUMMARY.md");
    let links = links(&fs::read_to_string(&summary).unwrap());
    let listed: BTreeSet<_> = links.iter().filter_map(|link| follow(&summary, link).ok().flatten()).collect();
    let manual = browsed().filter(|page| page.starts_with(repository().join("docs")) && *page != summary);
    let missed: Vec<_> = manual.filter(|page| !listed.contains(page)).collect();
    assert!(missed.is_empty(), "add these pages to docs/SUMMARY.md: {missed:#?}");
}

#[test]
fn pages_show_no_scaffolding() {
    let mut shown = Vec::new();
    for page in browsed() {
        for part in parts(&fs::read_to_string(&page).unwrap()) {
            if let Part::Code { info, code } = part
                && is_rust(&info)
                && let Some(line) = code.lines().find(|line| is_hidden(line))
            {
                shown.push(format!("{}: {line}", page.display()));
            }
        }
    }
    assert!(shown.is_empty(), "only rustdoc hides these lines: {shown:#?}");
}

#[test]
fn only_two_pages_explain_cluster_versions_and_the_older_form_of_flows() {
    let docs = repository().join("docs");
    let mut wrong = Vec::new();
    for page in browsed().filter(|page| page.starts_with(&docs)) {
        let is_home = page.ends_with("upgrading.md") || page.ends_with("reference/older.md");
        if is_home || page.starts_with(docs.join("internals")) {
            continue;
        }
        // The blocks of a runbook show what the command prints.
        let text = without_code_blocks(&fs::read_to_string(&page).unwrap()).to_lowercase().replace('\n', " ");
        let is_numbered = |term| text.split(term).skip(1).any(|rest| rest.starts_with(char::is_numeric));
        if is_numbered("level ") || is_numbered("cluster version ") || text.contains("message(flow") {
            wrong.push(page);
        }
    }
    assert!(wrong.is_empty(), "move these sentences to docs/upgrading.md or docs/reference/older.md: {wrong:#?}");
}

/// Returns the file that a browser of the repository opens for a link, or `None` for another site.
fn follow(page: &Path, link: &str) -> Result<Option<PathBuf>, &'static str> {
    if is_rustdoc_link(link) {
        return Err("works only in rustdoc");
    }
    if link.contains("://") {
        return Ok(None);
    }
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() { page.to_owned() } else { page.parent().unwrap().join(file) };
    if target.is_symlink() {
        return Err("is a symbolic link, of which a browser shows only the path");
    }
    let target = target.canonicalize().map_err(|_| "does not exist")?;
    if is_source_of_the_guide(&target) {
        return Err("is written for rustdoc; link to docs/guide");
    }
    if !anchor.is_empty() && !anchors(&fs::read_to_string(&target).unwrap()).contains(anchor) {
        return Err("names no heading");
    }
    Ok(Some(target))
}

/// Returns the pages that people read in a browser of the repository.
pub(super) fn browsed() -> impl Iterator<Item = PathBuf> {
    // A link to a page, such as `casty/README.md`, has the links of its target.
    markdown().filter(|page| !page.is_symlink() && !is_source_of_the_guide(page))
}

fn is_source_of_the_guide(page: &Path) -> bool {
    page.parent().is_some_and(|folder| folder.ends_with("casty/src/docs"))
}

/// Returns all pages of the repository.
fn markdown() -> impl Iterator<Item = PathBuf> {
    files(&repository()).into_iter().filter(|file| file.ends_with(".md")).map(|file| repository().join(file))
}

fn all_sources() -> String {
    sources_with_http().into_iter().map(|(path, _)| fs::read_to_string(path).unwrap()).collect()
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

/// Without a subscriber, a flow can fail for days without a word.
#[test]
fn programs_that_start_a_node_show_its_warnings() {
    let mut programs = Vec::new();
    for page in browsed() {
        for part in parts(&fs::read_to_string(&page).unwrap()) {
            if let Part::Code { code, .. } = part {
                programs.push((page.clone(), code));
            }
        }
    }
    for file in files(&repository()).iter().filter(|file| file.starts_with("examples") && file.ends_with(".rs")) {
        programs.push((file.into(), fs::read_to_string(repository().join(file)).unwrap()));
    }

    for (place, code) in programs {
        if code.contains("fn main(") && code.contains("Node::start(") {
            assert!(code.contains("tracing_subscriber"), "{} installs no subscriber", place.display());
        }
    }
}
