//! Asks other nodes for their figures, and answers them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::Monitoring;
use super::protocol::vitals::{Notices, Troubles, Vitals};
use super::protocol::{Answer, Query, Question};
use crate::base::{GroupId, NodeKey};
use crate::ledger::millis;
use crate::net::Lane;
use crate::net::wire::Kind;
use crate::node::ask::{self, NoAnswer, ask_node, ask_nodes};
use crate::node::links::NodeLinks;
use crate::node::ops::restore::backup::news::BackupNews;
use crate::node::peers::Capability;

/// How long a report waits for the figures of a node.
pub(super) const VITALS_MAX: Duration = Duration::from_millis(500);

/// How often a report checks whether this node has applied the decisions of the meta group.
const CATCH_UP_PERIOD: Duration = Duration::from_millis(2);

impl Monitoring {
    /// Asks a node, which may be this one.
    pub(crate) async fn query(
        &self,
        node: NodeKey,
        question: Question,
        patience: Duration,
    ) -> Result<Answer, NoAnswer> {
        ask_node(&self.core, node, &Asking { queries: self, question, patience }).await
    }

    /// Asks these nodes at the same time, and returns the answers that have arrived.
    pub(crate) async fn query_each(
        &self,
        nodes: Vec<NodeKey>,
        question: Question,
        patience: Duration,
    ) -> Vec<(NodeKey, Answer)> {
        let answers = ask_nodes(&self.core, nodes, &Asking { queries: self, question, patience }).await;
        answers.into_iter().filter_map(|(node, answer)| Some((node, answer.ok()?))).collect()
    }

    /// Returns the vitals of a node, with its concerns and troubles if its release has them.
    pub(super) async fn vitals_of(&self, node: NodeKey) -> Option<Vitals> {
        let newest_first = [Question::Notices, Question::Troubles, Question::Concerns];
        let known = newest_first.into_iter().find(|question| self.core.links().supports(node, question.needs()));
        let question = known.unwrap_or(Question::Vitals);
        // A distant node gets more time, but one that is too slow for its cluster must not hold up the report.
        let round_trip = self.core.links().round_trip(node).usual();
        let patience = VITALS_MAX + round_trip.min(self.core.host().settings().election_max);

        let (vitals, concerns, troubles) = match self.query(node, question, patience).await.ok()? {
            Answer::Vitals(vitals) => return Some(*vitals),
            Answer::Concerns(vitals, concerns) => (vitals, concerns, Troubles::default()),
            Answer::Troubles(vitals, concerns, troubles) => (vitals, concerns, troubles),
            Answer::Notices(vitals, concerns, troubles, notices) => {
                (Box::new(Vitals { notices, ..*vitals }), concerns, troubles)
            }
            Answer::Leaves(_) | Answer::Ranks { .. } | Answer::Chart(_) | Answer::Past { .. } => return None,
        };

        self.backups.hear(BackupNews { last: concerns.backup.clone(), failure: troubles.faults.backup.clone() });
        Some(Vitals { concerns: Some(*concerns), troubles, ..*vitals })
    }

    pub(crate) fn receive(&self, from: NodeKey, query: Query) {
        match query {
            Query::Ask { id, question } => {
                _ = self.send_query(from, &Query::Answer { id, answer: self.answer(question) })
            }
            Query::Answer { id, answer } => self.core.calls().answered(from, id, answer),
            Query::News { sample, backup } => {
                self.backups.note(backup);
                if let Some(node) = self.core.name_of(from) {
                    self.charts.lock().add(node, sample, millis(self.core.env().now()));
                }
            }
        }
    }

    pub(super) fn send_query(&self, to: NodeKey, query: &Query) -> bool {
        let encoded = crate::codec::encode(query).unwrap_or_default();
        self.core.links().send(to, Lane::Bulk, Kind::QUERY, &mut |out| out.extend_from_slice(&encoded))
    }

    fn answer(&self, question: Question) -> Answer {
        match question {
            Question::Vitals => Answer::Vitals(Box::new(self.vitals())),
            Question::Concerns => Answer::Concerns(Box::new(self.vitals()), self.concerns_with_figures()),
            Question::Troubles => {
                Answer::Troubles(Box::new(self.vitals()), self.concerns_with_figures(), self.troubles())
            }
            Question::Notices => {
                let notices = Notices {
                    losses: self.entity_types.retention().losses(millis(self.core.env().now())),
                    slow_links: self.slow_links(),
                };
                Answer::Notices(Box::new(self.vitals()), self.concerns_with_figures(), self.troubles(), notices)
            }
            Question::Past => self.answer_past(),
            Question::Ranks => {
                let traffic = self.traffic.lock();
                Answer::Ranks { ranks: traffic.ranks(), span_ms: traffic.span_ms() }
            }
            Question::Chart { node, after_ms } => {
                Answer::Chart(self.charts.lock().samples(node.as_ref(), after_ms, millis(self.core.env().now())))
            }
            Question::Leave => {
                let obeys = self.core.readiness().is_leaving() || self.leave.send(()).is_ok();
                self.will_leave.fetch_or(obeys, Ordering::AcqRel);
                Answer::Leaves(obeys)
            }
        }
    }

    pub(super) fn answer_past(&self) -> Answer {
        // The return of the asking node is an event, which that node cannot see itself.
        self.record_history();
        let past = self.history.lock().past();
        // A node without a monitor has taken nothing over.
        let uptime_ms = if self.has_monitor() { self.core.started().elapsed().as_millis() as u64 } else { 0 };
        Answer::Past { uptime_ms, past, charted: self.charts.lock().nodes() }
    }

    /// Waits until this node has applied all that the leader of the meta group has. Returns `false` if that takes too long.
    pub(crate) async fn catch_up_with_leader(&self) -> bool {
        let Some(leader) = self.known_leader(GroupId::META) else { return false };
        let Some(vitals) = self.vitals_of(leader).await else { return false };
        let still_leads = vitals.led.iter().any(|led| led.group == GroupId::META && led.is_followed());
        still_leads && self.catch_up(vitals.concerns.and_then(|concerns| concerns.decided)).await
    }

    /// Waits until this node has applied this entry of the meta group. Returns `false` if that takes too long.
    pub(super) async fn catch_up(&self, decided: Option<u64>) -> bool {
        let until = Instant::now() + VITALS_MAX;
        while self.decided() < decided {
            if Instant::now() >= until {
                return false;
            }
            sleep(CATCH_UP_PERIOD).await;
        }
        true
    }
}

struct Asking<'a> {
    queries: &'a Monitoring,
    question: Question,
    patience: Duration,
}

impl ask::Question for Asking<'_> {
    type Answer = Answer;

    fn needs(&self) -> Capability {
        self.question.needs()
    }

    fn patience(&self) -> Duration {
        self.patience
    }

    fn send(&self, _: &NodeLinks, to: NodeKey, id: u64) -> bool {
        self.queries.send_query(to, &Query::Ask { id, question: self.question.clone() })
    }

    fn answer_here(&self) -> BoxFuture<'_, Answer> {
        async { self.queries.answer(self.question.clone()) }.boxed()
    }
}
