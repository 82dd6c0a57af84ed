//! Chooses among several versions of an actor in one test.

use std::any::{TypeId, type_name};
use std::fmt;

use crate::actor::Registered;
use crate::actor::registration::Registration;
use crate::contract::Contract;
use crate::entity::Choices;
use crate::node::NodeConfig;

/// The versions of actors that a node runs, for a test of a deploy.
///
/// A test links both versions of an actor, as two Rust types with the same `#[actor(name = "…", messages = "…")]`. Each program names one
/// of them. Actors that it does not name run as usual.
///
/// ```
/// # mod v1 {
/// #     use casty::prelude::*;
/// #     #[persistent] pub struct Account { cents: u64 }
/// #     #[actor(name = "bank.Account", messages = "bank")] impl Account {
/// #         fn new(_: EntityId) -> Self { Self { cents: 0 } }
/// #         #[message] pub fn deposit(&mut self, cents: u64) -> u64 { self.cents += cents; self.cents }
/// #     }
/// # }
/// # mod v2 {
/// #     use casty::prelude::*;
/// #     #[persistent(version = 2, default(note), back_to = 1)] pub struct Account { cents: u64, note: String }
/// #     #[actor(name = "bank.Account", messages = "bank")] impl Account {
/// #         fn new(_: EntityId) -> Self { Self { cents: 0, note: String::new() } }
/// #         #[message] pub fn deposit(&mut self, cents: u64) -> u64 { self.cents += cents; self.cents }
/// #     }
/// # }
/// use casty::testkit::{Program, TestCluster};
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), casty::BoxError> {
/// let cluster = TestCluster::start().program(Program::of::<v1::Account>()).await;
/// let account = cluster.entities::<v1::Account>("account").await.entity("ann");
/// cluster.deploy(Program::of::<v2::Account>()).await?;
/// account.ask(v1::Deposit { cents: 5 }).await?;
/// cluster.deploy(Program::of::<v1::Account>()).await?;
/// assert_eq!(account.ask(v1::Deposit { cents: 2 }).await?, 7);
/// # Ok(())
/// # }
/// ```
///
/// A reference of either type reaches the entity, and the program of its node handles the message. [The guide](crate::guide::deploys#testing-a-deploy)
/// has more.
#[derive(Clone, Default)]
#[must_use = "a node runs a program only if it is passed to its cluster"]
pub struct Program(Choices);

impl Program {
    /// Creates a program that runs `A` under its wire name.
    pub fn of<A: Registered>() -> Self {
        Self::default().and::<A>()
    }

    /// Also runs `A` under its wire name.
    pub fn and<A: Registered>(self) -> Self {
        let registration = inventory::iter::<Registration>.into_iter().find(|it| (it.type_id)() == TypeId::of::<A>());
        debug_assert!(registration.is_some(), "`#[actor]` registers `{}`", type_name::<A>());
        self.with(A::NAME, registration)
    }

    /// Leaves out the actor with the wire name of `A`, as a program does that was built before `A` was written. Starting an entity type
    /// of `A` then does nothing, so start it again after a deploy that has it.
    pub fn without<A: Registered>(self) -> Self {
        self.with(A::NAME, None)
    }

    /// Returns the contract of the actors that this program names, to [compare](Contract::verdicts_to) it with another one.
    pub fn contract(&self) -> Contract {
        Contract::of(&mut self.0.values().flatten().copied())
    }

    fn with(mut self, name: &'static str, registration: Option<&'static Registration>) -> Self {
        self.0.insert(name, registration);
        self
    }

    pub(super) fn into_choices(self) -> Choices {
        self.0
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map()
            .entries(self.0.iter().map(|(name, actor)| (name, actor.map_or("none", |it| (it.rust_name)()))))
            .finish()
    }
}

impl NodeConfig {
    /// Sets the versions of actors that the node runs, in a test that has linked several. It needs the feature `testkit`.
    pub fn program(mut self, program: Program) -> Self {
        self.choices = program.into_choices();
        self
    }
}
