//! `docs/guide` has the pages of `casty/src/docs`, rendered for a browser of the repository.
//!
//! The source is written for rustdoc, which resolves its links to items and hides the scaffolding of its examples. A browser does neither.

use std::collections::BTreeMap;
use std::fs;

use super::markdown::{Part, anchors, is_hidden, is_rust, is_rustdoc_link, parts};
use super::{repository, sources_with_http};

#[test]
fn the_guide_is_rendered_from_its_source() {
    let folder = repository().join("docs/guide");
    let mut pages = BTreeMap::new();
    for source in fs::read_dir(repository().join("casty/src/docs")).unwrap() {
        let source = source.unwrap();
        let name = source.file_name().into_string().unwrap();
        let page = render(&name, &fs::read_to_string(source.path()).unwrap());
        pages.insert(name.replace("front.md", "README.md"), page);
    }
    if std::env::var("CASTY_GUIDE").is_ok_and(|value| value == "write") {
        for (name, page) in &pages {
            fs::write(folder.join(name), page).unwrap();
        }
    }

    let mut stale = Vec::new();
    for file in fs::read_dir(&folder).unwrap() {
        let name = file.unwrap().file_name().into_string().unwrap();
        let page = pages.remove(&name).unwrap_or_else(|| panic!("docs/guide/{name} has no source; delete it"));
        if fs::read_to_string(folder.join(&name)).unwrap() != page {
            stale.push(name);
        }
    }
    stale.extend(pages.into_keys());
    assert!(
        stale.is_empty(),
        "{stale:?} in docs/guide differ from casty/src/docs. Edit only the source, and then run \
         `CASTY_GUIDE=write cargo test --workspace --test architecture guide`"
    );
}

/// rustdoc checks the path of a link, but not its anchor.
#[test]
fn links_from_items_lead_to_headings_of_the_guide() {
    let mut broken = Vec::new();
    for (file, _) in sources_with_http() {
        for rest in fs::read_to_string(&file).unwrap().split("guide::").skip(1) {
            let link = rest.split([')', ']', '\n']).next().unwrap();
            let Some((page, anchor)) = link.split_once('#') else { continue };
            let page = fs::read_to_string(repository().join(format!("casty/src/docs/{page}.md"))).unwrap();
            if !anchors(&page).contains(anchor) {
                broken.push(format!("{}: guide::{link}", file.display()));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

/// The guide cannot compile routes, because casty does not depend on casty-http.
#[test]
fn the_routes_in_the_guide_are_those_of_the_chat() {
    let read = |file| fs::read_to_string(repository().join(file)).unwrap().split_whitespace().collect::<String>();
    let page = read("casty/src/docs/live.md");
    let routes = page.split("```").find_map(|block| block.strip_prefix("rust,ignore")).unwrap();
    assert!(read("examples/chat/src/web.rs").contains(routes));
}

#[test]
fn a_rendered_page_has_a_title_and_no_scaffolding() {
    let source = "Sums: how to add.\n\n# Use\n\n```no_run\n# use a::b;\n\n#[actor]\n#\nlet a = b[0](c);\n\n# fn main() {}\n```\n\n```sh\n# 5\n```\n";
    let page = render("sums.md", source);
    let (_, page) = page.split_once("\n# ").unwrap();
    assert_eq!(page, "Sums\n\nHow to add.\n\n## Use\n\n```rust\n#[actor]\nlet a = b[0](c);\n```\n\n```sh\n# 5\n```\n");
}

#[test]
fn a_rendered_link_leads_to_a_page_or_names_its_item() {
    for (source, rendered) in [
        ("a [durable\nsend](crate::guide::durable#posts).", "a [durable\nsend](durable.md#posts)."),
        ("[Actors](guide::actors), [keys](#keys)", "[Actors](actors.md), [keys](#keys)"),
        ("[`#[actor]`](macro@crate::actor) and [`AskError`]", "`#[actor]` and `AskError`"),
        ("by a [policy](crate::durable::Retry)", "by a policy (`Retry`)"),
        ("[keep](crate::durable::Key::keep) it", "keep (`Key::keep`) it"),
        ("a [hidden](crate::state::hidden) part", "a hidden (`state::hidden`) part"),
        ("`[[key, value], …]` in `docs/limits.md`", "`[[key, value], …]` in [`docs/limits.md`](../../docs/limits.md)"),
    ] {
        assert_eq!(prose(source), rendered);
    }
}

/// Renders a page that begins with rustdoc's summary in the form `Title: sentence`.
fn render(name: &str, source: &str) -> String {
    let (title, rest) = source.split_once(": ").unwrap();
    assert!(!title.contains('\n'), "casty/src/docs/{name} must begin with `Title: sentence`");
    let mut page =
        format!("<!-- Rendered from casty/src/docs/{name}. Edit that file, as docs/contributing.md describes. -->\n");
    page += &format!("[casty](../../README.md) · [Guide](README.md) · [Glossary](../glossary.md)\n\n# {title}\n\n");

    let mut chars = rest.chars();
    let body: String = chars.next().unwrap().to_uppercase().chain(chars).collect();
    for part in parts(&body) {
        match part {
            // The title is the only heading of the first rank.
            Part::Prose(text) => page += &prose(&text.replace("\n#", "\n##")),
            Part::Code { info, code } if is_rust(&info) => {
                let shown: Vec<_> = code.lines().filter(|line| !is_hidden(line)).collect();
                page += &format!("```rust\n{}\n```\n", shown.join("\n").trim_matches('\n'));
            }
            Part::Code { info, code } => page += &format!("```{info}\n{code}```\n"),
        }
    }
    page
}

/// Replaces rustdoc's links, and turns the paths of pages and examples into links.
fn prose(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some(start) = rest.find(['`', '[']) {
        text += &rest[..start];
        rest = &rest[start..];
        if let Some(quoted) = rest.strip_prefix('`') {
            let (code, after) = quoted.split_once('`').unwrap();
            if code.starts_with("docs/") || code.starts_with("examples/") {
                text += &format!("[`{code}`](../../{code})");
            } else {
                text += &format!("`{code}`");
            }
            rest = after;
            continue;
        }
        // A bracket between backticks does not end the label.
        let is_outside = |at: &usize| rest[..*at].matches('`').count().is_multiple_of(2);
        let end = rest.match_indices(']').map(|(at, _)| at).find(is_outside).unwrap();
        let label = &rest[1..end];
        rest = &rest[end + 1..];
        if let Some((target, after)) = rest.strip_prefix('(').and_then(|rest| rest.split_once(')')) {
            text += &link(label, target);
            rest = after;
        } else {
            // rustdoc takes the label as the target.
            text += label;
        }
    }
    text + rest
}

fn link(label: &str, target: &str) -> String {
    if !is_rustdoc_link(target) {
        return format!("[{label}]({target})");
    }
    let path = target.trim_start_matches("macro@").trim_start_matches("crate::");
    if let Some(page) = path.strip_prefix("guide::") {
        let (page, anchor) = page.split_at(page.find('#').unwrap_or(page.len()));
        return format!("[{label}]({page}.md{anchor})");
    }
    if label.starts_with('`') {
        return label.to_owned();
    }
    // The repository has no page for an item, so the reader gets the name to look up.
    let name = path.find(char::is_uppercase).map_or(path, |start| &path[start..]);
    format!("{label} (`{name}`)")
}
