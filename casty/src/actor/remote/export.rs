//! Gives actors an address that other nodes can use.

use std::any::Any;
use std::sync::Arc;

use super::{Address, RemoteType, TooManyExported};
use crate::actor::RegistryError;
use crate::actor::life::cell::AnyCell;
use crate::actor::registration::Registry;

/// Why a reference cannot be sent to other nodes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ExportError {
    /// The actor system does not belong to a node.
    #[error("cannot send a reference to `{actor}`: the actor system `{system}` is not a running node of a cluster")]
    NoNode {
        /// The wire name of the actor's type.
        actor: &'static str,
        /// The name of the system.
        system: String,
    },
    /// The reference is not to a single actor or entity.
    #[error(
        "cannot send a reference to `{actor}` to another node: it is a pool, or has an idempotency key; send a reference to a single \
         actor, or an `EntityRef`"
    )]
    NoPlace {
        /// The wire name of the actor's type.
        actor: &'static str,
    },
    /// Some nodes may not be able to read the address of an entity.
    #[error(
        "cannot send a reference to the entity `{actor}` until the upgrade to casty 0.1.5 is finalized: send the `EntityRef` that \
         `ctx.entity(..)` returns"
    )]
    EntityBeforeUpgrade {
        /// The wire name of the actor's type.
        actor: &'static str,
    },
    /// The reference leads to no entity.
    #[error("cannot send a reference to the entity `{actor}`: {why}")]
    Unreachable {
        /// The wire name of the actor's type.
        actor: &'static str,
        /// Why its entity type cannot be reached.
        why: String,
    },
    /// Actors of this type work only on their own node.
    #[error(
        "cannot send a reference to `{actor}` to another node or to an entity: an `#[actor(local)]` or a generic actor works only on its own node"
    )]
    Local {
        /// The wire name of the actor's type.
        actor: &'static str,
    },
    /// Other nodes cannot tell this type from another one.
    #[error("cannot send a reference to another node: {0}")]
    Ambiguous(#[from] RegistryError),
    /// Other nodes know too many actors of this node.
    #[error(transparent)]
    TooMany(#[from] TooManyExported),
}

/// Returns the address of an actor. From then on other nodes can call it.
pub(in crate::actor) fn export(cell: Arc<dyn AnyCell>, kind: Option<&dyn RemoteType>) -> Result<Address, ExportError> {
    let (env, actor) = (cell.shared().env(), cell.actor());
    let no_node = || ExportError::NoNode { actor, system: env.system().to_owned() };
    let exchange = env.exchange().ok_or_else(no_node)?;
    if let Some(conflict) = Registry::get_or_load().conflict(actor) {
        return Err(ExportError::Ambiguous(conflict.clone()));
    }
    let kind = kind.ok_or(ExportError::Local { actor })?;
    let mut make = || kind.exported(Arc::clone(&cell) as Arc<dyn Any + Send + Sync>);
    if !exchange.export(cell.number, &mut make)? {
        return Err(ExportError::Local { actor });
    }
    Ok(Address { node: exchange.node(), number: cell.number, actor: actor.into(), name: cell.name().cloned() })
}

/// Like [`export`], for an actor whose type may work only on its own node.
pub(in crate::actor) fn export_cell(cell: Arc<dyn AnyCell>) -> Result<Address, ExportError> {
    let registry = Registry::get_or_load();
    let kind = registry.get(cell.actor()).and_then(|registered| registered.remote);
    export(cell, kind)
}
