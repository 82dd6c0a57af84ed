//! Lets the engine of Prometheus evaluate the shipped rules.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use std::process::Command;

use casty_tests::skips::lacks;
use serde_json::json;
use tempfile::NamedTempFile;

use crate::alert::Rule;

/// The place where `.ci/promtool` puts the program if PATH has none.
const INSTALLED: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/../deploy/promtool");

/// Checks that an alert is silent in one minute, and fires in another. `input` has the values of each series, one for each minute.
pub(crate) fn check(rule: &Rule, input: &BTreeMap<&str, Vec<Option<f64>>>, silent: u32, firing: u32) {
    let alert = &rule.name;
    let mut input_series = Vec::new();
    for (series, values) in input {
        let values: Vec<_> = values.iter().map(|it| it.map_or("stale".to_owned(), |value| value.to_string())).collect();
        input_series.push(json!({ "series": series, "values": values.join(" ") }));
    }
    let states = format!(r#"group by (alertstate) (ALERTS{{alertname="{alert}"}})"#);
    let fires = json!({ "labels": r#"{alertstate="firing"}"#, "value": 1 });
    let expected = json!([
        { "expr": states, "eval_time": format!("{silent}m"), "exp_samples": [] },
        { "expr": states, "eval_time": format!("{firing}m"), "exp_samples": [fires] },
    ]);
    let test = json!({ "interval": "1m", "input_series": input_series, "promql_expr_test": expected });
    let rules = NamedTempFile::new().unwrap();
    std::fs::write(&rules, &rule.file).unwrap();
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, json!({ "rule_files": [rules.path()], "tests": [test] }).to_string()).unwrap();
    let program = if Path::new(INSTALLED).exists() { INSTALLED } else { "promtool" };
    let output = match Command::new(program).args(["test", "rules"]).arg(file.path()).output() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return lacks("promtool", ".ci/promtool");
        }
        output => output.unwrap(),
    };
    let text = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}\n{:#?}", input.keys());
}
