//! Delivers the posts of a group.
//!
//! The posts of one sender to one target are a queue. A queue sends its first posts together, as a flight, and the next ones when all of
//! them are answered. Targets take turns, and one that does not answer soon has no more than one place in its group's lane.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use super::turn::{Request, Setback, Target, Turn};
use crate::actor::stored::{Number, PostGuard, PostRange, Source, StoredPost, unpack};
use crate::base::{EntityId, GroupId, Home, StableMap};
use crate::codec::{encode, tag};
use crate::entity::shard::home_of;
use crate::entity::table::{EntityRow, Move, RowName, Timing};

/// The most posts of a group that are under way to one entity.
const FLIGHT_POSTS_MAX: usize = 32;

/// A flight takes no more posts when it has this many bytes.
const FLIGHT_BYTES: usize = 1 << 20;

/// The number of the post that has begun a queue.
type QueueId = Number;

pub(super) struct Posts {
    family: u16,
    /// The number of families in the cluster.
    families: u16,
    /// Returns the group of a target, as far as this node knows.
    group_of: Box<dyn Fn(Home) -> GroupId + Send>,
    /// The most posts under way to one group.
    lane_max: usize,
    /// The posts of the table.
    posts: StableMap<Number, Post>,
    /// The same by the bucket of the sender, and the family of the target. With the group instead, a split would change it.
    order: BTreeSet<(u8, GroupId, Number)>,
    ids: StableMap<(u32, EntityId, Target), QueueId>,
    queues: StableMap<QueueId, Queue>,
    targets: StableMap<Target, Turns<QueueId>>,
    lanes: BTreeMap<GroupId, Turns<Target>>,
    /// By the [uptime](Turn::uptime) at which they are ready.
    delayed: BTreeSet<(u64, QueueId)>,
    /// The queue of each post that is under way, or that is the last one of a flight to be marked.
    awaited: StableMap<Number, QueueId>,
}

struct Post {
    row: RowName,
    queue: QueueId,
    /// The family of its target.
    family: GroupId,
    /// The hash of its target, and its size.
    size: (u64, usize),
    timing: Timing,
    /// The [uptime](Turn::uptime) at which its delay ends. The delay also passes while it waits behind other posts.
    ready_at: u64,
    /// Whether an earlier leader may have tried it.
    is_inherited: bool,
}

struct Queue {
    sender: (u32, EntityId),
    target: Target,
    /// Those that are no longer in the table are skipped.
    posts: VecDeque<Number>,
    phase: Phase,
}

enum Phase {
    /// It waits for its turn.
    Ready,
    Delayed(u64),
    /// The [marks](Turn::mark) of this flight are not committed yet.
    Marking(Vec<Number>),
    /// The flight has `places` in its lane until all of it is answered.
    Flying {
        places: usize,
        unanswered: usize,
        setbacks: BTreeMap<Number, Setback>,
    },
}

/// Those that wait for a target or a lane, and the number of posts that are under way to it.
struct Turns<T> {
    waiting: VecDeque<T>,
    under_way: usize,
    /// Whether a target waits in its lane.
    is_listed: bool,
    /// The lane of a target. After a split, it changes when no post is under way.
    lane: GroupId,
}

impl<T> Default for Turns<T> {
    fn default() -> Self {
        Self { waiting: VecDeque::new(), under_way: 0, is_listed: false, lane: GroupId::META }
    }
}

impl Post {
    /// Returns whether attempts have failed. The post then waits for its time, and flies alone.
    fn has_failed(&self) -> bool {
        self.timing.failed > 0 || self.timing.lost > 0
    }
}

impl Posts {
    pub(super) fn new(
        group: GroupId,
        families: u16,
        group_of: Box<dyn Fn(Home) -> GroupId + Send>,
        lane_max: usize,
    ) -> Self {
        let (posts, order, ids, queues, targets, lanes, delayed, awaited) = Default::default();
        Self {
            family: group.family().0,
            families,
            group_of,
            lane_max,
            posts,
            order,
            ids,
            queues,
            targets,
            lanes,
            delayed,
            awaited,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.posts.len()
    }

    /// Adds a committed post, after all earlier ones of its sender. Returns its target and its size.
    pub(super) fn add(
        &mut self,
        row: RowName,
        stored: &EntityRow,
        is_inherited: bool,
        turn: &Turn<'_>,
    ) -> io::Result<(u64, usize)> {
        let &EntityRow { number, timing, ref content, .. } = stored;
        let post: StoredPost = unpack(content).map_err(io::Error::other)?;
        let home = home_of(&post.entity_type, post.shard, post.entity.as_str(), self.families);
        let (size, family) = ((post.target(), content.len()), home.family);
        let target = Target { home, entity_type: tag(&post.entity_type), shard: post.shard, entity: post.entity };
        let sender = (row.entity_type, row.entity.clone());
        let queue = *self.ids.entry((sender.0, sender.1.clone(), target.clone())).or_insert(number);
        self.order.insert((row.bucket(), family, number));
        let ready_at = turn.uptime_of(timing);
        self.posts.insert(number, Post { row, queue, family, size, timing, ready_at, is_inherited });
        let new = || Queue { sender, target, posts: VecDeque::new(), phase: Phase::Ready };
        self.queues.entry(queue).or_insert_with(new).posts.push_back(number);
        if queue == number {
            self.schedule(queue);
        }
        Ok(size)
    }

    /// Takes the commit of a move. Returns the target and the size of a post that has left the table.
    pub(super) fn moved(
        &mut self,
        Move { number, to, .. }: &Move,
        turn: &mut Turn<'_>,
    ) -> io::Result<Option<(u64, usize)>> {
        let queue = self.posts.get(number).map(|post| post.queue).or_else(|| self.awaited.get(number).copied());
        let removed = match to {
            None => self.posts.remove(number),
            // Only a retry sets no count. The runner knows its own moves.
            Some((timing, _)) => {
                self.posts
                    .get_mut(number)
                    .filter(|_| timing.failed == 0 && timing.lost == 0)
                    .into_iter()
                    .for_each(|it| it.timing = *timing);
                None
            }
        };
        removed.iter().for_each(|post| _ = self.order.remove(&(post.row.bucket(), post.family, *number)));
        match queue.and_then(|id| Some((id, &mut self.queues.get_mut(&id)?.phase))) {
            Some((id, &mut Phase::Delayed(due))) => {
                self.delayed.remove(&(due, id));
                self.schedule(id);
            }
            Some((id, Phase::Marking(flight)))
                if to.as_ref().is_some_and(|(timing, _)| timing.lost > 0) && self.awaited.remove(number).is_some() =>
            {
                let flight = std::mem::take(flight);
                self.fly(id, &flight, turn)?;
            }
            _ => {}
        }
        Ok(removed.map(|post| post.size))
    }

    /// Takes the answer to a post.
    pub(super) fn answered(&mut self, row: RowName, number: Number, answer: Result<(), Setback>, turn: &mut Turn<'_>) {
        let Some((id, queue)) = self.awaited.remove(&number).and_then(|id| Some((id, self.queues.get_mut(&id)?)))
        else {
            return;
        };
        let Phase::Flying { unanswered, setbacks, .. } = &mut queue.phase else { return };
        *unanswered -= 1;
        match answer {
            Ok(()) => {
                queue.posts.iter().position(|it| *it == number).map(|place| queue.posts.remove(place));
                turn.moves.push(Move { row, number, to: None });
            }
            Err(setback) => _ = setbacks.insert(number, setback),
        }
        if *unanswered == 0 {
            self.land(id, turn);
        }
    }

    /// Ends a flight. Only its first setback counts as a failure, because the later posts were refused for it.
    fn land(&mut self, id: QueueId, turn: &mut Turn<'_>) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let Phase::Flying { places, setbacks, .. } = std::mem::replace(&mut queue.phase, Phase::Ready) else { return };
        for (place, (number, setback)) in setbacks.into_iter().enumerate() {
            let Some(post) = self.posts.get_mut(&number) else { continue };
            post.timing = match place {
                0 => turn.fail(post.row.clone(), number, post.timing, setback),
                _ => Timing { due: 0, lost: setback.is_lost.into(), ..post.timing },
            };
            post.ready_at = turn.uptime_of(post.timing);
        }
        let target = queue.target.clone();
        let turns = self.targets.entry(target.clone()).or_default();
        turns.under_way -= places;
        self.lanes.entry(turns.lane).or_default().under_way -= places;
        self.schedule(id);
        self.list(target);
    }

    /// Lets a queue that has no flight wait for its time or its turn. Removes it if it is empty.
    fn schedule(&mut self, id: QueueId) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        while queue.posts.pop_front_if(|number| !self.posts.contains_key(number)).is_some() {}
        match queue.posts.front().and_then(|number| self.posts.get(number)) {
            Some(first) if first.has_failed() => {
                queue.phase = Phase::Delayed(first.ready_at);
                self.delayed.insert((first.ready_at, id));
            }
            Some(_) => self.make_ready(id),
            None => _ = self.queues.remove(&id).map(|it| self.ids.remove(&(it.sender.0, it.sender.1, it.target))),
        }
    }

    fn make_ready(&mut self, id: QueueId) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        queue.phase = Phase::Ready;
        let target = queue.target.clone();
        self.targets.entry(target.clone()).or_default().waiting.push_back(id);
        self.list(target);
    }

    /// Lets a target wait in its lane if queues wait for it. Removes it if it has nothing to do.
    fn list(&mut self, target: Target) {
        let Some(turns) = self.targets.get_mut(&target).filter(|turns| !turns.is_listed) else { return };
        if !turns.waiting.is_empty() {
            turns.is_listed = true;
            if turns.under_way == 0 {
                turns.lane = (self.group_of)(target.home);
            }
            self.lanes.entry(turns.lane).or_default().waiting.push_back(target);
        } else if turns.under_way == 0 {
            self.targets.remove(&target);
        }
    }

    pub(super) fn next_time(&self, turn: &Turn<'_>) -> Option<u64> {
        self.delayed.first().map(|(until, _)| turn.now + until.saturating_sub(turn.uptime))
    }

    /// Begins the flights for which there is room.
    pub(super) fn run(&mut self, has_leader: &dyn Fn(GroupId) -> bool, turn: &mut Turn<'_>) -> io::Result<()> {
        while let Some((_, id)) =
            self.next_time(turn).filter(|due| *due <= turn.now).and_then(|_| self.delayed.pop_first())
        {
            self.make_ready(id);
        }
        let waiting = self.lanes.iter().filter(|(group, lane)| !lane.waiting.is_empty() && has_leader(**group));
        for group in waiting.map(|(group, _)| *group).collect::<Vec<_>>() {
            while let Some(lane) = self.lanes.get_mut(&group).filter(|lane| lane.under_way < self.lane_max)
                && let Some(target) = lane.waiting.pop_front()
            {
                let turns = self.targets.entry(target.clone()).or_default();
                turns.is_listed = false;
                // Half of the lane is left for the first post to each target.
                let shared = (self.lane_max / 2).saturating_sub(lane.under_way).min(FLIGHT_POSTS_MAX - turns.under_way);
                let room = shared.max(usize::from(turns.under_way == 0));
                // Without room, the target is listed again when one of its flights ends.
                if let Some(id) = (room > 0).then(|| turns.waiting.pop_front()).flatten() {
                    self.take_off(id, room, turn)?;
                    self.list(target);
                }
            }
        }
        Ok(())
    }

    fn take_off(&mut self, id: QueueId, room: usize, turn: &mut Turn<'_>) -> io::Result<()> {
        let Some(queue) = self.queues.get_mut(&id) else { return Ok(()) };
        let (mut flight, mut bytes, mut last_marked) = (Vec::new(), 0, None);
        for number in &queue.posts {
            let Some(post) = self.posts.get_mut(number) else { continue };
            let is_alone = post.has_failed();
            if flight.len() == room || bytes >= FLIGHT_BYTES || is_alone && !flight.is_empty() {
                break;
            }
            flight.push(*number);
            bytes += if is_alone { FLIGHT_BYTES } else { post.size.1 };
            if std::mem::take(&mut post.is_inherited) || post.timing.lost > 0 {
                (post.timing, last_marked) = (turn.mark(post.row.clone(), *number, post.timing), Some(*number));
            }
        }
        let turns = self.targets.entry(queue.target.clone()).or_default();
        turns.under_way += flight.len();
        self.lanes.entry(turns.lane).or_default().under_way += flight.len();
        let Some(last) = last_marked else { return self.fly(id, &flight, turn) };
        self.awaited.insert(last, id);
        queue.phase = Phase::Marking(flight);
        Ok(())
    }

    fn fly(&mut self, id: QueueId, flight: &[Number], turn: &mut Turn<'_>) -> io::Result<()> {
        let Some(queue) = self.queues.get_mut(&id) else { return Ok(()) };
        let (mut behind, mut unanswered) = (None, 0);
        for (&number, post) in flight.iter().filter_map(|number| Some((number, self.posts.get(number)?))) {
            let Some(stored) = turn.table.entity_row(&post.row)? else {
                // It was discarded a moment ago.
                queue.posts.retain(|it| *it != number);
                continue;
            };
            let StoredPost { message, .. } = unpack(&stored.content).map_err(io::Error::other)?;
            let (bucket, family) = (post.row.bucket(), post.family);
            let earlier = self.order.range((bucket, family, Number::default())..(bucket, family, number)).next_back();
            let (source, after) =
                (Source { family: self.family, bucket }, earlier.map_or_else(Number::default, |it| it.2));
            let guard =
                PostGuard { range: PostRange { source, after, number }, behind: behind.replace(number), message };
            let (body, is_suspect) = (encode(&guard).map_err(io::Error::other)?, post.timing.lost > 1);
            turn.requests.push(Request {
                row: post.row.clone(),
                number,
                to: Some(queue.target.clone()),
                body,
                is_suspect,
            });
            self.awaited.insert(number, id);
            unanswered += 1;
        }
        queue.phase = Phase::Flying { places: flight.len(), unanswered, setbacks: BTreeMap::new() };
        if unanswered == 0 {
            self.land(id, turn);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::actor::stored::{Space, StoredMessage, pack};
    use crate::entity::table::{GroupState, SharedState, post_name};
    use crate::storage::MemoryState;

    #[test]
    fn the_delays_of_a_queue_do_not_add_up_after_a_clock_that_was_ahead() {
        let table = SharedState::new(GroupState::new(Box::new(MemoryState::new())));
        let mut posts = Posts::new(GroupId(1), 1, Box::new(|home| home.family), 64);
        let message = StoredMessage { name: String::new(), version: 1, schema: String::new(), body: Bytes::new() };
        let content =
            pack(&StoredPost { entity_type: "b".to_owned(), shard: 0, entity: "b".into(), since: 0, message });
        // An earlier leader has marked the posts, with a clock that was an hour ahead.
        let timing = Timing { due: 3_600_000, failed: 0, lost: 1 };
        let removals = [1, 2, 3].map(|count| {
            let number = Number { term: 1, count };
            let row = RowName { space: Space::Posts, entity_type: 1, entity: "a".into(), name: post_name(number) };
            let stored = EntityRow { number, timing, why: String::new(), content: content.clone() };
            posts.add(row.clone(), &stored, true, &Turn::new(0, 0, &table)).unwrap();
            Move { row, number, to: None }
        });
        assert_eq!(posts.next_time(&Turn::new(0, 0, &table)), Some(6_000));
        let mut turn = Turn::new(6_000, 6_000, &table);
        for removal in removals {
            assert_eq!(posts.next_time(&turn), Some(6_000), "{:?} waits again", removal.number);
            posts.moved(&removal, &mut turn).unwrap();
        }
        assert_eq!(posts.next_time(&turn), None);
    }
}
