#![doc = include_str!("docs/front.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![cfg_attr(
    not(feature = "cluster"),
    allow(dead_code, unused_imports, rustdoc::broken_intra_doc_links, reason = "only nodes use some parts of actors")
)]

// Generated code names the crate from outside; the actors of the test kit stand inside.
#[cfg(any(feature = "sim", all(feature = "sim-core", test)))]
extern crate self as casty;

// Only the command uses these. Cargo would call them unused in each build that leaves it out.
#[cfg(feature = "cli")]
use {clap_complete as _, flate2 as _, indicatif as _, rcgen as _, tempfile as _};

#[doc(hidden)]
pub mod __private;
pub mod actor;
#[cfg(feature = "cluster")]
pub mod admin;
#[cfg(feature = "cluster")]
pub mod archive;
#[doc(hidden)]
pub mod base;
mod cell;
#[cfg(feature = "cluster")]
mod client;
#[cfg(feature = "cluster")]
pub mod cluster;
#[doc(hidden)]
pub mod codec;
#[cfg(feature = "config")]
pub mod config;
#[cfg(feature = "cluster")]
pub mod contract;
pub mod data;
pub mod durable;
#[cfg(feature = "cluster")]
mod entity;
pub mod guide;
mod ledger;
#[cfg(feature = "cluster")]
pub mod machine;
#[cfg(feature = "cluster")]
pub mod mirror;
#[cfg(feature = "cluster")]
pub mod monitor;
#[cfg(feature = "cluster")]
mod net;
#[cfg(feature = "cluster")]
mod node;
pub mod prelude;
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub mod raft;
#[cfg(feature = "cluster")]
mod remote;
pub mod state;
#[cfg(feature = "cluster")]
pub mod storage;
#[cfg(feature = "testkit")]
pub mod testkit;
pub mod text;

pub use actor::{
    ActorId, ActorRef, ActorSystem, AskError, Ctx, DeadLetter, Deferred, Directive, Failure, LookupError, Overflow,
    Pool, Recipient, Replier, ReplyRecipient, ReplyStream, Restarts, Routing, SendError, Shutdown, ShutdownReport,
    SpawnError, StopReason, Strategy, StreamError, StreamSender, Terminated, Timer, Topic, TopicStream, WeakActorRef,
};
pub use base::{BoxError, EntityId, GroupId, NodeId};
pub use codec::described::SelfDescribing;

pub use casty_macros::{actor, flow, handler, message, persistent};

/// Makes a field of your own serde type describe itself: `#[serde(with = "casty::self_describing")]`.
///
/// In a `#[message]` or `#[persistent]` type, write `#[self_describing]` instead. [The guide](guide::state#types) says when a field
/// needs this.
pub mod self_describing {
    pub use crate::codec::described::{deserialize, serialize};
}
