//! Flows whose names are alike.

use casty::durable::{Flow, Run, RunState, When};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::log::Log;

use crate::stage::HOUR;

#[persistent]
#[derive(Default)]
struct Customer {
    charges: u32,
}

#[actor(name = "flows.Customer", messages = "flows.customer")]
impl Customer {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message(flow, name = "card.Charge")]
    async fn charge_card(flow: &mut Flow<'_, Self>) {
        flow.sleep("bank", When::after(HOUR)).await;
    }

    #[message(flow, name = "card.Charge", version = 2)]
    async fn charge_card_again(flow: &mut Flow<'_, Self>) {
        flow.sleep("bank", When::after(HOUR)).await;
    }

    #[message(flow, name = "wallet.Charge")]
    async fn charge_wallet(flow: &mut Flow<'_, Self>) {
        flow.sleep("bank", When::after(HOUR)).await;
    }

    /// `forget("charge_wallet")` could mean this flow or the one above.
    #[message(flow, name = "shop.ChargeWallet")]
    async fn top_up(flow: &mut Flow<'_, Self>) {
        flow.sleep("bank", When::after(HOUR)).await;
    }

    #[flow(name = "card.Refund")]
    async fn refund_card(flow: &mut Run<'_, Self>) {
        flow.sleep("bank", When::after(HOUR)).await;
    }

    #[flow(name = "wallet.Refund")]
    async fn refund_wallet(flow: &mut Run<'_, Self>) {
        flow.sleep("bank", When::after(HOUR)).await;
    }
}

#[tokio::test]
async fn startup_warns_of_flows_that_share_a_reminder_name() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = TestCluster::start().await;
    let customers = cluster.entities::<Customer>("customer").await;
    let warnings = log.lines_with("share a reminder name");
    assert_eq!(warnings.len(), 2, "{warnings:#?}");
    assert!(warnings[0].contains("card.Charge, wallet.Charge"), "{warnings:#?}");
    assert!(warnings[1].contains("shop.ChargeWallet, wallet.Charge"), "{warnings:#?}");

    // A `#[flow]` is known by its whole wire name, so these two do not take turns.
    customers.entity("ann").refund_card().await.unwrap();
    customers.entity("ann").refund_wallet().await.unwrap();
    assert_eq!(customers.runs::<RefundWallet>().all().await.unwrap()[0].state, RunState::Open);
}
