//! Lays out the help pages: the overview of all commands, and each command's examples and notes.

use clap::builder::Styles;
use clap::{Arg, Command};

/// The overview's headings with their commands. clap itself can only print a single list.
const GROUPS: &[(&str, &[&str])] = &[
    ("Monitoring", &["status", "calls", "top", "chart", "events", "audit"]),
    ("Entities", &["entities", "entity", "export", "import", "put-back"]),
    ("Flows and background work", &["flows", "runs", "stuck", "pause", "resume"]),
    ("Nodes and deploys", &["can-stop", "canary", "contract", "leave", "remove"]),
    ("Backups and mirrors", &["backup", "archive", "recover", "inspect", "mirror"]),
    ("Deleting data", &["delete", "erase", "compact", "remove-machine"]),
    ("Setup and development", &["config", "certs", "sim", "completions"]),
];

/// Pairs of a comment and a command line. A page shows those that start with its command.
const EXAMPLES: &str = include_str!("examples.txt");

/// The overview shows the first example of these commands.
const FIRST_STEPS: [&str; 3] = ["status", "entity", "runs"];

const CONNECTING: &str = "\
To reach a cluster, set CASTY_URL to a node's admin address and CASTY_TOKEN_FILE to a token file.
Run `casty help COMMAND` for a command's options and more examples.";

/// Explains the value names that a page uses.
const VALUES: [(&str, &str); 3] = [
    ("TIME", "a duration before now (10m, 2h, 7d), or a time with its zone (14:04Z, 2026-12-30T15:04+01:00)"),
    ("POINT", "the id of a restore point (4711-9f3c2a7be01d44c8), or `latest`"),
    ("DURATION", "a number with a unit (30s, 5m, 1h30m)"),
];

const EXIT_CODES: &str =
    "Exit codes: 0 ok, 1 degraded or rejected, 2 wrong usage, 3 unavailable, 4 unknown or no answer";

/// Completes the help pages of `casty` and all its commands.
pub(crate) fn complete(casty: Command) -> Command {
    let template = format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{}{}{{options}}{{after-help}}",
        overview(&casty),
        heading("Options")
    );
    let first_steps = FIRST_STEPS.into_iter().filter_map(|name| examples_of(name).next());
    casty
        .help_template(template)
        .after_help(format!("{}{CONNECTING}", examples_section(first_steps)))
        .mut_subcommands(|command| complete_page(command, "", &[]))
}

fn overview(casty: &Command) -> String {
    let style = *Styles::default().get_literal();
    let width = casty.get_subcommands().map(|command| names(command).len()).max().unwrap_or(0);
    let mut text = String::new();
    for (title, commands) in GROUPS {
        text += &heading(title);
        for command in commands.iter().filter_map(|name| casty.find_subcommand(name)) {
            let about = command.get_about().unwrap_or_default();
            text += &format!("  {style}{:width$}{style:#}  {about}\n", names(command));
        }
        text.push('\n');
    }
    text
}

fn names(command: &Command) -> String {
    command.get_name_and_visible_aliases().join(", ")
}

fn heading(title: &str) -> String {
    let style = *Styles::default().get_header();
    format!("{style}{title}:{style:#}\n")
}

fn complete_page(command: Command, parent: &str, inherited: &[Arg]) -> Command {
    let path = format!("{parent}{}", command.get_name());
    // clap would copy the parent's global options later, when they can no longer be adapted.
    let command = command.next_help_heading(None).args(inherited).mut_args(|option| adapt(option, &path));
    let global: Vec<_> = command.get_arguments().filter(|option| option.is_global_set()).cloned().collect();

    let mut text = examples_section(examples_of(&path));
    let visible = command.get_arguments().filter(|option| !option.is_hide_set());
    let values: Vec<_> = visible.filter_map(Arg::get_value_names).flatten().flat_map(|name| name.split('|')).collect();
    for (name, meaning) in VALUES {
        if values.contains(&name) {
            text += &format!("{name} is {meaning}.\n");
        }
    }
    // Only the commands for a running cluster share these codes.
    if global.iter().any(|option| option.get_long() == Some("url")) {
        text += EXIT_CODES;
    }

    command.after_help(text).mut_subcommands(|child| complete_page(child, &format!("{path} "), &global))
}

/// Adapts the description of a shared option to what it does in one command.
fn adapt(option: Arg, path: &str) -> Arg {
    match (path, option.get_long().unwrap_or_default()) {
        ("runs show" | "runs skip", "type" | "id" | "flow" | "step" | "state" | "since" | "before" | "run")
        | ("archive retire", "wait") => option.hide(true),
        ("runs cancel", "state") => option
            .hide_possible_values(true)
            .help("Select only the runs in this state: queued, open, or running for both"),
        ("mirror refused" | "mirror copy" | "mirror retire", "timeout") => {
            option.help("How long one request may take [default: 2m]")
        }
        ("export", "json") => option.help("With `--out`, print the summary as JSON"),
        _ => option,
    }
}

/// Returns the comment and the command line of each example of a command.
fn examples_of(path: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    let start = format!("casty {path} ");
    EXAMPLES.lines().zip(EXAMPLES.lines().skip(1)).filter(move |(_, line)| format!("{line} ").starts_with(&start))
}

fn examples_section<'a>(examples: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = heading("Examples");
    for (comment, line) in examples {
        text += &format!("  {comment}\n  {line}\n\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_example_parses() {
        crate::command().debug_assert();
        for line in EXAMPLES.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if let Err(error) = crate::command().try_get_matches_from(line.split(' ')) {
                panic!("{line}\n{error}");
            }
        }
    }

    #[test]
    fn every_command_is_under_one_heading() {
        let casty = crate::command();
        let mut commands: Vec<_> = casty.get_subcommands().map(Command::get_name).collect();
        let mut grouped: Vec<_> = GROUPS.iter().flat_map(|(_, names)| names.iter().copied()).collect();
        commands.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, commands);
    }

    #[test]
    fn every_page_shows_an_example_of_its_command() {
        let mut pages = vec![("casty".to_owned(), crate::command())];
        while let Some((path, command)) = pages.pop() {
            let page =
                crate::command().try_get_matches_from(path.split(' ').chain(["--help"])).unwrap_err().to_string();
            let (_, examples) = page.split_once("\nExamples:\n").unwrap();
            assert!(examples.contains(&format!("\n  {path}")), "{page}");
            pages.extend(command.get_subcommands().map(|child| (format!("{path} {child}"), child.clone())));
        }
    }
}
