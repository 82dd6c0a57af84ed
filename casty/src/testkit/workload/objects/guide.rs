//! Guides have the children of a trip, and the flow that undoes one of them.

use std::time::Duration;

use super::agent::{Cards, PURSES};
use super::teller::{Change, Purse, TakeBack, choice};
use crate::cell::Run;
use crate::ledger::When;
use crate::prelude::*;

/// The name of the entity type.
pub(in crate::testkit::workload) const GUIDES: &str = "agents-guides";

/// Returns the purse that counts a transfer.
pub(super) fn purse<A: Actor>(flow: &Run<'_, A>, transfer: u64) -> EntityRef<Purse> {
    flow.entity(PURSES, choice(transfer, "purse", 3).to_string())
}

/// Returns a change that is seldom refused.
pub(super) fn tip(transfer: u64) -> Change {
    Change { transfer, amount: 0, is_refused: choice(transfer, "tip", 24) == 0 }
}

#[persistent]
pub(in crate::testkit::workload) struct Guide {
    /// The number of rounds that its runs have ended early.
    rounds: u64,
}

#[actor(name = "casty.testkit.Guide", messages = "casty.testkit.guide")]
impl Guide {
    fn new(_: EntityId) -> Self {
        Self { rounds: 0 }
    }

    #[flow(at_once = 2, rate = "50/s")]
    pub(in crate::testkit::workload) async fn escort(
        flow: &mut Run<'_, Self>,
        tour: u64,
        rounds: u64,
    ) -> Result<u64, ()> {
        if rounds > 0 {
            flow.with("round", |guide, _| guide.rounds += 1).await;
            return flow.again(Escort { tour, rounds: rounds - 1 }).await;
        }
        flow.call(&purse(flow, tour), tip(tour)).undo(TakeBack { transfer: tour, amount: 0 }).await?;
        let skips_pauses = flow.provided::<Cards>().is_some_and(|cards| cards.0.lock().skips_pauses);
        let pause = if skips_pauses { 0 } else { choice(tour, "pause", 100) };
        flow.sleep("pause", When::after(Duration::from_millis(pause))).await;
        Ok(tour)
    }

    #[flow(at_once = 4)]
    pub(in crate::testkit::workload) async fn dismiss(flow: &mut Run<'_, Self>, tour: u64) {
        flow.call(&purse(flow, tour), TakeBack { transfer: tour, amount: 0 }).await;
    }
}
