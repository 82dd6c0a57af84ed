//! Replaces the node program of a cluster under load: `casty-test-upgrade EARLIER LATER CLIENT LEVEL`. The first two arguments are node
//! programs of the harness. `CLIENT` is `tests/upgrade/client.rs`, built with the earlier release, and `LEVEL` the level of that release.
//!
//! `casty-test-upgrade --split ROUND` shares a store that has split with `tests/upgrade/round.rs`, built with the earlier release.

#[cfg(target_os = "linux")]
mod separation;
#[cfg(target_os = "linux")]
mod split_store;
#[cfg(target_os = "linux")]
mod steps;

#[cfg(target_os = "linux")]
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    match &std::env::args_os().collect::<Vec<_>>()[1..] {
        [flag, earlier] if flag == "--split" => separation::run(earlier.as_ref()).await.map_err(|why| why as _),
        _ => steps::run().await,
    }
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this program needs Linux")
}
