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
