//! Every command of the pages can be pasted into an interactive bash or zsh.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use casty_tests::skips::lacks;

use super::markdown::{Part, parts};
use super::pages::browsed;

#[test]
fn commands_mean_the_same_when_they_are_pasted() {
    let mut traps = Vec::new();
    for (page, script) in scripts() {
        traps.extend(trap_in(&script).map(|trap| format!("{}: {trap:?} in\n{script}", page.display())));
    }
    assert!(traps.is_empty(), "{}", traps.join("\n"));
}

#[test]
fn bash_and_zsh_parse_every_command() {
    for shell in ["bash", "zsh"] {
        for (page, script) in scripts() {
            let Ok(parsed) = Command::new(shell).env("LC_ALL", "C").args(["-n", "-c", &script]).output() else {
                return lacks(shell, ".ci/zsh");
            };
            let complaint = String::from_utf8_lossy(&parsed.stderr);
            assert!(complaint.is_empty(), "{}: {complaint}\n{script}", page.display());
        }
    }
}

#[test]
fn only_what_the_shell_interprets_is_a_trap() {
    for (script, trap) in [
        ("cargo run   # the demo", Some(Trap::Comment)),
        ("# First\nls", Some(Trap::Comment)),
        ("curl host/list?limit=2", Some(Trap::Pattern)),
        ("jq .items[0]", Some(Trap::Pattern)),
        ("echo \"it's done!now\"", Some(Trap::History)),
        ("casty recover --at <time> archive", Some(Trap::Placeholder)),
        ("cat <<'END'\n# it's text\nEND\nls # no text", Some(Trap::Comment)),
        ("cat <<'END'\n# text\nEND", None),
        ("[ -e a#b ] && curl 'a?b # !c' \"${TIME:?}\" <in >out", None),
    ] {
        assert_eq!(trap_in(script), trap, "{script}");
    }
}

#[derive(Debug, PartialEq)]
enum Trap {
    /// An interactive zsh passes a comment on as arguments.
    Comment,
    /// zsh refuses an unquoted pattern that matches no file.
    Pattern,
    /// Both shells replace `!` by an earlier command, even between double quotes.
    History,
    /// `<name>` is two redirections, of which the second overwrites a file.
    Placeholder,
}

fn trap_in(script: &str) -> Option<Trap> {
    let script = without_here_documents(script);
    let mut open_quote = None;
    let mut characters = script.char_indices();
    while let Some((at, character)) = characters.next() {
        let after = &script[at + character.len_utf8()..];
        let starts_word = at == 0 || script[..at].ends_with(char::is_whitespace);
        let ends_word = after.starts_with(char::is_whitespace);
        match (open_quote, character) {
            (Some(quote), _) if quote == character => open_quote = None,
            (Some('\''), _) => {}
            (_, '\\') => _ = characters.next(),
            (_, '!') if !ends_word => return Some(Trap::History),
            (None, '\'' | '"') => open_quote = Some(character),
            (None, '#') if starts_word => return Some(Trap::Comment),
            (None, '?' | '[') if !(starts_word && ends_word) => return Some(Trap::Pattern),
            (None, '<') if after.split_whitespace().next()?.contains('>') => return Some(Trap::Placeholder),
            _ => {}
        }
    }
    None
}

fn without_here_documents(script: &str) -> String {
    let mut commands = String::new();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        commands.extend([line, "\n"]);
        if let Some((_, end)) = line.split_once("<<'") {
            lines.find(|line| *line == end.trim_end_matches('\''));
        }
    }
    commands
}

/// Returns each block of commands with its page. In a transcript, the commands follow a `$`.
fn scripts() -> Vec<(PathBuf, String)> {
    let mut scripts = Vec::new();
    for page in browsed() {
        for part in parts(&fs::read_to_string(&page).unwrap()) {
            let Part::Code { info, code } = part else { continue };
            // A browser removes the indentation of a block in a list.
            let indent = &code[..code.len() - code.trim_start().len()];
            let lines = code.lines().map(|line| line.strip_prefix(indent).unwrap_or(line));

            let commands: Vec<_> = match info.as_str() {
                "sh" | "bash" | "shell" | "zsh" => lines.collect(),
                _ => lines.filter_map(|line| line.strip_prefix("$ ")).collect(),
            };
            if !commands.is_empty() {
                scripts.push((page.clone(), commands.join("\n")));
            }
        }
    }
    assert!(!scripts.is_empty());
    scripts
}
