//! Lets a real fault move the real metric of each alert in `deploy/prometheus/alerts.yml`.
//!
//! Each test scrapes its nodes before and after the fault. `promtool` then evaluates the shipped rule on these scrapes. Without that
//! program, which `.ci/promtool` installs, only the metrics are checked.

// Each node has a loopback address of its own, and the faults use mounts and strace.
#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "the helpers of tests may panic")]

mod alert;
mod calls;
mod nodes;
mod paused;
mod process;
mod program;
mod promtool;
mod scrape;
mod settings;
mod storage;
mod work;

use std::fs;

#[test]
fn each_alert_has_a_test() {
    let mut sources = String::new();
    for module in include_str!("main.rs").lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';')) {
        sources += &fs::read_to_string(format!("{}/tests/alerts/{module}.rs", env!("CARGO_MANIFEST_DIR"))).unwrap();
    }
    let mut names: Vec<_> = alert::Rule::all().into_iter().map(|rule| rule.name).collect();
    assert!(!names.is_empty());
    names.retain(|name| !sources.contains(&format!("Alert::named(\"{name}\")")));
    assert!(names.is_empty(), "provoke the faults of these alerts in a test: {names:?}");
}
