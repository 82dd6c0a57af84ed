//! Posts from one entity to another.

use std::convert::Infallible;
use std::time::Duration;

use casty::actor::{Access, Handles, Port};
use casty::admin::recover;
use casty::durable::{Stuck, StuckKind, When};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, steady};
use casty_tests::gates::Gate;
use tokio::time::{interval, timeout};

use super::reminders::stuck_of;
use crate::disks::recovery::alone;
use crate::entities::watching::reaches;

const BOXES: &str = "box";

/// The messages of an earlier program, which has stored them.
mod earlier {
    use casty::prelude::*;

    #[message(name = "posts.Letter", self_describing)]
    pub(super) struct Letter {
        pub(super) text: String,
    }

    #[message(name = "posts.Parcel")]
    pub(super) struct Parcel {
        pub(super) grams: u32,
        pub(super) cents: u32,
    }

    #[message(name = "posts.Telegram")]
    pub(super) struct Telegram;
}

/// It has gained an optional field.
#[message(name = "posts.Letter", self_describing)]
struct Letter {
    text: String,
    greeting: Option<String>,
}

/// It has changed, although its version has not. Its bytes would decode.
#[message(name = "posts.Parcel")]
struct Parcel {
    cents: u32,
    grams: u32,
}

/// The handler of the first version stays beside that of the second one.
#[message(name = "posts.Card")]
struct FirstCard(u8);

#[message(name = "posts.Card", version = 2)]
struct Card(String);

#[persistent]
struct Mailbox {
    got: Vec<String>,
    is_locked: bool,
}

#[actor(name = "posts.Mailbox", messages = "posts")]
impl Mailbox {
    fn new(_: EntityId) -> Self {
        Self { got: Vec::new(), is_locked: false }
    }

    #[message]
    fn write(&mut self, entity_type: String, to: String, texts: Vec<String>, leaves: bool, ctx: &mut Ctx<Self>) {
        self.got.push("written".to_owned());
        let to = ctx.entity::<Self>(&entity_type, to);
        texts.into_iter().for_each(|text| ctx.post(&to, Card(text)));
        if leaves {
            ctx.post_later("never", When::now(), &to, Card("too late".to_owned()));
            ctx.delete();
        }
    }

    #[message]
    fn write_as_earlier(&mut self, ctx: &mut Ctx<Self>) {
        let [letters, parcels, telegrams] = ["letters", "parcels", "telegrams"].map(|id| ctx.entity::<Self>(BOXES, id));
        ctx.post(&letters, earlier::Letter { text: "hello".to_owned() });
        ctx.post(&letters, FirstCard(1));
        ctx.post_later("soon", When::now(), &letters, Card("later".to_owned()));
        ctx.post(&parcels, earlier::Parcel { grams: 1, cents: 2 });
        ctx.post(&telegrams, earlier::Telegram);
    }

    /// The card `slow` waits at the gate of its entity.
    #[handler]
    async fn card(&mut self, Card(text): Card, ctx: &Ctx<Self>) {
        assert!(!self.is_locked || text != "bulky", "the box is locked");
        if text == "slow" {
            Gate::of(ctx.id().as_str()).enter();
            Gate::of(ctx.id().as_str()).pass().await;
        }
        self.got.push(text.chars().take(20).collect());
    }

    #[handler]
    fn first_card(&mut self, FirstCard(number): FirstCard) {
        self.got.push(number.to_string());
    }

    #[handler]
    fn letter(&mut self, letter: Letter) {
        self.got.push(format!("{} {:?}", letter.text, letter.greeting));
    }

    #[handler]
    fn parcel(&mut self, parcel: Parcel) {
        self.got.push(format!("{} g for {}", parcel.grams, parcel.cents));
    }

    #[message]
    fn lock(&mut self, is_locked: bool) {
        self.is_locked = is_locked;
    }

    #[message]
    fn got(&self) -> Vec<String> {
        self.got.clone()
    }
}

/// Lets this program post what only the earlier one could handle.
macro_rules! handled_earlier {
    ($($message:ty),*) => {$(
        impl Handles<$message> for Mailbox {
            type Message = $message;
            type Reply = ();
            type Ok = ();
            type Error = Infallible;
            const ACCESS: Access = Access::Write;

            fn wrap(_: $message, _: Port<()>) -> Self::Msg {
                unreachable!("a post is only encoded")
            }

            fn unwrap(msg: Self::Msg) -> Result<($message, Port<()>), Self::Msg> {
                Err(msg)
            }

            fn outcome((): ()) -> Result<(), Infallible> {
                Ok(())
            }
        }
    )*};
}

handled_earlier!(earlier::Letter, earlier::Parcel, earlier::Telegram);

fn texts<const COUNT: usize>(texts: [&str; COUNT]) -> Vec<String> {
    texts.map(String::from).into()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_posts_of_a_deleted_sender_arrive_once_and_in_order_after_all_nodes_have_restarted() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, steady).await;
    let boxes = cluster.entities::<Mailbox>(BOXES).await.remove(0);
    let all: Vec<_> =
        (0..100).map(|number| if number == 40 { "slow".to_owned() } else { number.to_string() }).collect();
    boxes.entity("sender").write(BOXES.into(), "patient".into(), all.clone(), true).await.unwrap();
    eventually(DEADLINE, "the first posts are handled", || Gate::of("patient").entered() > 0).await;
    cluster.node(0).compact_logs().await.unwrap();
    cluster.stop().await;
    Gate::of("patient").open(100);
    cluster.start_again(&folders, 0..3).await;
    let boxes = cluster.entities::<Mailbox>(BOXES).await.remove(0);
    reaches(&mut boxes.subscribe("patient", Got), all.clone()).await;
    cluster.quiet().await;
    assert_eq!((boxes.entity("patient").got().await, boxes.exists("sender").await), (Ok(all), Ok(false)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_backup_delivers_its_posts_once_and_keeps_its_keys() {
    let (folders, copies) = (Folders::new(1), Folders::new(2));
    let mut cluster = Cluster::start_in(&folders).await;
    let write = async |cluster: &Cluster, key: &str, texts| {
        let boxes = cluster.entities::<Mailbox>(BOXES).await.remove(0);
        boxes.keyed("sender", key).write(BOXES.into(), "restored".into(), texts, false).await.unwrap();
        boxes
    };
    write(&cluster, "first", texts(["a", "slow", "b"])).await;
    eventually(DEADLINE, "the first post is handled", || Gate::of("restored").entered() > 0).await;
    cluster.node(0).backup(copies.path(0)).await.unwrap();
    Gate::of("restored").open(100);
    cluster.stop().await;
    drop(cluster);
    let recovery = recover([copies.path(0).to_owned()], copies.path(1)).await.unwrap();
    let cluster = alone(recovery.node.as_str(), copies.path(1)).await;
    write(&cluster, "first", texts(["a", "slow", "b"])).await;
    let boxes = write(&cluster, "second", texts(["c"])).await;
    reaches(&mut boxes.subscribe("restored", Got), texts(["a", "slow", "b", "c"])).await;
}

#[tokio::test(start_paused = true)]
async fn a_stuck_post_delays_only_its_own_queue_until_it_is_retried_or_discarded() {
    let cluster = Cluster::start(1).await;
    let boxes = cluster.entities::<Mailbox>(BOXES).await.remove(0);
    let write =
        async |from: &str, to: &str, texts| boxes.entity(from).write(BOXES.into(), to.into(), texts, false).await;
    boxes.entity("locked").lock(true).await.unwrap();
    write("ann", "locked", texts(["a", "bulky", "b", "bulky", "c"])).await.unwrap();
    let stuck = stuck_of(&boxes, 1).await.remove(0);
    assert!(
        matches!(stuck.kind(), StuckKind::Post { entity, posts: 4, .. } if entity.as_str() == "locked"),
        "{stuck:?}"
    );
    assert!(
        stuck.to_string().starts_with("box/ann: post 1 of 4 to box/locked is stuck")
            && stuck.reason().contains("is locked"),
        "{stuck}"
    );
    write("bob", "locked", texts(["bob"])).await.unwrap();
    write("ann", "open", texts(["open"])).await.unwrap();
    reaches(&mut boxes.subscribe("open", Got), texts(["open"])).await;
    let mut got = boxes.subscribe("locked", Got);
    reaches(&mut got, texts(["a", "bob"])).await;
    stuck.discard().await.unwrap();
    reaches(&mut got, texts(["a", "bob", "b"])).await;
    let second = stuck_of(&boxes, 1).await.remove(0);
    boxes.entity("locked").lock(false).await.unwrap();
    second.retry().await.unwrap();
    reaches(&mut got, texts(["a", "bob", "b", "bulky", "c"])).await;
}

#[tokio::test(start_paused = true)]
async fn messages_of_an_earlier_program_are_handled_or_wait_with_what_is_missing() {
    let cluster = Cluster::start(1).await;
    let boxes = cluster.entities::<Mailbox>(BOXES).await.remove(0);
    boxes.entity("old").write_as_earlier().await.unwrap();
    reaches(&mut boxes.subscribe("letters", Got), texts(["hello None", "1", "later"])).await;
    let mut stuck = stuck_of(&boxes, 2).await;
    stuck.sort_by_key(Stuck::to_string);
    let expected = [
        "it was stored as `Parcel{grams:u32,cents:u32}`, and is `Parcel{cents:u32,grams:u32}`",
        "`posts.Mailbox` has no handler for `posts.Telegram` of version 1",
    ];
    assert!(stuck.iter().zip(expected).all(|(stuck, text)| stuck.reason().contains(text)), "{stuck:?}");
    assert_eq!(boxes.exists("parcels").await, Ok(false));
}

#[tokio::test(start_paused = true)]
async fn a_handler_whose_posts_cannot_be_stored_is_undone() {
    let cluster = Cluster::start_with(1, |config| config.entity_store("store", MemoryEntityStore::new())).await;
    let boxes = cluster.entities::<Mailbox>(BOXES).await.remove(0);
    cluster.node(0).entities::<Mailbox>("stored").stored_in("store").start().await.unwrap();
    let write = async |of: &str, to: &str, texts| boxes.entity("eager").write(of.into(), to.into(), texts, false).await;
    for (entity_type, posts, text) in [("stored", 1, "a database keeps its entities"), (BOXES, 6_145, "6144 posts")] {
        let refused = write(entity_type, "a", vec![String::new(); posts]).await;
        assert!(matches!(&refused, Err(AskError::Invalid { reason }) if reason.contains(text)), "{refused:?}");
    }
    // The program may still start that type.
    let refused = write("bax", "a", texts(["early"])).await;
    let is_unknown = |reason: &str| reason.contains("does not know the entity type `bax`");
    assert!(matches!(&refused, Err(AskError::Unavailable { reason }) if is_unknown(reason)), "{refused:?}");
    let large = "x".repeat(1_000_000);
    assert!(matches!(write(BOXES, "a", vec![large.repeat(2)]).await, Err(AskError::TooLarge { .. })));
    assert!(matches!(write(BOXES, "a", vec![large.clone(); 4]).await, Err(AskError::TooLarge { .. })));
    assert_eq!(boxes.exists("eager").await, Ok(false));

    write(BOXES, "away", texts(["slow"])).await.unwrap();
    for _ in 0..2 {
        write(BOXES, "away", vec![large.clone(); 3]).await.unwrap();
    }
    assert_eq!(write(BOXES, "away", vec![large.clone()]).await, Err(AskError::MailboxFull));
    write(BOXES, "here", vec![large.clone()]).await.unwrap();
    assert_eq!(boxes.entity("eager").got().await.unwrap().len(), 4);
    Gate::of("away").open(100);
    reaches(&mut boxes.subscribe("away", Got), [vec!["slow".to_owned()], vec!["x".repeat(20); 6]].concat()).await;

    // A post keeps its room until its sender has committed its removal, which the target does not wait for.
    let mut attempts = interval(Duration::from_millis(10));
    let first_with_room = async {
        loop {
            attempts.tick().await;
            let written = write(BOXES, "away", vec![large.clone()]).await;
            if written != Err(AskError::MailboxFull) {
                break written;
            }
        }
    };
    assert_eq!(timeout(DEADLINE, first_with_room).await, Ok(Ok(())));
}
