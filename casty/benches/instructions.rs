//! Counts the processor instructions of one tell and of one ask, including the work of tokio's scheduler:
//! `cargo bench -p casty --bench instructions`. Unlike times, the counts are the same in every run, so they show small changes.
//! The bench needs `valgrind`, and is skipped without it.
//!
//! For each path, the program runs itself under callgrind twice, the second time with more operations. It divides the difference
//! of the instructions by the difference of the operations, which excludes the work of the start. The runtime has one thread.
#![expect(clippy::unwrap_used, clippy::panic, clippy::print_stdout, reason = "a bench may panic and print")]

mod adder;

use std::env;
use std::process::{Command, Stdio};

use casty::prelude::*;

use self::adder::{Add, Adder, Sum};

/// The measured paths. In a relay, the handler of one actor asks another actor. So there are two asks, and the second is checked
/// for deadlocks.
const PATHS: [&str; 4] = ["tell", "ask", "relay", "relay without cycle detection"];
/// The numbers of operations of the two runs.
const COUNTS: [u64; 2] = [10_000, 30_000];
/// How many messages are sent before the sender yields to the actor.
const BURST: u64 = 100;

struct Relay(ActorRef<Adder>);

#[actor]
impl Relay {
    #[handler]
    async fn sum(&mut self, sum: Sum) -> u64 {
        self.0.ask(sum).await.unwrap()
    }
}

fn main() {
    let args: Vec<String> = env::args().collect();
    if let [_, path, count] = &args[..]
        && let Ok(count) = count.parse()
    {
        work(path.clone(), count);
        return;
    }
    if Command::new("valgrind").arg("--version").stdout(Stdio::null()).status().is_err() {
        println!("skipped: valgrind is not installed");
        return;
    }
    for path in PATHS {
        let [few, many] = COUNTS.map(|count| instructions(path, count));
        println!("{path}: {} instructions", (many - few).div_ceil(COUNTS[1] - COUNTS[0]));
    }
}

fn work(path: String, count: u64) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let system = ActorSystem::builder("bench").detect_ask_cycles(path != "relay without cycle detection").build();
    let work = async move {
        let adder = system.spawn(Adder(0)).await.unwrap();
        let relay = system.spawn(Relay(adder.clone())).await.unwrap();
        match &*path {
            "tell" => {
                for _ in 0..count / BURST {
                    for _ in 0..BURST {
                        adder.send(Add(1)).await.unwrap();
                    }
                    tokio::task::yield_now().await;
                }
            }
            "ask" => {
                for _ in 0..count {
                    adder.ask(Sum).await.unwrap();
                }
            }
            _ => {
                for _ in 0..count {
                    relay.ask(Sum).await.unwrap();
                }
            }
        }
    };
    // The work runs in a task, because a runtime polls for events each time its main future waits.
    runtime.block_on(async { tokio::spawn(work).await.unwrap() });
}

/// Runs this program with `count` operations, and returns the number of instructions.
fn instructions(path: &str, count: u64) -> u64 {
    let run = Command::new("valgrind")
        .args(["--tool=callgrind", "--callgrind-out-file=/dev/null"])
        .arg(env::current_exe().unwrap())
        .args([path, &count.to_string()])
        .output()
        .unwrap();
    let report = String::from_utf8_lossy(&run.stderr);
    let total = report.lines().find_map(|line| line.split_once("Collected :")?.1.trim().parse().ok());
    total.unwrap_or_else(|| panic!("the report of valgrind has no number of instructions: {report}"))
}
