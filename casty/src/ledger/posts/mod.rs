//! Posts: those that a handler makes, the room that they may take in the outbox, and the verdict on one that arrives.

mod row;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

pub(crate) use self::row::{Address, Chain, Claim, FollowUp, PostGuard, PostRange, Source, StoredPost};
use super::guard::Effect;
use super::{
    Caller, Closed, EFFECT_BYTES_MAX, History, InvocationId, Ledger, Number, OWNER_ID_BYTES_MAX, Opening, Operation,
    Own, Payload,
};
use super::{Refusal, Route, Rule, Seed, Space, StoredMessage, Trigger, Unsealed, Verdict, millis, pack_with, unpack};
use crate::base::{CallContext, Level};

/// The most posts of one handler. An empty outbox takes that many for one target, so more could wait for room forever.
const POSTS_MAX: usize = 6_144;

/// A fan-out of a flow adds no further item to a record with this many posts.
const ITEM_POSTS_MAX: usize = 1_024;

/// The largest message of a post, in bytes.
const POST_BYTES_MAX: usize = 1 << 20;

/// A handler only passes its post on if it makes one post whose message has at most this many more bytes.
const RELAY_GROWTH_BYTES_MAX: usize = 1 << 10;

/// The kind of handler that has made posts. It decides how much room they get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Maker {
    /// New work enters: the handler is that of a call, a reminder or a timer.
    Entry,
    /// The handler of an ask that another handler has made.
    Asked,
    /// `on_start`, or the handler of a post in a cluster without chains.
    Reserved,
    /// The handler of a post that posts no more than it consumes.
    Relay,
    /// The handler of a post that posts more.
    FanOut,
}

/// The post whose handler runs.
#[derive(Clone, Copy)]
pub(super) struct Consumed {
    pub(super) id: InvocationId,
    /// A post from before level 4 has none.
    pub(super) seed: Option<Seed>,
    chain: Chain,
    /// Whether an operator lets the handler exceed the limit on fan-outs.
    is_forced: bool,
    /// The size of its message.
    bytes: usize,
}

/// The flow that has made the post whose handler runs.
pub(super) struct Called {
    pub(super) caller: Caller,
    /// The tag of the message.
    pub(super) tag: u32,
    /// Whether the message is the undo of a `#[flow]`.
    pub(super) is_undo: bool,
}

impl Ledger {
    /// Adds a post to the next record.
    pub(crate) fn post(&mut self, to: Address, message: StoredMessage, now: SystemTime) -> Result<(), Refusal> {
        let seed = self.next_seed(Route::Post(&to), &message, now);
        self.post_seeded(to, StoredMessage { seed, context: self.owner.context(), ..message }, now)
    }

    /// Works like [`post`](Self::post), for a message that has its seed already or needs none.
    pub(super) fn post_seeded(&mut self, to: Address, message: StoredMessage, now: SystemTime) -> Result<(), Refusal> {
        let post = self.checked_post(to, message, millis(now))?;
        if self.posts_made() >= POSTS_MAX {
            return Err(Rule::Posts { max: POSTS_MAX as u64 }.into());
        }
        self.draft().own.posts.push(post);
        Ok(())
    }

    /// Returns the row of a post, unless a handler cannot make it.
    pub(super) fn checked_post(&self, to: Address, message: StoredMessage, now: u64) -> Result<StoredPost, Refusal> {
        Refusal::check_size(Payload::StoredMessage, message.body.len(), POST_BYTES_MAX)?;
        self.addressed(to, message, now)
    }

    /// Returns whether a fan-out may add the post of one more item to the next record.
    pub(super) fn may_post(&self) -> bool {
        self.posts_made() < ITEM_POSTS_MAX
    }

    fn posts_made(&self) -> usize {
        self.draft.as_ref().map_or(0, |draft| draft.own.posts.len())
    }

    /// Returns about how many bytes the operations and the posts of the next record have so far.
    pub(super) fn drafted_bytes(&self) -> usize {
        let posts = self
            .draft
            .iter()
            .flat_map(|draft| &draft.own.posts)
            .map(|post| post.message.body.len() + post.message.context.bytes());
        self.drafted().map(Operation::bytes).chain(posts).sum()
    }

    /// Returns whether the outbox has room for the posts of the next record so far.
    pub(super) fn has_room_for_posts(&self) -> bool {
        let posts = self.draft.as_ref().map_or(&[][..], |draft| &draft.own.posts);
        if posts.is_empty() {
            return true;
        }
        let (maker, chain) = self.maker_of(posts);
        let claim = |post| Claim::of(post, chain, pack_with(post, chain.as_ref()).len());
        self.rows().is_ok_and(|rows| rows.has_room(&posts.iter().map(claim).collect::<Vec<_>>(), maker))
    }

    /// Returns whether the running handler has made a post.
    pub(super) fn has_posted(&self) -> bool {
        self.posts_made() > 0
    }

    pub(super) fn drop_last_post(&mut self) {
        self.draft().own.posts.pop();
    }

    /// Returns the row of a post, if its target can get posts.
    pub(super) fn addressed(&self, to: Address, mut message: StoredMessage, since: u64) -> Result<StoredPost, Refusal> {
        let Address { entity_type, entity } = to;
        Refusal::check_size(Payload::EntityId, entity.as_str().len(), OWNER_ID_BYTES_MAX)?;
        let shard = self.rows()?.shard_of(&entity_type, &entity)?;
        if !self.has_seeds() {
            // An earlier release could not read the row.
            message.seed = None;
            message.context = CallContext::NONE;
        }
        Ok(StoredPost { entity_type, shard, entity, since, message })
    }

    pub(super) fn judge_post(
        &self,
        guard: &PostGuard,
        follow_up: Option<FollowUp>,
        now: &dyn Fn() -> SystemTime,
    ) -> Result<Verdict, Refusal> {
        let PostGuard { range, behind, message } = guard;
        let source = range.source;
        if self.has_handled(source, range.number)? {
            return Ok(Verdict::Closed(Closed::Done));
        }
        if let Some(behind) = behind
            && !self.has_handled(source, *behind)?
        {
            return Err(Refusal::PostOutOfOrder);
        }
        let closing = Some(Operation::Handled(*range));
        if message.is_answer() {
            return Ok(self.judge_answer(closing, message, follow_up.is_some_and(|it| it.is_forced), now()));
        }
        if let Some(step) = message.cancelled_step().map_err(Refusal::other)? {
            return Ok(Verdict::act(closing, Effect::CancelChild(step)));
        }
        // Another cluster can give a post the same number, and hardly the same message too.
        let parts: [&[u8]; 5] =
            [b"post", &source.family.to_le_bytes(), &[source.bucket], &range.number.to_bytes(), &message.body];
        let first = || FollowUp { chain: Chain::begun_by(self.group.entity_type(), message), is_forced: false };
        let FollowUp { chain, is_forced } = follow_up.unwrap_or_else(first);
        let consumed =
            Consumed { id: self.id_of(&parts), seed: message.seed, chain, is_forced, bytes: message.body.len() };
        let (caller, body) = message.caller().map_err(Refusal::other)?;
        if message.is_withdrawal()
            && let Some(caller) = caller
        {
            // This closes the guard of the call, so a late copy of that does nothing.
            let called = Box::new(Called { caller, tag: message.tag(), is_undo: false });
            return Ok(Verdict::act(closing, Effect::Withdraw(consumed, called, body)));
        }
        let tag = self.handlers.tag_of(message)?;
        if message.is_child()
            && let Some(parent) = caller
        {
            self.check_child(message)?;
            return Ok(Verdict::Run(Opening {
                tag,
                body,
                closing,
                trigger: Trigger::Child(consumed, Box::new(parent)),
            }));
        }
        let called = caller.map(|caller| Box::new(Called { caller, tag, is_undo: message.is_undo() }));
        Ok(Verdict::Run(Opening { tag, body, closing, trigger: Trigger::Post(consumed, called) }))
    }

    fn has_handled(&self, source: Source, number: Number) -> Result<bool, Refusal> {
        let is_uncommitted = self.overlay.as_ref().is_some_and(|overlay| overlay.lock().has_handled(source, number));
        Ok(is_uncommitted || self.rows()?.has_handled(source, number))
    }

    /// Turns the posts of the handler into operations, if the outbox has room for them.
    pub(super) fn seal_posts(&mut self) -> Result<(), Unsealed> {
        let posts = std::mem::take(&mut self.draft().own.posts);
        if posts.is_empty() {
            return Ok(());
        }
        let (maker, chain) = self.maker_of(&posts);
        let mut claims = Vec::with_capacity(posts.len());
        for post in &posts {
            let content = pack_with(post, chain.as_ref());
            claims.push(Claim::of(post, chain, content.len()));
            self.draft().own.context_bytes += post.message.context.bytes();
            self.push(Operation::put(Space::Posts, "", post.since, content));
        }
        if !self.rows()?.has_room(&claims, maker) {
            // Posts that fit into no record would otherwise wait for room forever.
            let bytes = self.drafted().map(Operation::bytes).sum();
            Refusal::check_size(Payload::State, bytes, EFFECT_BYTES_MAX + self.room_of_contexts())?;
            return Err(Unsealed::OutboxFull);
        }
        self.draft().own.claims = claims;
        Ok(())
    }

    /// Turns the answer to a flow into an operation, after the posts of its handler. It always finds room, because it replaces its call,
    /// and its own handling posts nothing.
    pub(super) fn seal_answer(&mut self) {
        let Some(answer) = self.draft().answer.take() else { return };
        let Some(&Trigger::Post(Consumed { chain, .. }, _)) = self.trigger() else {
            return debug_assert!(false, "only the handler of a post answers a flow");
        };
        let content = pack_with(&answer, Some(&chain));
        let claim = Claim::of(&answer, Some(chain), content.len());
        self.draft().own.claims.push(claim);
        self.push(Operation::put(Space::Posts, "", answer.since, content));
    }

    /// Returns the kind of handler that has made these posts, and their chain if they follow up on a post.
    fn maker_of(&self, posts: &[StoredPost]) -> (Maker, Option<Chain>) {
        let consumed = match self.trigger() {
            // An earlier release cannot read a chain, and would not stop new work for it.
            Some(Trigger::Post(..)) if self.group.level() < Level::CHAINS => return (Maker::Reserved, None),
            Some(Trigger::Post(consumed, _) | Trigger::Child(consumed, _)) => consumed,
            _ if self.is_starting => return (Maker::Reserved, None),
            // The caller may handle a post, whose room is freed only after this answer.
            _ if self.owner.is_asked() => return (Maker::Asked, None),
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

/// Iterates over the posts that these operations make.
pub(super) fn made_by(operations: &[Operation]) -> impl Iterator<Item = StoredPost> {
    let rows = operations.iter().filter_map(Operation::row).filter(|(space, ..)| *space == Space::Posts);
    rows.filter_map(|(_, _, content)| unpack(content?).ok())
}

/// Panics unless a record marks its post as handled, claims room for each post that it makes, and answers exactly the flow that has called.
pub(super) fn check(trigger: Option<&Trigger>, own: &Own, operations: &[Operation]) {
    let handled = operations.iter().filter(|operation| matches!(operation, Operation::Handled(_))).count();
    match trigger {
        Some(Trigger::Post(..) | Trigger::Child(..)) => assert_eq!(handled, 1, "a post would be handled again"),
        Some(Trigger::Answer(_)) | None => assert!(handled <= 1, "a record handles several posts"),
        Some(Trigger::Flow(firing)) => {
            assert_eq!(handled, usize::from(firing.handles_post()), "a post is dropped or stays")
        }
        Some(Trigger::Key(..) | Trigger::Firing(_)) => assert_eq!(handled, 0, "a post is dropped"),
    }
    assert_eq!(made_by(operations).count(), own.claims.len(), "the outbox would count other posts than it has");
    let answers = made_by(operations).filter(|post| post.message.is_answer()).count();
    let is_called = matches!(trigger, Some(Trigger::Post(_, Some(_))));
    let ended = operations.iter().filter_map(Operation::row).filter(|(space, ..)| *space == Space::Ended);
    let children = ended.filter_map(|(.., content)| unpack::<History>(content?).ok()?.parent).count();
    assert_eq!(answers, usize::from(is_called) + children, "each call and each child of a flow gets one answer");
}
