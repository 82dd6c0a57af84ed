//! `follow` delivers each entry of a map once and in order.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::admin::recover;
use casty::cluster::{Client, ClientConfig};
use casty::data::{Cursor, Follow, Followed, Map, Page};
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use futures_util::future::join_all;
use tempfile::TempDir;
use tokio::time::{Instant, interval, sleep, timeout};

use crate::library::swept;

/// The time of `Slowly`, on the paused clock.
const SLOW_READ: Duration = Duration::from_millis(2);

#[persistent(lines, is_locked, maps(lines))]
#[derive(Default)]
struct Room {
    lines: Map<u64, u64>,
    is_locked: bool,
    reads: AtomicU64,
}

#[actor(name = "data.Room", messages = "rooms")]
impl Room {
    fn new(id: EntityId) -> Self {
        let mut room = Self::default();
        if id.as_str() == "greeting" {
            room.lines.push(99);
        }
        room
    }

    #[message]
    fn say(&mut self, lines: Range<u64>) {
        for line in lines {
            self.lines.push(line);
        }
    }

    #[message]
    fn erase(&mut self, keys: Range<u64>) {
        for key in keys {
            self.lines.remove(key);
        }
    }

    #[message]
    fn wipe(&mut self) {
        self.lines.clear();
    }

    #[message]
    fn close(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    fn lock(&mut self, is_locked: bool) {
        self.is_locked = is_locked;
    }

    #[message]
    fn since(&self, from: u64) -> Page<u64> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.lines.page(from, 10)
    }

    #[message]
    fn hundreds(&self, from: u64) -> Result<Page<u64>, ()> {
        if self.is_locked {
            return Err(());
        }
        Ok(self.since(from).filter_map(|_, line| line.is_multiple_of(100).then_some(line / 100)))
    }

    #[message]
    fn padded(&self, from: u64) -> Page<String> {
        self.since(from).filter_map(|_, _| Some("x".repeat(40_000)))
    }

    #[message]
    fn fragile(&self, from: u64, fails: bool) -> Page<u64> {
        assert!(!fails, "as the test wants");
        self.since(from)
    }

    #[message]
    async fn slowly(&self, from: u64) -> Page<u64> {
        sleep(SLOW_READ).await;
        self.since(from)
    }

    #[message]
    fn count_reads(&self) -> u64 {
        self.reads.swap(0, Ordering::Relaxed)
    }
}

async fn start() -> (TestCluster, Entities<Room>, EntityRef<Room>) {
    let cluster = TestCluster::start().await;
    let rooms = cluster.entities("room").await;
    let lobby = rooms.entity("lobby");
    (cluster, rooms, lobby)
}

fn follow(rooms: &Entities<Room>, from: Cursor) -> Follow<u64> {
    rooms.follow("lobby", from, |from| Since { from })
}

/// Returns the items until the stream is silent on the paused clock. That is sooner than a renewal of its subscription.
async fn items<E: Debug>(stream: &mut Follow<u64, E>) -> String {
    let mut items = Vec::new();
    while let Ok(item) = timeout(Duration::from_millis(500), stream.next()).await {
        items.push(match item.unwrap() {
            Ok(Followed::Entry { key, value, .. }) => format!("{key}={value}"),
            Ok(Followed::Gap { cursor }) => format!("gap to {}", cursor.key()),
            Ok(Followed::Reset { .. }) => "reset".to_owned(),
            Err(error) => format!("{error:?}"),
        });
        assert!(items.len() < 100, "{items:?}");
    }
    items.join(", ")
}

/// Expects exactly these lines, with any errors between them. Returns the last cursor.
async fn expect(stream: &mut Follow<u64>, mut lines: Range<u64>) -> Cursor {
    loop {
        let Ok(item) = timeout(DEADLINE, stream.next()).await.unwrap().unwrap() else { continue };
        let line = lines.next().unwrap();
        assert_eq!(item, Followed::Entry { key: line, value: line, cursor: item.cursor() });
        if lines.is_empty() {
            return item.cursor().to_string().parse().unwrap();
        }
    }
}

#[tokio::test]
async fn a_stream_continues_from_the_middle_of_a_page_and_ends_with_its_node() {
    let (cluster, rooms, lobby) = start().await;
    lobby.say(0..35).await.unwrap();
    let cursor = expect(&mut follow(&rooms, Cursor::START), 0..13).await;
    cluster.restart().await;
    let mut stream = follow(&rooms, cursor);
    expect(&mut stream, 13..35).await;
    assert_eq!(items(&mut stream).await, "");

    let end = lobby.since(u64::MAX).await.unwrap().cursor();
    lobby.say(35..36).await.unwrap();
    assert_eq!(items(&mut stream).await, "35=35");
    assert_eq!(items(&mut follow(&rooms, end)).await, "35=35");
    assert_eq!(items(&mut follow(&rooms, Cursor::at(34))).await, "34=34, 35=35");

    cluster.node().shutdown().await;
    for mut stream in [stream, follow(&rooms, end)] {
        while let Some(item) = timeout(DEADLINE, stream.next()).await.unwrap() {
            item.unwrap_err();
        }
    }
}

#[tokio::test]
async fn a_trimmed_map_has_a_gap_and_a_removed_line_has_none() {
    let (_cluster, rooms, lobby) = start().await;
    lobby.say(0..6).await.unwrap();
    lobby.erase(0..2).await.unwrap();
    lobby.erase(3..5).await.unwrap();
    assert_eq!(items(&mut follow(&rooms, Cursor::at(1))).await, "gap to 2, 2=2, 5=5");
    assert_eq!(items(&mut follow(&rooms, Cursor::at(3))).await, "5=5");

    lobby.erase(0..6).await.unwrap();
    let mut stream = follow(&rooms, Cursor::START);
    assert_eq!(items(&mut stream).await, "gap to 6");
    lobby.say(6..7).await.unwrap();
    assert_eq!(items(&mut stream).await, "6=6");
}

#[tokio::test]
async fn a_cursor_of_another_map_resets_even_if_that_map_had_the_same_id() {
    let (cluster, rooms, lobby) = start().await;
    lobby.say(0..1).await.unwrap();
    let mut stream = follow(&rooms, Cursor::START);
    let cursor = expect(&mut stream, 0..1).await;
    lobby.close().await.unwrap();
    assert_eq!(items(&mut stream).await, "reset");
    assert_eq!(rooms.exists("lobby").await, Ok(false));

    swept(cluster.node(), 0).await;
    cluster.restart().await;
    lobby.say(7..9).await.unwrap();
    assert_eq!(items(&mut stream).await, "0=7, 1=8");
    for cursor in [cursor, Cursor::at(3), Cursor::at(u64::MAX)] {
        assert_eq!(items(&mut follow(&rooms, cursor)).await, "reset, 0=7, 1=8");
    }

    lobby.wipe().await.unwrap();
    lobby.say(4..7).await.unwrap();
    assert_eq!(items(&mut stream).await, "reset, 0=4, 1=5, 2=6");
}

#[tokio::test]
async fn a_follower_of_the_entries_from_new_notices_that_they_were_replaced() {
    let (_cluster, rooms, _) = start().await;
    let room = rooms.entity("greeting");
    let cursor = room.since(0).await.unwrap().cursor();
    assert_eq!(cursor.key(), 1);

    room.wipe().await.unwrap();
    room.say(0..2).await.unwrap();
    assert_eq!(items(&mut rooms.follow("greeting", cursor, |from| Since { from })).await, "reset, 0=0, 1=1");
}

#[tokio::test]
async fn hidden_pages_are_skipped_and_an_error_of_the_handler_keeps_the_position() {
    let (_cluster, rooms, lobby) = start().await;
    lobby.say(0..150).await.unwrap();
    let mut stream = rooms.follow("lobby", Cursor::START, |from| Hundreds { from });
    assert_eq!(items(&mut stream).await, "0=0, 100=1");

    lobby.lock(true).await.unwrap();
    assert_eq!(stream.next().await, Some(Err(AskError::Handler(()))));
    lobby.say(150..201).await.unwrap();
    assert_eq!(items(&mut stream).await, "");
    lobby.lock(false).await.unwrap();
    assert_eq!(items(&mut stream).await, "200=2");
}

#[tokio::test]
async fn a_failed_read_is_reported_once_and_retried_each_second() {
    let (_cluster, rooms, lobby) = start().await;
    lobby.say(0..1).await.unwrap();
    let mut failures = 0..2;
    let mut stream =
        rooms.follow("lobby", Cursor::START, move |from| Fragile { from, fails: failures.next().is_some() });
    assert_eq!(stream.next().await, Some(Err(AskError::Failed)));
    let failed_at = Instant::now();
    assert!(matches!(timeout(DEADLINE, stream.next()).await, Ok(Some(Ok(Followed::Entry { key: 0, .. })))));
    assert_eq!(failed_at.elapsed().as_secs(), 2);
}

#[tokio::test]
async fn a_message_that_ignores_its_key_repeats_nothing_and_gets_an_error() {
    let (_cluster, rooms, lobby) = start().await;
    lobby.say(0..20).await.unwrap();
    let items = items(&mut rooms.follow("lobby", Cursor::at(9), |_| Since { from: 0 })).await;
    assert!(items.starts_with("9=9, ") && items.contains("`Map::page`"), "{items}");
}

#[tokio::test]
async fn followers_from_different_cursors_come_to_share_reads_and_a_slow_one_reads_nothing() {
    let (_cluster, rooms, lobby) = start().await;
    lobby.say(0..50).await.unwrap();
    let mut slow = follow(&rooms, Cursor::START);
    expect(&mut slow, 0..1).await;
    let followers = join_all((0..50).map(async |key| expect(&mut follow(&rooms, Cursor::at(key)), key..100).await));
    let writer = async {
        let mut ticks = interval(Duration::from_millis(20));
        for line in 50..100 {
            ticks.tick().await;
            if line == 60 {
                lobby.count_reads().await.unwrap();
            }
            lobby.say(line..line + 1).await.unwrap();
        }
    };
    tokio::join!(followers, writer);
    assert_eq!(lobby.count_reads().await, Ok(40));
    expect(&mut slow, 1..100).await;
}

#[tokio::test]
async fn followers_that_catch_up_do_not_delay_one_at_the_end() {
    let (_cluster, rooms, lobby) = start().await;
    lobby.say(0..300).await.unwrap();
    let slowly = |key| rooms.follow("lobby", Cursor::at(key), |from| Slowly { from });
    let mut live = slowly(299);
    expect(&mut live, 299..300).await;

    let catching_up = join_all((0..299).map(async |key| expect(&mut slowly(key), key..301).await));
    let delay = async {
        // This waits behind the first of their reads.
        lobby.count_reads().await.unwrap();
        lobby.say(300..301).await.unwrap();
        let written = Instant::now();
        expect(&mut live, 300..301).await;
        written.elapsed()
    };
    let (_, delay) = tokio::join!(catching_up, delay);
    assert!(delay < 50 * SLOW_READ, "the line has arrived after {delay:?}");
}

#[tokio::test(start_paused = true)]
async fn each_line_of_a_rush_arrives_once_through_a_split_a_crash_and_reconnections() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    let rooms = cluster.entities::<Room>("room").await;
    cluster.replicated(3).await;
    let parent = rooms[0].group_of("lobby");
    let mut streams: Vec<_> = rooms.iter().map(|rooms| follow(rooms, Cursor::START)).collect();
    let write = async |node: usize, lines: Range<u64>| {
        let mut ticks = interval(Duration::from_millis(3));
        for line in lines {
            ticks.tick().await;
            while rooms[node].keyed("lobby", line.to_string()).say(line..line + 1).await.is_err() {}
        }
    };
    let reading = join_all(streams.iter_mut().map(|stream| expect(stream, 0..100)));
    let (cursors, (), child) = tokio::join!(reading, write(0, 0..100), cluster.split(parent.0, 1));
    assert_eq!(rooms[0].group_of("lobby"), child);

    let leader = cluster.leader_of(child, 0).await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let crashing = async {
        expect(&mut streams[others[0]], 100..130).await;
        cluster.crash(leader);
        expect(&mut streams[others[0]], 130..200).await;
    };
    let reconnecting = async {
        let mut cursor = cursors[leader];
        for node in others.into_iter().cycle().take(20) {
            cursor = expect(&mut follow(&rooms[node], cursor), cursor.key()..cursor.key() + 5).await;
        }
    };
    tokio::join!(crashing, reconnecting, write(others[1], 100..200));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_continues_after_a_restart_and_a_restore_resets_its_cursor() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in(&folders).await;
    let rooms = cluster.entities::<Room>("room").await.remove(0);
    rooms.entity("lobby").say(0..2).await.unwrap();
    let cursor = expect(&mut follow(&rooms, Cursor::START), 0..1).await;
    let backup = TempDir::new().unwrap();
    cluster.node(0).backup_cluster(backup.path()).await.unwrap();
    cluster.stop().await;
    cluster.start_again(&folders, 0..1).await;

    let lobby = cluster.entities::<Room>("room").await[0].entity("lobby");
    let config = ClientConfig::new([cluster.node(0).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config).await.unwrap();
    let mut stream = follow(&client.entities("room").await.unwrap(), cursor);
    expect(&mut stream, 1..2).await;
    lobby.say(2..4).await.unwrap();
    let cursor = expect(&mut stream, 2..4).await;

    // The restored map grows beyond the cursor, so its length does not give it away.
    let into = TempDir::new().unwrap();
    let recovery = recover([backup.path().to_owned()], into.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").node_id(recovery.node.as_str()).data_dir(into.path()).ask_timeout(DEADLINE);
    let restored = node(config).await;
    ready(&restored).await;
    let rooms = restored.entities::<Room>("room").start().await.unwrap();
    rooms.entity("lobby").say(2..9).await.unwrap();
    let mut stream = follow(&rooms, cursor);
    assert_eq!(stream.next().await, Some(Ok(Followed::Reset { cursor: Cursor::START })));
    expect(&mut stream, 0..9).await;
}

#[test]
fn a_page_is_limited_in_bytes_and_always_advances() {
    let mut map = Map::<u64, String>::new();
    for bytes in [100_000, 40_000, 40_000, 1] {
        map.push("x".repeat(bytes));
    }
    map.insert(u64::MAX, String::new());
    for (from, limit, entries, next) in [(0, 9, 1, 1), (1, 9, 2, 3), (2, 0, 1, 3), (3, 9, 1, u64::MAX)] {
        let page = map.page(from, limit);
        assert_eq!((page.entries().len(), page.cursor().key()), (entries, next));
    }
}

#[test]
fn a_cursor_has_one_spelling() {
    for text in ["0", "17", "17-00000000000000ab"] {
        let cursor: Cursor = serde_json::from_value(text.into()).unwrap();
        assert_eq!(serde_json::to_value(cursor).unwrap(), text);
    }
    for text in ["", "-1", "+1", "1-", "1-ab", "1-0000000000000000", "18446744073709551616", "1\n", "é"] {
        assert!(text.parse::<Cursor>().is_err(), "{text}");
    }
}

#[tokio::test]
async fn a_follower_starts_over_when_an_import_fills_the_map_behind_it() {
    let (cluster, rooms, lobby) = start().await;
    let kind = JsonLines::of::<Room>("room");
    let import = async |members: &str| {
        let line = format!("{{\"type\":\"room\",\"id\":\"lobby\",{members}}}\n");
        assert_eq!(crate::repairs::import(&cluster, &kind, &line).await.error, None);
    };
    lobby.say(0..3).await.unwrap();
    let mut stream = follow(&rooms, Cursor::START);
    assert_eq!(items(&mut stream).await, "0=0, 1=1, 2=2");

    // The parts of a large map arrive like this, in one record each.
    import(r#""version":1,"fields":{"is_locked":false},"maps":{"lines":{}}"#).await;
    assert_eq!(items(&mut stream).await, "reset, gap to 3");
    import(r#""map":"lines","key":0,"value":10"#).await;
    assert_eq!(items(&mut stream).await, "reset, 0=10");
    import(r#""map":"lines","key":1,"value":11"#).await;
    assert_eq!(items(&mut stream).await, "reset, 0=10, 1=11");

    import(r#""map":"lines","key":3,"value":13"#).await;
    assert_eq!(items(&mut stream).await, "3=13");
}

#[tokio::test]
async fn a_page_ends_early_if_its_converted_values_are_large() {
    let (_cluster, _, lobby) = start().await;
    lobby.say(0..5).await.unwrap();

    for (from, entries, next) in [(0, 2, 2), (2, 2, 4), (4, 1, 5)] {
        let page = lobby.padded(from).await.unwrap();
        assert_eq!((page.entries().len(), page.cursor().key()), (entries, next));
    }
}
