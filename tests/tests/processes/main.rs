//! Tests the harness for real processes: its faults have an effect, everything else keeps working, and nothing is left
//! over. `chaos` and `bad_networks` test casty with this harness, and `memory_limit` in a process with little memory.

#![cfg(test)]
#![cfg(target_os = "linux")]

mod bad_networks;
mod chaos;
mod cleanup;
mod faults;
mod launcher;
mod memory_limit;
mod network;
mod replacing;
mod versions;

use std::sync::LazyLock;

use casty_tests::processes::{Setup, unavailable};
use casty_tests::skips::skipped;
use tokio::sync::{Mutex, MutexGuard};

/// Clusters share the machine's cores, so only one test runs at a time.
static ALONE: Mutex<()> = Mutex::const_new(());

async fn alone() -> MutexGuard<'static, ()> {
    ALONE.lock().await
}

/// Returns whether network namespaces are available. If not, prints why the test is skipped.
fn namespaces(test: &str) -> bool {
    static WHY_NOT: LazyLock<Option<String>> = LazyLock::new(unavailable);
    if let Some(why) = &*WHY_NOT {
        skipped(test, why);
    }
    WHY_NOT.is_none()
}

fn setup(founders: usize) -> Setup {
    Setup::new(env!("CARGO_BIN_EXE_casty-test-node"), founders)
}
