//! The shop in the simulator, with a provider that is slow, declines cards, and loses answers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use casty::testkit::sim::{FaultKind, Faults, Sim};
use futures_util::FutureExt;
use parking_lot::Mutex;
use shop::Shop;
use shop::provider::Provider;

use crate::audit::audit;
use crate::visitor::visit;

#[derive(Default)]
struct Bank {
    /// `None` if the card was declined.
    transfers: BTreeMap<String, Option<i64>>,
    calls: u64,
}

fn provider(bank: Arc<Mutex<Bank>>) -> Provider {
    Provider::new(move |key, cents| {
        let (bank, key) = (bank.clone(), key.to_owned());
        async move {
            let (is_accepted, call) = {
                let Bank { transfers, calls } = &mut *bank.lock();
                *calls += 1;
                (transfers.entry(key).or_insert((cents <= 0 || *calls % 7 != 0).then_some(cents)).is_some(), *calls)
            };
            tokio::time::sleep(Duration::from_millis(call * 37 % 200)).await;
            if call % 5 == 0 { Err(std::io::ErrorKind::TimedOut.into()) } else { Ok(is_accepted) }
        }
        .boxed()
    })
}

#[test]
fn money_and_seats_add_up_after_all_faults() {
    // If all clocks differ by up to an hour, a hold can last longer than the run.
    let (faults, sold) = (Faults::with_disks().without(FaultKind::ClockDifference), Arc::new(AtomicUsize::new(0)));
    Sim::new(3).durable().faults(faults).lasting(Duration::from_secs(4)).run(0..2, |run| {
        let (bank, sold) = (Arc::new(Mutex::new(Bank::default())), sold.clone());
        let of_nodes = bank.clone();
        run.configure(move |_, config| config.provide(provider(of_nodes.clone())));
        run.setup(|client| async move { Shop::start(client.node()).await });
        run.client(|mut client| async move {
            for visitor in 0.. {
                if !client.goes_on() {
                    break;
                }
                let (name, dice) = (format!("visitor-{}-{visitor}", client.number()), client.random(0..u64::MAX));
                visit(&client.program::<Shop>(), &name, dice).await;
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        });
        run.finally("money and seats add up", move |client| {
            let (bank, sold) = (bank.clone(), sold.clone());
            async move {
                let transfers =
                    || bank.lock().transfers.iter().filter_map(|(key, cents)| Some((key.clone(), (*cents)?))).collect();
                let seats = audit(&client.program::<Shop>(), transfers, Duration::from_secs(15)).await?;
                sold.fetch_add(seats, Ordering::Relaxed);
                Ok(())
            }
        });
    });
    assert!(sold.load(Ordering::Relaxed) > 0, "no visitor has bought a seat");
}
