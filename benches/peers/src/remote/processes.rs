//! The two processes of an echo.

use std::io;
use std::process::{Command, Stdio};

use casty_launcher::{Process, exit_with_parent};

use super::competitors::Entry;
use crate::Failure;
use crate::meter::{Sample, Stopwatch};

/// The process that answers. It is stopped when this value is dropped.
pub struct Responder {
    /// The line that the process has printed, with which a client can connect to it.
    pub endpoint: String,
    process: Process,
}

impl Responder {
    #[tokio::main(flavor = "current_thread")]
    async fn start(entry: &Entry) -> Result<Self, Failure> {
        let mut process = Process::start(&mut this_program(&["--responder", entry.name])?)?;
        let endpoint = process.stdout.next_line().await.ok_or("the responder exited before it printed its endpoint")?;
        Ok(Self { endpoint, process })
    }

    /// Starts to measure the time, and the processor time of both processes.
    pub fn watch(&self) -> Stopwatch {
        Stopwatch::with(self.process.id())
    }
}

/// Starts this program in another process that asks, and returns the time of one ask.
pub fn start(entry: &Entry, callers: u64, asks: u64) -> Result<Sample, Failure> {
    let arguments = ["--requester", entry.name, "--callers", &callers.to_string(), "--asks", &asks.to_string()];
    let output = this_program(&arguments)?.spawn()?.wait_with_output()?;
    if !output.status.success() {
        return Err(
            format!("cannot measure asks with {}: the process exited with {}", entry.name, output.status).into()
        );
    }
    Ok(serde_json::from_slice(&output.stdout)?)
}

/// The role of this process in the echo. The program starts itself with these options.
#[derive(clap::Args)]
pub struct Role {
    #[arg(long, hide = true, requires = "callers", requires = "asks")]
    requester: Option<String>,
    #[arg(long, hide = true)]
    callers: Option<u64>,
    #[arg(long, hide = true)]
    asks: Option<u64>,
    #[arg(long, hide = true)]
    responder: Option<String>,
}

impl Role {
    /// Runs the role of this process. Returns `false` if the process has none.
    pub fn run(&self) -> Result<bool, Failure> {
        if let Some(entry) = self.responder.as_deref().and_then(Entry::named) {
            exit_with_parent();
            (entry.answer)();
            return Ok(true);
        }
        let requester = self.requester.as_deref().and_then(Entry::named);
        let (Some(entry), Some(callers), Some(asks)) = (requester, self.callers, self.asks) else { return Ok(false) };
        let sample = (entry.time)(Responder::start(entry)?, callers, asks);
        println!("{}", serde_json::to_string(&sample)?);
        Ok(true)
    }
}

fn this_program(arguments: &[&str]) -> io::Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments).stdout(Stdio::piped());
    Ok(command)
}
