//! The bytes of a post's row, and of the request that delivers it.

use serde::{Deserialize, Serialize};

use crate::base::{EntityId, stable_hash_parts};
use crate::codec::tag;
use crate::ledger::{Number, StoredMessage};

/// The entities whose posts are numbered together. They stay in one group, also if groups split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Source {
    /// The group that the entities have in a cluster without splits.
    pub(crate) family: u16,
    pub(crate) bucket: u8,
}

/// The post with this `number`, and the numbers above `after` that precede it. These are handled, unused, or meant for another family.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PostRange {
    pub(crate) source: Source,
    pub(crate) after: Number,
    pub(crate) number: Number,
}

impl PostRange {
    pub(in crate::ledger) fn has(&self, source: Source, number: Number) -> bool {
        self.source == source && self.after < number && number <= self.number
    }
}

/// The entity that gets a post.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Address {
    /// The name of its entity type.
    pub(crate) entity_type: String,
    pub(crate) entity: EntityId,
}

/// The content of a post's row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredPost {
    /// The name of the target's entity type.
    pub(crate) entity_type: String,
    /// With the shard, a node finds the target's group even before it knows the type.
    pub(crate) shard: u32,
    pub(crate) entity: EntityId,
    /// When the post was made, in [`millis`](crate::ledger::millis).
    pub(crate) since: u64,
    pub(crate) message: StoredMessage,
}

impl StoredPost {
    pub(in crate::ledger) fn address(&self) -> Address {
        Address { entity_type: self.entity_type.clone(), entity: self.entity.clone() }
    }

    /// Returns the hash of the target.
    pub(crate) fn target(&self) -> u64 {
        stable_hash_parts(&[self.entity_type.as_bytes(), self.entity.as_str().as_bytes()])
    }
}

/// Follows a post that the handler of another post has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chain {
    /// The kind of the first post, with which the work has entered: the hash of its target's type and its message.
    pub(crate) origin: u64,
    /// How many handlers since then have posted more than they consumed.
    pub(crate) fan_outs: u8,
}

impl Chain {
    /// Returns the chain that a post of this message to an entity of this type begins.
    pub(crate) fn begun_by(entity_type: u32, message: &StoredMessage) -> Self {
        Self { origin: stable_hash_parts(&[&entity_type.to_le_bytes(), message.name.as_bytes()]), fan_outs: 0 }
    }

    pub(crate) fn grown(self) -> Self {
        Self { fan_outs: self.fan_outs.saturating_add(1), ..self }
    }
}

/// The room that a post takes in the outbox.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    /// The [hash](StoredPost::target) of its target.
    pub(crate) target: u64,
    pub(crate) bytes: usize,
    pub(crate) chain: Chain,
    /// Whether the handler of a post has made it. Otherwise it begins its chain.
    pub(crate) is_follow_up: bool,
}

impl Claim {
    /// Returns the claim of a post whose row has this chain and this size.
    pub(crate) fn of(post: &StoredPost, chain: Option<Chain>, bytes: usize) -> Self {
        let is_follow_up = chain.is_some();
        let chain = chain.unwrap_or_else(|| Chain::begun_by(tag(&post.entity_type), &post.message));
        Self { target: post.target(), bytes, chain, is_follow_up }
    }
}

/// Holds while the group has not handled the post.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PostGuard {
    pub(crate) range: PostRange,
    /// The post of the same source that has to be handled first.
    pub(crate) behind: Option<Number>,
    pub(crate) message: StoredMessage,
}

/// The terms on which the handler of a post gets room for its own posts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FollowUp {
    pub(crate) chain: Chain,
    /// Whether an operator lets the handler exceed the limit on fan-outs. For the answer to a flow: whether it is only stored.
    pub(crate) is_forced: bool,
}
