//! Starts one node process, reads its output and kills it.

use std::collections::VecDeque;
use std::process::Stdio;
use std::sync::{Arc, Mutex, PoisonError};

use casty::NodeId;
use tokio::io::{AsyncBufRead, AsyncBufReadExt, BufReader, Lines};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};
use tokio::time::{Instant, timeout_at};

use super::super::error::{FlightsError, Log};
use super::super::report;
use super::{LISTENING, READY, START_LIMIT, Size};

/// One node process.
pub(super) struct Process {
    /// The node's name.
    pub(super) node: NodeId,
    /// The address on which the node listens. Empty until the node has reported it.
    pub(super) address: String,
    child: Child,
    stdout: Lines<BufReader<ChildStdout>>,
    log: Arc<Mutex<VecDeque<String>>>,
    /// Kept open. The child stops when this pipe closes, which happens when the parent exits.
    _stdin: Option<ChildStdin>,
}

impl Process {
    /// Starts a node that joins `seeds`, for a cluster of this size.
    pub(super) fn spawn(node: NodeId, size: Size, seeds: &[String]) -> Result<Self, FlightsError> {
        let failed = |source| FlightsError::Spawn { node: node.clone(), source };
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.arg("node").args(["--id", node.as_str()]);
        command.arg("--nodes").arg(size.nodes.to_string()).arg("--replicas").arg(size.replicas.to_string());
        for seed in seeds {
            command.args(["--seed", seed]);
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut child = command.spawn().map_err(failed)?;
        let missing = || failed(std::io::Error::other("its standard output is not a pipe"));
        let stdout = BufReader::new(child.stdout.take().ok_or_else(missing)?).lines();
        let log = Arc::default();
        if let Some(stderr) = child.stderr.take() {
            tokio::spawn(collect_log(stderr, node.clone(), Arc::clone(&log)));
        }
        Ok(Self { _stdin: child.stdin.take(), node, address: String::new(), child, stdout, log })
    }

    /// Waits until the node listens.
    pub(super) async fn listening(&mut self, deadline: Instant) -> Result<(), FlightsError> {
        self.address = self.wait_for_line(LISTENING, "listening", deadline).await?;
        Ok(())
    }

    /// Waits until the node has joined the cluster and is ready.
    pub(super) async fn ready(&mut self, deadline: Instant) -> Result<(), FlightsError> {
        self.wait_for_line(READY, "ready", deadline).await.map(drop)
    }

    /// Sends SIGKILL to the process.
    pub(super) fn kill(&mut self) -> std::io::Result<()> {
        self.child.start_kill()
    }

    /// Returns an error if the process has exited although nothing killed it.
    pub(super) fn check_running(&mut self) -> Result<(), FlightsError> {
        match self.child.try_wait() {
            Ok(None) => Ok(()),
            exited => {
                let (status, log) = (exited.ok().flatten(), self.stderr_tail());
                Err(FlightsError::Ended { node: self.node.clone(), awaited: "killed", status, log })
            }
        }
    }

    /// Kills the process and waits until it has exited.
    pub(super) async fn stop(&mut self) {
        // An error means that the process has already exited, which is the goal.
        let _ = self.child.kill().await;
    }

    /// Waits for a line that begins with `keyword`, and returns the rest of that line.
    async fn wait_for_line(
        &mut self,
        keyword: &'static str,
        awaited: &'static str,
        deadline: Instant,
    ) -> Result<String, FlightsError> {
        match timeout_at(deadline, find_line(&mut self.stdout, keyword)).await {
            Ok(Some(rest)) => Ok(rest),
            Ok(None) => {
                let status = timeout_at(deadline, self.child.wait()).await.ok().and_then(Result::ok);
                Err(FlightsError::Ended { node: self.node.clone(), awaited, status, log: self.stderr_tail() })
            }
            Err(_) => {
                let (node, log) = (self.node.clone(), self.stderr_tail());
                Err(FlightsError::StartTimeout { node, awaited, limit: START_LIMIT, log })
            }
        }
    }

    /// Returns the last lines that the process wrote to stderr.
    pub(super) fn stderr_tail(&self) -> Log {
        Log(self.log.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect())
    }
}

/// Returns the rest of the first line that begins with `keyword`, or `None` if the output closed before such a line.
async fn find_line(lines: &mut Lines<impl AsyncBufRead + Unpin>, keyword: &str) -> Option<String> {
    while let Ok(Some(line)) = lines.next_line().await {
        if let Some(rest) = line.strip_prefix(keyword) {
            return Some(rest.trim().to_owned());
        }
    }
    None
}

/// Stores the last lines that a child writes to stderr. If `RUST_LOG` is set, also prints them.
async fn collect_log(stderr: ChildStderr, node: NodeId, log: Arc<Mutex<VecDeque<String>>>) {
    let print = std::env::var_os("RUST_LOG").is_some();
    let mut lines = BufReader::new(stderr).lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if print {
            report::say(&format!("{node}: {line}"));
        }
        let mut log = log.lock().unwrap_or_else(PoisonError::into_inner);
        if log.len() == LOG_LINES_MAX {
            log.pop_front();
        }
        log.push_back(line);
    }
}

/// The number of stderr lines that are stored for the error report.
const LOG_LINES_MAX: usize = 40;
