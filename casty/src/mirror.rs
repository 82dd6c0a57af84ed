//! A current copy of entity types and their maps in PostgreSQL, or in any other system.
//!
//! [`Node::mirror`](crate::cluster::Node::mirror) starts a [`Mirror`] into a [`Sink`]. It needs the feature `export`.

pub use crate::node::services::mirror::status::{MirrorReport, MirrorState};
pub use crate::node::services::mirror::{Mirror, MirrorError, RefusedRow, StartMirror};
pub use crate::storage::mirror::{
    Batch, Change, Field, MapHeader, MapSchema, Position, Row, Sink, SinkError, SinkFuture, Source, TypeSchema,
    ValueKind,
};
