//! Delivers the posts of a group.
//!
//! The posts of one sender to one target are a queue. A queue sends its first posts together, as a flight, and the next ones when all of
//! them are answered. Entity types take turns in the lane to a group, and so do the targets of a type. A target that does not answer soon
//! has no more than one place.
//!
//! Flows have two exceptions. The answer to a call passes a post that keeps failing. A call is withdrawn if its run is cancelled, or if it
//! can never succeed and its run may give up. That withdrawal passes each post that is delayed.

mod marks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;

use super::places::Places;
use super::turn::{Failed, Outlook, POST_WAITS, Request, Setback, Target, Turn, answered_failure};
use super::withdrawals::{Calls, RunHash, run_of, withdrawal};
use crate::base::{EntityId, GroupId, Home, Level, SmallMap, StableMap};
use crate::codec::{encode_transient, tag};
use crate::entity::controls::Controls;
use crate::entity::shard::home_of;
use crate::entity::table::{EntityRow, Move, RowName, Timing};
use crate::ledger::{
    Claim, FOLLOW_UP, FollowUp, Number, POST, PostGuard, PostRange, Source, StoredPost, unpack, unpack_with,
};

/// The most posts of a group that are under way to one entity. Each usually waits for two commits.
const FLIGHT_POSTS_MAX: usize = 224;

/// The same for an entity that has not answered quickly. Its asks have to wait behind these posts.
const SLOW_FLIGHT_POSTS_MAX: usize = 32;

/// A flight is quick if it is answered within this many milliseconds.
const QUICK_FLIGHT_MS: u64 = 250;

/// A flight takes no more posts when it has this many bytes.
const FLIGHT_BYTES: usize = 1 << 20;

/// Answers pass a post after this many failures. Fewer ones happen in a failover, which should not change the order.
const PASSED_FAILURES: u16 = 3;

/// The number of the post that has begun a queue.
type QueueId = Number;

pub(super) struct Posts {
    family: u16,
    /// The number of families in the cluster.
    families: u16,
    /// The groups of the cluster by family and first bucket, as far as this node knows.
    groups: Vec<GroupId>,
    /// The most posts under way to one group.
    lane_max: usize,
    /// The posts of the table.
    posts: StableMap<Number, Post>,
    /// The same by the bucket of the sender, and the group of the target among `groups`.
    order: BTreeSet<(u8, GroupId, Number)>,
    ids: StableMap<(u32, EntityId, Target), QueueId>,
    queues: StableMap<QueueId, Queue>,
    targets: StableMap<Target, Turns>,
    lanes: SmallMap<GroupId, Lane>,
    /// By the [uptime](Turn::uptime) at which they are ready.
    delayed: BTreeSet<(u64, QueueId)>,
    /// The queue of each post that is under way, or that is the last one of a flight to be marked.
    awaited: StableMap<Number, QueueId>,
    /// The posts whose last attempt was refused for good.
    refused: BTreeSet<Number>,
    calls: Calls,
}

struct Post {
    row: RowName,
    queue: QueueId,
    /// The place of its target.
    home: Home,
    claim: Claim,
    timing: Timing,
    /// Its timing before the [mark](Turn::mark) of the present attempt, if that has one.
    unmarked: Option<Timing>,
    /// Whether its handler has found no room.
    waits_for_room: bool,
    /// The [uptime](Turn::uptime) at which its delay ends. The delay also passes while it waits behind other posts.
    ready_at: u64,
    /// Whether an earlier leader may have tried it.
    is_inherited: bool,
    /// Whether it is the answer to the call of a flow.
    is_answer: bool,
    /// If it is a call: the hash of its run.
    run: Option<RunHash>,
    withdrawal: Withdrawal,
}

/// Whether the run of a call has asked to withdraw it. The row of that run decides again when the post flies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Withdrawal {
    No,
    /// The post waits for no delay.
    Wanted,
    Tried,
}

struct Queue {
    sender: (u32, EntityId),
    target: Target,
    /// Those that are no longer in the table are skipped.
    posts: VecDeque<Number>,
    /// The handlers of the posts up to this one may exceed the limit on fan-outs.
    forced: Option<Number>,
    phase: Phase,
}

enum Phase {
    /// It waits for its turn.
    Ready,
    Delayed(u64),
    /// The [marks](Turn::mark) of this flight are not committed yet.
    Marking {
        flight: Vec<Number>,
        last_mark: Timing,
    },
    /// The flight has `places` in its lane until all of it is answered.
    Flying {
        places: usize,
        /// The [uptime](Turn::uptime) at which it has left.
        since: u64,
        unanswered: usize,
        setbacks: BTreeMap<Number, Setback>,
    },
}

/// The queues that wait for a target, and the number of posts that are under way to it.
struct Turns {
    waiting: VecDeque<QueueId>,
    under_way: usize,
    /// How many may be under way. Quick flights raise it, and slow ones lower it.
    limit: usize,
    /// Whether the target waits in its lane.
    is_listed: bool,
    /// The lane of the target. After a split, it changes when no post is under way.
    lane: GroupId,
}

impl Default for Turns {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            under_way: 0,
            limit: SLOW_FLIGHT_POSTS_MAX,
            is_listed: false,
            lane: GroupId::META,
        }
    }
}

/// The way to one group.
struct Lane {
    /// The targets that wait, by their type. The first type has the next turn.
    waiting: VecDeque<(u32, VecDeque<Target>)>,
    /// One for each post that is under way.
    places: Places,
}

impl Post {
    /// Returns whether attempts have not succeeded. The post then waits for its time, and flies alone.
    fn is_delayed(&self) -> bool {
        self.timing.failed > 0 || self.timing.lost > 0 || self.waits_for_room
    }

    /// Returns whether answers pass the post. It may fail until their runs have ended, for example for lack of room for a reminder.
    fn is_passed(&self) -> bool {
        answered_failure(self.timing).is_some() && self.timing.failed >= PASSED_FAILURES
    }
}

impl Posts {
    pub(super) fn new(group: GroupId, families: u16, lane_max: usize) -> Self {
        Self {
            family: group.family().0,
            families,
            groups: Vec::new(),
            lane_max,
            posts: StableMap::default(),
            order: BTreeSet::new(),
            ids: StableMap::default(),
            queues: StableMap::default(),
            targets: StableMap::default(),
            lanes: SmallMap::new(),
            delayed: BTreeSet::new(),
            awaited: StableMap::default(),
            refused: BTreeSet::new(),
            calls: Calls::default(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.posts.len()
    }

    /// Takes the groups of the cluster, by family and first bucket.
    ///
    /// The range of a post covers the earlier posts to other groups, which its own group will never get: groups do not merge. All posts
    /// must be sorted with the same groups, or a range could cover a waiting post to its own group.
    pub(super) fn set_groups(&mut self, groups: Vec<GroupId>) {
        if groups == self.groups {
            return;
        }
        self.groups = groups;
        self.order.clear();
        for (number, post) in &self.posts {
            self.order.insert((post.row.bucket(), group_of(&self.groups, post.home), *number));
        }
    }

    /// Adds a committed post, after all earlier ones of its sender. Returns its room in the outbox.
    pub(super) fn add(
        &mut self,
        row: RowName,
        stored: &EntityRow,
        is_inherited: bool,
        turn: &Turn<'_>,
    ) -> io::Result<Claim> {
        let &EntityRow { number, timing, ref content, .. } = stored;
        let (post, chain): (StoredPost, _) = unpack_with(content).map_err(io::Error::other)?;
        let home = home_of(&post.entity_type, post.shard, post.entity.as_str(), self.families);
        let claim = Claim::of(&post, chain, content.len());
        let is_answer = post.message.is_answer();
        let message = post.message;
        let caller = message.caller().ok().and_then(|(caller, _)| caller);
        let run = caller.map(|caller| run_of(&row, &caller));
        let target = Target { home, entity_type: tag(&post.entity_type), shard: post.shard, entity: post.entity };
        let sender = (row.entity_type, row.entity.clone());
        let queue = *self.ids.entry((sender.0, sender.1.clone(), target.clone())).or_insert(number);
        self.order.insert((row.bucket(), group_of(&self.groups, home), number));
        // This node may have another program than the leader under which the post has failed.
        let ready_at = if answered_failure(timing).is_some() { turn.uptime } else { turn.uptime_of(timing) };
        let post = Post {
            row,
            queue,
            home,
            claim,
            timing,
            unmarked: None,
            waits_for_room: false,
            ready_at,
            is_inherited,
            is_answer,
            run: run.as_ref().map(RunHash::of),
            withdrawal: Withdrawal::No,
        };
        if let Some(run) = post.run {
            self.calls.add(run, number);
        }
        self.posts.insert(number, post);
        let new = || Queue { sender, target, posts: VecDeque::new(), forced: None, phase: Phase::Ready };
        let posts = &mut self.queues.entry(queue).or_insert_with(new).posts;
        let first = posts.front().and_then(|first| self.posts.get(first));
        if is_answer && first.is_some_and(Post::is_passed) {
            self.pass(queue, number);
            return Ok(claim);
        }
        posts.push_back(number);
        // A queue has the number of the post that has begun it, so this queue is new.
        if queue == number {
            self.schedule(queue);
        }
        // An earlier leader has seen the cancel of such a call.
        if is_inherited
            && let Some(run) = run
            && withdrawal(&run, &message, None, turn.table)?.is_some()
        {
            self.withdraw_call(number);
        }
        Ok(claim)
    }

    /// Has the calls of the run with this row withdrawn, unless they are answered before.
    pub(super) fn withdraw(&mut self, run: &RowName) {
        for number in self.calls.of(RunHash::of(run)) {
            self.withdraw_call(number);
        }
    }

    fn withdraw_call(&mut self, number: Number) {
        let Some(post) = self.posts.get_mut(&number) else { return };
        post.withdrawal = Withdrawal::Wanted;
        let id = post.queue;
        // Any other queue is scheduled again after its next flight.
        if let Some(&Queue { phase: Phase::Delayed(due), .. }) = self.queues.get(&id) {
            self.delayed.remove(&(due, id));
            self.schedule(id);
        }
    }

    /// Gives a post a queue of its own, in place of this one. No later post joins it.
    fn pass(&mut self, id: QueueId, number: Number) {
        let (Some(queue), Some(post)) = (self.queues.get(&id), self.posts.get_mut(&number)) else { return };
        debug_assert_ne!(id, number, "the first post of a queue passes another one");
        post.queue = number;
        let sender = queue.sender.clone();
        let target = queue.target.clone();
        self.queues.insert(number, Queue { sender, target, posts: [number].into(), forced: None, phase: Phase::Ready });
        self.schedule(number);
    }

    /// Lets the withdrawals in a delayed queue pass its first post, and the answers too if that post keeps failing.
    fn pass_first(&mut self, id: QueueId, with_answers: bool) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let first = queue.posts.front().copied();
        let may_pass = |post: &Post| post.is_answer && with_answers || post.withdrawal == Withdrawal::Wanted;
        let mut passing = Vec::new();
        queue.posts.retain(|number| {
            let passes = Some(*number) != first && self.posts.get(number).is_some_and(may_pass);
            if passes {
                passing.push(*number);
            }
            !passes
        });
        for number in passing {
            self.pass(id, number);
        }
    }

    /// Takes the commit of a move. Returns the room of a post that has left the table.
    pub(super) fn moved(&mut self, Move { number, to, .. }: &Move, turn: &mut Turn<'_>) -> io::Result<Option<Claim>> {
        // A flight still waits for the mark of a post that was discarded meanwhile.
        let queue = self.posts.get(number).map(|post| post.queue).or_else(|| self.awaited.get(number).copied());
        let mut removed = None;
        match to {
            None => {
                if let Some(post) = self.posts.remove(number) {
                    self.order.remove(&(post.row.bucket(), group_of(&self.groups, post.home), *number));
                    self.refused.remove(number);
                    if let Some(run) = post.run {
                        self.calls.remove(run, *number);
                    }
                    removed = Some(post.claim);
                }
            }
            // A retry has no cause. The runner knows its own moves.
            Some((timing, why)) => {
                if why.is_empty()
                    && let Some(post) = self.posts.get_mut(number)
                {
                    post.timing = *timing;
                    // The posts that would free room may wait behind this one, so the whole queue passes.
                    if std::mem::take(&mut post.waits_for_room)
                        && turn.level >= Level::CHAINS
                        && let Some(queue) = self.queues.get_mut(&post.queue)
                    {
                        queue.forced = queue.posts.back().copied();
                    }
                }
            }
        }
        match queue.and_then(|id| Some((id, &mut self.queues.get_mut(&id)?.phase))) {
            // The move may have removed or retried the post that delays the queue.
            Some((id, &mut Phase::Delayed(due))) => {
                self.delayed.remove(&(due, id));
                self.schedule(id);
            }
            // Moves are committed in order, so the flight may leave after its last mark.
            Some((id, Phase::Marking { flight, last_mark }))
                if to.as_ref().is_some_and(|(timing, _)| timing == last_mark)
                    && self.awaited.remove(number).is_some() =>
            {
                let flight = std::mem::take(flight);
                self.fly(id, &flight, turn)?;
            }
            _ => {}
        }
        Ok(removed)
    }

    /// Ends the delays of the posts whose last attempt has failed: those to one group, or all. They keep their counts.
    pub(super) fn hurry(&mut self, to: Option<GroupId>) {
        let has_failed = |id: &QueueId| {
            let first = self.queues.get(id).and_then(|queue| self.posts.get(queue.posts.front()?));
            first.is_some_and(|post| {
                answered_failure(post.timing).is_some() && to.is_none_or(|to| to == group_of(&self.groups, post.home))
            })
        };
        let hurried: Vec<_> = self.delayed.extract_if(.., |(_, id)| has_failed(id)).collect();
        for (_, id) in hurried {
            self.make_ready(id);
        }
    }

    /// Ends the delays of an entity's refused posts, because its run with this row may have been stopped.
    pub(super) fn hurry_refused(&mut self, run: &RowName) {
        let refused = self.refused.iter().filter_map(|number| self.posts.get(number));
        let own = refused.filter(|post| post.row.entity_type == run.entity_type && post.row.entity == run.entity);
        for id in own.map(|post| post.queue).collect::<Vec<_>>() {
            if let Some(&Queue { phase: Phase::Delayed(due), .. }) = self.queues.get(&id) {
                self.delayed.remove(&(due, id));
                self.make_ready(id);
            }
        }
    }

    /// Takes the answer to a post.
    pub(super) fn answered(&mut self, row: RowName, number: Number, answer: Result<(), Setback>, turn: &mut Turn<'_>) {
        let Some(id) = self.awaited.remove(&number) else { return };
        let Some(queue) = self.queues.get_mut(&id) else { return };
        let Phase::Flying { unanswered, setbacks, .. } = &mut queue.phase else { return };
        *unanswered -= 1;
        match answer {
            Ok(()) => {
                if let Some(place) = queue.posts.iter().position(|it| *it == number) {
                    queue.posts.remove(place);
                }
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
        let Phase::Flying { places, since, setbacks, .. } = std::mem::replace(&mut queue.phase, Phase::Ready) else {
            return;
        };
        let is_quick = setbacks.is_empty() && turn.uptime <= since + QUICK_FLIGHT_MS;
        for (place, (number, setback)) in setbacks.into_iter().enumerate() {
            let Some(post) = self.posts.get_mut(&number) else { continue };
            let unmarked = post.unmarked.take();
            // An answer shows that the attempt has crashed no node.
            let answered = Timing { lost: 0, ..unmarked.unwrap_or(post.timing) };
            match (place, setback) {
                (0, Setback::NoRoom) => {
                    // A post that keeps waiting needs no move for each attempt.
                    if !post.waits_for_room || post.timing != answered {
                        turn.shift(post.row.clone(), number, answered, POST_WAITS);
                    }
                    post.timing = answered;
                    post.waits_for_room = true;
                    post.ready_at = turn.room_at(answered.due);
                    continue;
                }
                (0, Setback::Failed(failure)) => {
                    if failure.outlook == Outlook::Final {
                        self.refused.insert(number);
                    } else {
                        self.refused.remove(&number);
                    }
                    post.timing = turn.fail(post.row.clone(), number, post.timing, failure)
                }
                // A later post without an answer may have crashed a node too, so its next attempt is marked.
                (_, Setback::Failed(Failed { outlook: Outlook::Lost, .. })) => {
                    post.timing = Timing { lost: 1, ..answered }
                }
                _ => {
                    if unmarked.is_some() {
                        turn.unmark(post.row.clone(), number, answered);
                    }
                    post.timing = answered;
                }
            }
            post.waits_for_room = false;
            post.ready_at = turn.uptime_of(post.timing);
        }
        let target = queue.target.clone();
        let turns = self.targets.entry(target.clone()).or_default();
        turns.under_way -= places;
        let limit = if is_quick { turns.limit + places } else { turns.limit.saturating_sub(places) };
        turns.limit = limit.clamp(SLOW_FLIGHT_POSTS_MAX, FLIGHT_POSTS_MAX);
        if let Some(lane) = self.lanes.get_mut(&turns.lane) {
            lane.places.give_back(target.entity_type, places);
        }
        self.schedule(id);
        self.list(target);
    }

    /// Lets a queue that has no flight wait for its time or its turn. Removes it if it is empty.
    fn schedule(&mut self, id: QueueId) {
        let Some(queue) = self.queues.get_mut(&id) else { return };
        while queue.posts.pop_front_if(|number| !self.posts.contains_key(number)).is_some() {}
        match queue.posts.front().and_then(|number| self.posts.get(number)) {
            Some(first) if first.is_delayed() && first.withdrawal != Withdrawal::Wanted => {
                queue.phase = Phase::Delayed(first.ready_at);
                self.delayed.insert((first.ready_at, id));
                if first.is_passed() || !self.calls.is_empty() {
                    self.pass_first(id, first.is_passed());
                }
            }
            Some(_) => self.make_ready(id),
            None => {
                if let Some(Queue { sender, target, .. }) = self.queues.remove(&id) {
                    let key = (sender.0, sender.1, target);
                    // The queue of an answer that has passed is not the one of its sender and its target.
                    if self.ids.get(&key) == Some(&id) {
                        self.ids.remove(&key);
                    }
                }
            }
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
            // Flights give their places back to the lane of the target, so the lane changes only between flights.
            if turns.under_way == 0 {
                turns.lane = group_of(&self.groups, target.home);
            }
            let new = || Lane { waiting: VecDeque::new(), places: Places::new(self.lane_max) };
            let lane = self.lanes.entry(turns.lane).or_insert_with(new);
            match lane.waiting.iter_mut().find(|(entity_type, _)| *entity_type == target.entity_type) {
                Some((_, targets)) => targets.push_back(target),
                None => lane.waiting.push_back((target.entity_type, [target].into())),
            }
        } else if turns.under_way == 0 {
            self.targets.remove(&target);
        }
    }

    pub(super) fn next_time(&self, turn: &Turn<'_>) -> Option<u64> {
        self.delayed.first().map(|(until, _)| turn.time_of(*until))
    }

    /// Begins the flights for which there is room.
    pub(super) fn run(
        &mut self,
        has_leader: &dyn Fn(GroupId) -> bool,
        controls: &Controls,
        turn: &mut Turn<'_>,
    ) -> io::Result<()> {
        while self.next_time(turn).is_some_and(|due| due <= turn.now)
            && let Some((_, id)) = self.delayed.pop_first()
        {
            self.make_ready(id);
        }
        let waiting = self.lanes.iter().filter(|(group, lane)| !lane.waiting.is_empty() && has_leader(**group));
        for group in waiting.map(|(group, _)| *group).collect::<Vec<_>>() {
            while let Some(lane) = self.lanes.get_mut(&group)
                && let Some(target) = lane.next_target(controls)
            {
                let turns = self.targets.entry(target.clone()).or_default();
                turns.is_listed = false;
                // A type alone gets half of the lane, and leaves half of that for the first post to each target.
                // A quick target soon gives its places back, so it leaves only an eighth.
                let is_quick = turns.limit > SLOW_FLIGHT_POSTS_MAX;
                let of_type = if is_quick { self.lane_max * 7 / 16 } else { self.lane_max / 4 };
                let shared = of_type.saturating_sub(lane.places.of(target.entity_type));
                let of_target = turns.limit.saturating_sub(turns.under_way);
                let shared = shared.min(lane.places.room(target.entity_type)).min(of_target);
                let room = shared.max(usize::from(turns.under_way == 0));
                // Without room, the target is listed again when one of its flights ends.
                if room > 0
                    && let Some(id) = turns.waiting.pop_front()
                {
                    self.take_off(id, room, turn)?;
                    self.list(target);
                }
            }
        }
        Ok(())
    }

    fn take_off(&mut self, id: QueueId, room: usize, turn: &mut Turn<'_>) -> io::Result<()> {
        let Some(queue) = self.queues.get_mut(&id) else { return Ok(()) };
        let mut flight = Vec::new();
        let mut bytes = 0;
        let mut last_marked = None;
        for number in &queue.posts {
            let Some(post) = self.posts.get_mut(number) else { continue };
            let is_alone = post.is_delayed();
            if flight.len() == room || bytes >= FLIGHT_BYTES || is_alone && !flight.is_empty() {
                break;
            }
            flight.push(*number);
            // A post that flies alone counts as a full flight, so no later post joins it.
            bytes += if is_alone { FLIGHT_BYTES } else { post.claim.bytes };
            // An earlier attempt may have crashed a node, so this attempt is marked before it begins.
            if std::mem::take(&mut post.is_inherited) || post.timing.lost > 0 {
                post.unmarked = Some(post.timing);
                post.timing = turn.mark(post.row.clone(), *number, post.timing, u64::MAX);
                last_marked = Some((*number, post.timing));
            }
        }
        let turns = self.targets.entry(queue.target.clone()).or_default();
        turns.under_way += flight.len();
        if let Some(lane) = self.lanes.get_mut(&turns.lane) {
            lane.places.take(queue.target.entity_type, flight.len());
        }
        let Some((last, last_mark)) = last_marked else { return self.fly(id, &flight, turn) };
        self.awaited.insert(last, id);
        queue.phase = Phase::Marking { flight, last_mark };
        Ok(())
    }

    fn fly(&mut self, id: QueueId, flight: &[Number], turn: &mut Turn<'_>) -> io::Result<()> {
        let Some(queue) = self.queues.get_mut(&id) else { return Ok(()) };
        if flight.len() > 1 {
            turn.table.read_ahead(&mut flight.iter().filter_map(|number| Some(self.posts.get(number)?.row.clone())));
        }
        let mut behind = None;
        let mut unanswered = 0;
        for &number in flight {
            let Some(post) = self.posts.get_mut(&number) else { continue };
            let Some(stored) = turn.table.entity_row(&post.row)? else {
                // It was discarded a moment ago.
                queue.posts.retain(|it| *it != number);
                continue;
            };
            let StoredPost { mut message, .. } = unpack(&stored.content).map_err(io::Error::other)?;
            if post.withdrawal == Withdrawal::Wanted {
                post.withdrawal = Withdrawal::Tried;
            }
            let refusal = self.refused.contains(&number).then_some(&*stored.why);
            if (refusal.is_some() || post.withdrawal == Withdrawal::Tried)
                && turn.level >= Level::WITHDRAWALS
                && let Some(withdrawal) = withdrawal(&post.row, &message, refusal, turn.table)?
            {
                message = withdrawal;
            }
            let bucket = post.row.bucket();
            let group = group_of(&self.groups, post.home);
            let earlier = self.order.range((bucket, group, Number::default())..(bucket, group, number)).next_back();
            let after = earlier.map_or_else(Number::default, |it| it.2);
            let range = PostRange { source: Source { family: self.family, bucket }, after, number };
            let guard = PostGuard { range, behind, message };
            behind = Some(number);
            // The replay behind an answer may have crashed a node, so the next attempt only stores the answer.
            let is_forced = queue.forced.is_some_and(|last| number <= last) || post.is_answer && post.timing.lost > 0;
            let (tag, body) = if post.claim.is_follow_up || is_forced {
                (FOLLOW_UP, encode_transient(&(guard, FollowUp { chain: post.claim.chain, is_forced })))
            } else {
                (POST, encode_transient(&guard))
            };
            turn.requests.push(Request {
                row: post.row.clone(),
                number,
                to: Some(queue.target.clone()),
                tag,
                body: body.map_err(io::Error::other)?,
                // The mark of this attempt counts as one loss.
                is_suspect: post.timing.lost > 1,
            });
            self.awaited.insert(number, id);
            unanswered += 1;
        }
        queue.phase = Phase::Flying { places: flight.len(), since: turn.uptime, unanswered, setbacks: BTreeMap::new() };
        if unanswered == 0 {
            // All posts of the flight were discarded, so no answer will end it.
            self.land(id, turn);
        }
        Ok(())
    }
}

impl Lane {
    /// Removes the first target of the next type that has room, and is not paused.
    fn next_target(&mut self, controls: &Controls) -> Option<Target> {
        let may_fly = |entity_type| self.places.room(entity_type) > 0 && !controls.pauses(entity_type, None);
        let place = self.waiting.iter().position(|(entity_type, _)| may_fly(*entity_type))?;
        let (entity_type, mut targets) = self.waiting.remove(place)?;
        let target = targets.pop_front();
        if !targets.is_empty() {
            self.waiting.push_back((entity_type, targets));
        }
        target
    }
}

/// Returns the group of an entity among these, which are sorted by family and first bucket.
fn group_of(groups: &[GroupId], home: Home) -> GroupId {
    let before = groups.partition_point(|group| (group.family(), group.first()) <= (home.family, home.bucket));
    groups[..before].last().copied().filter(|group| group.family() == home.family).unwrap_or(home.family)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::entity::table::{GroupState, SharedState, post_name};
    use crate::ledger::{Space, StoredMessage, pack};
    use crate::storage::MemoryState;

    #[test]
    fn the_delays_of_a_queue_do_not_add_up_after_a_clock_that_was_ahead() {
        let table = SharedState::new(GroupState::new(Box::new(MemoryState::new())));
        let mut posts = Posts::new(GroupId(1), 1, 64);
        let message = StoredMessage::new("", 1, "", Bytes::new());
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
