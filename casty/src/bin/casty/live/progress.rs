//! Tells the user on stderr what a slow command is doing. The lines are the same on a terminal and in a log.

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use crate::output::{note, span};

/// The time before the first line, and the shortest time between two lines.
const QUIET: Duration = Duration::from_secs(2);

/// The time after which an unchanged line is repeated.
const REPEAT: Duration = Duration::from_secs(10);

/// Prints lines until it is dropped.
pub(crate) struct Progress(Option<(Sender<Update>, JoinHandle<()>)>);

enum Update {
    /// Replaces the line.
    State(String),
    /// Is printed once, even if the state changes before the next line is due.
    Trouble(String),
}

impl Progress {
    pub(crate) fn start(mut text: String) -> Self {
        let (sender, texts) = mpsc::channel();
        let printer = thread::Builder::new().spawn(move || {
            let started = Instant::now();
            let (mut printed, mut printed_at) = (String::new(), started);
            let mut trouble = None;
            loop {
                let pause = if text == printed && trouble.is_none() { REPEAT } else { QUIET };
                match texts.recv_timeout(pause.saturating_sub(printed_at.elapsed())) {
                    Ok(Update::State(next)) => text = next,
                    Ok(Update::Trouble(next)) => {
                        text.clone_from(&next);
                        trouble = Some(next);
                    }
                    Err(RecvTimeoutError::Timeout) => {
                        printed = trouble.take().unwrap_or_else(|| text.clone());
                        printed_at = Instant::now();
                        note(format_args!("[{}] {printed}", span(started.elapsed().as_secs() * 1_000)));
                    }
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        });
        Self(printer.ok().map(|printer| (sender, printer)))
    }

    pub(crate) fn set(&self, text: String) {
        self.send(Update::State(text));
    }

    /// Like [`set`](Self::set), for a failure that explains why the command is slow.
    pub(crate) fn set_trouble(&self, text: String) {
        self.send(Update::Trouble(text));
    }

    fn send(&self, update: Update) {
        if let Some((sender, _)) = &self.0 {
            let _ = sender.send(update);
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((sender, printer)) = self.0.take() {
            drop(sender);
            let _ = printer.join();
        }
    }
}
