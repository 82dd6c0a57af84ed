//! The points and bases of one cluster: which can be restored, and which may go. Pure.
//!
//! Each point names its predecessor. A replaced archiver can leave a *stray* point without a successor, and cloned machines write two
//! branches. Any path from a base is a true history.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::name::{Head, Kind, Name, Place};
use super::{ArchiveError, At, Point, PointId, TimelineId};
use crate::base::{SharedSort, StableMap, label, line, millis};

/// Parts without a head belong to no running upload when this many later points exist.
const ABANDONED_POINTS: u64 = 100;

pub(crate) struct Timeline {
    pub(crate) place: Place,
    /// All objects, by their numbers.
    names: Vec<Name>,
    /// The points in the same order.
    points: Vec<Listed>,
    /// The parts of each point and base, in their order.
    parts: StableMap<PointId, Vec<u32>>,
}

struct Listed {
    head: Head,
    /// The newest base from which all objects up to this point exist.
    base: Option<Head>,
    /// The kind of the next point, if it exists.
    next: Option<Kind>,
    is_stray: bool,
}

/// The objects that restore a point.
pub(crate) struct Chain {
    pub(crate) base: Head,
    /// From the point of the base on.
    pub(crate) points: Vec<Head>,
    pub(crate) last: Head,
}

/// The history of one cluster in an archive. Its `Display` is a report for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TimelineReport {
    /// Its id.
    pub id: TimelineId,
    /// The name of the cluster, with `_` for each character that is no letter, digit or `-`.
    pub cluster: String,
    /// The first and the last point of each time that can be restored. Gaps lie between them.
    pub ranges: Vec<(Point, Point)>,
    /// The number of its points.
    pub points: u64,
    /// The number of its bases.
    pub bases: u64,
    /// The name of an object that other objects need, and that is missing.
    pub missing: Option<String>,
}

impl Timeline {
    pub(crate) fn new(place: Place, mut names: Vec<Name>) -> Self {
        names.shared_sort_by_key(|name| (name.id(), if let Name::Part(_, part) = name { *part } else { u32::MAX }));
        let mut parts = StableMap::<_, Vec<_>>::default();
        for name in &names {
            if let Name::Part(id, part) = name {
                parts.entry(*id).or_default().push(*part);
            }
        }
        let mut timeline = Self { place, names, points: Vec::new(), parts };
        timeline.link();
        timeline
    }

    fn link(&mut self) {
        let whole_bases = self.bases().filter(|base| self.missing_part(base).is_none());
        let bases: StableMap<_, _> = whole_bases.map(|base| (base.linked(), *base)).collect();
        let heads: Vec<_> = self.heads().filter(|head| head.kind != Kind::Base).copied().collect();
        for head in heads {
            let mut base = bases.get(&head.id).copied();
            if let Some(previous) = self.position(head.linked()) {
                self.points[previous].next = Some(head.kind);
                base = base.or(self.points[previous].base);
            }
            let is_whole = head.kind == Kind::Point && self.missing_part(&head).is_none();
            self.points.push(Listed { head, base: base.filter(|_| is_whole), next: None, is_stray: false });
        }
        for position in 0..self.points.len() {
            let Listed { head, next: None, .. } = self.points[position] else { continue };
            let from = self.points.partition_point(|it| it.head.id.number < head.id.number);
            let mut siblings = self.points[from..].iter().take_while(|it| it.head.id.number == head.id.number);
            // Of two last points, the later one is that of the present archiver.
            let wins = |it: &Listed| it.next.is_some() || (it.head.time_ms, it.head.id) > (head.time_ms, head.id);
            let Some(kind) = siblings.find(|it| it.head.link == head.link && wins(it)).map(|it| it.head.kind) else {
                continue;
            };
            self.points[position].is_stray = !bases.contains_key(&head.id);
            if let Some(previous) = self.position(head.linked()) {
                self.points[previous].next = Some(kind);
            }
        }
    }

    pub(crate) fn heads(&self) -> impl Iterator<Item = &Head> {
        self.names.iter().filter_map(|name| if let Name::Head(head) = name { Some(head) } else { None })
    }

    pub(crate) fn bases(&self) -> impl Iterator<Item = &Head> {
        self.heads().filter(|head| head.kind == Kind::Base)
    }

    fn listed(&self) -> impl DoubleEndedIterator<Item = &Listed> {
        self.points.iter().filter(|point| !point.is_stray)
    }

    pub(crate) fn points(&self) -> impl DoubleEndedIterator<Item = &Head> {
        self.listed().map(|point| &point.head)
    }

    pub(crate) fn restorable(&self) -> impl DoubleEndedIterator<Item = &Head> {
        self.listed().filter(|point| point.base.is_some()).map(|point| &point.head)
    }

    /// Returns the highest number of a point or a base.
    pub(crate) fn highest(&self) -> u64 {
        self.heads().last().map_or(0, |head| head.id.number)
    }

    fn position(&self, id: PointId) -> Option<usize> {
        self.points.binary_search_by_key(&id, |point| point.head.id).ok()
    }

    fn get(&self, id: PointId) -> Option<&Listed> {
        self.position(id).map(|position| &self.points[position])
    }

    /// Returns the base that restores a point, if all objects between them exist.
    pub(crate) fn base_of(&self, id: PointId) -> Option<Head> {
        self.get(id)?.base
    }

    /// Iterates over a point and its predecessors, also across gaps.
    pub(crate) fn line(&self, last: PointId) -> impl Iterator<Item = &Head> {
        let previous = |point: &&Listed| self.get(point.head.linked()).filter(|_| point.head.id.number > 0);
        std::iter::successors(self.get(last), previous).map(|point| &point.head)
    }

    fn missing_part(&self, head: &Head) -> Option<String> {
        let parts = self.parts.get(&head.id).map_or(&[][..], Vec::as_slice);
        let missing = (0..head.parts).find(|part| parts.get(*part as usize) != Some(part))?;
        Some(self.place.path(Name::Part(head.id, missing)))
    }

    /// Returns an object that a head names, and that is missing. Those before the oldest base have expired.
    fn missing_of(&self, head: &Head) -> Option<String> {
        let oldest = self.bases().next()?.id.number;
        if head.id.number < oldest {
            return None;
        }
        let lacks_link = head.kind != Kind::Gap && head.linked().number >= oldest && self.get(head.linked()).is_none();
        self.missing_part(head).or_else(|| lacks_link.then(|| self.place.path(Name::pattern_of(head.linked()))))
    }

    /// Returns the first object that should exist, and does not.
    pub(crate) fn missing(&self) -> Option<String> {
        // Without a base, each head would search all names for one.
        self.bases().next()?;
        self.bases().chain(self.points()).find_map(|head| self.missing_of(head))
    }

    /// Returns whether a time or a point belongs to this timeline, even if it lies in a gap.
    pub(super) fn spans(&self, at: At) -> bool {
        match at {
            At::Latest => !self.points.is_empty(),
            At::Point(id) => self.get(id).is_some() || self.heads().any(|head| head.linked() == id),
            At::Time(time) => {
                self.points().any(|point| point.time_ms <= millis(time))
                    && self.points().any(|point| millis(time) <= point.fresh_until_ms())
            }
        }
    }

    /// Returns the point that `at` means. It may lack a base.
    pub(crate) fn find(&self, at: At) -> Result<Head, ArchiveError> {
        self.check_clock(at)?;
        let (found, until) = match at {
            At::Point(id) => {
                let missing = || ArchiveError::Missing { object: self.place.path(Name::pattern_of(id)) };
                return self.get(id).map(|point| point.head).ok_or_else(missing);
            }
            At::Latest => (self.listed().next_back(), u64::MAX),
            At::Time(time) => {
                let earlier = self.listed().filter(|point| point.head.time_ms <= millis(time));
                (earlier.max_by_key(|point| point.head.time_ms), millis(time))
            }
        };
        let Some(&Listed { head, next, .. }) = found else { return Err(self.no_point(at, 0)) };
        if let Some(other) = self.rival(head.id, until).filter(|other| other.fresh_until_ms() >= head.time_ms) {
            return Err(ArchiveError::Clones { at, points: Box::new([head.point(), other.point()]) });
        }
        // The writes between this point and the time may be missing.
        if head.time_ms < until
            && next != Some(Kind::Point)
            && let Some(later) = self.points().find(|later| later.id.number > head.id.number)
        {
            let missing = self.missing_of(later).map(|object| ArchiveError::Missing { object });
            return Err(missing.unwrap_or_else(|| self.no_point(at, head.id.number)));
        }
        Ok(head)
    }

    /// Fails if the clock has gone back, and so has shown this time twice.
    pub(crate) fn check_clock(&self, at: At) -> Result<(), ArchiveError> {
        let At::Time(time) = at else { return Ok(()) };
        let time_ms = millis(time);
        let fits = |point: &&Head| (point.time_ms..=point.fresh_until_ms()).contains(&time_ms);
        for (before, after) in self.points().filter_map(|point| Some((self.get(point.linked())?.head, point))) {
            // The step can lie anywhere between the two points.
            let every_ms = u64::from(before.every_ms);
            if after.time_ms < before.time_ms
                && (after.time_ms.saturating_sub(every_ms)..before.time_ms + every_ms).contains(&time_ms)
                && let Some(first) = self.line(before.id).find(fits)
            {
                let second = self.points().filter(|point| point.id >= after.id).rfind(fits).unwrap_or(&before);
                return Err(ArchiveError::Twice { at, points: Box::new([first.point(), second.point()]) });
            }
        }
        Ok(())
    }

    /// Returns the objects that restore the point which `at` means.
    pub(crate) fn chain(&self, at: At) -> Result<Chain, ArchiveError> {
        let last = self.find(at)?;
        // The point before an outage of the store can lack hours of writes.
        if matches!(at, At::Time(time) if millis(time) > last.fresh_until_ms()) {
            return Err(self.no_point(at, last.id.number));
        }
        if let Some(base) = self.base_of(last.id) {
            return Ok(self.chain_from(base, last));
        }
        let line: Vec<_> = self.line(last.id).take_while(|head| head.kind == Kind::Point).collect();
        let bases = self.bases().filter(|base| line.iter().any(|point| point.id == base.linked()));
        if let Some(object) = bases.chain(line.iter().copied()).find_map(|head| self.missing_of(head)) {
            return Err(ArchiveError::Missing { object });
        }
        match (self.no_point(at, last.id.number), line.last()) {
            (ArchiveError::NoPoint { before: None, after, .. }, Some(oldest)) => {
                Err(ArchiveError::NoBase { at, object: self.place.path(Name::pattern_of_base(oldest.id)), after })
            }
            (error, _) => Err(error),
        }
    }

    /// Returns the objects that restore the same point from the base before.
    pub(crate) fn longer(&self, chain: &Chain) -> Option<Chain> {
        Some(self.chain_from(self.base_of(chain.points.first()?.linked())?, chain.last))
    }

    fn chain_from(&self, base: Head, last: Head) -> Chain {
        let mut points: Vec<_> = self.line(last.id).take_while(|it| it.id.number >= base.id.number).copied().collect();
        points.reverse();
        Chain { base, points, last }
    }

    fn no_point(&self, at: At, number: u64) -> ArchiveError {
        let before = self.restorable().rfind(|point| point.id.number <= number).map(Head::point);
        let after = self.restorable().find(|point| point.id.number > number).map(Head::point);
        ArchiveError::NoPoint { at, before, after }
    }

    /// Returns the newest point up to a time that a clone has written while the line of `own` went on.
    pub(crate) fn rival(&self, own: PointId, until_ms: u64) -> Option<Head> {
        let line: Vec<_> = self.line(own).collect();
        let own_with = |number: u64| line.get(usize::try_from(own.number.checked_sub(number)?).ok()?);
        // For each point of another branch: when the own line has left that branch.
        let mut forks = StableMap::default();
        let mut newest: Option<Head> = None;
        for head in self.points().filter(|head| own_with(head.id.number).is_none_or(|it| it.id != head.id)) {
            if let Some(&forked_ms) = forks.get(&head.linked()) {
                forks.insert(head.id, forked_ms);
                // A branch that has ended before is one that the meta group has lost.
                if (forked_ms..=until_ms).contains(&head.time_ms) && newest.is_none_or(|it| it.time_ms < head.time_ms) {
                    newest = Some(*head);
                }
            } else if let Some(sibling) = own_with(head.id.number) {
                forks.insert(head.id, sibling.time_ms);
            }
        }
        newest
    }

    /// Returns the lowest number that any branch needs to go back by this time. The newest point that can be restored always counts.
    ///
    /// Only the time in which points were written counts. So neither a clock that jumps nor a long stop lets anything expire.
    pub(crate) fn needed_for(&self, kept_ms: u64) -> u64 {
        let mut lowest = u64::MAX;
        let mut age_ms = 0;
        for siblings in self.points.chunk_by(|one, next| one.head.id.number == next.head.id.number).rev() {
            let siblings = || siblings.iter().filter(|point| !point.is_stray);
            lowest = siblings().map(|point| point.base.unwrap_or(point.head).id.number).fold(lowest, u64::min);
            if age_ms >= kept_ms && siblings().any(|point| point.base.is_some()) {
                return lowest;
            }
            let since_previous = |point: &Listed| {
                let previous = self.get(point.head.linked())?.head;
                point.head.time_ms.min(previous.fresh_until_ms()).checked_sub(previous.time_ms)
            };
            age_ms += siblings().filter_map(since_previous).min().unwrap_or(0);
        }
        0
    }

    /// Removes the objects below a number, and returns them.
    pub(crate) fn take_below(&mut self, number: u64) -> Vec<Name> {
        let (old, kept): (Vec<_>, _) = self.names.iter().partition(|name| name.id().number < number);
        *self = Self::new(self.place.clone(), kept);
        old
    }

    /// Returns the parts of uploads that have failed long before this point. `running` is a base that is still being written.
    pub(crate) fn abandoned(&self, last: PointId, running: Option<PointId>) -> Vec<Name> {
        let is_abandoned = |upload: &&[Name]| {
            // The head would be the last name.
            matches!(upload.last(), Some(Name::Part(id, _)) if id.number + ABANDONED_POINTS < last.number && Some(*id) != running)
        };
        self.names.chunk_by(|one, next| one.id() == next.id()).filter(is_abandoned).flatten().copied().collect()
    }

    pub(crate) fn report(&self) -> TimelineReport {
        let mut ranges: Vec<(Point, Point)> = Vec::new();
        for head in self.restorable() {
            match ranges.iter_mut().rfind(|(_, last)| last.id == head.linked()) {
                Some((_, last)) => *last = head.point(),
                None => ranges.push((head.point(), head.point())),
            }
        }
        TimelineReport {
            id: self.place.timeline,
            cluster: self.place.folder.clone(),
            ranges,
            points: self.points().count() as u64,
            bases: self.bases().count() as u64,
            missing: self.missing(),
        }
    }
}

impl fmt::Display for TimelineReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "timeline {} of the cluster {} (points: {}, bases: {})",
            self.id,
            label(&self.cluster),
            self.points,
            self.bases
        )?;
        for (first, last) in &self.ranges {
            write!(f, "\n  restores from {first} to {last}")?;
        }
        if self.ranges.is_empty() {
            write!(f, "\n  restores nothing")?;
        }
        if let Some(object) = &self.missing {
            write!(f, "\n  lacks {}", line(object))?;
        }
        Ok(())
    }
}
