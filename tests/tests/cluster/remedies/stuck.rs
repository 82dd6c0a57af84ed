//! More stuck work than a group lists.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use casty::durable::When;
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::cluster::Cluster;
use casty_tests::health::{all_is_well, finding_about};

const INVOICES: usize = 300;

static HAS_TARIFF: AtomicBool = AtomicBool::new(false);

#[persistent]
struct Customer {
    invoices: u64,
}

#[actor(name = "remedies.Customer")]
impl Customer {
    fn new(_: EntityId) -> Self {
        Self { invoices: 0 }
    }

    #[message]
    fn order(&mut self, is_valid: bool, ctx: &mut Ctx<Self>) {
        ctx.remind("invoice", When::after(Duration::from_secs(1)), Invoice { is_valid });
    }

    #[message(retry_on_err)]
    fn invoice(&mut self, is_valid: bool) -> Result<(), String> {
        if !(is_valid && HAS_TARIFF.load(Ordering::Relaxed)) {
            return Err("no such tariff".to_owned());
        }
        self.invoices += 1;
        Ok(())
    }
}

async fn with_stuck_invoices(level: u16, is_valid: bool) -> Cluster {
    let cluster = Cluster::start_paused(1, |config| config.groups(1).level_max(level)).await;
    let customers = cluster.entities::<Customer>("customer").await.remove(0);
    for number in 0..INVOICES {
        customers.entity(number.to_string()).order(is_valid).await.unwrap();
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn all_stuck_work_is_counted_until_its_cause_is_removed() {
    let cluster = with_stuck_invoices(2, true).await;
    let note = finding_about(cluster.node(0), Status::Ok, FindingKind::StuckWork, &["300 reminders"]).await;
    assert!(note.text.starts_with("300"), "{note:?}");
    let list = cluster.node(0).monitor().stuck().await.unwrap();
    assert_eq!((list.stuck.len(), list.count, list.is_cut), (256, INVOICES, false));
    HAS_TARIFF.store(true, Ordering::Relaxed);
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_count_that_is_cut_says_so() {
    let cluster = with_stuck_invoices(1, false).await;
    finding_about(cluster.node(0), Status::Ok, FindingKind::StuckWork, &["At least 256 reminders"]).await;
    assert!(cluster.node(0).monitor().cluster().await.stuck_is_cut);
}
