//! Uses of traits that compile with release 0.1.0, and that its examples do not contain.

use std::any::TypeId;
use std::panic::catch_unwind;

use casty::prelude::*;

#[message]
struct Ping;

struct Server;

#[actor]
impl Server {
    #[handler]
    fn ping(&self, _: Ping) {}
}

async fn ping_with_either_bound<A: Handles<Ping, Message = Ping>, B: Handles<Ping>>(a: &ActorRef<A>, b: &ActorRef<B>) {
    assert!(a.ask(Ping).await.is_ok() && b.ask(Ping).await.is_ok());
}

#[tokio::test]
async fn handles_names_its_message() {
    assert_eq!(TypeId::of::<<Server as Handles<Ping>>::Message>(), TypeId::of::<Ping>());
    let system = ActorSystem::new("pings");
    let server = system.spawn(Server).await.unwrap();
    ping_with_either_bound(&server, &server).await;
}

#[test]
fn the_builder_of_a_system_is_unwind_safe() {
    let builder = ActorSystem::builder("pings");
    assert!(catch_unwind(|| size_of_val(&builder)).is_ok());
    assert!(catch_unwind(move || drop(builder)).is_ok());
}

/// A type of the program with the name of a later type of casty.
#[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
struct Deferred<T>(T);

struct Planner;

#[actor]
impl Planner {
    #[message]
    fn plan(&self) -> Deferred<Result<u8, String>> {
        Deferred(Ok(1))
    }

    #[message]
    fn plan_later(&mut self, ctx: &mut Ctx<Self>) -> casty::Deferred<Result<u8, String>> {
        ctx.reply_later(async { Ok(2) })
    }
}

mod bounded {
    pub(super) struct Deferred<T: std::fmt::Display>(pub(super) T);
}

struct Holder<T>(T);

#[actor]
impl<T: Clone + Send + Sync + 'static> Holder<T> {
    #[handler]
    fn ping(&self, _: Ping) -> Deferred<T> {
        Deferred(self.0.clone())
    }

    #[handler]
    fn plan(&self, _: Plan) -> bounded::Deferred<u8> {
        bounded::Deferred(3)
    }

    #[handler]
    fn later(&mut self, _: PlanLater, ctx: &mut Ctx<Self>) -> casty::Deferred<T> {
        ctx.reply_later(std::future::ready(self.0.clone()))
    }
}

#[tokio::test]
async fn a_type_of_the_program_that_is_called_deferred_is_an_ordinary_reply() {
    let system = ActorSystem::new("plans");
    let (planner, holder) = (system.spawn(Planner).await.unwrap(), system.spawn(Holder('a')).await.unwrap());
    assert_eq!((planner.plan().await, planner.plan_later().await), (Ok(Deferred(Ok(1))), Ok(2)));
    assert_eq!((holder.ask(Ping).await, holder.ask(PlanLater).await), (Ok(Deferred('a')), Ok('a')));
    assert_eq!(holder.ask(Plan).await.map(|plan| plan.0), Ok(3));
}
