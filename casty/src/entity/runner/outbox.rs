//! The limits on the posts that wait in a group.
//!
//! New work and follow-ups have separate accounts. A handler that only passes a post on is never refused, so no ring of posts can wait
//! for itself. Instead, a chain with too many follow-ups is *crowded*, and all nodes refuse the work that begins it.

use std::collections::hash_map::Entry;

use crate::base::StableMap;
use crate::ledger::Claim;
use crate::ledger::Maker;

/// The most posts of one kind with which new work waits in a group. All kinds together have twice as many.
const OUTBOX_POSTS_MAX: usize = 65_536;

/// The most bytes of these posts.
const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// The new posts to one entity may take `1 / TARGET_SHARE` of that.
const TARGET_SHARE: usize = 8;

/// A chain is crowded when its follow-ups take more than `1 / CROWDED_SHARE` of that, and until they take half as much.
const CROWDED_SHARE: usize = 8;

/// Beyond the limit, each depth of a fan-out may take `1 / DEPTH_SHARE` of it. So the leaves of a tree always find room.
const DEPTH_SHARE: usize = 64;

/// The deepest fan-out with such a reserve of its own.
const FAN_OUTS_MAX: usize = 8;

/// The size of the outbox, with the posts that are not committed yet.
#[derive(Default)]
pub(super) struct Outbox {
    /// In simulations: a lower limit than [`OUTBOX_POSTS_MAX`].
    posts_max: Option<usize>,
    /// The posts that begin a chain: all, by their kind, and by their target.
    new: Size,
    kinds: StableMap<u64, Size>,
    targets: StableMap<u64, Size>,
    /// The other posts, by the kind that has begun their chain.
    chains: StableMap<u64, FollowUps>,
    /// Whether a chain has become crowded or free since the runner last asked.
    has_news: bool,
}

#[derive(Default)]
struct FollowUps {
    all: Size,
    by_depth: [Size; FAN_OUTS_MAX + 1],
    is_crowded: bool,
}

#[derive(Clone, Copy, Default)]
struct Size {
    posts: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, post: &Claim) {
        self.posts += 1;
        self.bytes += post.bytes;
    }

    fn remove(&mut self, post: &Claim) {
        self.posts = self.posts.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(post.bytes);
    }

    fn plus(self, other: Self) -> Self {
        Self { posts: self.posts + other.posts, bytes: self.bytes + other.bytes }
    }

    fn times(self, numerator: usize, denominator: usize) -> Self {
        Self { posts: self.posts / denominator * numerator, bytes: self.bytes / denominator * numerator }
    }

    fn fits(self, limit: Self) -> bool {
        self.posts <= limit.posts && self.bytes <= limit.bytes
    }
}

impl Outbox {
    pub(super) fn new(posts_max: Option<usize>) -> Self {
        Self { posts_max, ..Self::default() }
    }

    fn limit(&self) -> Size {
        Size { posts: self.posts_max.unwrap_or(OUTBOX_POSTS_MAX), bytes: OUTBOX_BYTES_MAX }
    }

    /// Returns whether there is room for the posts of one handler.
    pub(super) fn has_room(&self, posts: &[Claim], maker: Maker) -> bool {
        let limit = self.limit();
        match maker {
            Maker::Entry => self.has_room_for_new(posts, limit.times(3, 4)),
            Maker::Asked | Maker::Reserved => self.has_room_for_new(posts, limit),
            Maker::Relay => true,
            Maker::FanOut => {
                // All posts of a handler have the same chain.
                let Some(post) = posts.first() else { return true };
                self.chains.get(&post.chain.origin).is_none_or(|chain| {
                    chain.all.fits(limit) || chain.by_depth[depth_of(post)].fits(limit.times(1, DEPTH_SHARE))
                })
            }
        }
    }

    fn has_room_for_new(&self, posts: &[Claim], limit: Size) -> bool {
        let mut all = self.new;
        let mut kinds = StableMap::default();
        let mut targets = StableMap::default();
        for post in posts {
            let kind = post.chain.origin;
            let kind: &mut Size = kinds.entry(kind).or_insert(self.kinds.get(&kind).copied().unwrap_or_default());
            let target = self.targets.get(&post.target).copied().unwrap_or_default();
            let target: &mut Size = targets.entry(post.target).or_insert(target);
            all.add(post);
            kind.add(post);
            target.add(post);
            // A kind takes no more than it leaves free, so other kinds always find room.
            if !all.plus(*kind).fits(limit.times(2, 1)) || !target.fits(limit.times(1, TARGET_SHARE)) {
                return false;
            }
        }
        true
    }

    pub(super) fn add(&mut self, post: &Claim) {
        if !post.is_follow_up {
            self.new.add(post);
            self.kinds.entry(post.chain.origin).or_default().add(post);
            self.targets.entry(post.target).or_default().add(post);
            return;
        }
        let limit = self.limit();
        let chain = self.chains.entry(post.chain.origin).or_default();
        chain.all.add(post);
        chain.by_depth[depth_of(post)].add(post);
        if !chain.is_crowded && !chain.all.fits(limit.times(1, CROWDED_SHARE)) {
            chain.is_crowded = true;
            self.has_news = true;
        }
    }

    pub(super) fn remove(&mut self, post: &Claim) {
        if !post.is_follow_up {
            self.new.remove(post);
            remove_from(&mut self.kinds, post.chain.origin, post);
            remove_from(&mut self.targets, post.target, post);
            return;
        }
        let limit = self.limit();
        let Some(chain) = self.chains.get_mut(&post.chain.origin) else { return };
        chain.all.remove(post);
        chain.by_depth[depth_of(post)].remove(post);
        if chain.is_crowded && chain.all.fits(limit.times(1, 2 * CROWDED_SHARE)) {
            chain.is_crowded = false;
            self.has_news = true;
        }
        if chain.all.posts == 0 {
            self.chains.remove(&post.chain.origin);
        }
    }

    /// Returns the origins of the crowded chains, if they have changed since the last call.
    pub(super) fn take_crowded(&mut self) -> Option<Vec<u64>> {
        if !self.has_news {
            return None;
        }
        self.has_news = false;
        let crowded = self.chains.iter().filter(|(_, chain)| chain.is_crowded);
        Some(crowded.map(|(origin, _)| *origin).collect())
    }
}

fn depth_of(post: &Claim) -> usize {
    usize::from(post.chain.fan_outs).min(FAN_OUTS_MAX)
}

fn remove_from(sizes: &mut StableMap<u64, Size>, key: u64, post: &Claim) {
    if let Entry::Occupied(mut size) = sizes.entry(key) {
        size.get_mut().remove(post);
        if size.get().posts == 0 {
            size.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::Chain;

    const LARGE: usize = 1 << 20;

    fn new(origin: u64, target: u64, bytes: usize) -> Claim {
        Claim { target, bytes, chain: Chain { origin, fan_outs: 0 }, is_follow_up: false }
    }

    fn follow_up(origin: u64, fan_outs: u8) -> Claim {
        Claim { target: 0, bytes: LARGE, chain: Chain { origin, fan_outs }, is_follow_up: true }
    }

    #[test]
    fn a_target_and_a_kind_have_a_share_and_on_start_has_a_reserve() {
        let mut outbox = Outbox::default();
        let large = new(1, 0, LARGE);
        assert!(outbox.has_room(&[large; 6], Maker::Entry) && !outbox.has_room(&[large; 7], Maker::Entry));
        let posts: Vec<_> = (0..48).map(|post| new(1, post % 8, LARGE)).collect();
        posts.iter().for_each(|post| outbox.add(post));
        assert!(!outbox.has_room(&[new(1, 9, 1)], Maker::Entry));
        assert!(outbox.has_room(&[new(2, 9, LARGE); 6], Maker::Entry), "another kind finds room");
        assert!(outbox.has_room(&[large; 2], Maker::Reserved) && !outbox.has_room(&[large; 3], Maker::Reserved));
        posts.iter().for_each(|post| outbox.remove(post));
        assert!(outbox.targets.is_empty() && outbox.kinds.is_empty());
        let small = new(1, 0, 1);
        assert!(outbox.has_room(&[small; 6_144], Maker::Entry) && !outbox.has_room(&[small; 6_145], Maker::Entry));
    }

    #[test]
    fn follow_ups_crowd_their_chain_and_only_a_fan_out_is_refused() {
        let mut outbox = Outbox::default();
        for posts in 1..=100 {
            outbox.add(&follow_up(1, 1));
            assert_eq!(outbox.take_crowded(), (posts == 9).then(|| vec![1]));
            assert_eq!(outbox.has_room(&[follow_up(1, 1)], Maker::FanOut), posts <= 64);
        }
        assert!(outbox.has_room(&[follow_up(1, 1)], Maker::Relay));
        assert!(outbox.has_room(&[follow_up(1, 2)], Maker::FanOut), "the next depth has a reserve");
        assert!(outbox.has_room(&[follow_up(2, 1)], Maker::FanOut) && outbox.has_room(&[new(2, 0, 1)], Maker::Entry));
        for posts in (0..100).rev() {
            outbox.remove(&follow_up(1, 1));
            assert_eq!(outbox.take_crowded(), (posts == 4).then(Vec::new));
        }
        assert!(outbox.chains.is_empty());
    }
}
