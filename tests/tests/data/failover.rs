//! An entity that reads its map on a node that no longer leads.

use std::sync::atomic::{AtomicUsize, Ordering};

use casty::cluster::GroupId;
use casty::data::Map;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};

/// How often `on_stop` has begun to read the map, and how often the panic hook has heard of that.
static READS: AtomicUsize = AtomicUsize::new(0);
static PANICS: AtomicUsize = AtomicUsize::new(0);

#[persistent(maps(pages))]
#[derive(Default)]
struct Diary {
    pages: Map<u64, u64>,
}

#[actor(name = "data.Diary")]
impl Diary {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn add_page(&mut self) -> usize {
        self.pages.push(7);
        self.pages.len()
    }

    fn on_stop(&mut self) {
        READS.fetch_add(1, Ordering::Relaxed);
        assert_eq!(self.pages.iter().count(), self.pages.len());
    }
}

#[tokio::test(start_paused = true)]
async fn an_ordinary_failover_prints_no_panic() {
    let test_thread = std::thread::current().id();
    let earlier = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if std::thread::current().id() == test_thread {
            PANICS.fetch_add(1, Ordering::Relaxed);
        }
        earlier(panic);
    }));

    let cluster = Cluster::start_paused(3, |config| config.groups(1)).await;
    let diaries = cluster.entities::<Diary>("diary").await;
    let leader = cluster.leader_of(GroupId(1), 0).await;
    let other = cluster.other_than(&[leader]);
    let diary = diaries[other].entity("d");
    assert_eq!(diary.add_page().await, Ok(1));

    cluster.tear_off(leader);
    eventually(DEADLINE, "the entity stops on the old leader", || READS.load(Ordering::Relaxed) > 0).await;
    assert_eq!(diary.add_page().await, Ok(2));
    assert_eq!(PANICS.load(Ordering::Relaxed), 0);
}
