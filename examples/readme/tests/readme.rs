//! The programs of the README print what it says, also after a restart or a kill.

use std::path::Path;
use std::time::{Duration, Instant};

use casty_launcher::Process;
use tempfile::tempdir;
use tokio::process::Command;
use tokio::time::timeout;

const README: &str = include_str!("../../../README.md");
const ACCOUNT: &str = env!("CARGO_BIN_EXE_readme_account");
const TRANSFER: &str = env!("CARGO_BIN_EXE_readme_transfer");

/// Returns the output of each `cargo run` that the README shows below this program.
fn shown_outputs(source: &str) -> Vec<String> {
    let (_, below) = README.split_once(&format!("```rust\n{source}```")).expect("the README has this program");
    let (_, below) = below.split_once("```console\n").unwrap();
    let (console, _) = below.split_once("```").unwrap();
    console.split("$ cargo run -q\n").skip(1).map(|output| output.trim_end().to_owned()).collect()
}

async fn output_of(program: &str, folder: &Path) -> String {
    let running = Command::new(program).current_dir(folder).kill_on_drop(true).output();
    let output = timeout(Duration::from_secs(60), running).await.expect("the program ends").unwrap();
    assert!(output.status.success(), "{output:?}");

    // A kill or a busy machine can cause warnings.
    let printed = String::from_utf8(output.stdout).unwrap();
    printed.lines().filter(|line| !line.contains(" WARN")).collect::<Vec<_>>().join("\n")
}

#[tokio::test]
async fn the_balance_survives_a_restart() {
    let folder = tempdir().unwrap();
    let outputs = [output_of(ACCOUNT, folder.path()).await, output_of(ACCOUNT, folder.path()).await];
    assert_eq!(shown_outputs(include_str!("../account.rs")), outputs);
}

#[test]
fn the_flow_is_an_excerpt_of_its_program() {
    let words = |code: &str| code.split_whitespace().collect::<Vec<_>>().join(" ");
    let (_, below) = README.split_once("```rust\n#[flow").expect("the README has a flow");
    let (flow, _) = below.split_once("```").unwrap();
    assert!(words(include_str!("../transfer.rs")).contains(&words(flow)));
}

#[tokio::test]
async fn each_transfer_happens_once_wherever_the_program_is_killed() {
    const KILLS: u32 = 12;
    let expected = "lunch: Ok(())\nbooks: Ok(())\nyacht: Err(\"too little money\")\nann has 20 cents\nbob has 80 cents";
    let folder = tempdir().unwrap();

    let began = Instant::now();
    assert_eq!(output_of(TRANSFER, folder.path()).await, expected);
    let whole_run = began.elapsed();
    assert_eq!(output_of(TRANSFER, folder.path()).await, expected, "after a restart");

    for kill in 1..=KILLS {
        let folder = tempdir().unwrap();
        let mut program = Process::start(std::process::Command::new(TRANSFER).current_dir(&folder)).unwrap();
        // The drop kills the program, unless it has already finished.
        let _ = timeout(whole_run * kill / KILLS, program.wait()).await;
        drop(program);
        assert_eq!(output_of(TRANSFER, folder.path()).await, expected, "after kill {kill}");
    }
}
