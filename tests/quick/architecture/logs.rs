//! Text of users cannot break the log: whatever is no number stands in `label` or `line`, which escape and shorten it.
//! Users' log filters keep working, because each event names its target.

use std::collections::BTreeSet;
use std::fs;

use super::{repository, sources_with_http};

/// Has one line for each event and span: its target, and the start of its text.
const TARGETS: &str = "tests/fixtures/log-targets.txt";

/// Fields that hold numbers, durations and names from casty's own code.
const SAFE: &[&str] = &[
    "actors",
    "address",
    "after",
    "allowed",
    "ask",
    "bytes",
    "calls",
    "child",
    "cluster",
    "connections",
    "directive",
    "entities",
    "epoch",
    "founders",
    "group",
    "groups",
    "handlers",
    "hooks",
    "index",
    "is_certain",
    "is_forced",
    "items",
    "kind",
    "known",
    "level",
    "messages",
    "missing",
    "not_logged",
    "number",
    "pause",
    "phase",
    "replicas",
    "requests",
    "restarts",
    "returned",
    "secret",
    "stream",
    "term",
    "times",
    "told",
    "version",
];

#[test]
fn text_in_the_log_is_escaped_and_shortened() {
    let mut wrong = Vec::new();
    for (file, module) in sources_with_http() {
        if module == "testkit" || file.components().any(|part| part.as_os_str() == "tests") {
            continue;
        }
        let source = fs::read_to_string(&file).unwrap();
        let fields = events(&source).flat_map(fields);
        wrong.extend(fields.filter(|field| !is_safe(field)).map(|field| format!("{}: {field}", file.display())));
    }
    assert!(wrong.is_empty(), "wrap these in `label(..)` or `line(..)`:\n{}", wrong.join("\n"));
}

#[test]
fn a_field_is_judged_by_what_it_shows() {
    let source = r#"tracing::warn!(%group, entity = %label(&id), why, error = %line(&(a, b)), %id, "a, %b {c}");"#;
    let unsafe_fields: Vec<_> = events(source).flat_map(fields).filter(|field| !is_safe(field)).collect();
    assert_eq!(unsafe_fields, ["why", "%id"]);
}

/// Without a target, `tracing` uses the path of the module, which changes when the code moves.
#[test]
fn each_event_and_span_keeps_its_target() {
    let mut found = BTreeSet::new();
    for (file, module) in sources_with_http() {
        if module == "bin" || file.iter().any(|part| part == "tests") || file.ends_with("tests.rs") {
            continue;
        }
        let source = fs::read_to_string(&file).unwrap();
        for arguments in events(&source).chain(spans(&source)) {
            let line = target_line(arguments);
            found.insert(line.unwrap_or_else(|| panic!("{}: add `target: \"…\"` to `{arguments}`", file.display())));
        }
    }

    let pinned = fs::read_to_string(repository().join(TARGETS)).unwrap();
    let pinned: BTreeSet<String> = pinned.lines().map(str::to_owned).collect();
    let added: Vec<_> = found.difference(&pinned).collect();
    let removed: Vec<_> = pinned.difference(&found).collect();
    assert!(
        added.is_empty() && removed.is_empty(),
        "an event that moves keeps its target; if an event is new, reworded or gone, add {added:#?} to {TARGETS}, and remove {removed:#?}"
    );
}

#[test]
fn an_event_without_a_literal_target_has_no_line() {
    let source = r#"tracing::warn!(%group, "a"); tracing::info!(target: OTHER, "b"); tracing::info!(target: "casty::c", %id, "d");"#;
    let lines: Vec<_> = events(source).map(target_line).collect();
    assert_eq!(lines, [None, None, Some("casty::c d".to_owned())]);
}

/// Returns the line of [`TARGETS`] for the arguments of an event or a span.
fn target_line(arguments: &str) -> Option<String> {
    let mut arguments = parts(arguments, ',').map(str::trim);
    let target = arguments.next()?.strip_prefix("target: \"")?.strip_suffix('"')?;
    let text = arguments.find_map(|argument| argument.strip_prefix('"')).unwrap_or_default();
    let start: String = text.chars().take_while(|char| !['"', '\\'].contains(char)).take(60).collect();
    Some(format!("{target} {start}").trim_end().to_owned())
}

/// The arguments of every span that a source creates with a fixed level.
fn spans(source: &str) -> impl Iterator<Item = &str> {
    let macros = ["error_span!(", "warn_span!(", "info_span!(", "debug_span!(", "trace_span!("];
    macros.into_iter().flat_map(|name| source.split(name).skip(1)).filter_map(|rest| parts(rest, ')').next())
}

fn is_safe(field: &str) -> bool {
    let (name, value) = field.split_once('=').unwrap_or((field, field));
    let (name, value) = (name.trim().trim_start_matches(['%', '?']), value.trim());
    let last = name.rsplit('.').next().unwrap_or(name);
    value.starts_with("%label(") || value.starts_with("%line(") || value == "A::NAME" || SAFE.contains(&last)
}

/// The arguments of every event that a source logs.
fn events(source: &str) -> impl Iterator<Item = &str> {
    let levels = ["error!(", "warn!(", "info!(", "debug!(", "trace!("];
    source.split("tracing::").skip(1).filter_map(move |rest| {
        let arguments = levels.iter().find_map(|level| rest.strip_prefix(level))?;
        parts(arguments, ')').next()
    })
}

/// The fields of an event. Its text, and what is put into that, is written by casty.
fn fields(arguments: &str) -> impl Iterator<Item = &str> {
    let before_text = parts(arguments, ',').map(str::trim).take_while(|part| !part.starts_with('"'));
    before_text.filter(|part| !part.is_empty() && !part.starts_with("target: "))
}

/// Splits at a character, but not within brackets or strings.
fn parts(text: &str, at: char) -> impl Iterator<Item = &str> {
    let (mut depth, mut quoted, mut escaped) = (0, false, false);
    text.split(move |char: char| {
        let is_end = depth == 0 && !quoted && char == at;
        match char {
            '"' if !escaped => quoted = !quoted,
            '(' | '[' | '{' if !quoted => depth += 1,
            ')' | ']' | '}' if !quoted && !is_end => depth -= 1,
            _ => {}
        }
        escaped = char == '\\' && !escaped;
        is_end
    })
}
