//! The questions that a node asks the others for an operator, and their answers. Only nodes that can read level 1 get them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::Monitoring;
use super::charts::Sample;
use super::concerns::Concerns;
use super::past::Past;
use super::slow_links::SlowLink;
use super::traffic::Ranks;
use super::troubles::Troubles;
use super::view::{Disk, Event, HandlerReport, Histogram, NodeDetails, TypeReport};
use crate::base::{GroupId, NodeId, NodeKey, Tally, label};
use crate::entity::retention::Loss;
use crate::ledger::millis;
use crate::net::Lane;
use crate::net::wire::Kind;
use crate::node::ops::restore::backup::BackupReport;
use crate::node::ops::restore::backup::news::BackupNews;
use crate::node::peers::Capability;
use crate::raft::Group;

/// The most entity types, and the most handlers, in the answer of a node. These are the busiest ones.
const REPORTED_MAX: usize = 512;

/// How long a report waits for the figures of a node.
pub(super) const VITALS_MAX: Duration = Duration::from_millis(500);

/// The content of a frame of the kind [`Kind::QUERY`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Query {
    Ask {
        id: u64,
        question: Question,
    },
    Answer {
        id: u64,
        answer: Answer,
    },
    /// The sender's last period, and the newest backup that it knows. Level 2.
    News {
        sample: Sample,
        backup: Option<BackupReport>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Question {
    Vitals,
    /// Asks the program of the node to leave the cluster.
    Leave,
    /// Asks for the vitals and the concerns. Level 2.
    Concerns,
    /// Level 2.
    Ranks,
    /// Asks for the samples of one node, or of the cluster. Level 2.
    Chart {
        node: Option<NodeId>,
        after_ms: u64,
    },
    /// Asks for the vitals, the concerns and the troubles. Level 3.
    Troubles,
    /// Asks for the events, for a node that starts. Level 3.
    Past,
    /// Asks for the vitals, the concerns, the troubles and the notices. Level 4.
    Notices,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Vitals(Box<Vitals>),
    /// Whether the program obeys.
    Leaves(bool),
    Concerns(Box<Vitals>, Box<Concerns>),
    Ranks {
        ranks: Ranks,
        span_ms: u64,
    },
    Chart(Vec<Sample>),
    Troubles(Box<Vitals>, Box<Concerns>, Troubles),
    Past {
        uptime_ms: u64,
        past: Past,
        /// The nodes whose charts the sender has.
        charted: Vec<NodeId>,
    },
    Notices(Box<Vitals>, Box<Concerns>, Troubles, Notices),
}

/// The parts that a node reports from level 4 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notices {
    pub(super) losses: Vec<Loss>,
    pub(super) slow_links: Vec<SlowLink>,
}

/// All that a node says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vitals {
    pub(super) details: NodeDetails,
    pub(super) is_stopping: bool,
    pub(super) is_full: bool,
    /// Whether handlers have held all threads for too long.
    pub(super) is_blocked: bool,
    pub(super) led: Vec<Led>,
    pub(super) types: Vec<TypeReport>,
    pub(super) handlers: Vec<HandlerReport>,
    /// It also has the events about the failing calls of the node.
    pub(super) dead_letters: Vec<Event>,
    /// They travel beside the other fields, whose format is that of an earlier release.
    #[serde(skip)]
    pub(super) concerns: Option<Concerns>,
    #[serde(skip)]
    pub(super) troubles: Troubles,
    #[serde(skip)]
    pub(super) notices: Notices,
}

impl Vitals {
    /// Returns whether the program runs without the state machine of a group. That is unknown while it starts or stops.
    pub(crate) fn lacks_machine(&self, group: GroupId) -> bool {
        let runs = !self.is_stopping && self.details.waits_for.is_none();
        runs && self.concerns.as_ref().is_some_and(|concerns| !concerns.machines.contains(&group))
    }
}

/// A group, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Led {
    pub(super) group: GroupId,
    pub(super) term: u64,
    /// One set, or two while the voters change.
    pub(super) voters: Vec<BTreeSet<NodeKey>>,
    /// The voters that have a link, and have answered lately.
    pub(super) answering: BTreeSet<NodeKey>,
    /// The voters that lack at most the newest entries.
    pub(super) caught_up: BTreeSet<NodeKey>,
}

impl Led {
    /// Returns whether a majority still answers. Otherwise the others may have elected another leader, or are about to.
    pub(super) fn is_followed(&self) -> bool {
        self.voters.iter().all(|set| 2 * set.intersection(&self.answering).count() > set.len())
    }
}

impl Monitoring {
    /// Returns the answer of a node. `None` if it is unreachable, runs casty 0.1.0, or does not answer in time.
    pub(crate) async fn query(&self, node: NodeKey, question: Question, patience: Duration) -> Option<Answer> {
        if node == self.core.me() {
            return Some(self.answer(question));
        }
        if !self.core.links().supports(node, Capability::Queries) {
            return None;
        }
        let send = |id| self.send_query(node, &Query::Ask { id, question });
        self.core.calls().ask(node, Instant::now() + patience, send).await.ok()
    }

    /// Returns the vitals of a node, with its concerns and troubles if its release has them.
    pub(super) async fn vitals_of(&self, node: NodeKey) -> Option<Vitals> {
        let question = match () {
            () if self.core.links().supports(node, Capability::Notices) => Question::Notices,
            () if self.core.links().supports(node, Capability::Troubles) => Question::Troubles,
            () if self.core.links().supports(node, Capability::Concerns) => Question::Concerns,
            () => Question::Vitals,
        };
        // A distant node gets more time, but one that is too slow for its cluster must not hold up the report.
        let round_trip = self.core.links().round_trip(node).usual();
        let patience = VITALS_MAX + round_trip.min(self.core.host().settings().election_max);
        let (vitals, concerns, troubles) = match self.query(node, question, patience).await? {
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

    fn concerns_with_figures(&self) -> Box<Concerns> {
        let mut concerns = Box::new(Concerns { program: self.program(), ..self.concerns() });
        concerns.process = self.charts.lock().process.clone();
        let traffic = self.traffic.lock();
        concerns.calls = traffic.calls();
        concerns.calls_span_ms = traffic.span_ms();
        concerns
    }

    fn is_stopping(&self) -> bool {
        self.core.readiness().stops() || self.will_stop.load(Ordering::Acquire)
    }

    /// Returns what keeps this node from taking requests after its start.
    fn waits_for(&self) -> Option<String> {
        if !self.ready.has_been_ready() {
            return self.ready.missing();
        }
        // A program also says that it is not ready before its node stops or leaves. These have their own findings.
        let goes = self.is_stopping() || self.core.readiness().is_leaving() || self.will_leave.load(Ordering::Acquire);
        if goes || self.core.readiness().program_is_ready() {
            return None;
        }
        let topology = self.core.topology();
        Some(match topology.as_ref().and_then(|topology| topology.machine_awaited_by(self.core.me())) {
            Some(name) => {
                format!("a majority of the nodes to start the state machine `{}`; deploy the next node", label(&name))
            }
            None => "the program to become ready".to_owned(),
        })
    }

    pub(super) fn vitals(&self) -> Vitals {
        let mut types = Vec::new();
        let mut handlers = Vec::new();
        for meters in self.entity_types.all_meters() {
            let (name, in_memory) = meters.in_memory();
            types.push(TypeReport { name: name.to_owned(), in_memory });
            handlers.extend(meters.handlers().into_iter().map(|(message, panics, counts)| HandlerReport {
                entity_type: name.to_owned(),
                message: message.to_owned(),
                panics,
                time: Histogram { counts },
            }));
        }
        let calls = |handler: &HandlerReport| handler.time.counts.iter().sum::<u64>();
        let env = self.core.env();
        let disk = self.core.stores().vitals();
        let (repeated, unknown_outcomes) = self.core.router().troubles();
        let details = NodeDetails {
            release: env!("CARGO_PKG_VERSION").to_owned(),
            started_ms: *self.started_ms.get_or_init(|| millis(env.now() - self.core.started().elapsed())),
            waits_for: self.waits_for(),
            entities: types.iter().map(|it| it.in_memory).sum(),
            disk: disk
                .as_ref()
                .and_then(|disk| disk.space)
                .map(|(used_bytes, total_bytes)| Disk { used_bytes, total_bytes }),
            calls: handlers.iter().map(calls).sum(),
            unknown_outcomes,
            repeated,
            dead_letters: env.dead_letters().total(),
            commit_time: Histogram { counts: self.core.host().commit_times() },
            sync_time: Histogram { counts: disk.map_or_else(|| Tally::default().counts(), |disk| disk.sync_times) },
        };
        Vitals {
            details,
            is_stopping: self.is_stopping(),
            is_full: self.core.stores().is_full(),
            is_blocked: env.entities_are_blocked(),
            led: self.core.host().groups().iter().filter_map(|group| self.led(group)).collect(),
            types: busiest(types, |it| it.in_memory),
            handlers: busiest(handlers, calls),
            dead_letters: self.history.lock().own_events(self.core.id()),
            concerns: None,
            troubles: Troubles::default(),
            notices: Notices::default(),
        }
    }

    fn led(&self, group: &Arc<Group>) -> Option<Led> {
        let term = group.leadership().borrow().ours?.term;
        let voters = group.voter_sets();
        let mut answering = group.answering();
        let mut caught_up = group.roster().caught_up;
        let votes = |node: &NodeKey| voters.iter().any(|set| set.contains(node));
        answering.retain(|node| votes(node) && self.core.reaches(*node));
        // A leader goes on with the disks of its followers alone. Earlier releases learn of that only here.
        if self.core.stores().trouble().is_some() {
            caught_up.remove(&self.core.me());
        } else {
            caught_up.insert(self.core.me());
        }
        caught_up.retain(votes);
        Some(Led { group: group.id(), term, voters, answering, caught_up })
    }
}

fn busiest<T>(mut all: Vec<T>, load: impl Fn(&T) -> u64) -> Vec<T> {
    if all.len() > REPORTED_MAX {
        all.select_nth_unstable_by_key(REPORTED_MAX, |it| std::cmp::Reverse(load(it)));
        all.truncate(REPORTED_MAX);
    }
    all
}

/// Returns a frame of each variant.
#[cfg(feature = "sim")]
pub(crate) fn samples() -> Vec<Query> {
    let (nodes, time) = (BTreeSet::from([NodeKey(1), NodeKey(300)]), Histogram { counts: vec![0, 300] });
    let details = NodeDetails {
        release: "0.1.1".to_owned(),
        waits_for: Some("why".to_owned()),
        disk: Some(Disk { used_bytes: 1, total_bytes: 2 }),
        commit_time: time.clone(),
        ..NodeDetails::default()
    };
    let vitals = Vitals {
        details,
        is_full: true,
        led: vec![Led {
            group: GroupId(3),
            term: 4,
            voters: vec![nodes.clone()],
            answering: nodes,
            caught_up: BTreeSet::new(),
        }],
        types: vec![TypeReport { name: "account".to_owned(), in_memory: 5 }],
        handlers: vec![HandlerReport { entity_type: "account".to_owned(), message: "Pay".to_owned(), panics: 6, time }],
        dead_letters: vec![Event {
            time_ms: 7,
            status: crate::node::ops::report::Status::Degraded,
            text: "why".to_owned(),
        }],
        ..Vitals::default()
    };
    let chart = Question::Chart { node: Some("a".into()), after_ms: 300 };
    let questions = [
        Question::Vitals,
        Question::Leave,
        Question::Concerns,
        Question::Ranks,
        chart,
        Question::Troubles,
        Question::Past,
        Question::Notices,
    ];
    let asks = questions.map(|question| Query::Ask { id: 1, question });
    let sample = Sample { time_ms: 300, nodes: 1, calls: 2, call_p99_us: Some(300), ..Sample::default() };
    let backup = Some(BackupReport { node: "a".into(), name: "monday".to_owned(), time_ms: 300, bytes: 1 });
    let ranks = Ranks { delivered: vec![((7, "alice".into()), 300)], ..Ranks::default() };
    let count = crate::entity::CallCount { times: vec![0, 300], failures: [1, 0, 0, 0, 0, 2] };
    let concerns = Concerns {
        decided: Some(300),
        expected_size: 3,
        holds_reminders: true,
        certificate: Some(crate::net::CertificateState { expires: 300, is_due: true, fault: Some("why".to_owned()) }),
        other_cluster: Some("a:1".to_owned()),
        machines: BTreeSet::from([GroupId(4)]),
        program: super::program::ProgramState {
            fingerprint: 300,
            versions: [(7, 2)].into(),
            used: [7].into(),
            counts: [((GroupId(3), 7), [(2, 300)].into())].into(),
        },
        builds: [("order".to_owned(), crate::entity::Build { done: 300, obstacle: None, has_failed: true })].into(),
        calls: vec![super::traffic::NodeCalls { count, ..Default::default() }],
        backup: backup.clone(),
        wrong_secrets: crate::net::WrongSecrets { dialled: vec!["a:1".to_owned()], accepted: vec!["b".to_owned()] },
        ..Concerns::default()
    };
    let disk = Some(crate::storage::DiskTrouble::IsVerySlow);
    let mirrors = [("reports".to_owned(), [(GroupId(3), Default::default())].into())].into();
    let troubles = Troubles {
        disk,
        unreached: [NodeKey(300)].into(),
        is_linking: true,
        panicked: vec![((7, "alice".into()), 300)],
        faults: Box::default(),
        mirrors,
        variants: [((GroupId(3), 7), [(2, Default::default())].into())].into(),
        ..Troubles::default()
    };
    let notices = Notices {
        losses: vec![Loss { flow: "Pay".to_owned(), until: 300, ..Loss::default() }],
        slow_links: vec![SlowLink { to: NodeKey(300), round_trip_ms: 300, is_avoided: true }],
    };
    let answers = [
        Answer::Vitals(Box::new(vitals)),
        Answer::Leaves(true),
        Answer::Concerns(Box::default(), Box::new(concerns)),
        Answer::Ranks { ranks, span_ms: 300 },
        Answer::Chart(vec![sample.clone()]),
        Answer::Troubles(Box::default(), Box::default(), troubles),
        Answer::Past { uptime_ms: 300, past: Past::sample(), charted: vec!["a".into()] },
        Answer::Notices(Box::default(), Box::default(), Troubles::default(), notices),
    ];
    let answers = answers.map(|answer| Query::Answer { id: 1, answer });
    asks.into_iter().chain(answers).chain([Query::News { sample, backup }]).collect()
}
