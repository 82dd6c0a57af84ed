//! A current copy of entity types and their maps in PostgreSQL, or in any other system.
//!
//! [`Node::mirror`](crate::cluster::Node::mirror) starts a [`Mirror`] into a [`Sink`]. It needs the feature `export`, and
//! `PostgresSink` also needs `postgres`. [The guide](crate::guide::mirrors) has an example, the guarantees, and the steps for deploys and
//! restores.

pub use crate::node::ops::mirror::status::{MirrorReport, MirrorState};
pub use crate::node::ops::mirror::{Mirror, MirrorError, RefusedRow, StartMirror};
#[cfg(all(feature = "postgres", feature = "export"))]
pub use crate::storage::mirror::PostgresSink;
pub use crate::storage::mirror::{
    Batch, Change, Field, MapHeader, MapSchema, Position, Row, Sink, SinkError, SinkFuture, Source, TypeSchema,
    ValueKind,
};
