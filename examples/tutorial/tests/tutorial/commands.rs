//! Replays the commands of the tutorial in one shell, against real nodes.
//!
//! A block `sh` must print nothing. In a block `console`, each line with `$` is a command, and the lines below it are its output, in which
//! `…` stands for any text.

use std::env;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use casty_launcher::Process;

use crate::client::in_time;
use crate::page::{Block, blocks, chapters, docs, package};
use crate::postgres::Postgres;
use crate::skips::lacks;

/// These commands report what happens in the background. A reader is slower than the replay, so the replay repeats them.
const REPORTS: [&str; 3] = ["casty status", "casty runs", "get "];

/// The line that follows the output of each command.
const END: &str = "-- the command has ended --";

#[tokio::test]
async fn the_commands_print_what_the_pages_say_in_bash() {
    replay_in("bash").await;
}

#[tokio::test]
async fn the_commands_print_what_the_pages_say_in_zsh() {
    if Command::new("zsh").arg("--version").output().is_err() {
        return lacks("zsh", ".ci/zsh");
    }
    replay_in("zsh").await;
}

async fn replay_in(program: &str) {
    let folder = tempfile::tempdir().unwrap();
    let mut shell = Shell::start(program, folder.path());
    shell.run(include_str!("cargo.sh")).await;
    shell.replay(&blocks(&docs().join("getting-started.md"))).await;
    for chapter in chapters() {
        if chapter.program.is_some() {
            shell.run(&format!("CHAPTER={}", chapter.name)).await;
        }
        let mut database = None;
        if chapter.blocks.iter().any(|block| block.text.contains("psql")) {
            let Some(server) = Postgres::start() else { continue };
            let server = database.insert(server);
            shell.run(&format!("export PGHOST={} PGUSER=casty", server.folder().display())).await;
        }
        shell.replay(&chapter.blocks).await;
    }
}

#[test]
fn an_output_fits_only_with_all_its_text_in_order() {
    assert!(fits("a  b\n…\nd … f", "a b\nc\nd e f\n"));
    assert!(fits("a\n…", "a"));
    assert!(!fits("", "error"));
    assert!(!fits("50", "500"));
    assert!(!fits("a … b", "b a"));
    assert!(!fits("a … b", "x a b"));
    assert!(!fits("a … b", "a b x"));
    assert!(!fits("a … c … b", "a b c"));
}

struct Shell {
    child: Process,
    /// Takes the place of 127.0.0.1, so that the ports of the pages are free.
    address: String,
}

impl Shell {
    fn start(program: &str, folder: &Path) -> Self {
        let built = Path::new(env!("CARGO_BIN_EXE_tutorial_01_actor")).parent().unwrap();
        let casty = built.join("casty-test-command");
        assert!(casty.exists(), "the command `casty` is not built; run `cargo test-slow`");

        let mut command = Command::new(program);
        command.env_clear().env("PATH", env::var("PATH").unwrap());
        command.env("BUILT", built).env("SOURCES", package()).current_dir(folder);
        // The nodes join the process group of the shell, so they are killed with it.
        let child = Process::start(command.process_group(0)).unwrap();
        let [_, high, middle, low] = child.id().to_be_bytes();
        Self { child, address: format!("127.{}.{middle}.{low}", high + 1) }
    }

    async fn replay(&mut self, blocks: &[Block]) {
        for block in blocks {
            if block.language == "sh" {
                self.expect(&block.place, &block.text, "").await;
            } else if block.language == "console" {
                let text = block.text.strip_prefix("$ ").expect("a block `console` begins with a command");
                for step in text.split("\n$ ") {
                    let (command, expected) = step.split_once('\n').unwrap_or((step, ""));
                    self.expect(&block.place, command, expected).await;
                }
            }
        }
    }

    async fn expect(&mut self, place: &str, command: &str, expected: &str) {
        let is_report = REPORTS.iter().any(|report| command.starts_with(report));
        let began = Instant::now();
        let mut attempts = tokio::time::interval(Duration::from_millis(100));
        println!("{place}: $ {command}");
        loop {
            attempts.tick().await;
            let output = self.run(command).await;
            if fits(expected, &output) {
                println!("{output}({:.1?})", began.elapsed());
                return;
            }
            let may_repeat = is_report && began.elapsed() < Duration::from_secs(30);
            assert!(may_repeat, "{place}: `{command}` prints\n{output}\ninstead of\n{expected}");
        }
    }

    /// Runs a command, and returns what it writes to stdout and stderr.
    async fn run(&mut self, command: &str) -> String {
        let command = command.replace("127.0.0.1", &self.address);
        let script = format!("{{\n{command}\n}} </dev/null 2>&1\necho\necho '{END}'\n");
        self.child.stdin.as_mut().unwrap().write_all(script.as_bytes()).unwrap();
        let mut output = String::new();
        loop {
            let line = in_time(self.child.stdout.next_line()).await.expect("the shell has ended");
            if line == END {
                return output.replace(&self.address, "127.0.0.1");
            }
            output.extend([&line, "\n"]);
        }
    }
}

/// Compares an output with that of a page. The widths of columns and the ends of lines do not count.
fn fits(expected: &str, output: &str) -> bool {
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    let output = words(output);
    let parts: Vec<_> = expected.split('…').map(words).collect();
    let [first, middle @ .., last] = parts.as_slice() else { return parts[0] == output };
    let Some(mut rest) = output.strip_prefix(first) else { return false };
    for part in middle {
        let Some((_, after)) = rest.split_once(part) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}
