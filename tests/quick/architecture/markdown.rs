//! Reads the parts of Markdown that the pages use.

use std::collections::BTreeSet;

pub(crate) enum Part {
    Prose(String),
    /// A fenced block. `info` follows its first fence.
    Code {
        info: String,
        code: String,
    },
}

pub(crate) fn parts(page: &str) -> Vec<Part> {
    let mut parts = Vec::new();
    let mut part = Part::Prose(String::new());
    for line in page.split_inclusive('\n') {
        let next = match (&mut part, line.trim().strip_prefix("```")) {
            (Part::Prose(text) | Part::Code { code: text, .. }, None) => {
                text.push_str(line);
                continue;
            }
            (Part::Prose(_), Some(info)) => Part::Code { info: info.to_owned(), code: String::new() },
            (Part::Code { .. }, Some(_)) => Part::Prose(String::new()),
        };
        parts.push(std::mem::replace(&mut part, next));
    }
    parts.push(part);
    parts
}

pub(crate) fn without_code_blocks(page: &str) -> String {
    let mut prose = String::new();
    for part in parts(page) {
        if let Part::Prose(text) = part {
            prose += &text;
        }
    }
    prose
}

/// Returns whether rustdoc takes a block with this `info` for Rust.
pub(crate) fn is_rust(info: &str) -> bool {
    let known = ["", "rust", "no_run", "ignore", "compile_fail", "should_panic", "standalone_crate"];
    info.split(',').all(|word| known.contains(&word))
}

/// Returns whether rustdoc hides this line of an example.
pub(crate) fn is_hidden(line: &str) -> bool {
    line.trim() == "#" || line.trim_start().starts_with("# ")
}

pub(crate) fn is_rustdoc_link(target: &str) -> bool {
    !target.contains("://") && (target.contains("::") || target.starts_with("macro@"))
}

/// Returns the targets of all links and pictures.
pub(crate) fn links(page: &str) -> Vec<String> {
    let outside_of_code: String = without_code_blocks(page).split('`').step_by(2).collect();
    outside_of_code.split("](").skip(1).filter_map(|rest| rest.split(')').next()).map(str::to_owned).collect()
}

/// Returns the anchors that a browser of the repository gives to the headings.
pub(crate) fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for heading in without_code_blocks(page).lines().filter(|line| line.starts_with('#')) {
        let heading = heading.trim_start_matches('#').trim();
        let kept: String = heading.chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char)).collect();
        anchors.insert(kept.to_lowercase().replace(' ', "-"));
    }
    anchors
}
