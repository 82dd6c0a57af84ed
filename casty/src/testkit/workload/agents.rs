//! Begins, awaits and cancels the trips of agents, and compares each outcome with what has really happened.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::objects::agent::screening::{Agent, CancelTrips, Resign, Travel};
use super::objects::agent::{AGENTS, Card, Cards, ESCORTS, PURSES, SCREEN, TIPS, TRIP_BITS, careless, has_party};
use super::objects::guide::{Dismiss, Escort, GUIDES, Guide};
use super::objects::teller::Purse;
use super::progress::finished;
use super::runs::report;
use super::{Witness, token};
use crate::actor::Registered;
use crate::base::BoxError;
use crate::cell::{HandlesFlow, RunId};
use crate::entity::{Entities, EntityTypeError, OutcomeError};
use crate::ledger::{CancelCause, Outcome, RunState};
use crate::node::ops::monitor::inspect::runs::RunName;
use crate::node::{Node, NodeConfig};
use crate::testkit::Program;

/// The ids of the agents. Only the last one is ever deleted.
const IDS: [&str; 4] = ["ann", "bob", "cat", "passing"];

/// The pauses between two steps of a client, in milliseconds.
const PAUSE_MS: Range<u64> = 0..400;

const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long an operator may need to end the runs whose calls or answers are lost. Each of their waits is stuck after a minute.
const REPAIR_MAX: Duration = Duration::from_secs(300);

/// The trips of a run. All clones share them, and the other system.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Agents {
    cards: Cards,
    trips: Arc<Mutex<BTreeMap<u64, Trip>>>,
}

/// What the clients know of a trip.
#[derive(Clone, Debug)]
struct Trip {
    agent: &'static str,
    run: Option<RunId<Travel>>,
    /// Whether a forced cancel may have reached it.
    is_forced: bool,
    /// The first outcome that a client has got.
    outcome: Option<Outcome<Result<u64, u64>>>,
}

struct Types {
    agents: Entities<Agent>,
    guides: Entities<Guide>,
    purses: Entities<Purse>,
}

/// How often a purse has counted a part of a trip and its undo, with the number of that part.
type Move = (u64, (u32, u32));

impl Agents {
    /// Adds the agents to three programs. The second one lacks an added step.
    pub(in crate::testkit) fn programs([first, second, third]: [Program; 3]) -> [Program; 3] {
        [first.and::<Agent>(), second.and::<careless::Agent>(), third.and::<Agent>()]
    }

    /// Gives a node the other system.
    pub(in crate::testkit) fn configure(&self, config: NodeConfig) -> NodeConfig {
        config.provide(self.cards.clone())
    }

    /// Calls agents through the node of the client, until the faults have ended.
    pub(in crate::testkit) async fn run(self, mut client: impl Witness) {
        let Ok(Types { agents, .. }) = start(client.node()).await else { return };
        self.cards.0.lock().skips_pauses = client.clocks_differ();
        let mut count = 0;
        while client.goes_on() {
            count += 1;
            let trip = token(client.number(), count);
            let agent = IDS[client.random(0..IDS.len() as u64) as usize];
            self.trips.lock().insert(trip, Trip { agent, run: None, is_forced: false, outcome: None });
            // No failure of these requests can break a guarantee.
            let begun = timeout(WRITE_TIMEOUT, self.begin(&agents, trip, agent)).await;
            // The check begins each trip whose request has failed, so quick failures must not make thousands of them.
            sleep(Duration::from_millis(client.random(PAUSE_MS))).await;
            let Ok(Ok(run)) = begun else { continue };
            let dice = client.random(0..16);
            let _ = timeout(WRITE_TIMEOUT, self.act(client.node(), &agents, (trip, agent, run), dice)).await;
        }
    }

    /// Begins a trip, or returns the id of its run again.
    async fn begin(&self, agents: &Entities<Agent>, trip: u64, agent: &str) -> Result<RunId<Travel>, BoxError> {
        let run = agents.keyed(agent, trip.to_string()).travel(trip).await?;
        self.trips.lock().entry(trip).and_modify(|it| it.run = Some(run));
        Ok(run)
    }

    async fn act(
        &self,
        node: &Node,
        agents: &Entities<Agent>,
        (trip, agent, run): (u64, &str, RunId<Travel>),
        dice: u64,
    ) {
        match dice {
            0..=2 => drop(agents.cancel(agent, run).await),
            3 | 4 => {
                self.trips.lock().entry(trip).and_modify(|it| it.is_forced = true);
                drop(node.monitor().force_cancel(&RunName::new(AGENTS, agent, run)).await);
            }
            5 => drop(agents.ask(agent, CancelTrips).await),
            6..=9 if agent == "passing" => drop(agents.ask(agent, Resign).await),
            _ => {
                let outcome = agents.outcome(agent, run).await.ok();
                self.trips.lock().entry(trip).and_modify(|it| it.outcome = outcome);
            }
        }
    }

    /// Waits until no run is left, and checks all trips.
    pub(in crate::testkit) async fn check(self, client: impl Witness) -> Result<(), String> {
        let types = start(client.node()).await.map_err(|error| error.to_string())?;
        if client.may_miss_writes() {
            return end_by_force(client.node(), &types).await;
        }
        finished(&client, &types.agents, || self.look(&client, &types)).await?;
        report(std::mem::take(&mut self.cards.0.lock().faults))
    }

    async fn look(&self, client: &impl Witness, types: &Types) -> Result<(), BoxError> {
        let Types { agents, guides, purses } = types;
        // A failure may have delayed an answer by minutes.
        for answer in purses.stuck().await?.into_iter().chain(guides.stuck().await?) {
            answer.retry().await?;
        }
        let trips = self.trips.lock().clone();
        for (trip, Trip { agent, .. }) in trips.iter().filter(|(_, it)| it.run.is_none()) {
            self.begin(agents, *trip, agent).await?;
        }
        let left = types.under_way().await?;
        for run in left.iter().filter(|run| run.id.as_str() == "passing") {
            // A bound run cannot book its trip in a deleted agent.
            let details = client.node().monitor().run(run).await?;
            if details.cancel.is_some_and(|cancel| cancel.waits) && details.skip.is_some() {
                client.node().monitor().force_cancel(run).await?;
            }
        }
        if let Some(run) = left.first() {
            return Err(format!("a run is left: {:?}", client.node().monitor().run(run).await).into());
        }
        let mut moves = BTreeMap::<u64, Vec<_>>::new();
        for id in ["0", "1", "2"] {
            for (transfer, counts) in purses.entity(id).list_moves().await?.1 {
                moves.entry(transfer % (1 << TRIP_BITS)).or_default().push((transfer >> TRIP_BITS, counts));
            }
        }
        let mut wrong = Vec::new();
        let trips = self.trips.lock().clone();
        for (number, trip) in trips {
            let outcome = match agents.outcome(trip.agent, trip.run.ok_or("a trip has no run")?).await {
                Err(OutcomeError::Unknown { .. }) if client.is_restored() && !moves.contains_key(&number) => continue,
                outcome => outcome?,
            };
            let mut faults = trip.faults(number, &outcome, moves.get(&number).map_or(&[], Vec::as_slice));
            if outcome.is_ok() && trip.agent != "passing" && !agents.entity(trip.agent).has_ended(number).await? {
                faults.push("it has not got to `then`");
            }
            // The other system and the clients remember what has happened after the backup.
            if !client.is_restored() {
                faults.extend(wrong_card(&outcome, self.cards.0.lock().cards.entry(number).or_default()));
                if let Some(earlier) = trip.outcome.as_ref().filter(|earlier| **earlier != outcome) {
                    wrong.push(format!("{number:#x} of {} has {outcome:?}, but had {earlier:?}", trip.agent));
                }
            }
            wrong.extend(
                faults.iter().map(|fault| format!("{number:#x} of {} has {outcome:?}, but {fault}", trip.agent)),
            );
        }
        Ok(report(wrong)?)
    }
}

impl Trip {
    /// Compares an outcome with the calls and the undos that the purses have counted.
    fn faults(&self, number: u64, outcome: &Outcome<Result<u64, u64>>, moves: &[Move]) -> Vec<&'static str> {
        let mut faults = Vec::new();
        let is_whole = if let Ok(Ok(_)) = outcome {
            let parts = if has_party(number) { TIPS.count() + ESCORTS.count() } else { 0 };
            // Only one of the programs screens a trip.
            let made = moves.iter().filter(|(part, _)| *part != SCREEN).count();
            made == 3 + parts && moves.iter().all(|(_, counts)| *counts == (1, 0))
        } else {
            moves.iter().all(|(_, counts)| *counts == (1, 1))
        };
        faults.extend((!is_whole).then_some("its calls stand in part"));
        if let Err(cancelled) = outcome {
            let may_leave = self.is_forced || self.agent == "passing";
            let is_excused = |name: &str| may_leave && name == "capture";
            faults
                .extend(cancelled.left.iter().any(|it| !is_excused(&it.name)).then_some("it must not leave that step"));
            faults.extend(matches!(cancelled.cause, CancelCause::Refused(_)).then_some("all its calls can be made"));
        }
        faults
    }
}

/// Compares an outcome with the books of the other system.
fn wrong_card(outcome: &Outcome<Result<u64, u64>>, Card { held, voided, captured }: &Card) -> Option<&'static str> {
    let has_left_capture = outcome.as_ref().is_err_and(|cancelled| !cancelled.left.is_empty());
    match outcome {
        _ if held.len() > 1 || captured.len() > 1 => Some("a step has had two keys"),
        Ok(Ok(_)) if held.is_empty() || captured.is_empty() || !voided.is_empty() => Some("its card is not charged"),
        Ok(Ok(_)) => None,
        _ if !held.is_subset(voided) => Some("its hold is not voided"),
        _ if !captured.is_empty() && !has_left_capture => Some("its card is charged"),
        _ => None,
    }
}

impl Types {
    /// Returns the runs that have not ended, the children first.
    async fn under_way(&self) -> Result<Vec<RunName>, BoxError> {
        let mut runs = under_way::<_, Dismiss>(GUIDES, &self.guides).await?;
        runs.extend(under_way::<_, Escort>(GUIDES, &self.guides).await?);
        runs.extend(under_way::<_, Travel>(AGENTS, &self.agents).await?);
        Ok(runs)
    }
}

async fn under_way<A, M>(name: &str, entities: &Entities<A>) -> Result<Vec<RunName>, BoxError>
where
    A: Registered + HandlesFlow<M>,
{
    let runs = entities.runs::<M>().in_state(RunState::Queued).in_state(RunState::Open).in_state(RunState::Undoing);
    Ok(runs.all().await?.into_iter().map(|run| RunName::new(name, run.entity, run.id)).collect())
}

/// Ends all runs as an operator would after groups have lost committed entries. Their calls may then stand in part.
async fn end_by_force(node: &Node, types: &Types) -> Result<(), String> {
    let monitor = node.monitor();
    let until = Instant::now() + REPAIR_MAX;
    loop {
        let left = types.under_way().await;
        if left.as_ref().is_ok_and(Vec::is_empty) {
            return Ok(());
        }
        if Instant::now() >= until {
            return Err(format!("an operator cannot end these runs: {left:?}"));
        }
        for name in left.unwrap_or_default() {
            // The run may have come further.
            let _ = monitor.force_cancel(&name).await;
            if let Some(skip) = monitor.run(&name).await.ok().and_then(|run| run.skip) {
                let _ = monitor.skip_undo(&name, skip).await;
            }
        }
        sleep(Duration::from_secs(2)).await;
    }
}

async fn start(node: &Node) -> Result<Types, EntityTypeError> {
    let purses = node.entities(PURSES).shards(8).start().await?;
    let guides = node.entities(GUIDES).shards(8).start().await?;
    Ok(Types { agents: node.entities(AGENTS).shards(8).start().await?, guides, purses })
}
