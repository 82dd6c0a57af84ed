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
    assert!(same.status.success(), "{same:?}");
    assert_eq!(stdout(&same), "the contracts are the same\nCan I roll back? Yes, at any time.\n");
    let more = compare("more", OLD, &format!("{OLD}  message bank.Close 1 00000000000000ab Close -> ()\n"));
    assert!(more.status.success(), "{more:?}");
    assert_eq!(
        stdout(&more),
        "fits   bank.Account: now handles `bank.Close` of version 1\n\
         reversible   bank.Account: it now handles `bank.Close` of version 1. After a rollback, stored messages of this kind wait.\n\
         Can I roll back? Yes, at any time.\n"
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
    assert_eq!(report["rollback"], "reversible");
    let broken = compare("broken", 1);
    assert!(broken["breaks"] == true && broken["rollback"].is_null(), "{broken}");
}

#[test]
fn the_last_line_answers_for_the_worst_change() {
    let card = |messages: &str, state: &str| {
        format!("format 2\nactor Card\n  message Pay 1 00000000000000aa Pay -> unit\n{messages}  state {state}\n")
    };
    let old = card("", "1\n    field tier 00000000000000b0 Tier[Basic]");
    let answer =
        |messages, state| stdout(&compare("worst", &old, &card(messages, state))).lines().last().unwrap().to_owned();
    let handler = "  message Close 1 00000000000000ab Close -> unit\n";
    let version = "  message Pay 2 00000000000000ac Pay{cents:u8} -> unit\n";
    let variant = "2\n    field tier 00000000000000b1 Tier[Basic,Gold]\n    back_to 1";

    for (messages, state, expected) in [
        (handler, variant, "Yes, until a change marked `until used` is used."),
        (version, variant, "Only if you split each change marked `two deploys`."),
        (version, "2\n    field tier 00000000000000b1 Tier[Basic,Gold]", "No. After a change marked `one-way`"),
        (handler, "1\n    field tier 00000000000000b2 u8", "No. With a change marked `breaks`"),
    ] {
        let answer = answer(messages, state);
        assert!(answer.starts_with(&format!("Can I roll back? {expected}")), "{answer}");
    }
}

#[test]
fn a_renamed_handler_is_told_the_attribute_that_keeps_its_name() {
    let first_line = |old: &str, new: &str| {
        let [old, new] = [old, new].map(|message| format!("format 2\nactor Player\n  message {message}\n"));
        stdout(&compare("renamed", &old, &new)).lines().next().unwrap().to_owned()
    };
    let daily = "game::Daily 1 00000000000000aa Daily{coins:u64} -> u64";
    let reward = "game::Reward 1 00000000000000ab Reward{coins:u64} -> u64";
    assert_eq!(
        first_line(daily, reward),
        "breaks Player: no longer handles `game::Daily` of version 1: if you renamed it to `game::Reward`, keep its wire name \
         with `#[message(name = \"game::Daily\")]`"
    );

    let flow = |name| format!("{name} 2 00000000000000aa {name} -> RunId(u32,u64,u32)\n    flow {name} 2");
    let renamed = first_line(&flow("Pay"), &flow("Settle"));
    assert!(renamed.ends_with("`#[flow(name = \"Pay\", version = 2)]`"), "{renamed}");

    for unrelated in [reward.replace("coins:u64", "item:text"), daily.replace(" 1 ", " 2 ")] {
        assert_eq!(first_line(daily, &unrelated), "breaks Player: no longer handles `game::Daily` of version 1");
    }
}
