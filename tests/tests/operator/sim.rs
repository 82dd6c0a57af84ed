//! Tests the command `casty sim`.

use std::process::Command;

/// Returns the exit code and the output.
fn sim(arguments: &str) -> (Option<i32>, String) {
    let output =
        Command::new(env!("CARGO_BIN_EXE_casty-test-command")).arg("sim").args(arguments.split(' ')).output().unwrap();
    (output.status.code(), String::from_utf8(output.stdout).unwrap())
}

#[test]
fn a_search_counts_the_seeds_that_pass() {
    let (code, output) = sim("--seeds 2 --nodes 1 --replicas 1 --lasting 0");
    assert!(output.starts_with("2 seeds in ") && output.ends_with("0 violations []\n"), "{output}");
    assert_eq!(code, Some(0));
}

#[test]
fn a_run_that_does_not_end_is_reported_with_its_seed_and_the_search_goes_on() {
    let (code, output) = sim("--from 7 --seeds 2 --jobs 1 --lasting 100000 --timeout 0");
    assert!(output.starts_with("seed 7 has not ended within 0 s"), "{output}");
    assert!(output.contains("sim --seed 8 --kind long --nodes 3 --replicas 3 --lasting 100000\n"), "{output}");
    assert!(output.ends_with("2 violations [7, 8]\n"), "{output}");
    assert_eq!(code, Some(1));
}

#[test]
fn a_search_can_stop_at_the_first_violation() {
    let (code, output) = sim("--seeds 1000000 --jobs 1 --replicas 2 --first");
    assert!(output.contains("to repeat this run: ") && output.ends_with("1 violations [0]\n"), "{output}");
    assert_eq!(code, Some(1));
}
