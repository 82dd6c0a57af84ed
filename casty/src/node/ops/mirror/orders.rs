//! Sends an order about a mirror to the leaders of all groups, and carries it out there.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::feeder::{Led, Request};
use super::status::Obstacle;
use super::{MirrorError, Mirroring, RefusedRow};
use crate::base::{GroupId, Level, NodeKey, label};
use crate::entity::table::encode_mirror_step;
use crate::entity::table::mirrors::{Action, MirrorStep};
use crate::node::control::ControlMessage;

/// How long a group may take for an order of an operator.
const MIRROR_ORDER_WAIT_MAX: Duration = Duration::from_secs(20);

/// How long a leader keeps a caller that waits for the sink. The caller then asks again.
const CATCH_UP_PERIOD: Duration = Duration::from_secs(600);

/// How long the answer of a node may be under way.
const ANSWER_TIME: Duration = Duration::from_secs(1);

/// How soon a group is asked again whose leader is unknown or not ready.
const ASK_PERIOD: Duration = Duration::from_millis(50);

/// The most refused rows that a group lists.
const REFUSED_ROWS_MAX: usize = 256;

/// A longer id is shortened in that list.
const LISTED_ID_BYTES: usize = 1 << 10;

/// The content of a control frame about a mirror. Level 3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    /// Asks whether the program has the mirror with another fingerprint than this one.
    Differs(u64),
    Order(GroupId, Order),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// It has the fingerprint of the caller's mirror, if the caller runs one.
    CatchUp(Option<u64>),
    Copy,
    Retire,
    ListRefused,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Differs(bool),
    /// The answer holds for the buckets of the group below `end`. The caller may not know that the group has split.
    Answered {
        answer: Answer,
        end: u8,
    },
    /// The node does not lead the group, or has not finished the order.
    Again,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Done,
    CaughtUp { refused: u64 },
    Refused(Vec<RefusedRow>),
    Blocked(Obstacle),
}

impl Question {
    fn patience(self) -> Duration {
        match self {
            Self::Differs(_) => Duration::ZERO,
            Self::Order(_, Order::CatchUp(_)) => CATCH_UP_PERIOD,
            Self::Order(..) => MIRROR_ORDER_WAIT_MAX,
        }
    }
}

impl Mirroring {
    /// Returns the answers of all groups.
    pub(super) async fn order(&self, mirror: &str, order: Order) -> Result<Vec<Answer>, MirrorError> {
        let families =
            self.core.router().families().ok_or_else(|| unavailable(mirror, "this node is in no cluster"))?;
        let of_family = |family| async move {
            let mut answers = Vec::new();
            let mut next = Some(GroupId(family));
            while let Some(group) = next {
                let (answer, end) = self.order_group(mirror, group, order).await?;
                answers.push(answer);
                next = group.at(end);
            }
            Ok(answers)
        };
        let orders: Vec<_> = (1..=families).map(|family| of_family(family).boxed()).collect();
        Ok(try_join_all(orders).await?.concat())
    }

    async fn order_group(&self, mirror: &str, group: GroupId, order: Order) -> Result<(Answer, u8), MirrorError> {
        let until = Instant::now() + MIRROR_ORDER_WAIT_MAX;
        loop {
            if self.core.readiness().stops() {
                return Err(unavailable(mirror, "this node has stopped"));
            }
            let has_level = self.core.level() >= Level::MIRRORS;
            if has_level
                && let Some(leading) = self.core.router().leader(group)
                && let Outcome::Answered { answer, end } =
                    self.ask(leading.leader.node, mirror, Question::Order(group, order)).await
            {
                return match answer {
                    Answer::Blocked(obstacle) => Err(obstacle.error(mirror)),
                    answer => Ok((answer, end)),
                };
            }
            if !matches!(order, Order::CatchUp(_)) && Instant::now() >= until {
                if !has_level {
                    return Err(Obstacle::Level.error(mirror));
                }
                let cause = format!("group {group} has no leader whose program runs it, or its sink hangs");
                return Err(unavailable(mirror, &cause));
            }
            sleep(ASK_PERIOD).await;
        }
    }

    /// Returns whether no reachable node runs a mirror with another fingerprint.
    pub(super) async fn all_run(&self, mirror: &str, fingerprint: u64) -> bool {
        let Some(topology) = self.core.topology() else { return false };
        let nodes = topology.nodes().keys().filter(|node| self.core.reaches(**node));
        let asks: Vec<_> = nodes.map(|node| self.ask(*node, mirror, Question::Differs(fingerprint)).boxed()).collect();
        !join_all(asks).await.contains(&Outcome::Differs(true))
    }

    async fn ask(&self, node: NodeKey, mirror: &str, question: Question) -> Outcome {
        if node == self.core.me() {
            return self.answer(mirror, question).await;
        }
        let send =
            |id| self.core.links().control(node, &ControlMessage::Mirror { id, mirror: mirror.into(), question });
        let deadline = Instant::now() + question.patience() + ANSWER_TIME;
        self.core.calls().ask(node, deadline, send).await.unwrap_or(Outcome::Again)
    }

    /// Answers the question of another node.
    pub(crate) fn take_question(self: &Arc<Self>, from: NodeKey, id: u64, mirror: String, question: Question) {
        let mirroring = self.clone();
        self.core.tasks().spawn(async move {
            let outcome = mirroring.answer(&mirror, question).await;
            mirroring.core.links().control(from, &ControlMessage::Mirrored { id, outcome });
        });
    }

    async fn answer(&self, mirror: &str, question: Question) -> Outcome {
        match question {
            Question::Differs(fingerprint) => Outcome::Differs(self.differs(mirror, fingerprint)),
            Question::Order(group, order) => {
                let Some(led) = self.led(group) else { return Outcome::Again };
                match timeout(question.patience(), self.carry_out(mirror, &led, order)).await {
                    Ok(Some(answer)) => Outcome::Answered { answer, end: led.table.end() },
                    Ok(None) | Err(_) => Outcome::Again,
                }
            }
        }
    }

    fn differs(&self, mirror: &str, fingerprint: u64) -> bool {
        self.program(mirror).is_some_and(|program| program.shape.fingerprint != fingerprint)
    }

    async fn carry_out(&self, mirror: &str, led: &Led, order: Order) -> Option<Answer> {
        let (reply, answer) = oneshot::channel();
        let request = match order {
            Order::CatchUp(_) if led.table.mirror(mirror).is_retired => {
                return Some(Answer::Blocked(Obstacle::Retired));
            }
            // This program may lack a type that the caller waits for.
            Order::CatchUp(Some(fingerprint)) if self.differs(mirror, fingerprint) => return None,
            Order::CatchUp(_) => Request::CatchUp(reply),
            Order::Copy => Request::Copy(reply),
            Order::Retire => {
                let step = MirrorStep { mirror: mirror.to_owned(), revision: 0, since_ms: 0, action: Action::Retire };
                led.group.write(encode_mirror_step(&step)).await.ok()?;
                return Some(Answer::Done);
            }
            Order::ListRefused => return self.list_refused(mirror, led).await.map(Answer::Refused),
        };
        let feed = self.feeds.lock().get(&(mirror.to_owned(), led.group.id()))?.clone();
        // The feeder of a stopped mirror ends a moment later, and must not answer for the next one.
        if !feed.runs(led, self.program(mirror).as_ref()) {
            return None;
        }
        feed.requests.try_send(request).ok()?;
        answer.await.ok()
    }

    async fn list_refused(&self, mirror: &str, led: &Led) -> Option<Vec<RefusedRow>> {
        let Some(head) = led.table.mirror(mirror).head else { return Some(Vec::new()) };
        let table = led.table.clone();
        let mut rows = Vec::new();
        for (mark, refusal) in self.core.on_disk(move || table.refused_rows(&head, REFUSED_ROWS_MAX)).await.ok()? {
            let is_long = mark.entity.as_str().len() > LISTED_ID_BYTES;
            rows.push(RefusedRow {
                entity_type: self.replicas.entity_types().name(mark.entity_type)?,
                id: if is_long { label(&mark.entity).to_string().into() } else { mark.entity },
                entry: refusal.entry,
                cause: refusal.why,
            });
        }
        // The entries of an entity that cannot be decoded have no names.
        rows.dedup();
        Some(rows)
    }
}

pub(super) fn unavailable(mirror: &str, cause: &str) -> MirrorError {
    MirrorError::Unavailable { mirror: mirror.to_owned(), cause: cause.to_owned() }
}
