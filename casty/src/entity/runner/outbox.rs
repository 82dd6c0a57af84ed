//! The limits on the posts that wait in a group.

use std::collections::hash_map::Entry;

use crate::base::StableMap;

/// The most posts that wait in a group.
const OUTBOX_POSTS_MAX: usize = 65_536;

/// The most bytes of these posts.
const OUTBOX_BYTES_MAX: usize = 64 << 20;

/// The posts to one entity may take `1 / TARGET_SHARE` of the outbox.
const TARGET_SHARE: usize = 8;

/// The size of the outbox, with the posts that are not committed yet. Targets are [hashes](crate::actor::stored::StoredPost::target).
#[derive(Default)]
pub(super) struct Outbox {
    all: Size,
    targets: StableMap<u64, Size>,
}

#[derive(Clone, Copy, Default)]
struct Size {
    posts: usize,
    bytes: usize,
}

impl Size {
    fn add(&mut self, bytes: usize) -> Self {
        (self.posts, self.bytes) = (self.posts + 1, self.bytes + bytes);
        *self
    }

    fn remove(&mut self, bytes: usize) -> Self {
        (self.posts, self.bytes) = (self.posts.saturating_sub(1), self.bytes.saturating_sub(bytes));
        *self
    }

    fn fits(self, quarters: usize, share: usize) -> bool {
        self.posts <= OUTBOX_POSTS_MAX / 4 * quarters / share && self.bytes <= OUTBOX_BYTES_MAX / 4 * quarters / share
    }
}

impl Outbox {
    /// Returns whether there is room for posts. The last quarter is for handlers of posts, so that groups with full outboxes can still
    /// handle each other's posts.
    pub(super) fn has_room(&self, posts: &[(u64, usize)], is_posted: bool) -> bool {
        let (quarters, mut all, mut targets) = (if is_posted { 4 } else { 3 }, self.all, StableMap::default());
        posts.iter().all(|(target, bytes)| {
            let target: &mut Size =
                targets.entry(target).or_insert_with(|| self.targets.get(target).copied().unwrap_or_default());
            all.add(*bytes).fits(quarters, 1) && target.add(*bytes).fits(quarters, TARGET_SHARE)
        })
    }

    pub(super) fn add(&mut self, target: u64, bytes: usize) {
        self.all.add(bytes);
        self.targets.entry(target).or_default().add(bytes);
    }

    pub(super) fn remove(&mut self, target: u64, bytes: usize) {
        self.all.remove(bytes);
        if let Entry::Occupied(mut target) = self.targets.entry(target)
            && target.get_mut().remove(bytes).posts == 0
        {
            target.remove();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_target_has_a_share_and_handlers_of_posts_have_a_reserve() {
        let (mut outbox, large) = (Outbox::default(), 1 << 20);
        assert!(outbox.has_room(&[(0, large); 6], false) && !outbox.has_room(&[(0, large); 7], false));
        (0..48).for_each(|post| outbox.add(post % 8, large));
        assert!(!outbox.has_room(&[(9, 1)], false));
        assert!(outbox.has_room(&[(0, large); 2], true) && !outbox.has_room(&[(0, large); 3], true));
        (0..48).for_each(|post| outbox.remove(post % 8, large));
        assert!(outbox.targets.is_empty());
        assert!(outbox.has_room(&[(0, 1); 6_144], false) && !outbox.has_room(&[(0, 1); 6_145], false));
    }
}
