//! Spawns actors on other nodes.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::Node;
use crate::actor::remote::{Addressed, SpawnArgs};
use crate::actor::{ActorRef, AskFailure};
use crate::base::{NodeId, label, line};
use crate::codec::own::encode;
use crate::codec::{DecodeError, EncodeError, decode, encode_value};
use crate::remote::{Refusal, spawn_on};

impl Node {
    /// Creates an `A` with its `new` on a node of the cluster, and spawns it there.
    ///
    /// `new` must be in the `#[actor]` block, and its parameters must be serializable. If it has several parameters, `args` is
    /// a tuple. The actor cannot be created again, so it stops when it fails. It does not stop when there are no references to
    /// it.
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// struct Resizer { width: u32 }
    ///
    /// #[actor]
    /// impl Resizer {
    ///     fn new(width: u32) -> Self {
    ///         Self { width }
    ///     }
    ///     #[message]
    ///     fn resize(&mut self, image: Vec<u8>) -> usize {
    ///         image.len() / self.width as usize
    ///     }
    /// }
    ///
    /// # async fn example(node: casty::cluster::Node) -> Result<(), BoxError> {
    /// let resizer: ActorRef<Resizer> = node.spawn_on("node-2", 640).await?;
    /// # Ok(()) }
    /// ```
    pub async fn spawn_on<A: Addressed>(
        &self,
        node: impl Into<NodeId>,
        args: impl SpawnArgs<A>,
    ) -> Result<ActorRef<A>, SpawnOnError> {
        let address = self.spawn_encoded(node.into(), A::NAME, encode_value(&args)?).await?;
        let _inside = self.env().enter();
        Ok(decode(&address)?)
    }

    /// Spawns an actor, and returns its encoded address. This is not generic, so that it is compiled with casty.
    fn spawn_encoded(
        &self,
        node: NodeId,
        actor: &'static str,
        args: Vec<u8>,
    ) -> BoxFuture<'_, Result<Vec<u8>, SpawnOnError>> {
        async move {
            let member = self.members().into_iter().find(|member| member.id == node);
            let Some(member) = member else { return Err(SpawnOnError::UnknownNode { node }) };
            let within = self.env().ask_timeout();
            let spawned = match member.key == self.inner.core.me() {
                true => self.inner.hub.spawn_here(actor, &args),
                false => spawn_on(&self.inner.hub, member.key, actor, args, within).await?,
            };
            let address = spawned.map_err(|refusal| match refusal {
                Refusal::Unknown => SpawnOnError::UnknownType { actor, node },
                Refusal::NotMade => SpawnOnError::NotMade { actor, node },
                Refusal::Panicked(reason) => SpawnOnError::Panicked { actor, node, reason },
                Refusal::Other(reason) => SpawnOnError::Refused { actor, node, reason },
            })?;
            Ok(encode(&address)?)
        }
        .boxed()
    }
}

/// Why an actor was not spawned on a node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SpawnOnError {
    /// No reachable member of the cluster has this id.
    #[error(
        "cannot spawn on `{node}`: no reachable member of the cluster has this id; `members()` lists them",
        node = label(.node)
    )]
    UnknownNode {
        /// The id.
        node: NodeId,
    },
    /// The program of the node does not have the actor type.
    #[error(
        "cannot spawn a `{actor}` on `{node}`: its program does not have the type; link the type's crate there with a `use`",
        node = label(.node)
    )]
    UnknownType {
        /// The wire name of the type.
        actor: &'static str,
        /// The node.
        node: NodeId,
    },
    /// The node's version of the type has no `new` that can take these arguments.
    #[error(
        "cannot spawn a `{actor}` on `{node}`: the type has no `new` with serializable parameters there; run the same version on both",
        node = label(.node)
    )]
    NotMade {
        /// The wire name of the type.
        actor: &'static str,
        /// The node.
        node: NodeId,
    },
    /// `new` panicked.
    #[error(
        "cannot spawn a `{actor}` on `{node}`: its `new` panicked: {reason}",
        node = label(.node), reason = line(.reason)
    )]
    Panicked {
        /// The wire name of the type.
        actor: &'static str,
        /// The node.
        node: NodeId,
        /// The message of the panic.
        reason: String,
    },
    /// The node refused to spawn the actor.
    #[error("cannot spawn a `{actor}` on `{node}`: {reason}", node = label(.node), reason = line(.reason))]
    Refused {
        /// The wire name of the type.
        actor: &'static str,
        /// The node.
        node: NodeId,
        /// The reason that the node gave.
        reason: String,
    },
    /// The node was not reached or did not answer. After `Timeout` and `Unknown`, the actor may run there.
    #[error(transparent)]
    Unanswered(#[from] AskFailure),
    /// The arguments cannot be encoded.
    #[error(transparent)]
    Args(#[from] EncodeError),
    /// The answer cannot be decoded.
    #[error(transparent)]
    Answer(#[from] DecodeError),
}
