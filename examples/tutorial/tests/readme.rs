//! The programs of the README print what it says, also after a restart or a kill.

#[allow(dead_code, reason = "the tests of the tutorial use the rest")]
#[path = "tutorial/page.rs"]
mod page;

use std::path::Path;
use std::time::{Duration, Instant};

use casty_launcher::Process;
use tempfile::tempdir;
use tokio::process::Command;
use tokio::time::timeout;

use crate::page::{blocks, docs};

const ACCOUNT: &str = env!("CARGO_BIN_EXE_readme_account");
const TRANSFER: &str = env!("CARGO_BIN_EXE_readme_transfer");

/// Returns the output of each `cargo run` that the README shows below this program.
fn shown_outputs(source: &str) -> Vec<String> {
    let blocks = blocks(&docs().join("../README.md"));
    let at = blocks.iter().position(|block| block.text == source.trim_end()).expect("the README has this program");
    blocks[at + 1].text.split("$ cargo run -q\n").skip(1).map(|output| output.trim_end().to_owned()).collect()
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
    assert_eq!(shown_outputs(include_str!("../readme/account.rs")), outputs);
}

#[tokio::test]
async fn each_transfer_happens_once_wherever_the_program_is_killed() {
    const KILLS: u32 = 12;
    let shown = shown_outputs(include_str!("../readme/transfer.rs"));
    let folder = tempdir().unwrap();

    let began = Instant::now();
    assert_eq!(shown, [output_of(TRANSFER, folder.path()).await]);
    let whole_run = began.elapsed();
    assert_eq!(shown, [output_of(TRANSFER, folder.path()).await], "after a restart");

    for kill in 1..=KILLS {
        let folder = tempdir().unwrap();
        let mut program = Process::start(std::process::Command::new(TRANSFER).current_dir(&folder)).unwrap();
        // The drop kills the program, unless it has already finished.
        let _ = timeout(whole_run * kill / KILLS, program.wait()).await;
        drop(program);
        assert_eq!(shown, [output_of(TRANSFER, folder.path()).await], "after kill {kill}");
    }
}
