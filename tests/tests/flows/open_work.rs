//! The killed nodes, the backup and the archive of each release open whole. Their open work continues, and its calls to other
//! systems keep their idempotency keys.

#[path = "../../fixtures/open-work/accounts.rs"]
mod accounts;
#[path = "../../fixtures/open-work/couriers.rs"]
mod couriers;
#[path = "../../fixtures/open-work/outside.rs"]
mod outside;
#[path = "../../fixtures/open-work/tours.rs"]
mod tours;
#[path = "../../fixtures/open-work/trips.rs"]
mod trips;

use std::time::{Duration, UNIX_EPOCH};

use casty::admin::{Recover, recover};
use casty::archive::{Archive, At};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use casty_tests::fixtures::{text, unpack_folder};
use tempfile::TempDir;
use tokio::time::{Instant, interval};

use self::accounts::{ACCOUNTS, Account};
use self::couriers::Courier;
use self::outside::Outside;
use self::tours::Tour;
use self::trips::{Hotel, Trip};

/// The commit of each release, and the level that it writes.
const RELEASES: [(&str, u16); 7] = [
    ("2d26a58", 0),
    ("cf606ee", 0),
    ("4af1526e", 1),
    ("3e5f8880", 2),
    ("8e07ee94", 3),
    ("084210dc", 4),
    ("c11460d2", 5),
];

/// The tests run at this time after a fixture was written. Its delays of an hour have passed, and its keys have not expired.
const DOWNTIME: Duration = Duration::from_secs(5_400);

/// The open calls that are not made again. A delete stops a run before its attempt, and a cancel withdraws a call.
const GIVEN_UP: [&str; 2] = ["trip deleted:", "tour cancelled booked:"];

const BOOKED: &[&str] = &["booked"];
const REFUNDED: &[&str] = &["booked", "refunded"];

fn key_of<A: Actor>(ctx: &Ctx<A>) -> String {
    ctx.invocation_id().to_string()
}

struct Fixture {
    commit: &'static str,
    level: u16,
    outside: Outside,
}

impl Fixture {
    fn from_level(lowest: u16) -> impl Iterator<Item = Self> {
        let releases = RELEASES.into_iter().filter(move |(_, level)| *level >= lowest);
        releases.map(|(commit, level)| Self { commit, level, outside: Outside::default() })
    }

    fn path(&self, name: &str) -> String {
        format!("{}/open-work/{name}", self.commit)
    }

    fn unpacked(&self, name: &str) -> TempDir {
        let folder = TempDir::new().unwrap();
        unpack_folder(&self.path(name), folder.path());
        folder
    }

    fn configure(&self, config: NodeConfig) -> NodeConfig {
        let written = Duration::from_secs(text(&self.path("time.txt")).trim().parse().unwrap());
        config.time_of_day(UNIX_EPOCH + written + DOWNTIME).provide(self.outside.clone())
    }

    async fn start_alone(&self, id: &str, folder: &TempDir) -> Node {
        let config = insecure("127.0.0.1:0").node_id(id).data_dir(folder.path()).ask_timeout(DEADLINE);
        let node = node(self.configure(config)).await;
        ready(&node).await;
        node
    }

    /// Checks everything that the release has stored. Each account has its number and `cents`.
    async fn check(&self, node: &Node, cents: u64) {
        let accounts = node.entities::<Account>("account").start().await.unwrap();
        for number in 0..ACCOUNTS {
            assert_eq!(accounts.entity(number.to_string()).deposit(0).await, Ok(number + cents), "{}", self.commit);
        }

        if self.level >= 1 {
            self.check_couriers(node).await;
        }
        if self.level >= 2 {
            self.check_trips(node).await;
        }
        if self.level >= 3 {
            self.check_tours(node).await;
        }

        // Level 1 has no keys for calls.
        if self.level >= 2 {
            let written = text(&self.path("keys.txt"));
            let found = self.outside.lines();
            let repeated = written.lines().filter(|line| !GIVEN_UP.iter().any(|call| line.starts_with(call)));
            assert_eq!(found.lines().collect::<Vec<_>>(), repeated.collect::<Vec<_>>(), "{}", self.commit);
        }
    }

    async fn check_couriers(&self, node: &Node) {
        let couriers = node.entities::<Courier>("courier").start().await.unwrap();
        assert_eq!(couriers.keyed("keyed", "key").note("keyed".to_owned()).await, Ok(1), "{}", self.commit);

        let expected: [(_, &[_]); _] = [
            ("once", &["begun", "reminded"]),
            ("periodic", &["begun", "reminded"]),
            ("deleted", &[]),
            ("receiver", &["delivered"]),
            ("charged", &["begun", "charged"]),
            ("keyed", &["keyed"]),
        ];
        for (id, notes) in expected {
            self.expect(id, notes, async || couriers.entity(id).notes().await).await;
        }
    }

    async fn check_trips(&self, node: &Node) {
        const ENDED: &[&str] = &["seated", "Ok((2000, 7))"];

        let hotels = node.entities::<Hotel>("hotel").start().await.unwrap();
        let trips = node.entities::<Trip>("trip").start().await.unwrap();
        trips.entity("until").confirm().await.unwrap();

        let finishing = ["call", "attempt", "retry", "sleep", "until", "due"].map(|id| (id, ENDED, BOOKED));
        let others: [(_, &[_], &[_]); _] = [
            ("undo", &["seated", "Err(())"], REFUNDED),
            ("stopped", &["seated"], REFUNDED),
            ("replaced", &["seated", "seated", "Ok((2000, 7))"], &["booked", "refunded", "booked"]),
            ("deleted", &[], REFUNDED),
        ];
        for (id, story, entered) in finishing.into_iter().chain(others) {
            self.expect(id, entered, async || hotels.entity(format!("trip {id}")).entered().await).await;
            self.expect(id, story, async || trips.entity(id).story().await).await;
        }

        let first_two = async || Ok(trips.entity("periodic").story().await?.into_iter().take(4).collect());
        self.expect("periodic", &ENDED.repeat(2), first_two).await;

        let by_index = hotels.index(Hotel::BY_ENTRIES).at(1).all().await.unwrap();
        assert!(by_index.iter().any(|entry| entry.id == "trip until".into()), "{}: {by_index:?}", self.commit);
    }

    async fn check_tours(&self, node: &Node) {
        const ENDED: &str = "Ok(Ok((2000, 7)))";

        let hotels = node.entities::<Hotel>("hotel").start().await.unwrap();
        let tours = node.entities::<Tour>("tour").start().await.unwrap();
        tours.entity("until").approve().await.unwrap();

        let finishing = ["call", "attempt", "retry", "sleep", "until", "child", "first", "second", "third"];
        let finishing = finishing.map(|id| (id, &[ENDED][..], BOOKED));
        let others: [(_, &[_], &[_]); _] = [
            ("undo", &["Ok(Err(()))"], REFUNDED),
            ("release", &["Ok(Err(()))"], REFUNDED),
            ("queued", &[ENDED, ENDED], &["booked", "booked"]),
            ("cancelled", &["Err(Program)"], &[]),
            ("guide", &["guided true"], &[]),
            ("leader", &["led 3"], &[]),
        ];
        for (id, diary, entered) in finishing.into_iter().chain(others) {
            self.expect(id, diary, async || tours.entity(id).diary().await).await;
            self.expect(id, entered, async || hotels.entity(format!("tour {id}")).entered().await).await;
        }
    }

    /// Waits until an entity has these notes.
    async fn expect(&self, id: &str, notes: &[&str], read: impl AsyncFn() -> Result<Vec<String>, AskError>) {
        let begun = Instant::now();
        let mut looks = interval(Duration::from_millis(20));
        loop {
            looks.tick().await;
            let found = read().await;
            if found.as_ref().is_ok_and(|found| found == notes) {
                return;
            }
            assert!(begun.elapsed() < DEADLINE, "{}: {id} has {found:?} instead of {notes:?}", self.commit);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_killed_nodes_of_each_release_continue_their_work() {
    for fixture in Fixture::from_level(0) {
        let folders = Folders::new(3);
        for number in 0..3 {
            unpack_folder(&fixture.path(&format!("node-{}", number + 1)), folders.path(number));
        }

        let cluster = Cluster::start_in_with(&folders, |config| fixture.configure(config)).await;
        fixture.check(cluster.node(0), 1_100).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_of_each_release_continues_its_work() {
    for fixture in Fixture::from_level(0) {
        let backup = fixture.unpacked("backup");
        let into = TempDir::new().unwrap();
        let recovery = recover([backup.path().to_owned()], into.path()).await.unwrap();

        let node = fixture.start_alone(recovery.node.as_str(), &into).await;
        fixture.check(&node, 100).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_archive_of_each_release_continues_its_work() {
    for fixture in Fixture::from_level(3) {
        let archive = fixture.unpacked("archive");
        let into = TempDir::new().unwrap();
        Recover::from_archive(Archive::new(archive.path()), At::Latest, into.path()).node_id("first").await.unwrap();

        let node = fixture.start_alone("first", &into).await;
        fixture.check(&node, 100).await;
    }
}
