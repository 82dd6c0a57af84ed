//! Each test belongs to a tier, and the scripts run both tiers.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use toml::Table;

use super::{repository, sources_in};

/// A library, program, example or test of a package in the workspace.
struct CargoTarget {
    name: String,
    kind: String,
    source: PathBuf,
    /// Whether `cargo test --workspace` runs its tests.
    is_in_first_tier: bool,
}

impl CargoTarget {
    fn has_tests(&self) -> bool {
        if self.kind == "test" {
            return true;
        }

        let is_directory_root = self.source.ends_with("lib.rs") || self.source.ends_with("main.rs");
        if !is_directory_root {
            return has_test_function(&self.source);
        }
        // The modules of a library are beside its programs, which are targets of their own.
        let sources = sources_in(self.source.parent().unwrap().to_owned());
        sources.iter().any(|(file, module)| module != "bin" && has_test_function(file))
    }
}

fn has_test_function(file: &Path) -> bool {
    let source = fs::read_to_string(file).unwrap();
    source.lines().map(str::trim).any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}

fn cargo_targets() -> Vec<CargoTarget> {
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["metadata", "--no-deps", "--offline", "--format-version=1"]).current_dir(repository());
    let output = cargo.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let metadata: Value = serde_json::from_slice(&output.stdout).unwrap();

    let mut targets = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        for target in package["targets"].as_array().unwrap() {
            targets.push(CargoTarget {
                name: target["name"].as_str().unwrap().to_owned(),
                kind: target["kind"][0].as_str().unwrap().to_owned(),
                source: Path::new(target["src_path"].as_str().unwrap()).canonicalize().unwrap(),
                // Without its features, cargo skips a target in silence.
                is_in_first_tier: target["test"] == true && target.get("required-features").is_none(),
            });
        }
    }
    targets
}

/// Returns the arguments for which `cargo test-slow` stands.
fn second_tier_arguments() -> Vec<String> {
    let config: Table = fs::read_to_string(repository().join(".cargo/config.toml")).unwrap().parse().unwrap();
    let arguments = config["alias"]["test-slow"].as_array().unwrap();
    arguments.iter().map(|argument| argument.as_str().unwrap().to_owned()).collect()
}

#[test]
fn the_second_tier_is_optimised_and_names_each_target_that_the_first_leaves_out() {
    let mut expected = BTreeSet::from(["test", "--workspace", "--profile=ci"].map(str::to_owned));
    for target in cargo_targets() {
        // `casty-test-command` has the same source as the command.
        let is_command = target.kind == "bin" && target.name == "casty";
        if target.has_tests() && !target.is_in_first_tier && !is_command {
            expected.insert(format!("--{}={}", target.kind, target.name));
        }
    }

    let arguments = BTreeSet::from_iter(second_tier_arguments());
    assert_eq!(arguments, expected, "correct the alias `test-slow` in .cargo/config.toml");
}

/// A test program that cargo finds by itself in `tests/tests` would make the first tier build all programs of that package.
#[test]
fn the_tests_of_real_clusters_stay_out_of_the_first_tier() {
    let directory = repository().join("tests/tests");
    for target in cargo_targets() {
        let is_misplaced = target.is_in_first_tier && target.source.starts_with(&directory);
        assert!(!is_misplaced, "add `{}` to tests/Cargo.toml, with `test = false`", target.name);
    }
}

#[test]
fn the_scripts_run_both_tiers_whole() {
    let commands = [
        (".ci/run", "run_tests first cargo test --locked --workspace"),
        (".ci/run", "run_tests second cargo test-slow --locked"),
        (".ci/nightly", "CASTY_THOROUGH=1 cargo test --locked --workspace --profile ci"),
        (".ci/nightly", "CASTY_THOROUGH=1 cargo test-slow --locked"),
    ];
    for (script, command) in commands {
        let text = fs::read_to_string(repository().join(script)).unwrap();
        let is_run = text.lines().any(|line| !line.trim_start().starts_with('#') && line.ends_with(command));
        assert!(is_run, "{script} must have a line that ends with `{command}`");
    }
}

#[test]
fn the_readme_of_the_tests_names_each_directory() {
    let readme = fs::read_to_string(repository().join("tests/README.md")).unwrap();
    for parent in ["tests", "tests/quick", "tests/tests"] {
        for entry in fs::read_dir(repository().join(parent)).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_name().unwrap().display();
            assert!(
                !path.is_dir() || readme.contains(&format!("| `{name}")),
                "add {} to tests/README.md",
                path.display()
            );
        }
    }
}
