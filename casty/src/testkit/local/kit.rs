//! The entry point for tests of actors.

use std::ops::Deref;
use std::time::{Duration, SystemTime};

use tokio::sync::mpsc;

use super::{Probe, Stub, TestActor};
use crate::actor::life::inspect;
use crate::actor::{Actor, ActorRef, ActorSystem, Message, Spawn, SpawnError};

/// How long an expectation waits by default.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(3);

/// An actor system for one test, which creates probes, stubs and test actors. Dereferences to the [`ActorSystem`].
///
/// ```
/// # use casty::prelude::*;
/// use casty::testkit::TestKit;
///
/// #[message]
/// #[derive(Debug, PartialEq)]
/// struct Alarm { degrees: i64 }
///
/// /// Sounds an alarm when it gets too hot.
/// struct Thermometer { highest: i64, alarms: Recipient<Alarm> }
///
/// #[actor(local)]
/// impl Thermometer {
///     #[message]
///     async fn measure(&mut self, degrees: i64) {
///         self.highest = self.highest.max(degrees);
///         if degrees > 90 {
///             drop(self.alarms.send(Alarm { degrees }).await);
///         }
///     }
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let kit = TestKit::new("test");
/// let mut alarms = kit.probe::<Alarm>().await?;
/// let thermometer = kit.spawn_test(Thermometer { highest: 0, alarms: alarms.recipient() }).await?;
/// for degrees in [20, 95, 30] {
///     thermometer.measure(degrees).await?;
/// }
/// assert_eq!(alarms.expect().await?, Alarm { degrees: 95 });
/// assert_eq!(alarms.waiting(), 0);
/// assert_eq!(thermometer.look(|thermometer| thermometer.highest).await?, 95);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct TestKit {
    system: ActorSystem,
    within: Duration,
}

impl TestKit {
    /// Creates a test kit with a new actor system. Expectations wait for up to 3 seconds. [`Ctx::now`](crate::Ctx::now)
    /// follows the clock of tokio, so a test can pause and advance it.
    pub fn new(system: impl Into<String>) -> Self {
        let system = ActorSystem::new(system);
        system.env().set_clock((SystemTime::now(), tokio::time::Instant::now()));
        system.env().set_test_kit();
        Self::with(system)
    }

    /// Creates a test kit for an existing actor system, for example that of a [`Node`](crate::cluster::Node) or one with
    /// custom settings.
    pub const fn with(system: ActorSystem) -> Self {
        Self { system, within: DEFAULT_TIMEOUT }
    }

    /// Sets how long expectations wait. Applies to probes, stubs and test actors that are created afterwards.
    #[must_use]
    pub fn within(mut self, time: Duration) -> Self {
        self.within = time;
        self
    }

    /// Creates a probe for messages of type `M`.
    pub async fn probe<M: Message>(&self) -> Result<Probe<M>, SpawnError> {
        self.stub().await.map(Probe::new)
    }

    /// Creates a probe for messages of type `M` that are asked. The test replies to them with an `R`.
    pub async fn ask_probe<M: Message, R: Send + 'static>(&self) -> Result<Probe<M, R>, SpawnError> {
        self.stub().await.map(Probe::new)
    }

    /// Creates a stub that replaces an actor of type `A`.
    pub async fn stub<A: Actor>(&self) -> Result<Stub<A>, SpawnError> {
        self.stand_in(|spawn| spawn).await
    }

    /// Creates a stub that replaces the actor of type `A` with this name. Other actors find it when they look up the name.
    pub async fn named_stub<A: Actor>(&self, name: impl Into<String>) -> Result<Stub<A>, SpawnError> {
        self.stand_in(|spawn| spawn.named(name)).await
    }

    /// Creates a stub that replaces the unique actor of type `A`. Other actors find it when they look up the type.
    pub async fn unique_stub<A: Actor>(&self) -> Result<Stub<A>, SpawnError> {
        self.stand_in(Spawn::unique).await
    }

    async fn stand_in<A: Actor>(&self, with: impl FnOnce(Spawn<A>) -> Spawn<A>) -> Result<Stub<A>, SpawnError> {
        let (sender, inbox) = mpsc::unbounded_channel();
        Ok(Stub::new(with(inspect::stand_in(&self.system, sender)).await?, inbox, self.within))
    }

    /// Spawns an actor whose state the test can read. For an actor that is already running, use [`observe`](Self::observe).
    pub async fn spawn_test<A: Actor>(&self, actor: A) -> Result<TestActor<A>, SpawnError> {
        Ok(self.observe(self.system.spawn(actor).await?))
    }

    /// Gives the test access to the state of a running actor. The actor must run on this node.
    pub fn observe<A: Actor>(&self, actor: ActorRef<A>) -> TestActor<A> {
        TestActor::new(actor, self.within)
    }
}

impl Deref for TestKit {
    type Target = ActorSystem;

    fn deref(&self) -> &ActorSystem {
        &self.system
    }
}
