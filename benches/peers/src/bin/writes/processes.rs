//! Starts and ends the servers.

use std::net::{Ipv4Addr, TcpListener};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::Failure;

/// How long a server may take until it answers.
const START_TIMEOUT: Duration = Duration::from_secs(30);

/// A process that ends when this value is dropped.
pub struct Server(Child, Signal);

impl Server {
    /// Starts a process that ends at this signal.
    pub fn start(command: &mut Command, signal: Signal) -> Result<Self, Failure> {
        let started = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        Ok(Self(started.map_err(|error| format!("cannot start {}: {error}", command.get_program().display()))?, signal))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if kill_process(Pid::from_child(&self.0), self.1).is_ok() {
            drop(self.0.wait());
        }
    }
}

/// Returns different ports of 127.0.0.1 that are free now.
pub fn free_ports(count: usize) -> Result<Vec<u16>, Failure> {
    let listeners: Vec<_> = (0..count).map(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).collect();
    listeners.into_iter().map(|listener| Ok(listener?.local_addr()?.port())).collect()
}

/// Repeats an attempt while servers start.
pub async fn once_started<T>(attempt: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    let started = Instant::now();
    loop {
        match attempt().await {
            Err(_) if started.elapsed() < START_TIMEOUT => tokio::time::sleep(Duration::from_millis(50)).await,
            result => return result,
        }
    }
}
