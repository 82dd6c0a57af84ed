//! Chooses the node that gets the requests of a command, among several addresses.
//!
//! A paused node accepts connections, and would carry out a change when it continues. So a node has to answer a read before it is chosen.

use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::output::{Exit, Failure};

/// The next node is asked too if a node has not answered after this time. A healthy node waits half as long for a paused one.
const STAGGER: Duration = Duration::from_secs(1);

/// How long the last node may take, if another one has given a doubtful answer.
const BETTER_WITHIN: Duration = Duration::from_secs(2);

/// How well a node that has answered can serve a command, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fitness {
    Fit,
    /// It cannot judge its cluster, because it starts, stops or is cut off.
    Alone,
    /// It has answered with an error.
    Refuses,
}

pub(super) struct Addresses {
    /// At least one, each without a slash at its end.
    urls: Vec<String>,
    choice: Mutex<Choice>,
}

#[derive(Clone, Copy)]
enum Choice {
    /// The next request looks for a node, and begins with this one.
    Open(usize),
    Made(usize),
    /// No other node may get a request.
    Final(usize),
}

impl Addresses {
    pub(super) fn new(urls: Vec<String>) -> Self {
        let choice = if urls.len() == 1 { Choice::Final(0) } else { Choice::Open(0) };
        Self { urls, choice: Mutex::new(choice) }
    }

    pub(super) fn all(&self) -> &[String] {
        &self.urls
    }

    /// Returns the URL of the last request.
    pub(super) fn current(&self) -> &str {
        let (Choice::Open(at) | Choice::Made(at) | Choice::Final(at)) = *self.choice.lock();
        &self.urls[at]
    }

    /// Keeps the chosen node for the rest of the command.
    pub(super) fn stay(&self) {
        let mut choice = self.choice.lock();
        if let Choice::Made(at) = *choice {
            *choice = Choice::Final(at);
        }
    }

    /// Has the next request check its node again.
    pub(super) fn doubt(&self) {
        self.reopen(0);
    }

    /// Has the next request prefer the other nodes. Returns `false` if no node is chosen, or if the choice is final.
    pub(super) fn move_on(&self) -> bool {
        self.reopen(1)
    }

    fn reopen(&self, skipped: usize) -> bool {
        let mut choice = self.choice.lock();
        let Choice::Made(at) = *choice else { return false };
        *choice = Choice::Open((at + skipped) % self.urls.len());
        true
    }

    /// Returns the URL for the next request. `probe` must end by itself.
    pub(super) fn choose(
        &self,
        probe: impl Fn(&str) -> Result<Fitness, Failure> + Clone + Send + 'static,
    ) -> Result<&str, Failure> {
        let Choice::Open(first) = *self.choice.lock() else { return Ok(self.current()) };
        let (sender, answers) = mpsc::channel();
        let mut unasked = (first..self.urls.len()).chain(0..first);
        let mut last_asked = Instant::now();
        let mut answered = Vec::new();
        let mut failures = Vec::new();
        while answered.len() + failures.len() < self.urls.len() {
            if let Some(at) = unasked.next() {
                let url = self.urls[at].clone();
                let probe = probe.clone();
                let sender = sender.clone();
                // Nobody waits for the thread of a silent node.
                thread::spawn(move || drop(sender.send((at, probe(&url)))));
                last_asked = Instant::now();
            } else if !answered.is_empty() && last_asked.elapsed() >= BETTER_WITHIN {
                break;
            }
            match answers.recv_timeout(STAGGER) {
                Ok((at, Ok(fitness))) => {
                    answered.push((fitness, at));
                    if fitness == Fitness::Fit {
                        break;
                    }
                }
                Ok((_, Err(failure))) => failures.push(failure.text),
                Err(_) => {}
            }
        }
        let Some((_, at)) = answered.into_iter().min() else {
            return Err(Failure { exit: Exit::Unknown, text: failures.join("\n") });
        };
        *self.choice.lock() = Choice::Made(at);
        Ok(&self.urls[at])
    }
}
