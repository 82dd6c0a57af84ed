//! The walls around the ledger and the cell of an entity.

use std::fs;

use super::{root, sources};

/// Returns each line of code below a folder that fulfils a condition, with its file. Tests and comments are left out.
fn lines_in(folder: &str, condition: impl Fn(&str) -> bool) -> Vec<String> {
    let mut found = Vec::new();
    let mut files = 0;
    for (file, _) in sources() {
        let path = file.strip_prefix(root()).unwrap().to_str().unwrap().replace('\\', "/");
        if !path.starts_with(folder) || path.contains("tests") {
            continue;
        }
        files += 1;
        let source = fs::read_to_string(&file).unwrap();
        let code = source.split("mod tests {").next().unwrap();
        for line in code.lines().map(str::trim).filter(|line| !line.starts_with("//") && condition(line)) {
            found.push(format!("{path}: {line}"));
        }
    }
    assert!(files > 0, "`{folder}` has no sources");
    found
}

#[test]
fn the_ledger_has_no_task_and_no_clock() {
    let words = ["async ", "spawn", "tokio", "SystemTime::now", "Instant", ".elapsed()"];
    let found = lines_in("ledger/", |line| words.iter().any(|word| line.contains(word)));
    assert!(found.is_empty(), "pass the time as an argument, and return the work as a value: {found:#?}");
}

#[test]
fn each_kind_of_row_has_tests_and_a_check() {
    for kind in ["reminders", "posts", "keys", "flows", "maps", "indexes"] {
        assert_eq!(lines_in(&format!("ledger/{kind}/"), |line| line.contains("fn check(")).len(), 1, "{kind}");
        assert!(root().join("ledger").join(kind).join("tests.rs").exists(), "{kind}");
    }
}

#[test]
fn no_error_of_the_ledger_or_the_cell_is_a_sentence() {
    for folder in ["ledger/", "cell/"] {
        let is_sentence = |line: &str| {
            line.contains("Result<") && [", String>", ", &'static str>"].iter().any(|it| line.contains(it))
        };
        let found = lines_in(folder, is_sentence);
        assert!(found.is_empty(), "add a variant to `Refusal`: {found:#?}");
    }
}

#[test]
fn the_task_of_a_cell_stays_in_its_folder_and_has_private_fields_without_flags() {
    let is_impl = |line: &str| line.starts_with("impl CellTask");
    assert_eq!(lines_in("", is_impl), lines_in("cell/task/", is_impl));

    let source = fs::read_to_string(root().join("cell/task/mod.rs")).unwrap();
    let (_, rest) = source.split_once("struct CellTask {").unwrap();
    let (fields, _) = rest.split_once("\n}").unwrap();
    assert!(!fields.lines().any(|line| line.trim_start().starts_with("pub") || line.ends_with(": bool,")), "{fields}");
}

#[test]
fn only_the_wire_of_refusals_reads_the_text_of_a_reason() {
    let reads = [".contains(", ".starts_with(", ".ends_with(", ".strip_prefix(", ".strip_suffix(", ".parse(", ".split"];
    let reads_text = |line: &str| {
        ["reason", "reason()", "why", "cause"].iter().any(|name| {
            let compares = line.split(&format!("{name} ")).skip(1).any(|rest| {
                // A constant or a literal follows. The variants of enums have paths.
                let other = rest.strip_prefix("== ").or(rest.strip_prefix("!= ")).unwrap_or_default();
                other.starts_with('"')
                    || other.get(..2).is_some_and(|start| start.bytes().all(|it| it.is_ascii_uppercase()))
            });
            compares || reads.iter().any(|read| line.contains(&format!("{name}{read}")))
        })
    };
    assert!(
        reads_text("if reason == GIVEN_UP {") && reads_text("reason.ends_with(x)") && !reads_text("why == Why::Full")
    );
    for folder in ["ledger/", "actor/", "cell/", "remote/", "entity/", "node/", "client/", "testkit/workload/"] {
        let mut found = lines_in(folder, reads_text);
        // Assertions are tests. The runner only avoids writing a row again that has the same text.
        found.retain(|line| !line.contains("assert!(") && !line.contains("stored.why != REMINDER_WAITS"));
        // The mark of a handover is a stored format in the same field, and no refusal.
        found.retain(|line| !line.contains("why.strip_prefix(MARKED)"));
        // The marks of superseded and removed nodes share the field of a released frame with damage, and are no refusals either.
        found.retain(|line| !(line.starts_with("node/ops/report/obstacle.rs") && line.contains("why == WAS_")));
        // A row keeps only the sentence of its failure, so this part of the wire looks for limits in it.
        found.retain(|line| !line.starts_with("ledger/refusal/limits.rs"));
        assert!(found.is_empty(), "match on a `Refusal` instead: {found:#?}");
    }
}
