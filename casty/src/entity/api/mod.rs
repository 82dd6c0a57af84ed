//! The handles that a program calls: references to entities, their keys and posts, look-ups, listings, runs, subscriptions and stuck work.
//!
//! They turn each call into a request for the [router](super::router), or for the ledger of the calling entity.

mod flow;
pub(super) mod follow;
pub(super) mod futures;
pub(super) mod handle;
pub(super) mod keyed;
pub(super) mod listing;
pub(super) mod look_up;
mod partial;
mod post;
pub(super) mod runs;
mod shared_reads;
pub(super) mod stream_activity;
pub(super) mod stuck;
pub(super) mod subscribe;
