//! Tests the command `casty contract`.

use std::process::{Command, Output};
use std::{env, fs, process};

const OLD: &str = "actor bank.Account\n  message bank.Deposit 1 00000000000000aa Deposit{amount:u64} -> u64\n";

/// Runs `casty contract` with two contracts. `name` makes the file names unique.
fn compare(name: &str, old: &str, new: &str) -> Output {
    let file = |version: &str, text: &str| {
        let path = env::temp_dir().join(format!("casty-contract-{}-{name}-{version}", process::id()));
        fs::write(&path, text).unwrap();
        path
    };
    let (old, new) = (file("old", old), file("new", new));
    let output =
        Command::new(env!("CARGO_BIN_EXE_casty-test-command")).arg("contract").args([&old, &new]).output().unwrap();
    fs::remove_file(old).unwrap();
    fs::remove_file(new).unwrap();
    output
}

fn stdout(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

#[test]
fn compatible_changes_are_listed_and_the_command_succeeds() {
    let same = compare("same", OLD, OLD);
    assert!(same.status.success() && stdout(&same) == "the contracts are the same\n", "{same:?}");
    let more = compare("more", OLD, &format!("{OLD}  message bank.Close 1 00000000000000ab Close -> ()\n"));
    assert!(more.status.success(), "{more:?}");
    assert_eq!(
        stdout(&more),
        "fits   bank.Account: now handles `bank.Close` of version 1\n\
         reversible   bank.Account: it now handles `bank.Close` of version 1. After a rollback, stored messages of this kind wait.\n"
    );
}

#[test]
fn breaking_changes_are_listed_and_the_command_fails() {
    let other =
        compare("other", OLD, &OLD.replace("00000000000000aa Deposit{amount:u64}", "00000000000000ab Deposit{}"));
    assert_eq!(other.status.code(), Some(1), "{other:?}");
    assert!(stdout(&other).starts_with("breaks bank.Account: `bank.Deposit` of version 1 was"), "{other:?}");
    let invalid = compare("invalid", OLD, "nonsense\n");
    assert_eq!(invalid.status.code(), Some(2), "{invalid:?}");
    assert!(String::from_utf8_lossy(&invalid.stderr).contains("cannot parse line 1 of the contract"), "{invalid:?}");
}

#[test]
fn json_has_the_changes_and_keeps_the_exit_code() {
    let folder = super::Folder::new();
    folder.write("old", OLD);
    folder.write("new", format!("{OLD}  message bank.Close 1 00000000000000ab Close -> ()\n"));
    folder.write("broken", OLD.replace("aa Deposit{amount:u64}", "ab Deposit{}"));
    let compare = |file, code| {
        let output = folder.casty().args(["contract", "old", file, "--json"]).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        serde_json::from_slice::<serde_json::Value>(&output.stdout).unwrap()
    };

    let report = compare("new", 0);
    assert_eq!(report["changes"][0]["what"], "now handles `bank.Close` of version 1");
    assert_eq!(report["verdicts"][0]["reversibility"], "reversible");
    assert_eq!(report["breaks"], false);
    assert_eq!(compare("broken", 1)["breaks"], true);
}
