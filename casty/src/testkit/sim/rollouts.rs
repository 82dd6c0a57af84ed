//! The operator who deploys programs, one node after the other, and asks before each stop.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::host::Host;
use crate::testkit::Program;

/// How long the operator waits after an answer before asking again.
const ASK_PERIOD: Duration = Duration::from_millis(200);

/// After this time, the operator gives up a question. Its node may have crashed.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long clients run after a node has restarted, before the next one stops.
const NODE_PAUSE: Duration = Duration::from_millis(300);

/// How long all nodes run one program before the next rollout begins.
const ROLLOUT_PAUSE: Duration = Duration::from_secs(1);

/// Whether a node may stop, or why not.
type Answer = Arc<OnceLock<Result<(), String>>>;

pub(super) struct Rollouts {
    /// The first one is being rolled out.
    programs: VecDeque<Program>,
    /// The machine that gets it next.
    next: usize,
    /// Whether the cluster has enough replicas for `can_stop` to allow a stop.
    asks: bool,
    /// The pause that begins when all nodes are ready.
    pause: Option<Duration>,
    /// The time of the next step.
    wait_until: Duration,
    /// The place for the answer of `can_stop`, and the time of the question.
    question: Option<(Answer, Duration)>,
    /// Why the last stop was refused.
    refusal: Option<String>,
}

impl Rollouts {
    pub(super) fn new(programs: impl IntoIterator<Item = Program>, asks: bool) -> Self {
        let programs = programs.into_iter().collect();
        Self {
            programs,
            next: 0,
            asks,
            pause: Some(ROLLOUT_PAUSE),
            wait_until: Duration::ZERO,
            question: None,
            refusal: None,
        }
    }

    pub(super) fn is_over(&self) -> bool {
        self.programs.is_empty()
    }

    /// Returns a value that changes with each restart.
    pub(super) fn position(&self) -> (usize, usize) {
        (self.programs.len(), self.next)
    }

    /// Says where the rollout stands.
    pub(super) fn describe(&self) -> String {
        let refusal = self.refusal.as_deref().unwrap_or("the cluster is not whole");
        format!("node-{} has not got {:?}: {refusal}", self.next, self.programs.front().cloned().unwrap_or_default())
    }

    /// Returns whether the operator wants to do something now.
    pub(super) fn is_due(&self, now: Duration) -> bool {
        !self.is_over() && now >= self.wait_until
    }

    /// Takes a step in a cluster whose nodes are all ready. Returns the machine whose node may stop now.
    pub(super) fn step(&mut self, now: Duration, hosts: &[Host]) -> Option<usize> {
        if let Some(pause) = self.pause.take() {
            self.wait_until = now + pause;
            return None;
        }
        if self.next == hosts.len() {
            self.programs.pop_front();
            self.next = 0;
            self.wait_until = now + ROLLOUT_PAUSE;
            return None;
        }
        if !self.asks {
            return Some(self.next);
        }
        let Some((answer, asked_at)) = self.question.take() else {
            self.ask(now, &hosts[self.next]);
            return None;
        };
        match answer.get() {
            // A late answer is about a cluster that may have changed since.
            _ if now > asked_at + ANSWER_TIMEOUT => {}
            Some(Ok(())) => return Some(self.next),
            Some(Err(reason)) => {
                self.refusal = Some(reason.clone());
                self.wait_until = now + ASK_PERIOD;
            }
            None => self.question = Some((answer, asked_at)),
        }
        None
    }

    fn ask(&mut self, now: Duration, host: &Host) {
        let Some((incarnation, node)) = host.incarnation().and_then(|it| Some((it, it.process.node()?))) else {
            return;
        };
        let answer = Arc::new(OnceLock::new());
        self.question = Some((answer.clone(), now));
        incarnation.spawn(async move {
            let stop = node.monitor().can_stop(node.me().id.as_str()).await;
            answer.get_or_init(|| match stop {
                Ok(stop) if stop.allowed => Ok(()),
                Ok(stop) => Err(stop.reason),
                Err(error) => Err(error.to_string()),
            });
        });
    }

    /// Returns the program for the machine whose node stops now, and turns to the next machine.
    pub(super) fn take_program(&mut self) -> Program {
        self.next += 1;
        self.pause = Some(NODE_PAUSE);
        self.refusal = None;
        self.programs.front().cloned().unwrap_or_default()
    }
}
