//! Starts and stops the node processes of tests and benches.
//!
//! The caller builds a [`Command`](std::process::Command), and [`Process`] runs it until the value is dropped. To wait
//! until a node is ready, look for a line with [`Lines::after`], or retry a request with [`once_started`].

mod lines;
mod ports;
mod process;

use std::error::Error;
use std::time::Duration;

#[cfg(unix)]
pub use rustix::process::Signal;
use tokio::time::{Instant, sleep};

pub use self::lines::Lines;
pub use self::ports::free_ports;
#[cfg(unix)]
pub use self::process::send_signal;
pub use self::process::{Process, exit_with_parent};

/// How long a process may take to print an expected line, or to answer its first request.
const TIMEOUT: Duration = Duration::from_secs(60);

type BoxError = Box<dyn Error + Send + Sync>;

/// Retries a request to a starting server until it succeeds.
///
/// # Errors
///
/// Returns the last error if the request still fails after a minute.
pub async fn once_started<T>(attempt: impl AsyncFn() -> Result<T, BoxError>) -> Result<T, BoxError> {
    let started = Instant::now();
    loop {
        match attempt().await {
            Err(_) if started.elapsed() < TIMEOUT => sleep(Duration::from_millis(50)).await,
            result => return result,
        }
    }
}
