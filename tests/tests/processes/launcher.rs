//! Tests the launcher that all tests and benches use for their processes.

use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};

use casty_launcher::{Process, Signal, free_ports};
use casty_tests::cluster::DEADLINE;
use tokio::time::timeout;

fn shell(script: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", script]);
    command
}

#[test]
fn a_dropped_process_is_gone() {
    let process = Process::start(&mut Command::new("cat")).unwrap();
    let id = process.id();
    drop(process);
    assert!(!Path::new(&format!("/proc/{id}")).exists());
}

#[tokio::test]
async fn dropping_a_group_leader_kills_its_children() {
    let mut process = Process::start(shell("(echo started; cat) | cat").process_group(0)).unwrap();
    // The children keep the output open for as long as the input is open.
    let _stdin = process.stdin.take();
    let mut stdout = process.stdout.clone();
    assert_eq!(timeout(DEADLINE, stdout.next_line()).await.unwrap().unwrap(), "started");

    drop(process);
    assert_eq!(timeout(DEADLINE, stdout.next_line()).await, Ok(None));
}

#[tokio::test]
async fn a_drop_sends_the_chosen_signal() {
    let mut command = shell("trap 'echo stopped; exit' TERM; echo started; while kill -0 $PPID; do :; done");
    let process = Process::start(&mut command).unwrap().drop_signal(Signal::TERM);
    let stdout = process.stdout.clone();
    stdout.after("started").await;

    drop(process);
    stdout.after("stopped").await;
}

#[tokio::test]
async fn unread_output_does_not_block_a_process_and_outlives_it() {
    let mut command = shell(r"seq 30000; printf '\377\nerror: full' >&2; exit 3");
    let mut process = Process::start(command.stderr(Stdio::piped())).unwrap();
    assert_eq!(timeout(DEADLINE, process.wait()).await.unwrap().unwrap().code(), Some(3));

    assert_eq!(process.stdout.next_line().await.unwrap(), "1");
    assert_eq!(process.stdout.next_line().await.unwrap(), "2");
    assert_eq!(process.log.after("error: ").await, "full");
}

#[tokio::test]
#[should_panic(expected = "the output ended without \"ready\":\nfailed")]
async fn waiting_for_a_line_fails_when_the_process_exits() {
    Process::start(&mut shell("echo failed")).unwrap().stdout.after("ready").await;
}

#[test]
fn free_ports_are_neither_repeated_nor_in_use() {
    let host = Ipv4Addr::LOCALHOST;
    let [first] = free_ports(host).unwrap();
    // If this fails, another program has the port, which serves just as well.
    let _listener = TcpListener::bind((host, first + 1));

    let [second] = free_ports(host).unwrap();
    assert!(second != first && second != first + 1, "{first}, {second}");
}
