//! The archive of a simulated cluster: the faults of its store, its checks, and the restore of a random point.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IteratorRandom;
use rand::{RngExt, SeedableRng};

use super::backup::{Recovered, create_folder};
use super::cluster::{Cluster, ClusterGroup};
use super::host::{CLUSTER, Name};
use crate::base::{BoxError, StableMap};
use crate::node::Recover;
use crate::node::cluster::meta::archive::{Archived, GapCause};
use crate::storage::archive::content::{Item, Positions};
use crate::storage::archive::memory::{Condition, MemoryStore};
use crate::storage::archive::name::{self, Head};
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{Archive, ArchiveError, ArchiveKey, At, Pace, TimelineId};
use crate::storage::{LogPosition, SimulatedDisk};

/// How long the store keeps a condition, in milliseconds.
const CONDITION_MS: Range<u64> = 100..1_500;

pub(super) struct Archiving {
    settings: Archive,
    store: Arc<MemoryStore>,
    rng: StdRng,
    /// When the store gets its next condition.
    changes_at: Duration,
    logs: StableMap<ClusterGroup, Growth>,
    /// The newest state that any node of a cluster has had.
    states: StableMap<u64, Arc<Archived>>,
    /// The number of objects at the last check.
    objects: usize,
}

/// When the log of a group has first reached each position on any replica, and when it was committed up to each index.
#[derive(Default)]
struct Growth {
    appended: Vec<(LogPosition, Duration)>,
    committed: Vec<(u64, Duration)>,
}

impl Archiving {
    /// Draws the settings. A run of seconds has dozens of points, and several bases.
    pub(super) fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(!seed);
        let store = Arc::<MemoryStore>::default();
        let log_bytes = if rng.random_ratio(1, 4) { 4 << 10 } else { u64::MAX };
        let mut settings = store.archive(log_bytes).every(Duration::from_millis(150));
        settings.pace = Pace {
            rest: 3,
            retry: Duration::from_millis(30),
            base_every: Duration::from_millis(rng.random_range(1_000..6_000)),
            review_every: Duration::from_secs(1),
            patience: Duration::from_millis(400),
            part_bytes: 8 << 10,
            log_bytes,
        };
        if rng.random_ratio(1, 3) {
            settings = settings.keep(Duration::from_secs(2));
        }
        if rng.random() {
            settings = settings.keys([ArchiveKey::new([7; 32])]);
        }
        Self {
            settings,
            store,
            rng,
            changes_at: Duration::ZERO,
            logs: StableMap::default(),
            states: StableMap::default(),
            objects: 0,
        }
    }

    pub(super) fn settings(&self) -> Archive {
        self.settings.clone()
    }

    /// Gives the store its next condition, if that is due.
    pub(super) fn disturb(&mut self, now: Duration) -> Option<Condition> {
        if now < self.changes_at {
            return None;
        }
        self.changes_at = now + Duration::from_millis(self.rng.random_range(CONDITION_MS));
        let condition = match self.rng.random_range(0..10) {
            0 => Condition::Fails,
            1 => Condition::LosesAnswers,
            2 => Condition::Hangs,
            3 | 4 => Condition::Slow(Duration::from_millis(self.rng.random_range(1..200))),
            _ => Condition::Works,
        };
        self.store.set(condition);
        Some(condition)
    }

    pub(super) fn heal(&self) {
        self.store.set(Condition::Works);
    }

    /// Follows the logs, and checks each new point and each promise of the status.
    pub(super) fn check(&mut self, cluster: &Cluster<'_>, has_lost_writes: bool) -> Result<(), String> {
        for replica in cluster.replicas() {
            let growth = self.logs.entry(replica.group).or_default();
            note(&mut growth.appended, replica.log.as_ref().and_then(|log| log.bounds().ok()?.last), cluster.now());
            note(&mut growth.committed, replica.status.committed, cluster.now());
        }
        // The meta group and the indexes may have gone back.
        if has_lost_writes {
            return Ok(());
        }
        let objects = self.store.objects().len();
        let mut is_changed = std::mem::replace(&mut self.objects, objects) > objects;
        for (id, state) in cluster.nodes().filter_map(|(_, node)| node.cluster_id().zip(node.archived())) {
            if self.states.get(&id).is_none_or(|known| known.progress.revision < state.progress.revision) {
                self.check_point(id, &state)?;
                self.states.insert(id, state);
                is_changed = true;
            }
        }
        if is_changed { self.check_promises() } else { Ok(()) }
    }

    fn check_point(&self, cluster_id: u64, Archived { progress, .. }: &Archived) -> Result<(), String> {
        if let Some((_, cause @ (GapCause::Lost(_) | GapCause::Unreadable))) = progress.gap {
            return Err(format!("nothing is lost, but the archive says that {cause}"));
        }
        let moment = self.moment(cluster_id, &progress.positions);
        for (&id, position) in &progress.positions {
            let commits = self.logs.get(&ClusterGroup { cluster_id, id }).map_or(&[][..], |growth| &growth.committed);
            if let Some((index, at)) = commits.iter().find(|(index, at)| *index > position.index && *at < moment) {
                let point = progress.last.id;
                return Err(format!(
                    "the point {point} has an entry of {moment:?}, and lacks entry {index} of group {id}, committed at {at:?}"
                ));
            }
        }
        Ok(())
    }

    fn check_promises(&self) -> Result<(), String> {
        let catalog = self.store.catalog();
        for (id, state) in &self.states {
            for point in [state.progress.reach.first, state.progress.restorable].into_iter().flatten() {
                if catalog.timeline(TimelineId(*id)).and_then(|timeline| timeline.base_of(point.id)).is_none() {
                    return Err(format!("the status names the point {point}, which the store cannot restore"));
                }
            }
        }
        Ok(())
    }

    /// Returns when the last entry of a point was appended.
    fn moment(&self, cluster_id: u64, positions: &Positions) -> Duration {
        let appended = positions.iter().filter_map(|(&id, position)| {
            self.logs.get(&ClusterGroup { cluster_id, id })?.appended.iter().find(|(last, _)| last >= position)
        });
        appended.map(|(_, at)| *at).max().unwrap_or_default()
    }

    /// Returns the timeline of the cluster, if its latest point can be restored and is younger than this time.
    pub(super) fn caught_up(&self, cluster: &Cluster<'_>, since: Duration) -> Option<TimelineId> {
        let (id, state) = cluster.nodes().find_map(|(_, node)| node.cluster_id().zip(node.archived()))?;
        if state.progress.base.is_none() || self.moment(id, &state.progress.positions) < since {
            return None;
        }
        let latest = self.store.catalog().timeline(TimelineId(id))?.points().next_back().copied();
        (latest == Some(state.progress.last)).then_some(TimelineId(id))
    }

    /// Verifies the archive, and does what `casty recover --at` does with a random point.
    pub(super) fn recover(mut self, timeline: TimelineId) -> Result<Recovered, BoxError> {
        let folder = create_folder()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let recovered = runtime.block_on(self.recover_in(timeline, &folder));
        // A folder that stays does not change the result of the run.
        let _ = std::fs::remove_dir_all(folder);
        recovered
    }

    async fn recover_in(&mut self, id: TimelineId, folder: &Path) -> Result<Recovered, BoxError> {
        let archive = self.settings().timeline(id);
        let timeline = archive.list_at(At::Latest).await?;
        archive.verify(folder).await?;
        self.check_damage(&archive, &timeline, folder).await?;
        let head = *timeline.restorable().choose(&mut self.rng).ok_or("it has no point")?;
        let Some(Item::Cut(cut)) = archive.open()?.get(&timeline.place.path(name::Name::Head(head))).await?.pop()
        else {
            return Err("the point has no positions".into());
        };
        Recover::from_archive(archive, head.point().into(), folder).cluster_name(CLUSTER).await?;
        let moment = self.moment(id.0, &cut.positions);
        let node = Name::of(cut.node.as_str()).ok_or("an unknown node has written the point")?;
        Ok(Recovered { node, disk: SimulatedDisk::copy_of(folder)?, moment: moment..moment })
    }

    /// Damages a random object for a moment. A verification must name it.
    async fn check_damage(&mut self, archive: &Archive, timeline: &Timeline, folder: &Path) -> Result<(), BoxError> {
        let names = timeline.bases().chain(timeline.restorable()).copied().flat_map(Head::objects);
        let path = timeline.place.path(names.choose(&mut self.rng).ok_or("it has no object")?);
        let whole = self.store.objects().remove(&path).unwrap_or_default();
        let mut damaged = whole.to_vec();
        damaged[(self.rng.random::<f64>() * whole.len() as f64) as usize] ^= 1;
        self.store.objects().insert(path.clone(), damaged.into());
        let verified = archive.verify(folder).await;
        self.store.objects().insert(path.clone(), whole);
        match verified {
            Err(ArchiveError::Damaged { object, .. }) if object == path => Ok(()),
            other => Err(format!("{path} is damaged, and the verification says {other:?}").into()),
        }
    }
}

/// Adds a value with its time, if it is the highest so far.
fn note<T: Ord>(history: &mut Vec<(T, Duration)>, value: Option<T>, now: Duration) {
    if let Some(value) = value.filter(|value| history.last().is_none_or(|(last, _)| last < value)) {
        history.push((value, now));
    }
}
