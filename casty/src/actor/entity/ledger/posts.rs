//! The posts of a handler, and the room that they may take in the outbox.

use std::time::SystemTime;

use super::{Ledger, OWNER_ID_BYTES_MAX, Trigger, Unsealed};
use crate::actor::entity::Maker;
use crate::actor::stored::{Chain, Claim, InvocationId, Operation, Space, StoredPost, millis, pack_with};
use crate::actor::{Payload, Refusal};
use crate::base::Level;

/// The most posts of one handler.
const POSTS_MAX: usize = 1_024;

/// The largest message of a post, in bytes.
const POST_BYTES_MAX: usize = 1 << 20;

/// A handler only passes its post on if it makes one post whose message has at most this many more bytes.
const RELAY_GROWTH_BYTES_MAX: usize = 1 << 10;

/// The post whose handler runs.
#[derive(Clone, Copy)]
pub(in crate::actor::entity) struct Consumed {
    pub(in crate::actor::entity) id: InvocationId,
    pub(in crate::actor::entity) chain: Chain,
    /// Whether an operator lets the handler exceed the limit on fan-outs.
    pub(in crate::actor::entity) is_forced: bool,
    /// The size of its message.
    pub(in crate::actor::entity) bytes: usize,
}

impl Ledger {
    pub(in crate::actor) fn post(&mut self, mut post: StoredPost, now: SystemTime) -> Result<(), String> {
        Refusal::check_size(Payload::StoredMessage, post.message.body.len(), POST_BYTES_MAX)?;
        if self.work().own.posts.len() == POSTS_MAX {
            return Err(format!("cannot post: the handler has made {POSTS_MAX} posts; post the rest from a reminder"));
        }
        self.address(&mut post)?;
        post.since = millis(now);
        self.work().own.posts.push(post);
        Ok(())
    }

    /// Sets the shard of a post's target.
    pub(super) fn address(&self, post: &mut StoredPost) -> Result<(), String> {
        Refusal::check_size(Payload::EntityId, post.entity.as_str().len(), OWNER_ID_BYTES_MAX)?;
        post.shard = self.rows()?.shard_of(&post.entity_type, &post.entity)?;
        Ok(())
    }

    /// Turns the posts of the handler into operations, if the outbox has room for them.
    pub(super) fn seal_posts(&mut self) -> Result<(), Unsealed> {
        let posts = std::mem::take(&mut self.work().own.posts);
        if posts.is_empty() {
            return Ok(());
        }
        let (maker, chain) = self.maker_of(&posts);
        let mut claims = Vec::with_capacity(posts.len());
        for post in &posts {
            let content = pack_with(post, chain.as_ref());
            claims.push(Claim::of(post, chain, content.len()));
            self.push(Operation::put(Space::Posts, "", post.since, content));
        }
        if !self.rows()?.has_room(&claims, maker) {
            return Err(Unsealed::OutboxFull);
        }
        self.work().own.claims = claims;
        Ok(())
    }

    /// Sets the post that answers the call of a flow.
    pub(in crate::actor::entity) fn answer_with(&mut self, mut answer: StoredPost) -> Result<(), String> {
        self.address(&mut answer)?;
        self.work().answer = Some(answer);
        Ok(())
    }

    /// Turns the answer into an operation, after the posts of its handler. It always finds room, because it replaces its call, and its
    /// own handling posts nothing.
    pub(super) fn seal_answer(&mut self) {
        let (Some(answer), Some(Trigger::Post(Consumed { chain, .. }))) = (self.work().answer.take(), self.trigger())
        else {
            return;
        };
        let content = pack_with(&answer, Some(chain));
        let claim = Claim::of(&answer, Some(*chain), content.len());
        self.work().own.claims.push(claim);
        self.push(Operation::put(Space::Posts, "", answer.since, content));
    }

    /// Returns the kind of handler that has made these posts, and their chain if they follow up on a post.
    fn maker_of(&self, posts: &[StoredPost]) -> (Maker, Option<Chain>) {
        let consumed = match self.trigger() {
            // An earlier release cannot read a chain, and would not stop new work for it.
            Some(Trigger::Post(_)) if self.host.level() < Level::CHAINS => return (Maker::Reserved, None),
            Some(Trigger::Post(consumed)) => consumed,
            _ if self.is_starting => return (Maker::Reserved, None),
            // The caller may handle a post, whose room is freed only after this answer.
            _ if self.scope.is_asked() => return (Maker::Asked, None),
            _ => return (Maker::Entry, None),
        };
        match posts {
            // `on_start` consumes no post.
            [post] if !self.is_starting && post.message.body.len() <= consumed.bytes + RELAY_GROWTH_BYTES_MAX => {
                (Maker::Relay, Some(consumed.chain))
            }
            _ if consumed.is_forced => (Maker::Relay, Some(consumed.chain.grown())),
            _ => (Maker::FanOut, Some(consumed.chain.grown())),
        }
    }
}
