//! A switch in user space that delays and loses frames, for kernels without `netem`.

use std::io::{self, BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;

use super::Run;
use crate::processes::HarnessError;

/// The source of the switch program. It is part of this binary, so that the harness needs no source tree.
const PROGRAM: &str = include_str!("switch.py");

/// Delay and loss of the frames on a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Quality {
    /// The minimum delay of a frame.
    pub delay: Duration,
    /// The maximum random delay in addition to `delay`. If it is large, frames overtake each other.
    pub jitter: Duration,
    /// The fraction of frames that are lost, from 0 to 1.
    pub loss: f64,
}

/// A running switch. It stops when this value is dropped, which also removes its devices.
#[derive(Debug)]
pub(super) struct Switch {
    child: Child,
    orders: ChildStdin,
    answers: BufReader<ChildStdout>,
}

impl Switch {
    /// Starts a switch with a port for each node. Each port is a device in the namespace of the harness.
    pub(super) fn start(run: Run, nodes: usize) -> Result<Self, HarnessError> {
        let mut command = Command::new("python3");
        command.args(["-c", PROGRAM]).args((0..nodes).map(|node| run.device(node)));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().map_err(failed)?;
        let (Some(orders), Some(answers)) = (child.stdin.take(), child.stdout.take()) else {
            return Err(failed(io::Error::other("its standard input or output is not a pipe")));
        };
        let mut switch = Self { child, orders, answers: BufReader::new(answers) };
        switch.answer()?;
        Ok(switch)
    }

    /// Sets delay and loss from the first to the second node of each pair.
    pub(super) fn set(&mut self, pairs: Vec<(usize, usize)>, quality: Quality) -> Result<(), HarnessError> {
        let Quality { delay, jitter, loss } = quality;
        for (from, to) in pairs {
            let order = format!("{from} {to} {} {} {loss}", delay.as_secs_f64(), jitter.as_secs_f64());
            writeln!(self.orders, "{order}").and_then(|()| self.orders.flush()).map_err(failed)?;
            self.answer()?;
        }
        Ok(())
    }

    /// Waits until the switch has carried out the last order.
    fn answer(&mut self) -> Result<(), HarnessError> {
        let mut line = String::new();
        self.answers.read_line(&mut line).map_err(failed)?;
        if line.trim() == "ok" {
            return Ok(());
        }
        let mut message = line;
        if let Some(stderr) = self.child.stderr.take() {
            let _ = self.child.kill();
            message.extend(BufReader::new(stderr).lines().map_while(Result::ok).last());
        }
        Err(HarnessError::Failed { command: COMMAND.to_owned(), stderr: message })
    }
}

impl Drop for Switch {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

const COMMAND: &str = "python3 switch.py";

fn failed(source: io::Error) -> HarnessError {
    HarnessError::Program { command: COMMAND.to_owned(), source }
}
