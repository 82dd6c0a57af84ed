//! Spawns actors at the request of other nodes, from encoded arguments.

use std::any::Any;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Address, ExportError, export_cell};
use crate::actor::life::cell::AnyCell;
use crate::actor::{Actor, ActorSystem, Failure, Registered, SpawnError};
use crate::codec::{DecodeError, decode};

/// An actor with `fn new(args: Args) -> Self`. `#[actor]` implements it, with a tuple if `new` takes several arguments.
pub trait MadeOf<Args>: Actor {
    /// Calls `new`.
    fn make(args: Args) -> Self;
}

/// Arguments from which an `A` can be created on another node.
#[diagnostic::on_unimplemented(
    message = "`{A}` cannot be created from a `{Self}` on another node",
    label = "no `new` takes this, or it cannot be serialized",
    note = "add `fn new(args: {Self}) -> Self` to the `#[actor] impl {A}` block; pass several arguments as a tuple; all of them must implement `Serialize` and `Deserialize`"
)]
pub trait SpawnArgs<A>: Serialize + DeserializeOwned {}

#[diagnostic::do_not_recommend]
impl<A: Registered + MadeOf<T>, T: Serialize + DeserializeOwned> SpawnArgs<A> for T {}

/// Spawns actors of one type from encoded arguments.
pub trait SpawnType: Send + Sync {
    /// Spawns an actor with these arguments, and returns its address.
    fn spawn(&self, system: &ActorSystem, args: &[u8]) -> Result<Address, NotSpawnedHere>;
}

/// Why an actor was not spawned from encoded arguments.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NotSpawnedHere {
    /// The bytes are not valid arguments.
    #[error(transparent)]
    Args(#[from] DecodeError),
    /// `new` panicked, or the decoder of its arguments.
    #[error("cannot create the actor: `new` or the decoder of its arguments panicked: {0}")]
    Panicked(String),
    /// The actor was created but could not be spawned.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// Other nodes cannot call the actor.
    #[error(transparent)]
    ExportError(#[from] ExportError),
}

impl NotSpawnedHere {
    fn panicked(panic: Box<dyn Any + Send>) -> Self {
        Self::Panicked(Failure::from_panic(panic).reason)
    }
}

/// The [`SpawnType`] of the actor `A`, which is created from `Args`.
pub struct SpawnOf<A, Args>(PhantomData<fn(Args) -> A>);

impl<A: Registered + MadeOf<Args>, Args: DeserializeOwned> SpawnType for SpawnOf<A, Args> {
    fn spawn(&self, system: &ActorSystem, args: &[u8]) -> Result<Address, NotSpawnedHere> {
        let inside = system.env().enter();
        let made = catch_unwind(AssertUnwindSafe(|| decode(args).map(A::make)));
        drop(inside);
        let actor = made.map_err(NotSpawnedHere::panicked)??;
        let actor = system.spawn(actor).spawn_local()?;
        publish(Arc::clone(actor.cell()) as _)
    }
}

/// Returns the address of a new actor, or stops the actor if no other node could ever reach it.
fn publish(cell: Arc<dyn AnyCell>) -> Result<Address, NotSpawnedHere> {
    export_cell(Arc::clone(&cell)).map_err(|error| {
        cell.stop();
        error.into()
    })
}

/// Detects at compile time whether an actor can be created from encoded arguments, as
/// [`Probe`](crate::actor::registration::Probe) does for entities.
pub struct SpawnProbe<A, Args>(PhantomData<fn(Args) -> A>);

impl<A: Registered + MadeOf<Args>, Args: DeserializeOwned + 'static> SpawnProbe<A, Args> {
    /// The [`SpawnType`] of `A`.
    pub const SPAWN: Option<&'static dyn SpawnType> = Some(&SpawnOf::<A, Args>(PhantomData));
}

/// The fallback of [`SpawnProbe`].
pub trait NotSpawned {
    /// `A` cannot be created from encoded arguments.
    const SPAWN: Option<&'static dyn SpawnType> = None;
}

impl<A, Args> NotSpawned for SpawnProbe<A, Args> {}
