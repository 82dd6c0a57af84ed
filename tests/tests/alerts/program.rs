//! The program of the nodes.

use std::time::Duration;

use casty::durable::When;
use casty::machine::StateMachine;
use casty::prelude::*;
use casty::testkit::Program;

/// The variable that makes this test program a node. Its value is the variant of the node's program.
pub(crate) const VARIANT: &str = "ALERTS_PROGRAM";

#[persistent]
#[derive(Default)]
pub(crate) struct Till {
    cents: u64,
}

#[actor(name = "alerts.Till", messages = "tills")]
impl Till {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub(crate) fn add(&mut self, cents: u64) {
        assert!(cents != 13, "an unlucky amount");
        self.cents += cents;
    }

    #[message]
    pub(crate) fn add_later(&mut self, cents: u64, ctx: &mut Ctx<Self>) {
        ctx.remind("add", When::now(), Add { cents });
    }

    #[message]
    pub(crate) async fn hang(&mut self) {
        std::future::pending().await
    }
}

/// A singleton that cannot start under the name `broken`.
pub(crate) struct Clerk(EntityId);

#[actor(name = "alerts.Clerk")]
impl Clerk {
    fn new(id: EntityId) -> Self {
        Self(id)
    }

    fn on_start(&mut self) -> Result<(), BoxError> {
        if self.0.as_str() == "broken" { Err("its database is down".into()) } else { Ok(()) }
    }

    #[message]
    pub(crate) fn greet(&self) {}
}

struct Machine;

impl StateMachine for Machine {
    type Command = ();
    type Output = ();

    fn apply(&mut self, (): ()) {}

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(Vec::new())
    }

    fn restore(&mut self, _: &[u8]) -> Result<(), BoxError> {
        Ok(())
    }
}

/// Runs a node if another test has started this process as one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node() {
    let Ok(variant) = std::env::var(VARIANT) else { return };
    casty_launcher::exit_with_parent();
    let mut config = NodeConfig::new("127.0.0.1:0");
    if variant == "without-tills" {
        config = config.program(Program::of::<Clerk>().without::<Till>());
    }
    let mut machine = None;
    // The tests judge the node by its metrics and its log.
    let _exit_code = casty_http::run(config, async |app| {
        match variant.as_str() {
            "machine" => machine = Some(app.node().replicate("machine", Machine).await?),
            "tills" => {
                let till = app.node().entities::<Till>("till").start().await?.entity("first");
                tokio::spawn(keep_writing(till));
            }
            _ => {}
        }
        Ok(())
    })
    .await;
}

async fn keep_writing(till: EntityRef<Till>) {
    let mut period = tokio::time::interval(Duration::from_millis(20));
    loop {
        period.tick().await;
        drop(till.add(1).await);
    }
}
