//! Tests that cannot run on this machine say so.

use std::io::Write;
use std::path::Path;

/// Prints that a test was skipped, and why. The test runner does not capture this line.
pub fn skipped(test: &str, why: &str) {
    // The test must not fail because standard error is closed.
    let _ = writeln!(std::io::stderr(), "skipped: {test}: {why}");
}

/// Reports that the running test lacks a program, which `script` installs on Debian.
///
/// # Panics
///
/// Panics if `CI` is set and the script works on this system, because nobody reads the log of a run that passes.
pub fn lacks(program: &str, script: &str) {
    let why = format!("{program} is not installed; on Debian, run `{script}`");
    let is_ci = std::env::var_os("CI").is_some_and(|value| !value.is_empty());
    assert!(!(is_ci && Path::new("/usr/bin/apt-get").exists()), "{why}");

    skipped(std::thread::current().name().unwrap_or("a test"), &why);
}
