//! Errors of reading stored state.

use crate::base::line;
use crate::codec::{DecodeError, EncodeError};

/// Why the stored state of an entity cannot be loaded into its type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// The stored bytes are damaged.
    #[error("cannot read the state of `{of}`: the stored bytes are damaged: {source}")]
    Damaged {
        /// The Rust type.
        of: &'static str,
        /// The cause.
        source: DecodeError,
    },
    /// A stored field has another type in this program.
    #[error(
        "cannot read the field `{field}` of `{of}`, which version {stored} stored: {source}; raise the version of the \
         state and migrate the field"
    )]
    Field {
        /// The Rust type.
        of: &'static str,
        /// The name of the field.
        field: String,
        /// The version of the layout that was stored.
        stored: u32,
        /// The cause.
        source: DecodeError,
    },
    /// The stored state lacks a field of this program.
    #[error(
        "cannot read version {stored} of the state of `{of}`: it has no field `{field}`; add `default({field})`, \
         `renamed({field} = …)` or `migrate({stored} = …)`, or use `take_or` in a migration"
    )]
    Missing {
        /// The Rust type.
        of: &'static str,
        /// The name of the field.
        field: String,
        /// The version of the layout that was stored.
        stored: u32,
    },
    /// This program lacks a stored field.
    #[error(
        "cannot read version {stored} of the state of `{of}`: this program has no field `{field}`; add \
         `removed({field})`, `renamed(… = {field})` or `migrate({stored} = …)`"
    )]
    Unknown {
        /// The Rust type.
        of: &'static str,
        /// The name of the field.
        field: String,
        /// The version of the layout that was stored.
        stored: u32,
    },
    /// A stored event has another type in this program.
    #[error(
        "cannot read an event of `{of}`, which version {stored} recorded: {source}; raise the version of the state and \
         add `upcast({stored} = …)`"
    )]
    Event {
        /// The Rust type.
        of: &'static str,
        /// The version of the layout that recorded the event.
        stored: u32,
        /// The cause.
        source: DecodeError,
    },
    /// Events are stored, and this type has none.
    #[error("cannot read the events of `{of}`: this program declares none; add `events = …`")]
    NoEvents {
        /// The Rust type.
        of: &'static str,
    },
    /// A newer version of the program stored the state.
    #[error(
        "cannot read the state of `{of}`: version {stored} is newer than version {version} of this program; update the program"
    )]
    Newer {
        /// The Rust type.
        of: &'static str,
        /// The version of the layout that was stored.
        stored: u32,
        /// The version that this program has.
        version: u32,
    },
    /// The user's migration returned an error.
    #[error("cannot migrate the state of `{of}` from version {from}: {why}", why = line(.why))]
    Migration {
        /// The Rust type.
        of: &'static str,
        /// The version from which the state is migrated.
        from: u32,
        /// The text of the migration's error.
        why: String,
    },
    /// A value that a migration put into a field cannot be encoded.
    #[error("cannot encode the value that a migration of `{of}` put into `{field}`: {source}")]
    Put {
        /// The Rust type.
        of: &'static str,
        /// The name of the field.
        field: String,
        /// The cause.
        source: EncodeError,
    },
}
