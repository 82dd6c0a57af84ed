use std::time::Duration;

use casty::durable::Key;
use casty::prelude::*;
use casty::testkit::TestCluster;

const DAY: Duration = Duration::from_secs(86_400);

#[persistent]
struct Bill {
    paid_cents: u64,
}

#[actor("bill")]
impl Bill {
    fn new(_id: EntityId) -> Self {
        Self { paid_cents: 0 }
    }

    #[message]
    fn pay(&mut self, cents: u32) {
        self.paid_cents += u64::from(cents);
    }

    #[message]
    fn paid(&self) -> u64 {
        self.paid_cents
    }
}

/// Records a payment, and returns the HTTP status for the provider.
async fn on_payment(bills: &Entities<Bill>, event_id: &str, bill: &str, cents: u32) -> u16 {
    match bills.keyed(bill, Key::new(event_id).keep(7 * DAY)).pay(cents).await {
        Ok(()) => 200,
        Err(error) => error.http_status(),
    }
}

#[tokio::test]
async fn an_event_counts_once_even_if_it_is_redelivered_days_later() -> Result<(), BoxError> {
    let cluster = TestCluster::start().await;
    let bills = cluster.entities::<Bill>(Bill::NAME).await;
    assert_eq!(on_payment(&bills, "event-1", "may", 900).await, 200);

    cluster.restart().await;
    cluster.advance(3 * DAY).await;
    assert_eq!(on_payment(&bills, "event-1", "may", 900).await, 200);
    assert_eq!(on_payment(&bills, "event-2", "may", 50).await, 200);
    assert_eq!(bills.entity("may").paid().await?, 950);
    Ok(())
}
