//! Proves that an archive restores.

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt};
use serde::Serialize;

use super::{Scratch, replay};
use crate::base::{BoxError, GroupId, spawn_blocking_boxed, stable_hash, stable_hash_parts};
use crate::node::record::NodeRecord;
use crate::storage::OfflineFile;
use crate::storage::archive::name::{Head, Name};
use crate::storage::archive::timeline::{Chain, Timeline};
use crate::storage::archive::{Archive, ArchiveError, At, Point, TimelineReport};

/// The result of [`Archive::verify`]. Its `Display` is a report for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Verification {
    /// The timeline.
    pub timeline: TimelineReport,
    /// The point that was restored.
    pub point: Point,
    /// The number of its rows.
    pub rows: u64,
    /// Whether it was also restored from the base before, with the same result. That needs two bases without a gap between them.
    pub is_compared: bool,
    /// The number of older points and bases that were [not read](Archive::verify_since).
    #[serde(skip_serializing_if = "is_zero")]
    pub unread: u64,
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The state of a group, with a hash of its head and of all its rows.
#[derive(PartialEq, Eq)]
struct Digest {
    group: GroupId,
    rows: u64,
    hash: u64,
}

impl Archive {
    /// Reads every object of the timeline, and restores its last point twice: from the newest base, and from the one before. Both must
    /// give the same rows. It needs room for one backup below `scratch`, and does not start the program.
    ///
    /// # Errors
    ///
    /// Names the first object that is missing or damaged. Fails too if the archive has several timelines, and
    /// [none is chosen](Self::timeline).
    pub fn verify<'a>(&'a self, scratch: &'a Path) -> BoxFuture<'a, Result<Verification, ArchiveError>> {
        self.verify_since(scratch, UNIX_EPOCH)
    }

    /// Works like [`verify`](Self::verify), but of the objects before this time, it reads only those that the two restores need. The
    /// others must still exist. This spares a nightly check from fetching each base again.
    pub fn verify_since<'a>(
        &'a self,
        scratch: &'a Path,
        since: SystemTime,
    ) -> BoxFuture<'a, Result<Verification, ArchiveError>> {
        async move {
            let mut timeline = self.list_at(At::Latest).await?;
            loop {
                let verified = self.verify_listed(&timeline, scratch, since).await;
                let Err(ArchiveError::Missing { .. }) = verified else { return verified };
                // The cluster may have deleted the oldest objects meanwhile.
                let earlier = std::mem::replace(&mut timeline, self.list_at(At::Latest).await?);
                if timeline.bases().next() == earlier.bases().next() {
                    return verified;
                }
            }
        }
        .boxed()
    }

    async fn verify_listed(
        &self,
        timeline: &Timeline,
        scratch: &Path,
        since: SystemTime,
    ) -> Result<Verification, ArchiveError> {
        if let Some(object) = timeline.missing() {
            return Err(ArchiveError::Missing { object });
        }
        let chain = timeline.chain(At::Latest)?;
        let longer = timeline.longer(&chain);
        let point = chain.last.point();
        let base = timeline.place.path(Name::Head(chain.base));
        // The oldest objects expire first, so they are read first.
        let longest = longer.as_ref().unwrap_or(&chain);
        let is_replayed = |head: &Head| {
            [chain.base, longest.base].contains(head)
                || longest.points.binary_search_by_key(&head.id, |it| it.id).is_ok()
        };
        let others = timeline.bases().chain(timeline.restorable()).filter(|it| !is_replayed(it));
        let (older, unread): (Vec<Head>, Vec<Head>) = others.partition(|it| it.point().time() >= since);
        let objects = self.open()?;
        let mut older = objects.read(&timeline.place, older);
        while older.try_next().await?.is_some() {}
        let expected = match longer {
            Some(longer) => Some(self.digests(timeline, longer, scratch.to_owned()).await?),
            None => None,
        };
        let digests = self.digests(timeline, chain, scratch.to_owned()).await?;
        if let Some((other, _)) = expected.iter().flatten().zip(&digests).find(|(one, other)| one != other) {
            return Err(ArchiveError::damaged(
                &base,
                format_args!("the base before it leads to another state of group {}", other.group),
            ));
        }
        let rows = digests.iter().map(|digest| digest.rows).sum();
        Ok(Verification {
            timeline: timeline.report(),
            point,
            rows,
            is_compared: expected.is_some(),
            unread: unread.len() as u64,
        })
    }

    async fn digests(&self, timeline: &Timeline, chain: Chain, parent: PathBuf) -> Result<Vec<Digest>, ArchiveError> {
        let scratch = replay::unpack(self.open()?, timeline.place.clone(), chain, parent).await?;
        let digests = spawn_blocking_boxed(move || digests_in(&scratch).map_err(|error| scratch.failure(error)));
        digests.await.map_err(ArchiveError::unavailable)?
    }
}

/// Reads all groups of a backup. State machines get no digest, because their snapshots are those of the base.
fn digests_in(scratch: &Scratch) -> Result<Vec<Digest>, BoxError> {
    let file = OfflineFile::open(scratch.path())?;
    let (_, charter) = NodeRecord::parse(&file.record()?.unwrap_or_default())?.ok_or("it names no cluster")?;
    let mut digests = Vec::new();
    for group in file.groups()? {
        let head = file.group(group)?.snapshot.map(|snapshot| snapshot.head).unwrap_or_default();
        if group == GroupId::META || group.is_data(charter.groups) {
            let mut digest = Digest { group, rows: 0, hash: stable_hash(&head) };
            file.each_row(group, |key, value| {
                digest.rows += 1;
                digest.hash = stable_hash_parts(&[&digest.hash.to_le_bytes(), key, value]);
            })?;
            digests.push(digest);
        }
    }
    Ok(digests)
}

impl fmt::Display for Verification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let intact = if self.unread == 0 {
            "All objects are intact"
        } else {
            "All objects exist, and the recent ones are intact"
        };
        write!(f, "{}\n{intact}. The point {} restores, with {} rows. ", self.timeline, self.point, self.rows)?;
        f.write_str(if self.is_compared {
            "The base before gives the same rows."
        } else {
            "No earlier base leads to it yet."
        })
    }
}
