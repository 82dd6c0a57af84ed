//! Sends orders and faults to the process of one node, and reports its failures with its log.

use std::collections::HashMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io};

use casty_launcher::{Lines, Signal};
use tokio::io::AsyncWriteExt;
use tokio::process::ChildStdin;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use super::node::{Answer, Numbered, Order, Said};
use super::{HarnessError, Log};

/// The process of one incarnation of a node. It is killed when this value is dropped.
#[derive(Debug)]
pub struct Process {
    name: String,
    child: casty_launcher::Process,
    /// The standard input of the process. When it is closed, the node stops.
    orders: tokio::sync::Mutex<Option<ChildStdin>>,
    received: Arc<Received>,
    ready: watch::Receiver<bool>,
    log: PathBuf,
}

/// The state of the task that reads the output of the process.
#[derive(Debug, Default)]
struct Received {
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    last: u64,
    /// The receivers of answers, by the numbers of their orders. `None` once the process has closed its output.
    by_number: Option<HashMap<u64, oneshot::Sender<Answer>>>,
}

/// The number of log lines that an error shows.
const LOG_LINES: usize = 60;

/// The maximum time that a killed process takes to end.
const KILLED_LIMIT: Duration = Duration::from_secs(5);

impl Process {
    /// Starts a node program that logs to the file `log`.
    pub(super) fn start(name: String, mut command: Command, log: PathBuf) -> Result<Self, HarnessError> {
        let failed = |source| HarnessError::Process { node: name.clone(), action: "start", source };
        let stderr = File::create(&log).map_err(failed)?;
        let mut child = casty_launcher::Process::start(command.stderr(stderr)).map_err(failed)?;
        // A paused node reads no orders, so writing one must not block the thread.
        let stdin = child.stdin.take().map(ChildStdin::from_std).transpose().map_err(failed)?;

        let received = Arc::new(Received::default());
        received.lock().by_number = Some(HashMap::new());
        let (say_ready, ready) = watch::channel(false);
        tokio::spawn(listen(child.stdout.clone(), received.clone(), say_ready));
        let orders = tokio::sync::Mutex::new(stdin);
        Ok(Self { name, child, orders, received, ready, log })
    }

    /// Returns the name of the node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits until the node is ready.
    pub async fn ready(&self, limit: Duration) -> Result<(), HarnessError> {
        let mut ready = self.ready.clone();
        let waited = timeout(limit, ready.wait_for(|ready| *ready)).await;
        self.judge(waited, "become ready", limit).map(drop)
    }

    /// Returns whether the node is ready, and its process still runs.
    pub fn is_ready(&self) -> bool {
        *self.ready.borrow() && self.received.lock().by_number.is_some()
    }

    /// Returns an error if the process has ended.
    pub fn check_running(&self) -> Result<(), HarnessError> {
        let is_running = self.received.lock().by_number.is_some();
        is_running.then_some(()).ok_or_else(|| self.ended("kept running"))
    }

    /// Sends an order to the node, and waits for its answer.
    pub async fn tell(&self, order: Order, limit: Duration) -> Result<Answer, HarnessError> {
        let awaited = "carried out an order";
        let Some((number, answer)) = self.received.expect_answer() else { return Err(self.ended(awaited)) };
        let answer = timeout(limit, async {
            self.write(&Numbered { number, what: order }).await.ok()?;
            answer.await.ok()
        });
        let answer = answer.await.map(|answer| answer.ok_or(()));
        self.received.forget(number);
        match self.judge(answer, awaited, limit)? {
            Answer::Failed { why } => Err(HarnessError::Refused { node: self.name.clone(), why }),
            answer => Ok(answer),
        }
    }

    /// Pauses the process (SIGSTOP) until [`resume`](Self::resume) is called.
    pub fn pause(&self) -> Result<(), HarnessError> {
        self.signal(Signal::STOP, "pause")
    }

    /// Resumes a paused process (SIGCONT).
    pub fn resume(&self) -> Result<(), HarnessError> {
        self.signal(Signal::CONT, "resume")
    }

    /// Kills the process with a signal that it can neither catch nor delay (SIGKILL), and waits until it has ended.
    pub async fn kill(mut self) -> Result<(), HarnessError> {
        self.signal(Signal::KILL, "kill")?;
        self.gone(KILLED_LIMIT).await.map(drop)
    }

    /// Shuts the node down gracefully, and waits until its process has ended.
    pub async fn stop(mut self, limit: Duration) -> Result<(), HarnessError> {
        self.tell(Order::Stop, limit).await?;
        match self.gone(limit).await? {
            status if status.success() => Ok(()),
            _ => Err(self.ended("shut down without an error")),
        }
    }

    /// Makes the node leave the cluster within `limit`, then stops it, and waits until its process has ended.
    pub async fn leave(self, limit: Duration) -> Result<(), HarnessError> {
        self.tell(Order::Leave, limit).await?;
        self.stop(super::slots::LIMIT).await
    }

    /// Closes the standard input of the process, as the system does when the harness ends, and waits until the process has ended.
    pub async fn abandon(mut self, limit: Duration) -> Result<(), HarnessError> {
        self.orders.lock().await.take();
        self.gone(limit).await.map(drop)
    }

    /// Returns the last lines of the node's log.
    pub fn log(&self) -> Log {
        end_of(&self.log)
    }

    async fn gone(&mut self, limit: Duration) -> Result<ExitStatus, HarnessError> {
        let ended = timeout(limit, self.child.wait()).await;
        let late = |_| HarnessError::Late { node: self.name.clone(), awaited: "ended", limit, log: end_of(&self.log) };
        let failed = |source| HarnessError::Process { node: self.name.clone(), action: "wait for", source };
        ended.map_err(late)?.map_err(failed)
    }

    async fn write(&self, order: &Numbered<Order>) -> io::Result<()> {
        let mut line = serde_json::to_vec(order)?;
        line.push(b'\n');
        match self.orders.lock().await.as_mut() {
            Some(orders) => orders.write_all(&line).await,
            None => Err(io::ErrorKind::BrokenPipe.into()),
        }
    }

    fn signal(&self, signal: Signal, action: &'static str) -> Result<(), HarnessError> {
        self.child.signal(signal).map_err(|source| HarnessError::Process { node: self.name.clone(), action, source })
    }

    /// Converts the result of waiting: returns the value, or an error if the process has ended or the time limit was exceeded.
    fn judge<T, E, L>(
        &self,
        waited: Result<Result<T, E>, L>,
        awaited: &'static str,
        limit: Duration,
    ) -> Result<T, HarnessError> {
        match waited {
            Ok(Ok(value)) => Ok(value),
            Ok(Err(_)) => Err(self.ended(awaited)),
            Err(_) => Err(HarnessError::Late { node: self.name.clone(), awaited, limit, log: self.log() }),
        }
    }

    fn ended(&self, awaited: &'static str) -> HarnessError {
        HarnessError::Ended { node: self.name.clone(), awaited, log: self.log() }
    }
}

impl Received {
    /// Returns a number for the next order, and the receiver of its answer. Returns `None` if the process has closed its output.
    fn expect_answer(&self) -> Option<(u64, oneshot::Receiver<Answer>)> {
        let (sender, answer) = oneshot::channel();
        let mut waiting = self.lock();
        let number = waiting.last + 1;
        waiting.by_number.as_mut()?.insert(number, sender);
        waiting.last = number;
        Some((number, answer))
    }

    fn forget(&self, number: u64) {
        if let Some(by_number) = &mut self.lock().by_number {
            by_number.remove(&number);
        }
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the output of a process until it ends.
async fn listen(mut stdout: Lines, received: Arc<Received>, ready: watch::Sender<bool>) {
    while let Some(line) = stdout.next_line().await {
        match serde_json::from_str(&line) {
            Ok(Said::Ready) => drop(ready.send_replace(true)),
            Ok(Said::Answer(Numbered { number, what })) => {
                let waiting = received.lock().by_number.as_mut().and_then(|waiting| waiting.remove(&number));
                // If the caller no longer waits, it has already got an error.
                waiting.map(|waiting| waiting.send(what));
            }
            Err(error) => tracing::warn!(%error, line, "cannot parse a line of a node's output"),
        }
    }
    received.lock().by_number = None;
}

/// Returns the last lines of a file.
pub(super) fn end_of(path: &Path) -> Log {
    let text = fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let lines: Vec<_> = text.lines().collect();
    Log(lines[lines.len().saturating_sub(LOG_LINES)..].iter().map(|line| (*line).to_owned()).collect())
}
