//! Replaces the node program of a cluster under load: `casty-test-upgrade EARLIER LATER CLIENT LEVEL`. The first two arguments are node
//! programs of the harness. `CLIENT` is `tests/upgrade/client.rs`, built with the earlier release, and `LEVEL` the level of that release.

#[cfg(target_os = "linux")]
mod steps;

#[cfg(target_os = "linux")]
#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    steps::run().await
}

#[cfg(not(target_os = "linux"))]
fn main() -> Result<(), &'static str> {
    Err("this program needs Linux")
}
