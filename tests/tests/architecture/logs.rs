//! Text of users cannot break the log: whatever is no number stands in `label` or `line`, which escape and shorten it.

use std::fs;

use super::sources_with_http;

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
    parts(arguments, ',').map(str::trim).take_while(|part| !part.starts_with('"')).filter(|part| !part.is_empty())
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
