//! The log entries with which a leader changes the head of a mirror.

use std::io;

use serde::{Deserialize, Serialize};

use super::marks::last_stamp;
use super::{Cursor, Head, List, MIRRORS_MAX, Mark, Mirrors, RowRefusal, Shape, next};
use crate::codec::own::encode;
use crate::entity::table::GroupState;
use crate::storage::StateStore;
use crate::storage::mirror::Position;

/// The most positions that wait for a confirmation. An older batch that still reaches the sink stops the mirror.
const ANNOUNCEMENTS_MAX: usize = 64;

/// The most names of retired mirrors that a group remembers.
const RETIRED_MIRRORS_MAX: usize = 64;

/// A log entry about one mirror. Level 3.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MirrorStep {
    pub(crate) mirror: String,
    /// The step does nothing unless the head still has this revision. [`Action::Retire`] needs none.
    pub(crate) revision: u64,
    /// The new value of [`Head::behind_since_ms`].
    pub(crate) since_ms: u64,
    pub(crate) action: Action,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Action {
    /// Starts marking, and begins a copy. Only one that an operator has ordered ends a retirement.
    Begin { cluster: u64, shape: Shape, copy: i64, is_ordered: bool },
    /// Says that another program sends the next batches.
    Adopt(Shape),
    /// Says that a batch is read, and that the sink had the position `seen` before.
    Announce { seen: Option<Position>, position: Position },
    /// Says that the sink has a batch.
    Confirm { position: Position, settled: Vec<Settled>, cursor: Option<Cursor>, copied: u64 },
    /// Says that the leader is alive, and waits for the sink.
    Wait,
    /// Stops marking for good.
    Retire,
    /// Removes marks of a retired mirror, and its head with the last one.
    Purge(Vec<Mark>),
}

/// A row that a batch has delivered, or that was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Settled {
    pub(crate) mark: Mark,
    /// The counter when the row was read. A mark with a higher stamp keeps waiting.
    pub(crate) seen: u64,
    pub(crate) refusal: Option<RowRefusal>,
}

impl GroupState {
    /// Applies a step. Returns the new revision, or `None` if the step is outdated.
    pub(in crate::entity::table) fn apply_mirror_step(&mut self, step: &MirrorStep) -> io::Result<Option<u64>> {
        self.mirror_news.send_replace(());
        let mirrors = &mut self.mirrors;
        let known = mirrors.heads.iter().position(|head| head.name == step.mirror);
        if step.action == Action::Retire {
            mirrors.retire(&step.mirror);
        } else if known.map_or(0, |place| mirrors.heads[place].revision) != step.revision {
            return Ok(None);
        }
        let Some(place) = known.or_else(|| mirrors.add(step)) else { return Ok(None) };
        let head = &mut mirrors.heads[place];
        head.apply(&step.action, &*self.rows)?;
        if matches!(step.action, Action::Purge(_)) && head.waiting.rows() == 0 && head.refused.rows() == 0 {
            mirrors.heads.remove(place);
            return Ok(Some(0));
        }
        head.behind_since_ms = head.is_behind().then_some(step.since_ms);
        head.revision = next(&mut mirrors.counter);
        Ok(Some(head.revision))
    }

    /// Returns the keys of the waiting marks that a step reads.
    pub(in crate::entity::table) fn keys_of_step(&self, step: &MirrorStep) -> Vec<Vec<u8>> {
        let head = self.mirrors.heads.iter().find(|head| head.name == step.mirror);
        match (head, &step.action) {
            (Some(head), Action::Confirm { settled, .. }) => {
                settled.iter().map(|settled| head.key_of(List::Waiting, &settled.mark)).collect()
            }
            (Some(head), Action::Purge(marks)) => marks.iter().map(|mark| head.key_of(List::Waiting, mark)).collect(),
            _ => Vec::new(),
        }
    }
}

impl Mirrors {
    fn retire(&mut self, name: &str) {
        self.retired.retain(|retired| retired != name);
        self.retired.push(name.to_owned());
        if self.retired.len() > RETIRED_MIRRORS_MAX {
            self.retired.remove(0);
        }
    }

    /// Adds a head if the step may begin a mirror, and returns its place.
    fn add(&mut self, step: &MirrorStep) -> Option<usize> {
        let Action::Begin { is_ordered, .. } = step.action else { return None };
        if self.retired.contains(&step.mirror) && !is_ordered {
            return None;
        }
        let slot = (0..MIRRORS_MAX as u8).find(|slot| self.heads.iter().all(|head| head.slot != *slot))?;
        self.retired.retain(|retired| *retired != step.mirror);
        self.heads.push(Head { name: step.mirror.clone(), slot, ..Head::default() });
        Some(self.heads.len() - 1)
    }
}

impl Head {
    fn apply(&mut self, action: &Action, rows: &dyn StateStore) -> io::Result<()> {
        match action {
            Action::Begin { cluster, shape, copy, .. } => {
                self.cluster = *cluster;
                self.shape = shape.clone();
                // Each attempt with an empty sink begins a copy, and must not make room for more marks.
                self.is_marking = self.waiting.bytes() <= shape.bytes_max;
                self.copy = *copy;
                self.cursor = Some(Cursor::Ids(0, Vec::new()));
                self.copied = 0;
                self.needs_copy = false;
                self.moved_at = None;
            }
            Action::Adopt(shape) => {
                self.needs_copy |= shape.fingerprint != self.shape.fingerprint;
                self.shape = shape.clone();
            }
            Action::Announce { seen, position } => {
                if *seen != self.confirmed {
                    // The other batches expect the earlier position, so the sink takes none of them now.
                    self.confirmed = *seen;
                    self.announced.clear();
                }
                if self.announced.len() >= ANNOUNCEMENTS_MAX {
                    self.announced.remove(0);
                }
                self.announced.push(*position);
                self.last_number = position.number;
                self.unanswered = self.unanswered.saturating_add(1);
            }
            Action::Confirm { position, settled, cursor, copied } => {
                for settled in settled {
                    self.settle(settled, rows)?;
                }
                self.confirmed = Some(*position);
                self.announced.clear();
                self.unanswered = 0;
                self.cursor.clone_from(cursor);
                self.copied = *copied;
                if self.is_marking && self.cursor.is_none() {
                    self.has_gap = false;
                }
            }
            Action::Wait => self.unanswered = 0,
            Action::Retire => self.is_marking = false,
            Action::Purge(marks) => {
                for mark in marks {
                    self.settle(&Settled { mark: mark.clone(), seen: u64::MAX, refusal: None }, rows)?;
                }
            }
        }
        Ok(())
    }

    fn settle(&mut self, Settled { mark, seen, refusal }: &Settled, rows: &dyn StateStore) -> io::Result<()> {
        self.waiting.remove(rows, &self.key_of(List::Waiting, mark), |value| last_stamp(value) <= *seen)?;
        if refusal.is_none() && self.refused.rows() == 0 {
            return Ok(());
        }
        let key = self.key_of(List::Refused, mark);
        match refusal {
            None => self.refused.remove(rows, &key, |_| true)?,
            Some(refusal) if self.has_room_for_refusals() => {
                self.refused.put(rows, &key, &encode(refusal).map_err(io::Error::other)?)?;
            }
            // A copy finds the row again, when the list has room.
            Some(_) => self.needs_copy = true,
        }
        Ok(())
    }

    pub(super) fn key_of(&self, list: List, mark: &Mark) -> Vec<u8> {
        self.key(list, mark.entity_type, mark.entity.as_str(), &mark.row)
    }
}
