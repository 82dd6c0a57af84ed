//! Tests actors on other nodes while nodes crash and links break.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use casty::prelude::*;
use casty::testkit::sim::{Client, Faults, Scenario, Sim};
use casty_tests::thorough::repetitions;

/// The message number `n` of a sender.
#[message]
pub(crate) struct Count {
    from: u64,
    n: u64,
}

/// An actor that detects when messages of one sender arrive out of order.
pub(crate) struct Receiver {
    last: BTreeMap<u64, u64>,
    wrong: Arc<Mutex<Option<String>>>,
}

#[actor(name = "tests.Receiver")]
impl Receiver {
    #[handler]
    fn count(&mut self, Count { from, n }: Count) -> (u64, u64) {
        if let Some(last) = self.last.insert(from, n)
            && last >= n
        {
            *self.wrong.lock().unwrap() = Some(format!("{n} of {from} came after {last}"));
        }
        (from, n)
    }
}

/// The data that the clients of one run share.
#[derive(Clone, Default)]
struct Shared {
    /// The address of the latest receiver.
    address: Arc<Mutex<Option<Vec<u8>>>>,
    wrong: Arc<Mutex<Option<String>>>,
    /// The number of answered asks.
    answered: Arc<Mutex<u64>>,
}

/// Runs a receiver on the first node. The other nodes send messages to it and ask it.
fn counting(run: &mut Scenario, shared: &Shared) {
    let shared = shared.clone();
    run.client(move |client| {
        let shared = shared.clone();
        async move {
            match client.number() {
                1 => receive(client, shared).await,
                _ => count(client, shared).await,
            }
        }
    });
}

async fn receive(client: Client, shared: Shared) {
    let receiver = Receiver { last: BTreeMap::new(), wrong: Arc::clone(&shared.wrong) };
    let Ok(receiver) = client.node().spawn(receiver).await else { return };
    *shared.address.lock().unwrap() = client.node().export(&receiver).ok();
    while client.goes_on() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

async fn count(mut client: Client, shared: Shared) {
    let from = client.random(0..1 << 40);
    for n in 0.. {
        if !client.goes_on() {
            return;
        }
        let address = shared.address.lock().unwrap().clone();
        let receiver = address.and_then(|address| client.node().import::<Receiver>(&address).ok());
        let Some(receiver) = receiver else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        if client.random(0..4) > 0 {
            // Lost messages only leave gaps.
            let _ = receiver.send(Count { from, n }).await;
        } else {
            match receiver.ask(Count { from, n }).timeout(Duration::from_secs(1)).await {
                Ok(reply) if reply == (from, n) => *shared.answered.lock().unwrap() += 1,
                Ok(other) => client.violates("each caller gets its own reply", format!("{other:?} for {from}, {n}")),
                Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
        if let Some(wrong) = shared.wrong.lock().unwrap().take() {
            client.violates("messages of a sender stay in order", wrong);
        }
    }
}

#[test]
fn messages_stay_in_order_and_replies_reach_their_callers_under_all_faults() {
    let shared = Shared::default();
    Sim::new(3).faults(Faults::all()).lasting(Duration::from_secs(6)).run(0..repetitions(10, 30), |run| {
        *shared.address.lock().unwrap() = None;
        counting(run, &shared);
    });
    assert!(*shared.answered.lock().unwrap() > 1_000, "too few asks were answered");
}

#[test]
fn equal_seeds_give_equal_runs() {
    let run = |seed| {
        let shared = Shared::default();
        Sim::new(3).faults(Faults::all()).lasting(Duration::from_secs(4)).run_one(seed, |run| counting(run, &shared))
    };
    for seed in [3, 8] {
        let (first, second) = (run(seed).unwrap(), run(seed).unwrap());
        assert_eq!(first.fingerprint, second.fingerprint, "seed {seed}");
    }
}
