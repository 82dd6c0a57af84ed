//! Tests streams that are faster than their actor.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::log::Log;
use futures_util::{Stream, StreamExt, stream};
use tokio::time::sleep;

use crate::support::{Diary, diary, soon};

const ROWS: u32 = 3000;
const LIMIT: u32 = 16;

/// Counts the rows of a stream.
#[derive(Clone, Default)]
struct Source {
    taken: Arc<AtomicU32>,
    worked_on: Arc<AtomicU32>,
}

impl Source {
    fn rows(&self) -> impl Stream<Item = u32> + use<> {
        let source = self.clone();
        stream::iter(0..ROWS).inspect(move |_| _ = source.taken.fetch_add(1, Ordering::Relaxed))
    }

    /// Waits as a slow handler does. Returns how many rows the stream is then ahead of this one.
    async fn work_on(&self, row: u32) -> u32 {
        sleep(Duration::from_millis(10)).await;
        self.worked_on.fetch_add(1, Ordering::Relaxed);
        self.taken.load(Ordering::Relaxed) - row
    }
}

#[derive(Default)]
struct Import {
    source: Source,
    done: u32,
    most_ahead: u32,
}

#[actor(local)]
impl Import {
    #[message]
    fn begin(&mut self, limit: Option<usize>, stashes: bool, ctx: &mut Ctx<Self>) {
        match limit {
            Some(limit) => ctx.attach_stream_with(limit, self.source.rows(), |row| Row { row }),
            None => ctx.attach_stream(self.source.rows(), |row| Row { row }),
        }
        if stashes {
            ctx.stash::<Row>();
        }
    }

    #[message]
    async fn row(&mut self, row: u32) {
        assert_eq!(row, self.done);
        self.most_ahead = self.most_ahead.max(self.source.work_on(row).await);
        self.done += 1;
    }

    #[message]
    fn progress(&self) -> (u32, u32) {
        (self.done, self.most_ahead)
    }

    #[message]
    fn stashed(&mut self, ctx: &mut Ctx<Self>) -> usize {
        ctx.stashed()
    }
}

#[tokio::test(start_paused = true)]
async fn a_bounded_stream_delivers_each_item_in_order_and_leaves_room_for_asks() {
    for limit in [0, 1, LIMIT] {
        let system = ActorSystem::new("test");
        let import = system.spawn(Import::default()).await.unwrap();
        import.begin(Some(limit as usize), false).await.unwrap();

        while import.progress().timeout(Duration::from_millis(400)).await.unwrap().0 < ROWS {}

        // One batch is being handled while the next one waits in the mailbox.
        assert_eq!(import.progress().await, Ok((ROWS, 2 * limit.max(1))));
    }
}

#[tokio::test(start_paused = true)]
async fn a_bounded_stream_continues_while_its_items_are_stashed() {
    let system = ActorSystem::new("test");
    let import = system.spawn(Import::default()).mailbox(ROWS as usize).await.unwrap();
    import.begin(Some(LIMIT as usize), true).await.unwrap();

    // On a paused clock, this wait ends after all other work.
    tokio::time::timeout(Duration::from_secs(1), import.stopped()).await.unwrap_err();
    assert_eq!(import.stashed().await, Ok(ROWS as usize));
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_fills_the_mailbox_for_long_causes_one_warning() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let import = system.spawn(Import::default()).mailbox(200).await.unwrap();
    import.begin(None, false).await.unwrap();

    while soon(import.progress()).await.unwrap().0 < ROWS {}
    assert_eq!(log.lines_with("`attach_stream_with`").len(), 1);
}

#[persistent(done)]
struct StoredImport {
    done: u32,
    source: Source,
    most_ahead: u32,
}

#[actor(name = "attached.StoredImport")]
impl StoredImport {
    fn new(_: EntityId) -> Self {
        Self { done: 0, source: Source::default(), most_ahead: 0 }
    }

    #[message]
    fn begin(&mut self, ctx: &mut Ctx<Self>) {
        ctx.attach_stream_with(LIMIT as usize, self.source.rows().take(100), |row| StoreRow { row });
    }

    #[message]
    async fn store_row(&mut self, row: u32) {
        self.most_ahead = self.most_ahead.max(self.source.work_on(row).await);
        self.done += 1;
    }

    #[message]
    fn progress(&self) -> (u32, u32) {
        (self.done, self.most_ahead)
    }
}

#[tokio::test]
async fn the_limit_holds_in_an_entity() {
    let cluster = TestCluster::start().await;
    let import = cluster.entities::<StoredImport>("import").await.entity("one");
    import.begin().await.unwrap();

    cluster.advance(Duration::from_secs(60)).await;
    assert_eq!(import.progress().await, Ok((100, LIMIT)));
}

#[tokio::test(start_paused = true)]
async fn busy_streams_do_not_keep_their_actor_running() {
    struct Reader {
        notes: Diary,
    }

    #[actor(local)]
    impl Reader {
        fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
            for _ in 0..4 {
                ctx.attach_stream_with(4, stream::repeat(()), |()| Tick);
                ctx.attach_stream(stream::repeat(()), |()| Tick);
            }
            Ok(())
        }

        #[message]
        async fn tick(&mut self) {
            sleep(Duration::from_millis(10)).await;
        }

        fn on_stop(&mut self) {
            self.notes.note("stops");
        }
    }

    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let reader = system.spawn(Reader { notes }).mailbox(8).await.unwrap();
    reader.tick().await.unwrap();

    drop(reader);
    read.expect(&["stops"]).await;
}

#[tokio::test(start_paused = true)]
async fn each_item_that_was_taken_from_a_stream_is_handled_or_counted() {
    for (limit, drains) in [(None, true), (None, false), (Some(LIMIT as usize), true), (Some(LIMIT as usize), false)] {
        let system = ActorSystem::new("test");
        let source = Source::default();
        let import = system.spawn(Import { source: source.clone(), ..Import::default() }).mailbox(8).await.unwrap();
        import.begin(limit, false).await.unwrap();
        soon(import.progress()).await.unwrap();

        if drains {
            import.drain();
        } else {
            import.stop();
        }
        import.stopped().await;
        system.shutdown().await;

        let lost = system.dead_letters().total() as u32;
        let handled = source.worked_on.load(Ordering::Relaxed);
        assert_eq!(handled + lost, source.taken.load(Ordering::Relaxed), "{limit:?}, {drains}");
    }
}
