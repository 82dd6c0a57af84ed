//! A child process that does not outlive its owner.

use std::process::{self, Child, ChildStdin, Command, ExitStatus, Stdio};
use std::time::Duration;
use std::{io, thread};

#[cfg(unix)]
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::time::sleep;

use crate::Lines;

/// How often [`Process::wait`] polls. Being notified instead would need tokio's feature `process`.
const POLL_PERIOD: Duration = Duration::from_millis(2);

/// A running program. Dropping it kills the process, and blocks until it has exited and released its files and ports.
///
/// If the process leads a process group, the whole group is killed.
#[derive(Debug)]
pub struct Process {
    /// The standard input. Take it to close it.
    pub stdin: Option<ChildStdin>,
    /// The standard output.
    pub stdout: Lines,
    /// The standard error, if the command pipes it. These lines are also printed, so that a failed test shows them.
    pub log: Lines,
    child: Child,
    /// Whether the exit status has been collected. From then on, the id may belong to another process.
    is_reaped: bool,
    #[cfg(unix)]
    drop_signal: Signal,
}

impl Process {
    /// Starts a command with pipes for its standard input and output. The command decides where standard error goes.
    ///
    /// # Errors
    ///
    /// Fails if the program cannot be started. The error names the program.
    pub fn start(command: &mut Command) -> io::Result<Self> {
        let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let program = command.get_program().display();
        let mut child =
            spawned.map_err(|error| io::Error::new(error.kind(), format!("cannot start {program}: {error}")))?;

        let id = child.id();
        let log = match child.stderr.take() {
            Some(stderr) => Lines::inspecting(stderr, move |line| eprintln!("[{id}] {line}")),
            None => Lines::empty(),
        };

        Ok(Self {
            stdin: child.stdin.take(),
            stdout: child.stdout.take().map_or_else(Lines::empty, Lines::of),
            log,
            child,
            is_reaped: false,
            #[cfg(unix)]
            drop_signal: Signal::KILL,
        })
    }

    /// Makes a drop send this signal instead of SIGKILL, for a server that has to stop its own children.
    #[cfg(unix)]
    pub fn drop_signal(mut self, signal: Signal) -> Self {
        self.drop_signal = signal;
        self
    }

    /// Returns the process id.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends a signal to the process.
    ///
    /// # Errors
    ///
    /// Fails if [`wait`](Self::wait) has already returned the exit status.
    #[cfg(unix)]
    pub fn signal(&self, signal: Signal) -> io::Result<()> {
        if self.is_reaped {
            return Err(rustix::io::Errno::SRCH.into());
        }
        send_signal(self.id(), signal)
    }

    /// Waits until the process exits, without a time limit. Its standard input stays open.
    pub async fn wait(&mut self) -> io::Result<ExitStatus> {
        loop {
            if let Some(status) = self.child.try_wait()? {
                self.is_reaped = true;
                return Ok(status);
            }
            sleep(POLL_PERIOD).await;
        }
    }

    #[cfg(unix)]
    fn kill(&mut self) -> io::Result<()> {
        // A group has the id of its leader, so there is no such group unless this process leads it.
        kill_process_group(Pid::from_child(&self.child), self.drop_signal).or_else(|_| self.signal(self.drop_signal))
    }

    #[cfg(not(unix))]
    fn kill(&mut self) -> io::Result<()> {
        self.child.kill()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if !self.is_reaped && self.kill().is_ok() {
            let _ = self.child.wait();
        }
    }
}

/// Sends a signal to a process that another program has started.
#[cfg(unix)]
pub fn send_signal(id: u32, signal: Signal) -> io::Result<()> {
    let pid = i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
    Ok(kill_process(pid, signal)?)
}

/// Makes the calling process exit when its standard input closes.
///
/// A node calls this so that it also ends if its parent is killed, and never drops the [`Process`].
pub fn exit_with_parent() {
    thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        process::exit(0);
    });
}
