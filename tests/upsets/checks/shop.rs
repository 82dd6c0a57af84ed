//! The shop. Ann orders the only seat of a show.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use casty::testkit::{StartTestCluster, TestCluster};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::time::sleep;

use self::order::Offer;
use crate::trial::{TICK, check};

include!(concat!(env!("OUT_DIR"), "/shop/lib.rs"));

const PRICE: u32 = 40;
const ORDER: &str = "ann/0001";

struct Stage {
    cluster: TestCluster,
    shop: Shop,
    /// The cents of each transfer that the provider has made, by its key.
    transfers: Arc<Mutex<BTreeMap<String, i64>>>,
    ann: EntityRef<Customer>,
    order: EntityRef<Order>,
    show: EntityRef<Show>,
}

impl Stage {
    /// Opens the shop, and fills Ann's wallet.
    async fn open(cluster: StartTestCluster) -> Result<Self, BoxError> {
        let transfers = Arc::new(Mutex::new(BTreeMap::new()));
        let made = transfers.clone();
        let provider = Provider::new(move |key, cents| {
            let (made, key) = (made.clone(), key.to_owned());
            async move {
                made.lock().insert(key, cents);
                sleep(2 * TICK).await;
                Ok(true)
            }
            .boxed()
        });
        let cluster = cluster.provide(provider).await;
        let shop = Shop::start(cluster.node()).await?;
        let (ann, order, show) = (shop.customers.entity("ann"), shop.orders.entity(ORDER), shop.shows.entity("hamlet"));

        show.create(1, Offer { cents: PRICE, lasts: Duration::from_secs(86_400) }).await?;
        shop.register("form", "ann", "ann@example.org").await?;
        ann.top_up(100).await?;
        cluster.settle().await;
        Ok(Self { cluster, shop, transfers, ann, order, show })
    }

    async fn with_order(cluster: StartTestCluster, is_paid: bool) -> Result<Self, BoxError> {
        let stage = Self::open(cluster).await?;
        stage.ann.order_seat("hamlet".into(), 0).await?;
        stage.cluster.settle().await;
        if is_paid {
            stage.order.pay().await?;
        }
        Ok(stage)
    }

    /// Checks that the money and the seat add up. Those of a deleted customer or show are gone.
    async fn audit(&self, has_lost_books: bool) -> Result<(), BoxError> {
        let charged: i64 = self.transfers.lock().values().sum();
        let profile = self.ann.get_profile().await.unwrap_or_default();
        let seats = self.show.count_seats().await?;
        let booked = profile.cents + seats.revenue as i64;
        assert!(booked == charged || has_lost_books && booked < charged, "{charged}, {profile:?}, {seats:?}");
        assert_eq!((seats.held, seats.revenue), (0, seats.sold as u64 * u64::from(PRICE)));

        assert_eq!(profile.open_transfers, 0);
        assert_eq!(profile.is_active, self.shop.customers.exists("ann").await?, "Ann can never reach her money");
        if self.shop.orders.exists(ORDER).await? && !has_lost_books {
            let status = self.order.get_status().await?;
            assert!(matches!(status, Status::Paid | Status::Refused(_) | Status::Refunded), "{status:?}");
            assert_eq!(seats.sold, usize::from(status == Status::Paid));
        }
        Ok(())
    }
}

#[tokio::test]
async fn a_charge_is_booked() {
    check(CUSTOMERS, "charge", async |trial| {
        let stage = Stage::open(trial.cluster()).await?;
        trial.upset_during(&stage.cluster, stage.ann.top_up(7)).await?;
        stage.audit(trial.has_deleted()).await
    })
    .await;
}

#[tokio::test]
async fn a_checkout_sells_the_seat_or_frees_it() {
    check(ORDERS, "checkout", async |trial| {
        let stage = Stage::open(trial.cluster()).await?;
        let work = async {
            let _ = stage.ann.order_seat("hamlet".into(), 0).await;
            trial.wait_for_step(&stage.cluster, "pay").await;
            stage.order.pay().await
        };
        trial.upset_during(&stage.cluster, work).await?;
        stage.audit(false).await
    })
    .await;
}

#[tokio::test]
async fn a_cancelled_order_is_refunded_whole_or_stays() {
    for is_paid in [true, false] {
        check(ORDERS, "cancel", async |trial| {
            let stage = Stage::with_order(trial.cluster(), is_paid).await?;
            trial.upset_during(&stage.cluster, stage.order.cancel()).await?;
            stage.audit(false).await
        })
        .await;
    }
}

/// The customer clicks twice, and the second run is cancelled while it waits for the first.
#[tokio::test]
async fn cancelling_a_queued_run_does_not_disturb_a_refund() -> Result<(), BoxError> {
    for ticks in 0..8 {
        let stage = Stage::with_order(TestCluster::start().sync_time(TICK), true).await?;
        stage.cluster.settle().await;
        let (_, second) = tokio::try_join!(stage.order.cancel().into_future(), stage.order.cancel().into_future())?;
        sleep(ticks * TICK).await;
        stage.shop.orders.cancel(ORDER, second).await?;

        stage.cluster.settle().await;
        assert_eq!(stage.order.get_status().await?, Status::Refunded);
        stage.audit(false).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_show_that_is_called_off_refunds_an_order_whole_or_keeps_it() {
    check(SHOWS, "call_off", async |trial| {
        let stage = Stage::with_order(trial.cluster(), true).await?;
        trial.upset_during(&stage.cluster, stage.show.call_off()).await?;
        stage.audit(trial.has_deleted()).await
    })
    .await;
}

#[tokio::test]
async fn an_erased_order_leaves_the_books_right() {
    check(ORDERS, "erase", async |trial| {
        // The run has made the show forget the buyer, and needs the order to wait for a refund.
        trial.allow_run_without_entity();
        let stage = Stage::with_order(trial.cluster(), true).await?;
        trial.upset_during(&stage.cluster, stage.order.erase()).await?;
        stage.audit(false).await
    })
    .await;
}

#[tokio::test]
async fn an_account_is_closed_or_stays_usable() {
    check(CUSTOMERS, "close_account", async |trial| {
        // The run has paid the wallet back, and needs the customer to free the address.
        trial.allow_run_without_entity();
        let stage = Stage::with_order(trial.cluster(), true).await?;
        trial.upset_during(&stage.cluster, stage.ann.erase_all()).await?;

        if !trial.has_deleted() {
            let owner = stage.shop.emails.entity("ann@example.org").get_owner().await?;
            assert_eq!(owner.is_some(), stage.shop.customers.exists("ann").await?);
        }
        stage.audit(trial.has_deleted()).await
    })
    .await;
}
