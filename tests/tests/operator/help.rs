//! The help pages. The command's own unit tests parse the examples, because running them would change things.

use super::Folder;
use super::mock::Ran;

fn page(command: &str) -> String {
    let ran = Ran::from(Folder::new().casty().arg("help").args(command.split_whitespace()).output().unwrap());
    assert_eq!(ran.code, 0, "{ran:?}");
    ran.out
}

#[test]
fn the_overview_has_headings_and_fits_a_terminal() {
    let page = page("");
    assert!(page.contains("\nMonitoring:\n  status") && page.contains("\nExamples:\n"), "{page}");
    assert!(page.lines().all(|line| line.len() <= 100), "{page}");
}

#[test]
fn a_usage_line_has_the_type_before_the_id() {
    for command in ["entity", "export", "put-back", "delete", "erase", "audit", "runs show", "archive written"] {
        let page = page(command);
        let usage = page.lines().find(|line| line.starts_with("Usage:")).unwrap();
        assert!(usage.find("TYPE").unwrap() < usage.find("ID").unwrap(), "{usage}");
    }
}

#[test]
fn a_page_offers_only_what_its_command_accepts() {
    for (text, offers, omits) in [
        ("--flow", "runs cancel", "runs show"),
        ("--state", "runs cancel", "runs skip"),
        ("succeeded", "runs", "runs cancel"),
        ("--wait", "archive point", "archive retire"),
        ("a duration before now", "archive written", "archive drop"),
        ("`latest`", "export", "audit"),
        ("[default: 15s]", "mirror views", "mirror copy"),
    ] {
        assert!(page(offers).contains(text), "{offers}: {text}");
        assert!(!page(omits).contains(text), "{omits}: {text}");
    }
}

#[test]
fn zsh_completes_a_subcommand_directly_after_its_parent() {
    let script = Ran::from(Folder::new().casty().args(["completions", "zsh"]).output().unwrap()).out;
    assert!(script.contains("casty-runs-command-$line[1]"));
}
