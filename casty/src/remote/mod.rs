//! Communication between actors on different nodes: messages and their replies, exported actors, and notifications when
//! an actor stops.
//!
//! [`protocol`] defines the messages between nodes. A message leaves through the [`channel`] of its actor, and an ask
//! waits for its reply in [`asks`]. On the other node, [`exports`] finds the actor, and [`answers`] sends the reply
//! back. [`streams`] handles replies with many items, and [`watches`] waits for actors to stop. [`linked`],
//! [`spawning`] and [`topics`] handle links between actors, actors that are spawned on other nodes, and cluster topics.
//! The [`Hub`] holds all of these for one node.

mod answers;
mod asks;
mod channel;
mod exports;
mod hub;
mod linked;
mod links;
pub(crate) mod protocol;
mod spawning;
mod stopped;
mod streams;
mod topics;
mod watches;

pub(crate) use self::hub::Hub;
pub(crate) use self::links::{Links, Room};
pub(crate) use self::spawning::{Refusal, spawn_on};
pub(crate) use self::topics::Shared as SharedTopic;
