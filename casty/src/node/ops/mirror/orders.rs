//! Sends an order about a mirror to the leaders of all groups, and carries it out there.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::feeder::{LedGroup, Request};
use super::status::Obstacle;
use super::{MirrorError, Mirroring, RefusedRow};
use crate::base::{GroupId, Level, NodeKey, label, try_join_all};
use crate::entity::table::encode_mirror_step;
use crate::entity::table::mirrors::{Action, MirrorStep};
use crate::node::ask::{
    self, Answered, Groups, LeaderQuestion, Recipients, Unanswered, answer_later, ask_leaders, ask_nodes,
};
use crate::node::control::ControlMessage;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;

/// How long a group may take for an order of an operator.
const MIRROR_ORDER_WAIT_MAX: Duration = Duration::from_secs(20);

/// How long a leader keeps a caller that waits for the sink. The caller then asks again.
const CATCH_UP_PERIOD: Duration = Duration::from_secs(600);

/// How long the answer of a node may be under way.
const ANSWER_TIME: Duration = Duration::from_secs(1);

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
        // The caller of `caught_up` has a timeout of its own.
        let wait_max = if let Order::CatchUp(_) = order { Duration::MAX } else { MIRROR_ORDER_WAIT_MAX };
        tokio::select! {
            biased;
            () = self.core.readiness().stopping() => return Err(unavailable(mirror, "this node has stopped")),
            has_level = self.core.wait_for_level(Level::MIRRORS, wait_max) => if !has_level {
                return Err(Obstacle::Level.error(mirror));
            },
        }

        // A group that waits for its sink must not hold up the other families.
        let of_family = |family| self.order_family(mirror, GroupId(family), order, wait_max).boxed();
        let orders: Vec<_> = (1..=families).map(of_family).collect();
        Ok(try_join_all(orders).await?.concat())
    }

    async fn order_family(
        &self,
        mirror: &str,
        family: GroupId,
        order: Order,
        wait_max: Duration,
    ) -> Result<Vec<Answer>, MirrorError> {
        let mut asking = Asking::new(self, mirror, Question::Order(family, order));
        match ask_leaders(&self.core, Groups::Family(family), wait_max, &mut asking).await {
            Ok(()) => Ok(asking.answers),
            Err(Unanswered::Failed(_, obstacle)) => Err(obstacle.error(mirror)),
            Err(Unanswered::NoLeader(groups)) => {
                let cause = format!("group {} has no leader whose program runs it, or its sink hangs", groups[0]);
                Err(unavailable(mirror, &cause))
            }
            Err(why) => Err(unavailable(mirror, &why.to_string())),
        }
    }

    /// Returns whether no reachable node runs a mirror with another fingerprint.
    pub(super) async fn all_run(&self, mirror: &str, fingerprint: u64) -> bool {
        if self.core.topology().is_none() {
            return false;
        }
        let asking = Asking::new(self, mirror, Question::Differs(fingerprint));
        let answers = ask_nodes(&self.core, self.core.reachable_nodes(), &asking).await;
        !answers.iter().any(|(_, answer)| *answer == Ok(Outcome::Differs(true)))
    }

    /// Answers the question of another node.
    pub(crate) fn take_question(self: &Arc<Self>, from: NodeKey, id: u64, mirror: String, question: Question) {
        let mirroring = self.clone();
        let answer = async move { ControlMessage::Mirrored { id, outcome: mirroring.answer(&mirror, question).await } };
        answer_later(&self.core, from, answer.boxed());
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

    async fn carry_out(&self, mirror: &str, led: &LedGroup, order: Order) -> Option<Answer> {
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

    async fn list_refused(&self, mirror: &str, led: &LedGroup) -> Option<Vec<RefusedRow>> {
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

/// A question about one mirror, with the answers of the groups so far.
struct Asking<'a> {
    mirroring: &'a Mirroring,
    mirror: &'a str,
    question: Question,
    answers: Vec<Answer>,
}

impl<'a> Asking<'a> {
    fn new(mirroring: &'a Mirroring, mirror: &'a str, question: Question) -> Self {
        Self { mirroring, mirror, question, answers: Vec::new() }
    }
}

impl ask::Question for Asking<'_> {
    type Answer = Outcome;

    fn needs(&self) -> Capability {
        Capability::Mirrors
    }

    fn patience(&self) -> Duration {
        self.question.patience() + ANSWER_TIME
    }

    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool {
        links.control(to, &ControlMessage::Mirror { id, mirror: self.mirror.to_owned(), question: self.question })
    }

    fn answer_here(&self) -> BoxFuture<'_, Outcome> {
        self.mirroring.answer(self.mirror, self.question).boxed()
    }
}

impl LeaderQuestion for Asking<'_> {
    type Error = Obstacle;

    fn prepare(&mut self, next: GroupId) -> Recipients {
        let Question::Order(group, _) = &mut self.question else { unreachable!("only orders go to leaders") };
        *group = next;
        Recipients::LeaderOf(next)
    }

    fn take(&mut self, outcome: Outcome, answered: &mut Answered) -> Result<(), Obstacle> {
        let Question::Order(group, _) = self.question else { unreachable!("only orders go to leaders") };
        match outcome {
            Outcome::Answered { answer: Answer::Blocked(obstacle), .. } => return Err(obstacle),
            Outcome::Answered { answer, end } => {
                self.answers.push(answer);
                answered.add(group, Some(end));
            }
            Outcome::Again | Outcome::Differs(_) => {}
        }
        Ok(())
    }
}

pub(super) fn unavailable(mirror: &str, cause: &str) -> MirrorError {
    MirrorError::Unavailable { mirror: mirror.to_owned(), cause: cause.to_owned() }
}
