//! `docs/limits.md` and `docs/internals/bounds.md` list every limit, with the value that it has in the source.

use std::fs;

use super::{root, sources_with_http};

/// The endings of names that mark a constant as a limit.
const ENDINGS: &[&str] = &["_MAX", "_MIN", "_LIMIT", "_CAPACITY", "WINDOW", "_TIMEOUT", "_AFTER"];

/// Constants with such names that the page leaves out, by reason.
const LEFT_OUT: &[(&str, &str)] = &[
    ("bounds of reused memory", "POOLS_MAX, KEPT_MAX, POOLED_MAX, SPARE_BYTES_MAX"),
    (
        "parts of a limit on the page, or larger than other limits allow",
        "ANSWER_MAX, COMMAND_BYTES_MAX in raft/mod.rs, FAILURES_BYTES_MAX, HANDSHAKE_BYTES_MAX, HEADERS_BYTES_MAX, INDEX_MAX, PART_ASKS_MAX, \
         RECORD_BYTES_MAX, TAKE_OVER_MAX, WORD_BYTES_MAX in node/control.rs, WORD_BYTES_MAX in remote/protocol.rs",
    ),
    (
        "sizes of batches and packets: more work takes several",
        "AGENDA_ROWS_MAX, APPEND_BYTES_MAX, BATCH_BYTES_MAX, BUNDLED_MAX, GOSSIP_BYTES_MAX, LOOKS_MAX, STATEMENT_BYTES_MAX, TOGETHER_MAX, WORDS_BYTES_MAX, \
         WORDS_MAX, REMOVALS_MAX",
    ),
    (
        "the pace of retries and background work",
        "ASK_AFTER, ATTEMPT_MAX in node/cluster/proposals.rs, ATTEMPT_MAX in node/services/machines/access.rs, CHOICE_MAX, CONFIRMED_AFTER, DAMAGED_MAX, PROBE_AFTER, \
         CUT_AFTER in monitor/own.rs, RECOUNT_AFTER, \
         FOLLOWED_MAX, FREE_MAX, GOOD_AFTER in net/gateway/uplink.rs, GOOD_AFTER in net/transport/keep.rs, LAG_MAX, \
         LET_GO_MAX, LOOK_AGAIN_AFTER, OTHERS_AFTER, PAUSE_MAX in net/transport/coalescer.rs, PAUSE_MAX in storage/disk/lanes.rs, \
         RESUME_MAX, RETRY_AFTER, RETURNED_MAX, SET_BACK_AFTER, STALL_MAX, STEP_MAX, UNSAVED_CHECKPOINTS_MAX, WARN_AFTER, \
         LINGER_TIMEOUT, REFUSAL_TIMEOUT",
    ),
    (
        "checks of input that only a damaged or foreign program sends",
        "EMPTY_ITEMS_MAX, NESTING_MAX, NUMBERS_MAX, RATIO_MAX, UNREAD_BYTES_MAX",
    ),
    (
        "sample values that show the fields of a type",
        "DEPTH_MAX in shape/tracer.rs, RUNS_MAX in shape/tracer.rs, DEPTH_MAX in schema/tracer.rs, RUNS_MAX in schema/tracer.rs, \
         ELEMENTS_MAX, NODES_MAX in checked/samples.rs, SAMPLES_MAX",
    ),
    ("failed attempts to found a cluster", "LATEST_MAX, PROMISES_MAX"),
];

/// A constant, or the default of a setting: `window: 2048`.
struct Constant {
    name: String,
    file: String,
    value: String,
    is_public: bool,
}

#[test]
fn the_pages_list_every_limit_with_its_value() {
    let (constants, page, mut known, mut wrong) = (constants(), pages(), Vec::new(), Vec::new());
    let rows = page.lines().filter(|line| line.starts_with("| ") && !line.starts_with("| Limit |"));
    let rows = rows.filter(|line| !line.starts_with("| --- |")).map(|row| check(&constants, row));
    let left_out = LEFT_OUT.iter().flat_map(|(_why, names)| names.split(", ")).map(|name| find(&constants, name));
    for found in rows.chain(left_out) {
        match found {
            Ok(constant) => known.push((&constant.name, &constant.file)),
            Err(why) => wrong.push(why),
        }
    }
    let limits = constants.iter().filter(|constant| ENDINGS.iter().any(|ending| constant.name.ends_with(ending)));
    let missing = limits.filter(|limit| !known.contains(&(&limit.name, &limit.file)));
    wrong.extend(missing.map(|limit| format!("`{}` in {} has no correct row", limit.name, limit.file)));
    assert!(
        wrong.is_empty(),
        "docs/limits.md or docs/internals/bounds.md differs from the source:\n{}",
        wrong.join("\n")
    );
}

#[test]
fn values_are_read_from_the_page_and_from_the_source() {
    let source = "const A_MAX: usize = (1 << 20) - 2 * 1_024;\npub const B: Duration =\n    Duration::from_secs(60);\n    c: 7,\n";
    let constants = constants_in("a.rs", source);
    let value = |expression| evaluate(&constants, "a.rs", expression);
    assert_eq!(
        ["A_MAX", "crate::a::B", "c", "8 - 4 - 2"].map(value),
        [Some(1_046_528), Some(60_000), Some(7), Some(2)]
    );
    assert_eq!(["1,022 KiB", "1 min", "7", "1/8"].map(written), [Some(1_046_528), Some(60_000), Some(7), Some(8)]);
    assert!(check(&constants, "| Half | 511 KiB | It waits. | A_MAX in a.rs / 2 |").is_ok());
    assert!(check(&constants, "| Half | 1,022 KiB | It waits. | A_MAX / 2 |").is_err());
}

/// Returns both pages. The comments with the constants of the first become a column, as in the second.
fn pages() -> String {
    let read = |page| fs::read_to_string(root().join("../../docs").join(page)).unwrap();
    read("limits.md").replace("<!--", "|").replace("-->", "") + &read("internals/bounds.md")
}

/// Compares a row of the page with its constant.
fn check<'a>(constants: &'a [Constant], row: &str) -> Result<&'a Constant, String> {
    let cells: Vec<_> = row.split('|').map(str::trim).collect();
    let [_, limit, value, .., source, _] = cells[..] else {
        return Err(format!("too few cells: {row}"));
    };
    // A row shows the figure that a program meets, which may be computed from its constant: `A_MAX / 2`.
    let source = source.replace('`', "");
    let operator = [" * ", " / ", " + "].into_iter().filter_map(|operator| source.find(operator)).min();
    let (name, computation) = source.split_at(operator.unwrap_or(source.len()));
    let found = find(constants, name)?;
    let expected = evaluate(constants, &found.file, &format!("({}){computation}", found.value));
    match written(value).filter(|value| expected == Some(*value)) {
        Some(_) => Ok(found),
        None => Err(format!("{limit}: the page says {value}, and `{source}` is {expected:?}")),
    }
}

fn constants() -> Vec<Constant> {
    let mut found = Vec::new();
    for (path, module) in sources_with_http() {
        let file = path.strip_prefix(root().ancestors().nth(2).unwrap()).unwrap().display().to_string();
        if !["testkit", "bin"].contains(&module.as_str()) && !file.contains("tests") {
            let source = fs::read_to_string(&path).unwrap();
            found.extend(constants_in(&file, source.split("#[cfg(test)]\nmod tests {").next().unwrap()));
        }
    }
    found
}

fn constants_in(file: &str, source: &str) -> Vec<Constant> {
    let lines = source.lines().zip(source.lines().skip(1).chain([""]));
    let constant = |(line, next): (&str, &str)| {
        let (visibility, rest) = line.trim().split_once("const ").unwrap_or(("", line.trim()));
        let (name, rest) = rest.split_once(": ")?;
        let value = rest.split_once(" =").map_or(rest, |(_, value)| if value.is_empty() { next } else { value });
        let value = value.trim().trim_end_matches([';', ',']).to_owned();
        let is_name = name.chars().all(|char| char.is_ascii_alphanumeric() || char == '_');
        let is_default = value.starts_with(|first: char| first.is_ascii_digit()) || value.starts_with("Duration::from");
        let is_constant = line.contains("const ") && !name.contains(char::is_lowercase);
        let (name, file, is_public) = (name.to_owned(), file.to_owned(), visibility.starts_with("pub"));
        (is_name && (is_constant || is_default)).then_some(Constant { name, file, value, is_public })
    };
    lines.filter_map(constant).collect()
}

/// Finds the one constant that `NAME` or `NAME in file.rs` means.
fn find<'a>(constants: &'a [Constant], text: &str) -> Result<&'a Constant, String> {
    let (name, file) = text.split_once(" in ").unwrap_or((text, ""));
    let mut found = constants.iter().filter(|constant| constant.name == name && constant.file.ends_with(file));
    match (found.next(), found.next()) {
        (Some(found), None) => Ok(found),
        (None, _) => Err(format!("there is no constant `{text}`")),
        (Some(one), Some(other)) => Err(format!("`{text}` may be in {} or {}", one.file, other.file)),
    }
}

/// Reads a value of the page. Times are in milliseconds, and a share such as `1/8` is its divisor.
fn written(text: &str) -> Option<u64> {
    let text = text.strip_prefix("1/").unwrap_or(text);
    let (number, unit) = text.split_once(' ').unwrap_or((text, ""));
    let factor = match unit {
        "" | "bytes" | "ms" => 1,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "s" => 1_000,
        "min" => 60_000,
        "hour" | "hours" => 3_600_000,
        "day" | "days" => 86_400_000,
        _ => return None,
    };
    Some(number.replace(',', "").parse::<u64>().ok()? * factor)
}

/// Evaluates an expression of a source file. Times are in milliseconds.
fn evaluate(constants: &[Constant], file: &str, text: &str) -> Option<u64> {
    let (text, value) = (text.trim(), |part| evaluate(constants, file, part));
    for operators in [&["<<"][..], &["+", "-"], &["*", "/"]] {
        let outside = |at: &usize| text[..*at].matches('(').count() == text[..*at].matches(')').count();
        let last = |operator| Some((text.rmatch_indices(operator).map(|(at, _)| at).find(outside)?, operator));
        if let Some((at, operator)) = operators.iter().copied().filter_map(last).max() {
            let (left, right) = (value(&text[..at])?, value(&text[at + operator.len()..])?);
            return Some(match operator {
                "<<" => left << right,
                "+" => left + right,
                "-" => left - right,
                "*" => left * right,
                _ => left / right,
            });
        }
    }
    if let Some((function, argument)) = text.strip_suffix(')').and_then(|text| text.split_once('(')) {
        let factor = if function == "Duration::from_secs" { 1_000 } else { 1 };
        return Some(value(argument)? * factor);
    }
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return text.replace('_', "").parse().ok();
    }
    // A path leads to another file, and a name alone to this one or an import.
    let (name, is_path) = (text.rsplit("::").next()?, text.contains("::"));
    let mut all = constants.iter().filter(|constant| constant.name == name);
    let here = all.clone().find(|constant| constant.file == file && !is_path);
    let found = here.or_else(|| all.find(|constant| constant.is_public))?;
    evaluate(constants, &found.file, &found.value)
}
