//! Begins, approves and stops the transfers of tellers, and checks that each stands whole or not at all.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use tokio::time::sleep;

use super::objects::teller::{
    Approve, Begin, Close, Desk, Forget, Outside, PURSES, Purse, Retire, TELLERS, edited, first, is_shared,
};
use super::progress::finished;
use super::runs::report;
use super::{Witness, token};
use crate::base::{BoxError, EntityId};
use crate::entity::{Entities, EntityTypeError};
use crate::node::{Node, NodeConfig};
use crate::testkit::Program;

/// The ids of the tellers. Only the last two are ever deleted.
const IDS: [&str; 5] = ["ann", "bob", "cat", "passing-1", "passing-2"];

/// The pauses between two steps of a client, in milliseconds.
const PAUSE_MS: Range<u64> = 0..400;

const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

/// The transfers of a run. All clones share the other system that they call.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Tellers(Outside);

type Types = (Entities<first::Teller>, Entities<Purse>);

impl Tellers {
    /// Returns the first program, the one with an edited flow, and the first one again.
    pub(in crate::testkit) fn programs() -> [Program; 3] {
        [Program::of::<first::Teller>(), Program::of::<edited::Teller>(), Program::of::<first::Teller>()]
    }

    /// Gives a node the other system.
    pub(in crate::testkit) fn configure(&self, config: NodeConfig) -> NodeConfig {
        config.provide(self.0.clone())
    }

    /// Calls tellers through the node of the client, until the faults and the last rollout have ended.
    pub(in crate::testkit) async fn run(self, mut client: impl Witness) {
        let Ok((tellers, _)) = start(client.node()).await else { return };
        self.0.0.lock().skips_pauses = client.clocks_differ();
        let mut count = 0;
        while client.goes_on() {
            count += 1;
            let id = IDS[client.random(0..IDS.len() as u64) as usize];
            let teller = tellers.entity(id);
            let dice = client.random(0..u64::MAX);
            // No failure of these requests can break a guarantee.
            let _ = match client.random(0..12) {
                0..=3 => teller.ask(Begin(token(client.number(), count))).timeout(WRITE_TIMEOUT).await,
                4 => teller.ask(Forget(dice)).timeout(WRITE_TIMEOUT).await.map(|missing| self.note_missing(missing)),
                5 | 6 if is_passing(id) => teller.ask(Retire).timeout(WRITE_TIMEOUT).await,
                _ => teller.ask(Approve(dice)).timeout(WRITE_TIMEOUT).await,
            };
            sleep(Duration::from_millis(client.random(PAUSE_MS))).await;
        }
    }

    /// Notes a transfer that was open without a reminder. The last check would miss it if its teller is deleted.
    fn note_missing(&self, missing: Option<u64>) {
        let fault = missing.map(|transfer| format!("{transfer:#x} has ended without `then`"));
        self.0.0.lock().faults.extend(fault);
    }

    /// Waits until no run and no undo is left, and checks all transfers. Returns their number.
    pub(in crate::testkit) async fn check(self, client: impl Witness) -> Result<usize, String> {
        let types = start(client.node()).await.map_err(|error| error.to_string())?;
        if client.may_miss_writes() {
            return Ok(0);
        }
        let transfers = finished(&client, &types.0, || self.look(&client, &types)).await?;
        report(self.take_faults()).map(|()| transfers)
    }

    /// Takes the faults that handlers have noticed.
    pub(super) fn take_faults(&self) -> Vec<String> {
        std::mem::take(&mut self.0.0.lock().faults)
    }

    async fn look(&self, client: &impl Witness, (tellers, purses): &Types) -> Result<usize, BoxError> {
        // A failure may have delayed an answer by minutes.
        for answer in purses.stuck().await? {
            answer.retry().await?;
        }
        let mut desks = BTreeMap::new();
        for id in IDS {
            desks.insert(EntityId::from(id), tellers.ask(id, Close).await?);
        }
        let mut left = client.node().monitor().flows().await?;
        left.flows.retain(|count| count.entity_type == TELLERS);
        if !left.flows.is_empty() || !left.errors.is_empty() {
            return Err(format!("runs are left: {left:?}").into());
        }
        let mut sum = 0;
        let mut transfers = BTreeMap::<u64, Vec<_>>::new();
        for id in ["0", "1", "2"] {
            let (balance, moves) = purses.entity(id).list_moves().await?;
            sum += balance;
            for (transfer, counts) in moves {
                transfers.entry(transfer).or_default().push(counts);
            }
        }
        let mut wrong = wrong_transfers(&transfers, &desks);
        wrong.extend((sum != 0).then(|| format!("the purses have a sum of {sum}")));
        wrong.extend(self.wrong_calls(&desks, client.is_restored()));
        report(wrong)?;
        Ok(transfers.len())
    }

    /// Describes the calls to the other system that have two keys, or that were not booked.
    fn wrong_calls(&self, desks: &BTreeMap<EntityId, Desk>, is_restored: bool) -> Vec<String> {
        let mut wrong = Vec::new();
        for (transfer, (teller, keys)) in &self.0.0.lock().keys {
            // A transfer that had waited behind another one in the backup begins as a new run.
            if keys.len() > 1 && !(is_restored && is_shared(*transfer)) {
                wrong.push(format!("{transfer:#x} has called with the keys {keys:?}"));
            }
            let is_booked = desks.get(teller).is_some_and(|desk| desk.booked.contains(transfer));
            if !is_booked && !is_restored && !is_passing(teller.as_str()) {
                wrong.push(format!("the call of {transfer:#x} was not booked"));
            }
        }
        wrong
    }
}

/// Describes the transfers that stand in part, or other than their tellers say. Each has the calls and the undos of its purses.
fn wrong_transfers(transfers: &BTreeMap<u64, Vec<(u32, u32)>>, desks: &BTreeMap<EntityId, Desk>) -> Vec<String> {
    let stands = |transfer: &u64| transfers.get(transfer).is_some_and(|moves| *moves == [(1, 0); 3]);
    let mut wrong = Vec::new();
    for (transfer, moves) in transfers {
        if !stands(transfer) && moves.iter().any(|counts| *counts != (1, 1)) {
            wrong.push(format!("{transfer:#x} has these calls and undos: {moves:?}"));
        }
    }
    for desk in desks.values() {
        wrong.extend(desk.open.iter().map(|transfer| format!("{transfer:#x} has not got to `then`")));
        let misreported = desk.ended.iter().filter(|(transfer, is_ok)| stands(transfer) != **is_ok);
        wrong.extend(
            misreported.map(|(transfer, is_ok)| format!("`then` has got another result of {transfer:#x}: {is_ok}")),
        );
    }
    wrong
}

fn is_passing(id: &str) -> bool {
    id.starts_with("passing")
}

pub(super) async fn start(node: &Node) -> Result<Types, EntityTypeError> {
    let purses = node.entities(PURSES).shards(8).start().await?;
    Ok((node.entities(TELLERS).shards(8).start().await?, purses))
}
