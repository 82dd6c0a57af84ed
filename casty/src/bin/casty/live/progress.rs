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
pub(crate) struct Progress(Option<(Sender<String>, JoinHandle<()>)>);

impl Progress {
    pub(crate) fn start(mut text: String) -> Self {
        let (sender, texts) = mpsc::channel();
        let printer = thread::Builder::new().spawn(move || {
            let started = Instant::now();
            let (mut printed, mut printed_at) = (String::new(), started);
            loop {
                let pause = if text == printed { REPEAT } else { QUIET };
                match texts.recv_timeout(pause.saturating_sub(printed_at.elapsed())) {
                    Ok(next) => text = next,
                    Err(RecvTimeoutError::Timeout) => {
                        note(format_args!("[{}] {text}", span(started.elapsed().as_secs() * 1_000)));
                        (printed, printed_at) = (text.clone(), Instant::now());
                    }
                    Err(RecvTimeoutError::Disconnected) => return,
                }
            }
        });
        Self(printer.ok().map(|printer| (sender, printer)))
    }

    pub(crate) fn set(&self, text: String) {
        if let Some((sender, _)) = &self.0 {
            let _ = sender.send(text);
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
