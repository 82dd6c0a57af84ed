//! The requests to split that a leader has got, and its attempts.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::{GroupId, NodeKey, SharedSort, StableMap};

/// How long a request to split counts. It is repeated while its cause remains.
const SPLIT_REQUEST_LIFETIME: Duration = Duration::from_secs(2);

/// How long callers wait in the first attempt until all voters have the whole log. Each failure doubles it, because a voter may be slow.
const CATCHING_UP_MIN: Duration = Duration::from_millis(200);
const CATCHING_UP_MAX: Duration = Duration::from_millis(1_600);

/// After a failure, the group serves this many times as long as its callers may have waited.
const REST_FACTOR: u32 = 5;

/// The log and the status name the voters for which a split has waited this long.
const NOTABLE_WAIT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Splits(StableMap<GroupId, Request>);

struct Request {
    /// The first bucket of the child.
    first: u8,
    until: Option<Instant>,
    patience: Duration,
    rests_until: Option<Instant>,
    has_warned: bool,
    /// The voters that are unreachable or behind, and since when there have been any.
    awaited: Option<(Vec<NodeKey>, Instant)>,
    has_logged_wait: bool,
}

impl Request {
    fn long_awaited(&self, now: Instant) -> Option<&[NodeKey]> {
        let (voters, since) = self.awaited.as_ref()?;
        (now >= *since + NOTABLE_WAIT).then_some(voters)
    }
}

impl Splits {
    /// Takes or renews a request, and returns whether it is new.
    ///
    /// The next check starts its lifetime. The simulator calls this outside of the runtime, where the clock is the real one.
    pub(super) fn want(&mut self, group: GroupId, first: u8) -> bool {
        let new = Request {
            first: 0,
            until: None,
            patience: CATCHING_UP_MIN,
            rests_until: None,
            has_warned: false,
            awaited: None,
            has_logged_wait: false,
        };
        let request = self.0.entry(group).or_insert(new);
        request.until = None;
        std::mem::replace(&mut request.first, first) != first
    }

    /// Forgets the requests that were not renewed.
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, request| now < *request.until.get_or_insert(now + SPLIT_REQUEST_LIFETIME));
    }

    /// Returns the bucket at which a group should split now.
    pub(super) fn due(&self, group: GroupId, now: Instant) -> Option<u8> {
        self.0.get(&group).filter(|it| it.rests_until.is_none_or(|until| until <= now)).map(|it| it.first)
    }

    /// Records the voters for which a split has to wait now. Returns `true` once, when the wait has become worth a line in the log.
    pub(super) fn awaits(&mut self, group: GroupId, voters: Vec<NodeKey>, now: Instant) -> bool {
        let Some(request) = self.0.get_mut(&group) else { return false };
        let since = request.awaited.take().map_or(now, |(_, since)| since);
        if !voters.is_empty() {
            request.awaited = Some((voters, since));
        }
        request.long_awaited(now).is_some() && !std::mem::replace(&mut request.has_logged_wait, true)
    }

    /// Returns the groups whose splits wait for these voters. The list of a group is empty if its attempts have failed instead.
    pub(super) fn waiting(&self, now: Instant) -> Vec<(GroupId, Vec<NodeKey>)> {
        let mut waiting = Vec::new();
        for (group, request) in &self.0 {
            // A busy group may miss its first attempt.
            let keeps_failing = request.patience > 2 * CATCHING_UP_MIN;
            match request.long_awaited(now) {
                Some(voters) => waiting.push((*group, voters.to_vec())),
                None if keeps_failing => waiting.push((*group, Vec::new())),
                None => {}
            }
        }
        waiting.shared_sort();
        waiting
    }

    /// Returns how long the callers of a group may wait for its voters.
    pub(super) fn patience(&self, group: GroupId) -> Duration {
        self.0.get(&group).map_or(CATCHING_UP_MIN, |request| request.patience)
    }

    pub(super) fn succeeded(&mut self, group: GroupId) {
        self.0.remove(&group);
    }

    /// Returns `true` once, when even the longest wait was too short.
    pub(super) fn failed(&mut self, group: GroupId, now: Instant) -> bool {
        let Some(request) = self.0.get_mut(&group) else { return false };
        let waited = request.patience;
        (request.rests_until, request.patience) = (Some(now + REST_FACTOR * waited), CATCHING_UP_MAX.min(2 * waited));
        waited == CATCHING_UP_MAX && !std::mem::replace(&mut request.has_warned, true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_split_is_reported_when_it_has_waited_for_a_voter_or_has_failed_twice() {
        let mut splits = Splits::default();
        let group = GroupId(1);
        let began = Instant::now();
        let later = began + NOTABLE_WAIT;
        splits.want(group, 64);
        assert!(!splits.awaits(group, vec![NodeKey(3)], began));
        assert_eq!(splits.waiting(began), []);
        assert!(splits.awaits(group, vec![NodeKey(3)], later));
        assert!(!splits.awaits(group, vec![NodeKey(3)], later));
        assert_eq!(splits.waiting(later), [(group, vec![NodeKey(3)])]);

        splits.awaits(group, Vec::new(), later);
        splits.failed(group, later);
        assert_eq!(splits.waiting(later), []);
        splits.failed(group, later);
        assert_eq!(splits.waiting(later), [(group, Vec::new())]);
    }

    #[test]
    fn attempts_that_fail_wait_longer_get_rarer_and_warn_once() {
        let (mut splits, group, mut now) = (Splits::default(), GroupId(1), Instant::now());
        assert!(splits.want(group, 64));
        for (patience, warns) in [(200, false), (400, false), (800, false), (1_600, true), (1_600, false)] {
            let patience = Duration::from_millis(patience);
            assert_eq!((splits.due(group, now), splits.patience(group)), (Some(64), patience));
            assert_eq!(splits.failed(group, now), warns);
            assert!(!splits.want(group, 64));
            now += 5 * patience;
            assert_eq!(splits.due(group, now - Duration::from_millis(1)), None);
        }
        splits.succeeded(group);
        assert!(splits.want(group, 32));
        assert_eq!(splits.patience(group), CATCHING_UP_MIN);
    }
}
