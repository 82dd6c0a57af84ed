//! Writes with the key of their caller.

use std::time::Duration;

use casty::actor::Payload;
use casty::durable::Key;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, steady};
use futures_util::future::join_all;

use crate::entities::watching::client_of;

/// The next version of `Put`.
#[message(name = "keys::Put", version = 2)]
struct PutEuros(u64);

#[persistent]
struct Till {
    cents: u64,
}

#[actor(name = "keys.Till", messages = "keys")]
impl Till {
    fn new(_: EntityId) -> Self {
        Self { cents: 0 }
    }

    #[message]
    fn put(&mut self, cents: u64) -> u64 {
        self.cents += cents;
        assert_ne!(self.cents, 13, "an unlucky sum");
        self.cents
    }

    #[handler]
    fn put_euros(&mut self, PutEuros(euros): PutEuros) -> u64 {
        self.put(100 * euros)
    }

    #[message(undo_on_err)]
    fn take(&mut self, cents: u64) -> Result<u64, u64> {
        let before = std::mem::take(&mut self.cents);
        self.cents = before.checked_sub(cents).ok_or(before)?;
        Ok(self.cents)
    }

    #[message]
    fn close(&mut self, receipt: usize, ctx: &mut Ctx<Self>) -> String {
        ctx.delete();
        "x".repeat(receipt)
    }

    #[message]
    fn count(&self) -> u64 {
        self.cents
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_process_gets_the_first_reply_also_after_a_failover_and_a_delete() {
    let mut cluster = Cluster::start_with(3, steady).await;
    let all = cluster.entities::<Till>("till").await;
    let id = cluster.ids_led_by(1, &all[0], "till").next().unwrap();
    let repetitions = all.iter().cycle().take(30).map(async |tills| tills.keyed(&*id, "first").put(5).await);
    assert_eq!(join_all(repetitions).await, vec![Ok(5); 30]);
    assert_eq!(all[1].keyed(&*id, "second").put(1).await, Ok(6));
    cluster.crash(1);
    assert_eq!(all[0].keyed(&*id, "first").put(5).await, Ok(5));
    let client = client_of(&cluster).await;
    let tills = client.entities::<Till>("till").await.unwrap();
    assert_eq!(tills.keyed(&*id, "second").put(1).await, Ok(6));
    assert_eq!(tills.keyed(&*id, "second").count().await, Ok(6), "a read ignores the key");
    tills.keyed(&*id, "close").close(0).await.unwrap();
    assert_eq!((tills.keyed(&*id, "first").put(5).await, tills.exists(&*id).await), (Ok(5), Ok(false)));
    assert_eq!(tills.entity(&*id).put(2).await, Ok(2));
    tills.keyed(&*id, "close").close(0).await.unwrap();
    assert_eq!(tills.entity(&*id).count().await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_repetition_in_another_version_of_the_message_gets_the_first_reply() {
    let cluster = Cluster::start_paused(1, |config| config).await;
    let tills = cluster.entities::<Till>("till").await.remove(0);
    let (upgraded, rolled_back) = (tills.keyed("a", "upgraded"), tills.keyed("a", "rolled back"));
    assert_eq!((upgraded.put(100).await, upgraded.ask(PutEuros(1)).await), (Ok(100), Ok(100)));
    assert_eq!((rolled_back.ask(PutEuros(1)).await, rolled_back.put(100).await), (Ok(200), Ok(200)));
}

#[tokio::test(start_paused = true)]
async fn an_err_is_kept_but_a_panic_or_a_refusal_is_not() {
    let cluster = Cluster::start(1).await;
    let tills = cluster.entities::<Till>("till").await.remove(0);
    let with = |key: &str| tills.keyed("a", key);
    assert_eq!((with("early").take(3).await, tills.exists("a").await), (Err(AskError::Handler(0)), Ok(false)));
    assert_eq!((with("unlucky").put(13).await, with("other").put(1).await), (Err(AskError::Failed), Ok(1)));
    assert_eq!((with("unlucky").put(13).await, with("early").take(3).await), (Ok(14), Err(AskError::Handler(0))));
    assert!(matches!(with("close").close(70_000).await, Err(AskError::TooLarge { what: Payload::Reply, .. })));
    assert_eq!(
        with(&"k".repeat(257)).put(1).await,
        Err(AskError::TooLarge { what: Payload::Key, bytes: 257, max: 256 })
    );
    let forever = tills.keyed("a", Key::new("long").keep(Duration::MAX)).put(1).await;
    assert!(forever.unwrap_err().to_string().contains("more than 30 days"));

    assert_eq!(with("other").take(1).await, Err(AskError::KeyReused));
    let with_body = |body| tills.keyed("a", Key::new("form").fingerprint(body));
    with_body("1").send(Put { cents: 1 }).await.unwrap();
    assert_eq!((with_body("2").put(2).await, with_body("1").put(1).await), (Err(AskError::KeyReused), Ok(15)));
    assert_eq!(tills.keyed("b", "other").put(4).await, Ok(4), "each entity has its own keys");
}
