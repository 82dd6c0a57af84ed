//! Applies work to the tables of the file.

use std::ops::RangeInclusive;

use bytes::Bytes;
use redb::{KeyRange, ReadableTable, StorageError, Table, Value, WriteTransaction};

use super::checksum::Place;
use super::point_in_time::Moments;
use super::rows::{self, Generation, ROWS, RowsTable, SWEEP_BYTES};
use super::separation::{CopyPass, SeparationStep};
use super::sizes::{self, Sizes};
use super::state::UnsavedRows;
use super::synced_journal::Backlog;
use super::tables::{
    BLANK, COMMAND, ENTRIES, EntryValue, FORGOTTEN, FORMAT, FORMAT_WITH_LEVEL, KEY_FORMAT, KEY_LEVEL, KEY_RECORD,
    MEMBERSHIP, NODE, PART_BYTES, PARTS, PURGED, PositionValue, SNAPSHOTS, SnapshotPlace, SnapshotValue, VOTES,
    VoteValue, extent, head_bytes, place_of, places_in, position, sweep_key, vote,
};
use super::work::{Checkpoint, Work};
use crate::base::{Buckets, GroupId};
use crate::storage::{ChildGroup, LogEntry, LogPosition, Payload, SeparationState, StoredSnapshot, Vote};

/// The tables of one transaction.
pub(super) struct Tables<'a> {
    entries: Table<'a, (u16, u64), EntryValue>,
    purged: Table<'a, u16, PositionValue>,
    votes: Table<'a, u16, VoteValue>,
    forgotten: Table<'a, u16, PositionValue>,
    snapshots: Table<'a, u16, SnapshotValue>,
    parts: Table<'a, (u16, u32), (u64, &'static [u8])>,
    rows: RowsTable<'a>,
    node: Table<'a, &'static str, &'static [u8]>,
    moments: &'a Moments,
    /// The size of the rows that one step of a sweep looks at.
    sweep_bytes: usize,
    /// Whether the file must be synced after this transaction, see [`must_sync`](Self::must_sync).
    must_sync: bool,
}

impl<'a> Tables<'a> {
    pub(super) fn open(write: &'a WriteTransaction, moments: &'a Moments) -> Result<Self, redb::TableError> {
        Ok(Self {
            entries: write.open_table(ENTRIES)?,
            purged: write.open_table(PURGED)?,
            votes: write.open_table(VOTES)?,
            forgotten: write.open_table(FORGOTTEN)?,
            snapshots: write.open_table(SNAPSHOTS)?,
            parts: write.open_table(PARTS)?,
            rows: write.open_table(ROWS)?,
            node: write.open_table(NODE)?,
            moments,
            sweep_bytes: SWEEP_BYTES,
            must_sync: false,
        })
    }

    /// Returns whether the work has replaced a log by a snapshot. Without it, the file has neither the entries nor the snapshot, so it
    /// must be synced.
    pub(super) fn must_sync(&self) -> bool {
        self.must_sync
    }

    pub(super) fn set_sweep_bytes(&mut self, bytes: usize) {
        self.sweep_bytes = bytes;
    }

    /// Adds the entries that were only in the journal.
    pub(super) fn append_all(&mut self, backlog: &Backlog) -> Result<(), StorageError> {
        backlog.appends.iter().try_for_each(|(group, entries)| self.append(*group, entries))
    }

    fn append(&mut self, group: GroupId, entries: &[LogEntry]) -> Result<(), StorageError> {
        for LogEntry { at: LogPosition { term, index }, payload } in entries {
            let (kind, payload) = kind_of(payload);
            let checksum = Place::Entry(group.0, *index).checksum(&[*term, kind.into()], &payload);
            self.entries.insert((group.0, *index), (checksum, *term, kind, &*payload))?;
        }
        Ok(())
    }

    /// Records for each group with a log that the end of the log may be missing.
    pub(super) fn doubt_logs(&mut self) -> Result<(), StorageError> {
        let mut doubted = Vec::new();
        for row in self.votes.iter()? {
            let (group, value) = row?;
            let (group, vote) = (group.value(), vote(group.value(), value.value())?);
            let has_entries = self.entries.range((group, 0)..=(group, u64::MAX))?.next().is_some();
            if has_entries || self.purged.get(group)?.is_some() {
                // The node has synced this vote, and has acknowledged no entry of a later term.
                doubted.push((GroupId(group), LogPosition::unknown(vote.term)));
            }
        }
        doubted.into_iter().try_for_each(|(group, end)| self.set_forgotten(group, end))
    }

    fn set_forgotten(&mut self, group: GroupId, LogPosition { term, index }: LogPosition) -> Result<(), StorageError> {
        let checksum = Place::Forgotten(group.0).checksum(&[term, index], &[]);
        self.forgotten.insert(group.0, (checksum, term, index))?;
        Ok(())
    }

    /// Applies work and returns the follow-up work.
    pub(super) fn apply(&mut self, work: &Work) -> Result<Vec<Work>, StorageError> {
        match work {
            Work::Append(group, entries) => self.append(*group, entries)?,
            Work::Truncate(group, last) => {
                let first = last.map_or(0, |last| last + 1);
                self.remove_entries((group.0, first)..=(group.0, u64::MAX))?;
            }
            Work::Purge(group, through) => {
                self.must_sync |= !self.has_entry(*group, *through)?;
                self.remove_entries((group.0, 0)..=(group.0, through.index))?;
                let LogPosition { term, index } = *through;
                let checksum = Place::Purged(group.0).checksum(&[term, index], &[]);
                self.purged.insert(group.0, (checksum, term, index))?;
            }
            Work::Vote(group, vote) => {
                let Vote { term, node, committed } = *vote;
                let checksum = Place::Vote(group.0).checksum(&[term, node, committed.into()], &[]);
                self.votes.insert(group.0, (checksum, term, node, committed.into()))?;
            }
            Work::Forgotten(group, end) => self.set_forgotten(*group, *end)?,
            Work::Forget(group) => {
                self.save_end(*group)?;
                self.remove_entries((group.0, 0)..=(group.0, u64::MAX))?;
                self.purged.remove(group.0)?;
                let before = self.remove_snapshot(*group)?;
                return Ok(self.sweep(*group..=*group)?.into_iter().chain(self.disown(before)?).collect());
            }
            Work::Clear => {
                // The copies are swept with all other generations.
                self.moments.separation.take_pass();
                self.remove_entries(..)?;
                self.parts.retain(|_, _| false)?;
                remove_all_groups(&mut self.purged)?;
                remove_all_groups(&mut self.votes)?;
                remove_all_groups(&mut self.forgotten)?;
                remove_all_groups(&mut self.snapshots)?;
                self.node.remove(KEY_RECORD)?;
                self.node.remove(KEY_LEVEL)?;
                self.node.insert(KEY_FORMAT, FORMAT.to_le_bytes().as_slice())?;
                return self.sweep(rows::ALL);
            }
            Work::Record(record) => {
                self.node.insert(KEY_RECORD, &*Place::Node(KEY_RECORD).seal(record))?;
            }
            Work::SetLevel(level, release) => {
                let level = [&level.to_le_bytes(), release.as_bytes()].concat();
                self.node.insert(KEY_LEVEL, &*Place::Node(KEY_LEVEL).seal(&level))?;
                self.node.insert(KEY_FORMAT, FORMAT_WITH_LEVEL.to_le_bytes().as_slice())?;
            }
            Work::Checkpoint(checkpoint) => return self.replace_snapshot(checkpoint),
            Work::Stage(generation, batch) => {
                for (key, value) in batch.iter() {
                    self.moments.note_change(*generation, key);
                    rows::put(&mut self.rows, *generation, key, value)?;
                }
            }
            Work::Sweep(generation) if self.moments.separation.is_copy(*generation) => {}
            Work::Sweep(generation) if !self.moments.may_remove(*generation) => {}
            Work::Sweep(generation) => {
                let more = self.sweep_part(*generation, self.sweep_bytes)?;
                return Ok(more.then_some(Work::Sweep(*generation)).into_iter().collect());
            }
            Work::Separate(step) => self.separate(*step)?,
            Work::Barrier => {}
        }
        Ok(Vec::new())
    }

    /// Saves the last position of a group's log before the log is removed.
    fn save_end(&mut self, group: GroupId) -> Result<(), StorageError> {
        let mut ends = Vec::new();
        if let Some((key, value)) = self.entries.range((group.0, 0)..=(group.0, u64::MAX))?.next_back().transpose()? {
            let ((_, index), (checksum, term, kind, payload)) = (key.value(), value.value());
            Place::Entry(group.0, index).check(checksum, &[term, kind.into()], payload)?;
            ends.push(LogPosition { term, index });
        }
        if let Some(row) = self.purged.get(group.0)? {
            ends.push(position(Place::Purged(group.0), row.value())?);
        }
        // A log that was removed earlier may have been longer.
        if let Some(row) = self.forgotten.get(group.0)? {
            ends.push(position(Place::Forgotten(group.0), row.value())?);
        }
        // A replica of its parent that applies the split later must not create the group again.
        ends.extend(group.is_child().then(LogPosition::default));
        ends.into_iter().max().map_or(Ok(()), |end| self.set_forgotten(group, end))
    }

    /// Returns whether the log of a group contains this entry, or ends with it.
    fn has_entry(&self, group: GroupId, at: LogPosition) -> Result<bool, StorageError> {
        if let Some(row) = self.entries.get((group.0, at.index))? {
            return Ok(row.value().1 == at.term);
        }
        let purged = self.purged.get(group.0)?.map(|row| position(Place::Purged(group.0), row.value())).transpose()?;
        Ok(purged == Some(at))
    }

    fn remove_entries(&mut self, range: impl KeyRange<(u16, u64)>) -> Result<(), StorageError> {
        self.entries.retain_in(range, |_, _| false)
    }

    /// Returns the follow-up work that sweeps all generations of these groups.
    fn sweep(&self, groups: RangeInclusive<GroupId>) -> Result<Vec<Work>, StorageError> {
        Ok(rows::generations(&self.rows, groups)?.into_iter().map(Work::Sweep).collect())
    }

    /// Returns one bit for each bucket of a generation that a snapshot owns. Sweeps remove no other rows.
    fn owned(&self, generation: Generation) -> Result<u128, StorageError> {
        let mut owned = 0;
        for (_, place) in places_in(&self.snapshots)? {
            if place.generation == generation {
                owned |= place.buckets.mask();
            }
        }
        Ok(owned)
    }

    /// Returns the follow-up work that removes rows that a group had, unless all of them still have an owner.
    fn disown(&mut self, former: Option<(Generation, Buckets)>) -> Result<Option<Work>, StorageError> {
        let Some((generation, buckets)) = former else { return Ok(None) };
        let owned = self.owned(generation)?;
        let lost = buckets.mask() & !owned;
        if lost == 0 {
            return Ok(None);
        }

        // A copy must not keep rows that no delete reaches. And the sweep may free the space that other copies have lacked.
        self.moments.separation.abandon(generation, lost);
        self.moments.separation.set_state(SeparationState::UnderWay);
        if owned != 0 {
            self.node.insert(&*sweep_key(generation), &[][..])?;
        }
        Ok(Some(Work::Sweep(generation)))
    }

    /// Removes some rows without an owner. Returns whether there may be more.
    fn sweep_part(&mut self, generation: Generation, bytes_max: usize) -> Result<bool, StorageError> {
        let (owned, key) = (self.owned(generation)?, sweep_key(generation));
        let cursor = self.node.remove(&*key)?.map(|cursor| cursor.value().to_vec());
        let Some(from) = (if owned == 0 { Some(Vec::new()) } else { cursor }) else { return Ok(false) };
        let removed = |key: &[u8]| self.moments.note_change(generation, key);
        let Some(next) = rows::sweep(&mut self.rows, (generation, &from), bytes_max, owned, &removed)? else {
            return Ok(false);
        };
        if owned != 0 {
            self.node.insert(&*key, &*next)?;
        }
        Ok(true)
    }

    /// Takes a step of the separation. Since the step was chosen, its copies may have been abandoned, or a reader may have started.
    fn separate(&mut self, step: SeparationStep) -> Result<(), StorageError> {
        let moments = self.moments;
        match step {
            SeparationStep::Copy(bytes_max) => {
                if let Some(CopyPass { source, next: Some(from), copies }) = moments.separation.pass() {
                    let added = |target, key: &[u8]| moments.note_change(target, key);
                    let next = rows::copy(&mut self.rows, (source, &from), bytes_max, &copies, &added)?;
                    moments.separation.advance(next);
                }
            }
            SeparationStep::Switch => {
                if let Some(pass) = moments.separation.take_pass() {
                    self.switch(&pass)?;
                }
            }
            SeparationStep::Sweep(generation, bytes_max) => {
                if !moments.is_read(generation) && !self.sweep_part(generation, bytes_max)? {
                    moments.separation.set_swept(generation);
                }
            }
        }
        Ok(())
    }

    /// Lets the snapshots name the copies of their rows. If a group has split during the pass, both halves get its copy.
    fn switch(&mut self, pass: &CopyPass) -> Result<(), StorageError> {
        debug_assert!(pass.next.is_none(), "the copies are incomplete");
        for (group, place) in places_in(&self.snapshots)? {
            let copy = pass.copies.iter().find(|copy| place.buckets.mask() & !copy.buckets.mask() == 0);
            if let Some(copy) = copy
                && place.generation == pass.source
            {
                self.move_snapshot(group, place, copy.target)?;
                self.moments.separation.moved.add(group, pass.source, copy.target);
            }
        }
        for copy in &pass.copies {
            debug_assert_eq!(self.owned(copy.target)?, copy.buckets.mask(), "a copy has rows without an owner");
        }

        // The planner sweeps in steps of its own. After a restart, the mark that `disown` leaves starts an ordinary sweep.
        self.disown(Some((pass.source, Buckets::ALL)))?;
        self.moments.separation.add_unswept(pass.source);
        Ok(())
    }

    /// Changes the generation that a snapshot names.
    fn move_snapshot(&mut self, group: GroupId, from: SnapshotPlace, to: Generation) -> Result<(), StorageError> {
        let Some(row) = self.snapshots.get(group.0)? else { return Ok(()) };
        let (.., extent, meta) = row.value();
        let meta = meta.to_vec();
        drop(row);
        let place = SnapshotPlace { generation: to, ..from };
        self.put_place(group, place, head_bytes(extent), &meta)?;

        // The checksum of the sizes covers the generation.
        let sizes = self.node.get(&*sizes::key_of(group))?.and_then(|row| Sizes::decode(row.value(), group, from));
        sizes.map_or(Ok(()), |sizes| sizes.write(&mut self.node, group, place))
    }

    fn remove_snapshot(&mut self, group: GroupId) -> Result<Option<(Generation, Buckets)>, StorageError> {
        self.parts.retain_in((group.0, 0)..=(group.0, u32::MAX), |_, _| false)?;
        self.node.remove(&*sizes::key_of(group))?;
        let before = self.snapshots.remove(group.0)?;
        before.map(|before| Ok(place_of(group, before.value())?.rows())).transpose()
    }

    /// Replaces the snapshot of a group. Returns the follow-up work that removes the rows that it no longer owns.
    fn replace_snapshot(&mut self, checkpoint: &Checkpoint) -> Result<Vec<Work>, StorageError> {
        let Checkpoint { group, snapshot, rows, child } = checkpoint;
        self.must_sync |= !self.has_entry(*group, snapshot.through)?;
        let before = self.remove_snapshot(*group)?;
        let no_rows = (Generation { group: *group, number: 0 }, Buckets::ALL);
        let (generation, buckets) = rows.as_ref().map_or(no_rows, |rows| (rows.generation, rows.buckets));
        let generation = self.moments.separation.moved.current(*group, generation);
        if let Some(rows) = rows {
            self.change_rows(generation, rows)?;
        }
        self.put_snapshot(*group, snapshot, (generation, buckets))?;
        let sizes = rows.as_ref().and_then(|rows| rows.sizes.lock().clone());
        if let Some(sizes) = &sizes {
            sizes.write(&mut self.node, *group, SnapshotPlace { through: snapshot.through, generation, buckets })?;
        }
        if let Some(ChildGroup { group, end, snapshot, vote }) = child {
            let buckets = group.until(*end);
            self.put_snapshot(*group, snapshot, (generation, buckets))?;
            if let Some(sizes) = &sizes {
                sizes.write(
                    &mut self.node,
                    *group,
                    SnapshotPlace { through: snapshot.through, generation, buckets },
                )?;
            }
            self.apply(&Work::Purge(*group, snapshot.through))?;
            self.apply(&Work::Vote(*group, *vote))?;
            self.must_sync = true;
            self.moments.separation.set_state(SeparationState::UnderWay);
        }
        let former = [
            before.filter(|before| *before != (generation, buckets)),
            rows.as_ref().and_then(|it| Some((generation, it.former?))),
        ];
        former.into_iter().filter_map(|rows| self.disown(rows).transpose()).collect()
    }

    pub(super) fn put_snapshot(
        &mut self,
        group: GroupId,
        snapshot: &StoredSnapshot,
        rows: (Generation, Buckets),
    ) -> Result<(), StorageError> {
        for (number, part) in (0..).zip(snapshot.head.chunks(PART_BYTES)) {
            let checksum = Place::Part(group.0, number).checksum(&[], part);
            self.parts.insert((group.0, number), (checksum, part))?;
        }
        let place = SnapshotPlace { through: snapshot.through, generation: rows.0, buckets: rows.1 };
        self.put_place(group, place, snapshot.head.len(), &snapshot.meta)
    }

    fn put_place(
        &mut self,
        group: GroupId,
        place: SnapshotPlace,
        head_bytes: usize,
        meta: &[u8],
    ) -> Result<(), StorageError> {
        let LogPosition { term, index } = place.through;
        let number = place.generation.number;
        let extent = extent(group, head_bytes, place.rows());
        let checksum = Place::Snapshot(group.0).checksum(&[term, index, number.into(), extent], meta);
        self.snapshots.insert(group.0, (checksum, term, index, number, extent, meta))?;
        Ok(())
    }

    fn change_rows(&mut self, generation: Generation, rows: &UnsavedRows) -> Result<(), StorageError> {
        let is_read = self.moments.is_read(generation);
        let pass = self.moments.separation.pass().filter(|pass| pass.source == generation);
        for layer in &rows.layers {
            // Apply the changes in the order of the file, so that each page is written only once.
            let mut changes: Vec<_> = layer.iter().collect();
            changes.sort_unstable_by_key(|(key, _)| *key);
            for (key, value) in changes {
                if is_read {
                    self.moments.preserve(&mut self.rows, generation, key)?;
                }
                if let Some(target) = pass.as_ref().and_then(|pass| pass.target_of(key)) {
                    self.moments.note_change(target, key);
                    rows::change(&mut self.rows, target, key, value.as_deref())?;
                }
                self.moments.note_change(generation, key);
                let before = rows::change(&mut self.rows, generation, key, value.as_deref())?;
                if let Some(sizes) = &mut *rows.sizes.lock() {
                    sizes.count(key, before, value.as_deref().map(<[u8]>::len));
                }
            }
        }
        Ok(())
    }
}

pub(super) fn kind_of(payload: &Payload) -> (u8, Bytes) {
    match payload {
        Payload::Blank => (BLANK, Bytes::new()),
        Payload::Command(bytes) => (COMMAND, bytes.clone()),
        Payload::Membership(bytes) => (MEMBERSHIP, bytes.clone()),
    }
}

/// Empties a table that has one row for each group. `retain` would compile much more code for each type of table.
fn remove_all_groups<V: Value + 'static>(table: &mut Table<'_, u16, V>) -> Result<(), StorageError> {
    loop {
        let Some(group) = table.first()?.map(|(group, _)| group.value()) else { return Ok(()) };
        table.remove(group)?;
    }
}
