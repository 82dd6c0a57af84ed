//! The posts and reminders of the workload. Couriers check them themselves, so they need no history.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::asking::AskParams;
use super::client::Client;
use super::objects::Kind;
use super::{Objects, Pace, Surroundings};
use crate::base::BoxError;

/// How long the last posts and reminders may take after the faults.
const LAST_WORK_MAX: Duration = Duration::from_secs(20);

/// The longest delay of a reminder, in milliseconds.
const DELAYS_MS: u64 = 600;

/// There are twice as many payers as other objects, so that some share a group.
fn payers(pace: &Pace) -> u64 {
    2 * pace.objects
}

impl<S: Surroundings> Client<'_, S> {
    /// Lets a courier pay another one. No outcome of the request can break a guarantee.
    pub(super) async fn pay_by_post(&mut self) {
        let AskParams { ask, time } = self.next_ask();
        let [from, to] = [0; 2].map(|_| format!("payer-{}", self.surroundings.random(0..payers(self.pace))));
        let (amount, times) = (self.surroundings.random(1..1_000) as i64, self.surroundings.random(1..4));
        // This key expires during the run.
        let key = crate::entity::Key::new(ask.to_string()).keep(Duration::from_millis(DELAYS_MS));
        let couriers = &self.objects.couriers;
        let courier = if times == 1 { couriers.keyed(from, key) } else { couriers.entity(from) };
        let _ = courier.pay(to, amount, times).timeout(time).await;
    }

    pub(super) async fn set_alarm(&mut self, object: u64) {
        let AskParams { ask, time } = self.next_ask();
        let (courier, name) = (
            self.objects.couriers.entity(format!("alarm-{object}")),
            format!("bell-{}", self.surroundings.random(0..6)),
        );
        let delay = Duration::from_millis(self.surroundings.random(0..DELAYS_MS));
        let _ = match self.surroundings.random(0..12) {
            0 => courier.retire().timeout(time).await,
            1 => courier.disarm(name).timeout(time).await,
            2 | 3 => courier.arm(name, ask, Kind::Twice, delay).timeout(time).await,
            4..=6 => courier.arm(name, ask, Kind::Slow, delay).timeout(time).await,
            _ => courier.arm(name, ask, Kind::Once, delay).timeout(time).await,
        };
    }
}

/// Waits until all posts have arrived and all reminders have fired, after the clients have ended.
///
/// # Errors
///
/// Returns the broken guarantees, or the work that has not ended.
pub async fn check_couriers(objects: &Objects, pace: &Pace) -> Result<(), String> {
    let until = Instant::now() + LAST_WORK_MAX;
    loop {
        match look(objects, pace).await {
            Ok(faults) if faults.is_empty() => return Ok(()),
            Ok(faults) => return Err(faults.join("; ")),
            Err(open) if Instant::now() >= until => {
                return Err(format!("{open}; stuck: {:?}", objects.couriers.stuck().await));
            }
            Err(_) => {}
        }
        // Faults can have delayed an attempt by minutes.
        for stuck in objects.couriers.stuck().await.unwrap_or_default() {
            let _ = stuck.retry().await;
        }
        sleep(Duration::from_millis(250)).await;
    }
}

/// Returns the faults. Fails while work is open.
async fn look(objects: &Objects, pace: &Pace) -> Result<Vec<String>, BoxError> {
    let ids =
        (0..payers(pace)).map(|it| format!("payer-{it}")).chain((0..pace.objects).map(|it| format!("alarm-{it}")));
    let (mut sent, mut received, mut sum, mut open) = (BTreeMap::new(), BTreeMap::new(), 0, Vec::new());
    for id in ids {
        let (accounts, due) = objects.couriers.entity(&*id).report().await?;
        if !accounts.faults.is_empty() {
            return Ok(accounts.faults.iter().map(|fault| format!("{id}: {fault}")).collect());
        }
        open.extend(due.iter().map(|name| format!("{id}/{name}")));
        sent.extend(accounts.sent.into_iter().map(|(to, posts)| ((id.clone(), to), posts)));
        received.extend(accounts.received.into_iter().map(|(from, posts)| ((from, id.clone()), posts)));
        sum += accounts.balance;
    }
    open.extend(
        sent.iter()
            .filter(|(pair, posts)| received.get(pair) != Some(posts))
            .map(|(pair, _)| format!("posts of {pair:?}")),
    );
    if !open.is_empty() {
        return Err(format!("this has not ended: {}", open.join(", ")).into());
    }
    Ok((sum != 0 || sent != received)
        .then(|| format!("the payers have a sum of {sum}, and received {received:?}"))
        .into_iter()
        .collect())
}
