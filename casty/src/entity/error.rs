//! The errors of starting an entity type.

use std::time::Duration;

use crate::actor::RegistryError;
use crate::base::{debug_as_display, label, line};
use crate::state::StateMismatch;

/// The error that `entities(..).start()` returns.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EntityTypeError {
    /// The cluster knows the entity type with other parameters.
    #[error(
        "cannot start the entity type `{name}`: the cluster has it with {theirs}, and this program with {ours}; use the same \
         parameters in every program",
        name = label(.name)
    )]
    Conflict {
        /// The name of the entity type.
        name: String,
        /// The parameters in the cluster.
        theirs: String,
        /// The parameters in this program.
        ours: String,
    },
    /// Other nodes cannot tell the actor from another one of this program.
    #[error("cannot start the entity type `{name}`: {why}", name = label(.name))]
    Ambiguous {
        /// The name of the entity type.
        name: String,
        /// The two actors, or the two messages of the actor.
        why: RegistryError,
    },
    /// The state of the actor does not match the state that the cluster stores.
    #[error(
        "cannot start the entity type `{name}`: the state of the actor `{actor}` does not match the stored state: {why}",
        name = label(.name), why = line(.why)
    )]
    State {
        /// The name of the entity type.
        name: String,
        /// The wire name of the actor.
        actor: String,
        /// The field that does not match, and the versions.
        why: StateMismatch,
    },
    /// A `#[flow]` has a hash table in an argument, or in the value of a step.
    #[error(
        "cannot start the entity type `{name}`: the flow `{flow}` has a hash table in {place}, whose order would differ in each replay; use \
         a `BTreeMap` or a `BTreeSet`",
        name = label(.name), place = line(.place)
    )]
    #[non_exhaustive]
    HashTable {
        /// The name of the entity type.
        name: String,
        /// The method of the flow.
        flow: String,
        /// The field and the step that have the table.
        place: String,
    },
    /// The name has the same tag as the name of another entity type.
    #[error(
        "cannot start the entity type `{name}`: its name has the same wire tag as `{other}`; rename one of them",
        name = label(.name)
    )]
    SameTag {
        /// The name of the entity type.
        name: String,
        /// The entity type that was declared first.
        other: String,
    },
    /// The number of shards is out of range.
    #[error("cannot start the entity type `{name}` with {shards} shards: use 1 to {max}", name = label(.name))]
    Shards {
        /// The name of the entity type.
        name: String,
        /// The requested number of shards.
        shards: u32,
        /// The largest possible number of shards.
        max: u32,
    },
    /// The cluster already has the largest possible number of entity types.
    #[error(
        "cannot start the entity type `{name}`: the cluster already has {max} entity types, including singletons, and never \
         removes one; use one type with many entities instead of many types",
        name = label(.name)
    )]
    TooMany {
        /// The name of the entity type.
        name: String,
        /// The largest possible number of entity types.
        max: usize,
    },
    /// The declaration is too large: it holds the name, and every layout that the state ever had.
    #[error(
        "cannot start the entity type `{name}`: its declaration with {versions} versions of the state takes {bytes} bytes, and \
         {max} are allowed; use a shorter name, or start a new type if the state has had too many versions",
        name = label(.name)
    )]
    TooLong {
        /// The name of the entity type.
        name: String,
        /// The number of versions of the state, including the version of this program.
        versions: usize,
        /// The size of the declaration, in bytes.
        bytes: usize,
        /// The largest possible size, in bytes.
        max: usize,
    },
    /// The meta group did not answer.
    #[error(
        "cannot start the entity type `{name}`: the cluster's meta group did not answer within {after:?}; \
         check that a majority of its nodes runs",
        name = label(.name)
    )]
    Unavailable {
        /// The name of the entity type.
        name: String,
        /// How long the node tried.
        after: Duration,
    },
    /// The type has maps or indexes, and cannot have them here.
    #[error("cannot start the entity type `{name}` with its maps and indexes: {why}", name = label(.name))]
    Data {
        /// The name of the entity type.
        name: String,
        /// The cause, and what to do.
        why: String,
    },
    /// The type stores or exchanges a field with `#[added]`, which nodes of an earlier release of casty cannot read.
    #[error("cannot start the entity type `{name}` with the added field {field}: {why}", name = label(.name), field = line(.field))]
    AddedField {
        /// The name of the entity type.
        name: String,
        /// The first such field, with its struct.
        field: String,
        /// The cause, and what to do.
        why: String,
    },
}

debug_as_display!(EntityTypeError);
