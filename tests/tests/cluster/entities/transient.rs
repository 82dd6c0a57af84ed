//! Transient handlers change fields that are not stored, without a commit.

use std::collections::HashSet;
use std::time::{Duration, SystemTime};

use casty::cluster::{Client, ClientConfig};
use casty::data::Map;
use casty::durable::When;
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty::testkit::TestCluster;
use casty_tests::cluster::{Cluster, DEADLINE, steady};
use tokio::time::timeout;

/// Much shorter than the period in which a subscription renews itself.
const PROMPTLY: Duration = Duration::from_millis(500);

#[message]
#[derive(Clone, Copy, Debug)]
enum Misuse {
    Field,
    NewEntry,
    EditedEntry,
    Delete,
    Send,
    Post,
    Reminder,
}

/// `created` and `tags` encode differently after each restart of the actor.
#[persistent(created, tags, notes, maps(notes))]
struct Board {
    created: SystemTime,
    tags: HashSet<u32>,
    notes: Map<u64, u32>,
    pointer: u32,
}

#[actor(name = "transient.Board", undo_on_err)]
impl Board {
    fn new(_: EntityId) -> Self {
        Self { created: SystemTime::now(), tags: (0..50).collect(), notes: Map::default(), pointer: 0 }
    }

    /// Returns the previous position.
    #[message(transient)]
    fn point(&mut self, at: u32) -> Result<u32, ()> {
        assert_ne!(at, u32::MAX, "a planned panic");
        if at == 0 {
            return Err(());
        }
        Ok(std::mem::replace(&mut self.pointer, at))
    }

    #[message(transient)]
    fn point_by_timer(&mut self, at: u32, ctx: &mut Ctx<Self>) {
        ctx.after(Duration::from_millis(100), Point { at });
    }

    #[message]
    fn point_durably(&mut self, at: u32, ctx: &mut Ctx<Self>) {
        ctx.remind("point", When::now(), Point { at });
        ctx.post(&ctx.entity::<Board>("board", "other"), Point { at });
    }

    #[message(transient)]
    async fn commit_misuse(&mut self, misuse: Misuse, ctx: &mut Ctx<Self>) {
        let other = ctx.entity::<Board>("board", "other");
        match misuse {
            Misuse::Field => self.tags.clear(),
            Misuse::NewEntry => _ = self.notes.push(9),
            Misuse::EditedEntry => _ = self.notes.insert(0_u64, 9),
            Misuse::Delete => ctx.delete(),
            Misuse::Send => other.send(Note { value: 9 }).await.unwrap(),
            Misuse::Post => ctx.post(&other, Note { value: 9 }),
            Misuse::Reminder => ctx.remind("note", When::now(), Note { value: 9 }),
        }
    }

    #[message]
    fn note(&mut self, value: u32) -> Result<(), ()> {
        self.notes.push(value);
        if value == 0 { Err(()) } else { Ok(()) }
    }

    #[message]
    fn remove(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    fn pointer(&self) -> u32 {
        self.pointer
    }

    #[message]
    fn stored(&self) -> (usize, Vec<u32>) {
        (self.tags.len(), self.notes.iter().map(|(_, value)| value).collect())
    }
}

#[persistent(sum, events = u32)]
struct Tally {
    sum: u32,
    preview: u32,
}

impl EventSourced for Tally {
    fn apply(&mut self, amount: u32) {
        self.sum += amount;
    }
}

#[message]
struct Preview {
    amount: u32,
    emits: bool,
}

#[actor(name = "transient.Tally")]
impl Tally {
    fn new(_: EntityId) -> Self {
        Self { sum: 0, preview: 0 }
    }

    #[handler(transient)]
    fn preview(&mut self, Preview { amount, emits }: Preview, ctx: &mut Ctx<Self>) -> (u32, u32) {
        if emits {
            ctx.emit(self, amount);
        }
        (self.sum, std::mem::replace(&mut self.preview, amount))
    }
}

/// Returns the number of entries in the logs of all replicas.
async fn log_entries(cluster: &Cluster) -> u64 {
    cluster.quiet().await;
    cluster.statuses().values().filter_map(|status| status.last_index).sum()
}

#[tokio::test(start_paused = true)]
async fn subscribers_see_each_change_and_nothing_is_committed() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    let boards = cluster.entities::<Board>("board").await.remove(0);
    cluster.replicated(3).await;
    let id = cluster.ids_led_by(1, &boards, "board").next().unwrap();
    let board = boards.entity(id.clone());
    board.note(1).await.unwrap();
    let mut pointers = boards.subscribe(id, Pointer {});
    assert_eq!(pointers.next().await, Some(Ok(0)));
    let before = log_entries(&cluster).await;

    for at in 1..=200 {
        assert_eq!(board.point(at).await, Ok(at - 1));
        assert_eq!(timeout(PROMPTLY, pointers.next()).await, Ok(Some(Ok(at))));
    }
    assert_eq!(board.point(0).await, Err(AskError::Handler(())));
    assert_eq!(board.point(u32::MAX).await, Err(AskError::Failed));
    assert_eq!(timeout(PROMPTLY, pointers.next()).await, Ok(Some(Ok(0))));
    board.point_by_timer(7).await.unwrap();
    assert_eq!(timeout(PROMPTLY, pointers.next()).await, Ok(Some(Ok(7))));
    boards.entity("new").point(1).await.unwrap();
    assert_eq!(boards.exists("new").await, Ok(false));
    assert_eq!(log_entries(&cluster).await, before);

    board.note(2).await.unwrap();
    assert_eq!(log_entries(&cluster).await, before + 3);
}

#[tokio::test(start_paused = true)]
async fn a_deposed_leader_does_not_answer_and_subscribers_see_the_loss() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    let boards = cluster.entities::<Board>("board").await;
    cluster.replicated(3).await;
    let id = cluster.ids_led_by(1, &boards[0], "board").next().unwrap();
    boards[0].entity(id.clone()).point(1).await.unwrap();
    let mut pointers = boards[0].subscribe(id.clone(), Pointer {});
    assert_eq!(pointers.next().await, Some(Ok(1)));

    cluster.isolate(1);
    assert!(boards[1].entity(id.clone()).point(2).await.is_err());
    assert_eq!(timeout(DEADLINE, pointers.next()).await, Ok(Some(Ok(0))));
    assert_eq!(boards[0].entity(id).point(3).await, Ok(0));
}

#[tokio::test]
async fn subscribers_see_the_loss_when_the_entity_leaves_memory() {
    let cluster = TestCluster::start().await;
    let idle = Duration::from_secs(2);
    let boards = cluster.node().entities::<Board>("board").passivate_after(idle).start().await.unwrap();
    boards.entity("a").point(1).await.unwrap();

    let mut pointers = boards.subscribe("a", Pointer {});
    assert_eq!(pointers.next().await, Some(Ok(1)));
    assert_eq!(timeout(DEADLINE, pointers.next()).await, Ok(Some(Ok(0))));
}

#[tokio::test]
async fn an_effect_that_needs_a_commit_is_rejected_and_undone() {
    use Misuse::*;

    let cluster = TestCluster::start().await;
    let boards = cluster.entities::<Board>("board").await;
    let board = boards.entity("a");
    board.note(1).await.unwrap();

    for misuse in [EditedEntry, Field, NewEntry, Delete, Send, Post, Reminder] {
        for result in [board.commit_misuse(misuse).await, boards.keyed("a", "key").commit_misuse(misuse).await] {
            let Err(AskError::Invalid { reason }) = result else { panic!("{misuse:?}: {result:?}") };
            assert!(reason.contains("remove `transient`"), "{reason}");
        }
        cluster.settle().await;
        assert_eq!(board.stored().await, Ok((50, vec![1])), "{misuse:?}");
        assert_eq!(boards.exists("other").await, Ok(false), "{misuse:?}");
    }
}

#[tokio::test]
async fn a_restored_state_with_other_bytes_does_not_count_as_a_change() {
    let cluster = TestCluster::start().await;
    let board = cluster.entities::<Board>("board").await.entity("a");

    // The first undo calls `new` again, and the second one decodes the stored state.
    for at in [1, 2] {
        assert_eq!(board.note(0).await, Err(AskError::Handler(())));
        assert_eq!(board.point(at).await, Ok(at - 1));
        board.note(1).await.unwrap();
    }
    cluster.restart().await;
    assert_eq!(board.point(3).await, Ok(0));
}

#[tokio::test]
async fn keys_posts_and_reminders_still_take_effect_once() {
    let cluster = TestCluster::start().await;
    let boards = cluster.entities::<Board>("board").await;
    let board = boards.entity("a");

    board.point_durably(1).await.unwrap();
    cluster.settle().await;
    assert_eq!(boards.entity("other").pointer().await, Ok(1));
    assert_eq!(boards.keyed("a", "key").point(2).await, Ok(1));

    cluster.restart().await;
    cluster.settle().await;
    assert_eq!(boards.keyed("a", "key").point(2).await, Ok(1));
    assert_eq!(board.pointer().await, Ok(0));
    assert_eq!(boards.entity("other").pointer().await, Ok(0));
}

#[tokio::test]
async fn a_key_does_not_bring_a_deleted_entity_back() {
    let cluster = TestCluster::start().await;
    let boards = cluster.entities::<Board>("board").await;
    boards.entity("a").note(1).await.unwrap();
    boards.entity("a").remove().await.unwrap();

    assert_eq!(boards.keyed("a", "key").point(1).await, Ok(0));
    assert_eq!(boards.exists("a").await, Ok(false));
    assert_eq!(boards.keyed("a", "key").point(1).await, Ok(0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_reaches_entities_with_events_also_in_a_database() {
    let store = MemoryEntityStore::new();
    let cluster = Cluster::start_with(1, |config| steady(config).entity_store("store", store.clone())).await;
    let node = cluster.node(0);
    node.entities::<Tally>("tally").start().await.unwrap();
    node.entities::<Tally>("stored").stored_in("store").start().await.unwrap();
    let client = Client::connect(ClientConfig::new([node.address()]).tls(Tls::insecure())).await.unwrap();

    for name in ["tally", "stored"] {
        let tally = client.entities::<Tally>(name).await.unwrap().entity("a");
        let emitted = tally.preview(Preview { amount: 1, emits: true }).await;
        assert!(matches!(emitted, Err(AskError::Invalid { .. })), "{name}: {emitted:?}");
        assert_eq!(tally.preview(Preview { amount: 2, emits: false }).await, Ok((0, 0)), "{name}");
        assert_eq!(tally.preview(Preview { amount: 3, emits: false }).await, Ok((0, 2)), "{name}");
    }
}
