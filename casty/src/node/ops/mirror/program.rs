//! A mirror as the program of this node has started it.

use std::sync::Arc;

use bytes::Bytes;

use super::MirrorError;
use crate::base::SmallMap;
use crate::entity::EntityTypes;
use crate::entity::table::mirrors::{MapsOfType, Marked, ReadEntity, RowRefusal, Shape};
#[cfg(feature = "export")]
use crate::node::ops::lines::error::EntityError;
use crate::storage::mirror::{Change, Sink, Source, TypeSchema};

pub(super) struct Program {
    pub(super) sink: Box<dyn Sink>,
    pub(super) source: Arc<Source>,
    pub(super) shape: Shape,
    /// The name and the code of each entity type, by its tag.
    pub(super) types: SmallMap<u32, (Arc<str>, Box<dyn MirroredType>)>,
}

/// The changes of one entity in the order of a batch, each with the row from which it stems.
pub(crate) type Rendered = Vec<(Marked, Result<Change, RowRefusal>)>;

/// Why an entity has no rows for the sink.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RenderError {
    #[cfg(feature = "export")]
    #[error(transparent)]
    Entity(EntityError),
    #[error("a newer program has stored it; deploy that program on all nodes")]
    Newer,
    #[error("one of its fields cannot be serialized")]
    Field,
    #[error("the program has panicked while it decoded the entity; see the log")]
    Panicked,
}

/// The code that decodes the entities of one type.
pub(crate) trait MirroredType: Send + Sync {
    fn schema(&self) -> TypeSchema;

    fn maps(&self) -> MapsOfType;

    /// Fails if the type cannot be mirrored in this cluster.
    fn check(&self, types: &EntityTypes) -> Result<(), MirrorError>;

    /// Decodes an entity that has this state. No error has a value of the state. This runs code of the program, and may panic.
    fn render(
        &self,
        types: &EntityTypes,
        entity: &ReadEntity,
        state: &(Bytes, Vec<Bytes>),
    ) -> Result<Rendered, RenderError>;
}
