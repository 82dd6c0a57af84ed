//! Programs with and without the fields run side by side.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use casty::testkit::sim::{Scenario, Sim};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};
use parking_lot::Mutex;

use super::*;

const IDS: u64 = 8;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_or_a_post_that_sets_the_field_reaches_the_only_updated_node() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(v1::program())).await;
    cluster.entities::<v1::Account>("account").await;
    cluster.replicated(3).await;
    cluster.take(0).shutdown().await;
    cluster.begin_restart_with(&folders, [0], |config| config.program(v2::program())).await;
    ready(cluster.node(0)).await;
    let accounts = cluster.node(0).entities::<v2::Account>("account").start().await.unwrap();
    casty_tests::health::health_with(cluster.node(1), |health| {
        casty_tests::health::has(health, casty::monitor::FindingKind::MixedVersions)
    })
    .await;

    for id in 0..IDS {
        let sender = accounts.entity(format!("sender {id}"));
        sender.forward(format!("receiver {id}"), noted(1)).timeout(DEADLINE).await.unwrap();
    }
    for id in 0..IDS {
        let mut entries = accounts.subscribe(format!("receiver {id}"), v2::Look { place: Place::Entry, key: 0 });
        let is_posted =
            async { while futures_util::StreamExt::next(&mut entries).await != Some(Ok(Some(noted(1)))) {} };
        tokio::time::timeout(DEADLINE, is_posted).await.unwrap();
    }
}

/// Restarts a node with another program.
async fn restart(cluster: &mut Cluster, folders: &Folders, number: usize, program: fn() -> Program, build: &str) {
    cluster.take(number).shutdown().await;
    cluster.begin_restart_with(folders, [number], |config| config.program(program()).build(build)).await;
    cluster.node(number).entities::<v1::Account>("account").start().await.unwrap();
    ready(cluster.node(number)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sends_that_the_old_program_cannot_apply_reach_an_updated_node_in_their_order() {
    const PLACES: [(&str, Place); 2] = [("field", Place::Drafts), ("entry", Place::Bundle)];
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(v1::program()).build("first")).await;
    cluster.entities::<v1::Account>("account").await;
    cluster.replicated(3).await;
    for number in 0..3 {
        restart(&mut cluster, &folders, number, v2::program, "first").await;
    }
    let accounts = cluster.entities::<v2::Account>("account").await.remove(0);
    for (id, place) in PLACES {
        accounts.entity(id).put(place, 0, noted(1)).await.unwrap();
    }
    for number in 0..3 {
        restart(&mut cluster, &folders, number, v1::program, "first").await;
    }

    for (id, place) in PLACES {
        // A node with a new build leads only the groups that need it.
        restart(&mut cluster, &folders, 2, v2::program, id).await;
        cluster.replicated(3).await;
        let accounts = cluster.entities::<v2::Account>("account").await.remove(0);
        let old_nodes_lead = || cluster.ids_led_by(2, &accounts, "account").next().is_none();
        eventually(DEADLINE, "the old nodes lead", old_nodes_lead).await;

        let account = accounts.entity(id);
        for _ in 0..5 {
            account.add(place, 0, 1).send().await.unwrap();
        }
        // The old program could apply these at once. An addition behind them would change the result, or fail.
        account.put(Place::Bundle, 0, plain(7)).send().await.unwrap();
        account.discard_drafts().send().await.unwrap();

        assert_eq!(account.visit().timeout(DEADLINE).await, Ok(6), "{id}");
        assert_eq!(account.look(Place::Bundle, 0).await, Ok(Some(plain(7))), "{id}");
    }
}

/// The clients' counts for the entry of one account.
#[derive(Default)]
struct Known {
    /// The additions that were answered, and those that were tried.
    answered: i64,
    tried: i64,
}

/// Version 3 writes an entry with both added fields into each account. Afterwards, all versions change it in place.
fn change_in_place(run: &mut Scenario, known: Arc<Mutex<BTreeMap<String, Known>>>) {
    let line = |cents| v3::Line { cents, note: Some("tip".to_owned()), kind: Some(v3::Kind::Fee) };

    let of_clients = known.clone();
    run.client(move |mut client| {
        let known = of_clients.clone();
        async move {
            let accounts = client.program::<Entities<v3::Account>>().clone();
            let own = format!("{} at {:?}", client.number(), client.now());
            while client.goes_on() {
                let ids: Vec<_> = known.lock().keys().cloned().collect();
                if ids.len() < IDS as usize {
                    let id = format!("{own}: {}", client.random(0..u64::MAX));
                    if accounts.entity(&*id).put(Place::Entry, 0, line(0)).await.is_ok() {
                        known.lock().insert(id, Known::default());
                    }
                }
                if let Some(id) = ids.get(client.random(0..IDS) as usize) {
                    known.lock().get_mut(id).unwrap().tried += 1;
                    let account = accounts.entity(&**id);
                    let added = if client.random(0..2) == 0 {
                        account.add(Place::Entry, 0, 1).await
                    } else {
                        account.write_back(0).await
                    };
                    known.lock().get_mut(id).unwrap().answered += i64::from(added.is_ok());
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    });

    run.finally("each entry has its added fields and all answered changes", move |client| {
        let known = known.clone();
        async move {
            let accounts = client.program::<Entities<v3::Account>>().clone();
            let ranges: Vec<_> =
                known.lock().iter().map(|(id, known)| (id.clone(), known.answered..=known.tried)).collect();
            if ranges.iter().all(|(_, cents)| *cents.start() == 0) {
                return Err("no entry was changed".to_owned());
            }
            for (id, cents) in ranges {
                let found = accounts.ask(&*id, Audit(0)).await.map_err(|error| error.to_string())?;
                if !found.as_ref().is_some_and(|found| *found == line(found.cents) && cents.contains(&found.cents)) {
                    return Err(format!("`{id}` has {found:?}, and should have {cents:?} cents"));
                }
            }
            Ok(())
        }
    });
}

#[test]
fn the_fields_survive_rollouts_and_rollbacks_among_three_versions() {
    Sim::new(3).durable().lasting(Duration::from_secs(3)).run(0..2, |run| {
        run.deploys([v1::program(), v2::program(), v3::program(), v1::program(), v2::program(), v3::program()]);
        run.setup(|client| async move { Ok(client.node().entities::<v3::Account>("account").start().await?) });
        change_in_place(run, Arc::default());
    });
}

#[test]
fn the_fields_survive_faults_while_three_versions_run_at_once() {
    Sim::new(3).durable().lasting(Duration::from_secs(10)).run(0..3, |run| {
        run.deploys([v1::program(), v2::program(), v3::program(), v3::program(), v3::program()]);
        run.setup(|client| async move { Ok(client.node().entities::<v3::Account>("account").start().await?) });
        let known = Arc::<Mutex<BTreeMap<_, _>>>::default();
        change_in_place(run, known.clone());

        // Once version 3 has written an entry, each node restarts with a version of its own.
        let restarted = Arc::new(AtomicU8::new(0));
        let of_nodes = restarted.clone();
        run.configure(move |node, config| {
            if known.lock().is_empty() {
                return config;
            }
            of_nodes.fetch_or(1 << node, Ordering::Relaxed);
            config.program([v1::program, v2::program, v3::program][node]())
        });
        run.finally("the three nodes run three versions", move |_| {
            let restarted = restarted.load(Ordering::Relaxed);
            async move { if restarted == 0b111 { Ok(()) } else { Err(format!("restarted nodes: {restarted:03b}")) } }
        });
    });
}
