//! The error of spawning.

use std::time::Duration;

use crate::actor::RegistryError;
use crate::base::{label, line};

/// Why an actor was not spawned.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnError {
    /// A running actor has the name. It is not affected.
    #[error(
        "cannot spawn an actor named `{name}`: a running actor has that name; choose another, or get that actor with `lookup`",
        name = label(.name)
    )]
    NameTaken {
        /// The name.
        name: String,
    },
    /// An actor on another node has the name, or an actor that has just stopped on this node. Names are unique in a cluster.
    #[error(
        "cannot spawn an actor named `{name}`: an actor on node {node} has that name; get it with `lookup`",
        name = label(.name), node = label(.node)
    )]
    NameTakenElsewhere {
        /// The name.
        name: String,
        /// The node that the actor runs on.
        node: String,
    },
    /// The actor cannot be made known to other nodes, which a name requires.
    #[error("cannot spawn an actor named `{name}`: {reason}", name = label(.name), reason = line(.reason))]
    NotExported {
        /// The name.
        name: String,
        /// The cause.
        reason: String,
    },
    /// The cluster did not answer the request for the name.
    #[error(
        "cannot spawn an actor named `{name}`: the cluster did not assign the name within {after:?}; check that a majority \
         of its nodes is running",
        name = label(.name)
    )]
    NameUnavailable {
        /// The name.
        name: String,
        /// How long the spawn waited.
        after: Duration,
    },
    /// A running actor of this type was already spawned with `unique`. It is not affected.
    #[error("cannot spawn another unique `{actor}`: one is running or stopping; get it with `system.unique()`")]
    TypeTaken {
        /// The wire name of the type.
        actor: &'static str,
    },
    /// The system is shut down.
    #[error(
        "cannot spawn an actor: the system `{system}` was shut down; create another system",
        system = label(.system)
    )]
    ShutDown {
        /// The name of the system.
        system: String,
    },
    /// There is no tokio runtime to run the actor on.
    #[error(
        "cannot spawn an actor: this thread is not in a tokio runtime; call it from `#[tokio::main]` or `#[tokio::test]`"
    )]
    NoRuntime,
    /// The closure of `spawn_with` panicked.
    #[error("cannot spawn an actor: the closure that creates it panicked: {reason}", reason = line(.reason))]
    Panicked {
        /// The text of the panic.
        reason: String,
    },
    /// The actor was spawned, but has not started. Only [`Spawn::started`](crate::actor::Spawn::started) returns this error.
    #[error("the actor did not start: {reason}; correct the cause, and spawn it again", reason = line(.reason))]
    StartFailed {
        /// The error or the panic of `on_start`.
        reason: String,
    },
    /// The parent has stopped or restarted, or is about to.
    #[error("cannot spawn a child: its parent is about to stop or restart; spawn it earlier, or without a parent")]
    ParentEnded,
    /// An entity tried to spawn a child. The entity's handlers may run again on another node, but the child would not.
    #[error("cannot spawn a child of an entity: use `ctx.system().spawn(..)`, or send to another entity")]
    InEntity,
    /// Not returned: actor types of the program that conflict with each other start, and work only on their own node.
    #[error("cannot spawn an actor: the actor types of the program conflict")]
    Registry(#[from] RegistryError),
}
