//! Tests weak references, the identity of references, and references to actors of any type.

use std::collections::HashSet;

use casty::prelude::*;
use casty::{ReplyRecipient, WeakActorRef};

use crate::support::{Diary, Worker, diary, soon};

/// A child that calls its parent, which has the only other reference to the child.
struct Child {
    parent: WeakActorRef<Parent>,
}

struct Parent {
    child: Option<ActorRef<Child>>,
    notes: Diary,
}

#[actor(local)]
impl Child {
    #[message]
    fn greet(&self) -> bool {
        self.parent.upgrade().is_some_and(|parent| parent.try_send(Greeted).is_ok())
    }
}

#[actor(local)]
impl Parent {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        let parent = ActorRef::downgrade(&ctx.myself());
        self.child = Some(ctx.spawn(Child { parent }).await?);
        Ok(())
    }

    #[message]
    fn child(&self) -> Option<ActorRef<Child>> {
        self.child.clone()
    }

    #[message]
    fn greeted(&self) {
        self.notes.note("greeted");
    }

    fn on_stop(&mut self) {
        self.notes.note("parent stops");
    }
}

#[tokio::test(start_paused = true)]
async fn a_weak_reference_does_not_keep_its_actor_running() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let parent = system.spawn(Parent { child: None, notes }).await.unwrap();
    let weak = ActorRef::downgrade(&parent);
    let child = soon(parent.child()).await.unwrap().unwrap();
    assert_eq!(soon(child.greet()).await, Ok(true));
    assert_eq!(weak.upgrade().unwrap(), parent);
    drop((child, parent));
    read.expect(&["greeted", "parent stops"]).await;
    assert!(weak.upgrade().is_none(), "{weak:?}");
}

#[tokio::test(start_paused = true)]
async fn references_to_one_actor_are_equal() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let one = system.spawn(Worker::new("one", &notes)).named("one").await.unwrap();
    let two = system.spawn(Worker::new("two", &notes)).await.unwrap();
    let found = system.lookup::<Worker>("one").unwrap();
    assert!(one == found && one != two);
    assert_eq!(HashSet::from([one.clone(), two.clone(), found]).len(), 2);
}

#[message(local)]
struct Size;

struct Small;
struct Large(String);

#[actor(local)]
impl Small {
    #[handler]
    fn size(&self, _: Size) -> usize {
        1
    }
}

#[actor(local)]
impl Large {
    #[handler]
    async fn size(&self, _: Size) -> usize {
        self.0.len()
    }
}

#[tokio::test(start_paused = true)]
async fn actors_of_different_types_answer_one_caller() {
    let system = ActorSystem::new("test");
    let (small, large) = (system.spawn(Small).await.unwrap(), system.spawn(Large("x".repeat(9))).await.unwrap());
    let both: [ReplyRecipient<Size, usize>; 2] = [ActorRef::reply_recipient(&small), ActorRef::reply_recipient(&large)];
    assert_eq!((both[0].ask(Size).await, both[1].ask(Size).await), (Ok(1), Ok(9)));
    let recipients = [small.recipient::<Size>(), large.recipient::<Size>(), small.recipient::<Size>()];
    assert!(recipients[0] == recipients[2] && recipients[0] != recipients[1]);
    assert_eq!((recipients[0].id(), both[1].id()), (small.id(), large.id()));
    large.stop();
    assert!(soon(recipients[1].end()).await.is_normal());
}

#[tokio::test(start_paused = true)]
async fn recipients_of_two_pools_differ() {
    let system = ActorSystem::new("test");
    let (one, two) = (system.pool(2, || Small).await.unwrap(), system.pool(2, || Small).await.unwrap());
    assert_eq!(one.recipient::<Size>(), one.clone().recipient::<Size>());
    assert_ne!(one.recipient::<Size>(), two.recipient::<Size>());
}

#[tokio::test(start_paused = true)]
async fn an_arc_of_any_type_is_a_message_that_subscribers_share() {
    use std::sync::Arc;

    struct Reader(Option<Arc<str>>);

    #[actor(local)]
    impl Reader {
        #[handler]
        fn read(&mut self, text: Arc<str>) -> Option<Arc<str>> {
            self.0.replace(text)
        }
    }

    let system = ActorSystem::new("test");
    let reader = system.spawn(Reader(None)).await.unwrap();
    let news = system.topic::<Arc<str>>("news").unwrap();
    news.subscribe(&reader);
    let text = Arc::from("a long text");
    news.publish(Arc::clone(&text));

    let received = reader.read(Arc::from("")).await.unwrap().unwrap();
    assert!(Arc::ptr_eq(&received, &text));
}
