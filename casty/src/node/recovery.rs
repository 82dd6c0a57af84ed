//! Builds a new cluster from the data folders or backups of another one.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::RngExt;
use tokio::task::spawn_blocking;

use super::bootstrap::Charter;
use super::life::NodeRecord;
use super::meta::Command;
use super::start::incarnation;
use crate::base::{CollectTree, GroupId, NodeId, NodeKey, ThreadRng};
use crate::codec::encode;
use crate::raft::{stored_voters, take_over};
use crate::storage::{DiskStores, Identity, LogPosition, OfflineFile, StoreError, StoredGroup, Stores, durably};

/// The result of [`recover`]: the data that it found and copied into the new cluster. Its `Display` is a report for people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// The only node of the recovered cluster. The new folder belongs to it.
    pub node: NodeId,
    /// The name of the cluster.
    pub cluster: String,
    /// The groups of the cluster.
    pub groups: Vec<RecoveredGroup>,
}

/// The recovered data of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecoveredGroup {
    /// The group.
    pub group: GroupId,
    /// The file with the longest log, and the term and index of its last entry. `None` if no file contains the group, which
    /// then starts empty.
    pub from: Option<(PathBuf, u64, u64)>,
    /// The number of replicas that were found.
    pub found: usize,
    /// The number of replicas that the group had, according to the longest log.
    pub replicas: usize,
    /// Whether nothing is missing: a majority of the replicas was found, and each of them was synced. The group then has every
    /// change that was acknowledged before the nodes stopped, or before the first backup started.
    pub complete: bool,
}

/// Why a cluster could not be recovered. At most the new folder was changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// A file cannot be used.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A file belongs to a node that was not a member of a cluster.
    #[error("cannot use {}: its node was never a member of a cluster, or has left it", .file.display())]
    NoMember {
        /// The file.
        file: PathBuf,
    },
    /// Two files belong to different clusters.
    #[error("cannot use {} and {} together: they belong to different clusters", .first.display(), .second.display())]
    Different {
        /// A file.
        first: PathBuf,
        /// A file of another cluster.
        second: PathBuf,
    },
    /// No file contains the meta group, which describes the other groups.
    #[error(
        "cannot recover the cluster: no file contains the meta group, which describes the cluster; add the files of more nodes"
    )]
    NoMeta,
    /// A file cannot be decoded, or the new folder cannot be written.
    #[error("cannot recover the cluster: {0}")]
    Io(#[from] io::Error),
}

/// Builds a cluster of one node in the folder `into`. Its state comes from the data folders of another cluster's nodes, or from
/// [backups](super::Node::backup) of them. Then start more nodes with empty folders, and they join the new cluster.
///
/// For each group, `recover` uses the longest log that it finds. If a majority of the group's replicas is there, this log has
/// every acknowledged change. Otherwise the last changes may be missing. Copies of different nodes are of different moments, so an
/// effect in one group can be restored without its cause in another. The files in `from` are not changed.
///
/// **The nodes of the other cluster must not run again.** Otherwise there are two clusters with different states.
///
/// The command `casty recover` calls this function.
pub async fn recover(
    from: impl IntoIterator<Item = PathBuf>,
    into: impl AsRef<Path>,
) -> Result<Recovery, RecoverError> {
    recover_into(from.into_iter().collect(), into.as_ref().to_owned()).await
}

/// Does the work of [`recover`]. This is not generic, so that it is compiled with casty.
fn recover_into(from: Vec<PathBuf>, into: PathBuf) -> BoxFuture<'static, Result<Recovery, RecoverError>> {
    async move {
        let to = into.clone();
        let gathered = spawn_blocking(move || gather(&from, &to)).await.map_err(io::Error::other)??;
        let Gathered { identity, last_incarnation, charter, level, recovery } = gathered;
        let opened = {
            let identity = identity.clone();
            spawn_blocking(move || DiskStores::open(into, &identity)).await
        };
        let stores = opened.map_err(io::Error::other)??;
        let (incarnation, charter) = (incarnation_after(last_incarnation), with_new_id(charter));
        let recovered = Command::Recovered { id: identity.node.clone(), incarnation };
        let recovered = encode(&recovered).map_err(io::Error::other)?;
        for RecoveredGroup { group, .. } in &recovery.groups {
            let commands = if *group == GroupId::META { vec![recovered.clone().into()] } else { Vec::new() };
            take_over(&*stores.log(*group)?, NodeKey::new(&identity.node, incarnation), commands).await?;
        }
        NodeRecord::write_recovered(&stores, incarnation, charter).await?;
        if let Some((level, release)) = level {
            durably(|done| stores.rise(level, &release, done)).await?;
        }
        stores.close().await;
        Ok(recovery)
    }
    .boxed()
}

/// Returns the incarnation of the recovered node. The old one may have run on after its backup, and an earlier recovery may have
/// used the same backup. Databases and clients remember the requests of both, so the node must not number its own like them.
fn incarnation_after(last: u64) -> u64 {
    // The clock may be behind.
    incarnation().max(last.saturating_add(1 + u64::from(ThreadRng.random::<u32>() >> 12)))
}

/// Returns the same charter with another attempt number. The cluster id is a hash of the charter, so the new cluster has
/// another id.
fn with_new_id(charter: Charter) -> Charter {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u32);
    Charter { attempt: charter.attempt.wrapping_add(now | 1), ..charter }
}

struct Gathered {
    identity: Identity,
    last_incarnation: u64,
    charter: Charter,
    /// The highest level in any of the files.
    level: Option<(u16, String)>,
    recovery: Recovery,
}

/// The key of a node, and the incarnation number from which the key was made.
#[derive(Clone, Copy)]
struct NodeIncarnation {
    key: NodeKey,
    incarnation: u64,
}

/// A file, and the node that wrote it.
struct Source {
    salvage: OfflineFile,
    node: NodeIncarnation,
    charter: Charter,
    level: Option<(u16, String)>,
}

/// Reads all files, and copies the longest log of each group to the new folder.
fn gather(from: &[PathBuf], into: &Path) -> Result<Gathered, RecoverError> {
    let sources = from.iter().map(|path| Source::open(path)).collect::<Result<Vec<_>, _>>()?;
    let first = sources.first().ok_or(RecoverError::NoMeta)?;
    let different = |source: &&Source| source.charter != first.charter;
    if let Some(other) = sources.iter().find(different) {
        let (first, second) = (first.salvage.file().to_owned(), other.salvage.file().to_owned());
        return Err(RecoverError::Different { first, second });
    }
    let mut groups: BTreeSet<GroupId> = (0..=first.charter.groups).map(GroupId).collect_tree();
    for source in &sources {
        groups.extend(source.salvage.groups()?);
    }
    let (mut recovered, mut best, mut held) = (Vec::new(), Vec::new(), BTreeMap::<NodeKey, usize>::new());
    for group in groups {
        let (source, report) = recovered_group(group, &sources)?;
        if let Some(source) = source {
            *held.entry(source.node.key).or_default() += 1;
            best.push((group, &source.salvage));
        }
        recovered.push(report);
    }
    if recovered.first().is_none_or(|meta| meta.from.is_none()) {
        return Err(RecoverError::NoMeta);
    }
    // The recovered cluster continues as the node whose file contributes the most groups: that node most likely had replicas.
    let holds = |source: &&Source| held.get(&source.node.key).copied().unwrap_or_default();
    let primary = sources.iter().max_by_key(holds).ok_or(RecoverError::NoMeta)?;
    let identity = primary.salvage.identity().clone();
    OfflineFile::gather(into, &identity, best)?;
    let recovery = Recovery { node: identity.node.clone(), cluster: identity.cluster.clone(), groups: recovered };
    let (last_incarnation, charter) = (primary.node.incarnation, primary.charter.clone());
    let level = sources.iter().filter_map(|source| source.level.clone()).max();
    Ok(Gathered { identity, last_incarnation, charter, level, recovery })
}

/// Finds the file with the longest log of a group.
fn recovered_group(group: GroupId, sources: &[Source]) -> Result<(Option<&Source>, RecoveredGroup), RecoverError> {
    let (mut logs, mut forgotten) = (Vec::<(&Source, StoredGroup, LogPosition)>::new(), None);
    for source in sources {
        let stored = source.salvage.group(group)?;
        forgotten = forgotten.max(stored.log.forgotten);
        if let Some(last) = stored.last() {
            logs.push((source, stored, last));
        }
    }
    let found: BTreeSet<_> = logs.iter().map(|(source, ..)| source.node.key).collect_tree();
    let synced = logs.iter().filter(|(source, ..)| source.salvage.is_synced()).map(|(source, ..)| source.node.key);
    let synced: BTreeSet<_> = synced.collect_tree();
    // The order is that of an election: first the term, then the length of the log (Raft, 5.4.1).
    let longest = logs.into_iter().max_by_key(|(.., last)| (last.term, last.index));
    let Some((source, stored, last)) = longest else {
        return Ok((None, RecoveredGroup { group, from: None, found: 0, replicas: 0, complete: false }));
    };
    let voters = stored_voters(&stored.log.entries, stored.snapshot.as_ref())?;
    let all: BTreeSet<_> = voters.iter().flatten().copied().collect_tree();
    let majority = |voters: &BTreeSet<NodeKey>| 2 * voters.intersection(&synced).count() > voters.len();
    let report = RecoveredGroup {
        group,
        from: Some((source.salvage.file().to_owned(), last.term, last.index)),
        found: all.intersection(&found).count(),
        replicas: all.len(),
        // A replica that deleted its log and came back later may have had entries after those of the longest log.
        complete: !voters.is_empty() && voters.iter().all(majority) && Some(last) >= forgotten,
    };
    Ok((Some(source), report))
}

impl Source {
    fn open(path: &Path) -> Result<Self, RecoverError> {
        let salvage = OfflineFile::open(path)?;
        let none = || RecoverError::NoMember { file: salvage.file().to_owned() };
        let record = salvage.record()?.ok_or_else(none)?;
        let (incarnation, charter) = NodeRecord::parse(&record)?.ok_or_else(none)?;
        let key = NodeKey::new(&salvage.identity().node, incarnation);
        Ok(Self { node: NodeIncarnation { key, incarnation }, charter, level: salvage.level()?, salvage })
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "recovered the cluster {:?} with the node {}:", self.cluster, self.node)?;
        self.groups.iter().try_for_each(|group| writeln!(f, "  {group}"))?;
        writeln!(
            f,
            "copies of different nodes are of different moments, so an effect may be restored without its cause"
        )
    }
}

impl fmt::Display for RecoveredGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, from, found, replicas, complete } = self;
        let Some((file, term, index)) = from else {
            return write!(f, "group {group}: in no file; it starts empty, and ITS STATE IS LOST");
        };
        write!(f, "group {group}: up to entry {index} of term {term}, from {}; ", file.display())?;
        write!(f, "{found} of {replicas} replicas found; ")?;
        match complete {
            true => write!(f, "every acknowledged change is there"),
            false => write!(f, "THE LAST ACKNOWLEDGED CHANGES MAY BE LOST"),
        }
    }
}
