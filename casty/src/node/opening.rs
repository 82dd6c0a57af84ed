//! Opens the store of a starting node. If it is damaged, or the node was superseded or removed, the node first asks its
//! cluster whether it may [give up the files](super::ops::repairs::self_repair).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::control::decode_control;
use super::ops::repairs::self_repair::{RepairAnswer, RepairMessage, RepairRequest};
use super::ops::report::{RepairObstacle, WAS_REMOVED, WAS_SUPERSEDED};
use super::ops::restore::offline::archive::Scratch;
use super::record::NodeRecord;
use super::{NodeConfig, StartError};
use crate::base::{Level, line, spawn_blocking_boxed};
use crate::net::Listening;
use crate::storage::{DataFolder, DiskSettings, FolderMember, Identity, StoreError, Stores, SupersededBy};

/// How long a damaged or superseded node asks for permission at its start. The groups that it has led need new leaders first.
const ASKING_MAX: Duration = Duration::from_secs(5);

/// The store of a node that does not listen yet.
pub(super) enum FoundStore {
    Open(Arc<dyn Stores>),
    Damaged(DamagedStore),
}

/// A closed store whose damage is confirmed.
pub(super) struct DamagedStore {
    folder: FolderAccess,
    why: String,
}

/// Runs the blocking calls on a directory.
#[derive(Clone)]
struct FolderAccess {
    folder: DataFolder,
    /// A simulation runs everything on one thread.
    is_simulated: bool,
}

impl FolderAccess {
    fn of(config: &NodeConfig) -> Option<Self> {
        Some(Self { folder: folder_of(config)?, is_simulated: config.data_dir.is_none() })
    }

    async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&DataFolder) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StartError> {
        if self.is_simulated {
            return Ok(work(&self.folder)?);
        }
        let folder = self.folder.clone();
        let done = spawn_blocking_boxed(move || work(&folder)).await;
        Ok(done.map_err(|ended| StartError::Record(ended.into()))??)
    }

    async fn open(&self) -> Result<Arc<dyn Stores>, StartError> {
        Ok(self.run(|folder| folder.open()).await?)
    }

    async fn forget_superseded(&self) -> Result<(), StartError> {
        self.run(|folder| Ok(folder.forget_superseded())).await?.map_err(StartError::Record)
    }
}

/// Returns the directory of a node, unless it keeps its state in memory or in custom stores.
pub(super) fn folder_of(config: &NodeConfig) -> Option<DataFolder> {
    let (Some(path), Some(node)) = (config.data_dir.clone(), config.node_id.clone()) else {
        return config.simulated_folder.clone();
    };
    let budget = config.effective_memory_budget();
    let cache_bytes = usize::try_from(budget.cache).unwrap_or(usize::MAX);
    let settings = DiskSettings { cache_bytes, fsync: config.effective_replication().fsync };
    let identity = Identity { node, cluster: config.name.clone() };
    Some(DataFolder::at(path, identity, settings, budget, config.levels.newest))
}

/// Opens the store, unless it needs a repair.
pub(super) async fn find_store(config: &NodeConfig) -> Result<FoundStore, StartError> {
    let Some(folder) = FolderAccess::of(config) else { return Ok(FoundStore::Open(config.stores.clone())) };
    if let Some(path) = config.data_dir.clone() {
        folder.run(move |_| Scratch::check_restored(&path)).await?;
    }

    if let Some(why) = folder.run(|folder| folder.confirm_damage()).await? {
        return Ok(FoundStore::Damaged(DamagedStore { folder, why }));
    }
    match folder.open().await {
        Err(StartError::Store(StoreError::Corrupted { .. })) => {}
        opened => return opened.map(FoundStore::Open),
    }

    // The attempt has left a note if the disk seems to be to blame. After a false alarm, the next one succeeds.
    match folder.run(|folder| folder.confirm_damage()).await? {
        Some(why) => Ok(FoundStore::Damaged(DamagedStore { folder, why })),
        None => folder.open().await.map(FoundStore::Open),
    }
}

/// Gives up the store if the last run was superseded or removed, that still holds, and the cluster can do without the files.
/// `last` is the latest incarnation that the seeds know.
///
/// The files of a superseded node may have the last copy of writes that a recovery has given up, so only an operator deletes them.
pub(super) async fn replace_superseded(
    config: &NodeConfig,
    listening: &mut Listening,
    stores: Arc<dyn Stores>,
    last: Option<u64>,
) -> Result<Arc<dyn Stores>, StartError> {
    let Some(folder) = FolderAccess::of(config) else { return Ok(stores) };
    let Some((incarnation, by)) = folder.run(|folder| Ok(folder.superseded())).await? else { return Ok(stores) };

    // An earlier release ignores the note, and may have begun another incarnation since.
    let member = NodeRecord::stored_member(&*stores).map_err(StartError::Record)?;
    let member = member.filter(|member| member.incarnation == incarnation);
    // The cluster may have forgotten the other process. Otherwise it supersedes this node once more.
    let is_forgotten = by == SupersededBy::Gossip && last <= Some(incarnation);
    let Some(member) = member.filter(|_| !is_forgotten) else {
        folder.forget_superseded().await?;
        return Ok(stores);
    };

    let is_removed = by == SupersededBy::Removal;
    let has_room = is_removed || folder.run(|folder| Ok(folder.has_room_for_copy())).await?;
    // Until then, all peers may run a release that answers no such request. The decision of its meta group has to do.
    let is_before_requests = stores.level().is_none_or(|(level, _)| level < Level::MARKS);
    if !(by != SupersededBy::Gossip && is_before_requests && has_room) {
        let why = if is_removed { WAS_REMOVED } else { WAS_SUPERSEDED };
        let request = RepairRequest::new(incarnation, why, (!has_room).then_some(RepairObstacle::NoRoom));
        if let RepairAnswer::Refused { reason } = ask_members(listening, member, request).await {
            return keep_superseded(&folder, stores, by, reason, has_room).await;
        }
    }

    // Its groups have lost no write when they continued without it, and each has a sound copy.
    if is_removed {
        NodeRecord::end_stored(&*stores).await.map_err(StartError::Record)?;
        folder.forget_superseded().await?;
        return Ok(stores);
    }

    stores.close().await;
    folder.run(move |folder| folder.set_aside(folder.key_of(incarnation))).await?;
    tracing::warn!(
        target: "casty::node::opening",
        "the cluster has replaced or removed this node, which sets its files aside and joins as a new one; delete \
         `casty.redb.given-up-repair-*` in its data directory once the cluster has all its data"
    );
    let stores = folder.open().await?;
    folder.forget_superseded().await?;
    Ok(stores)
}

/// Continues with the store of a superseded node that may not set it aside, unless its incarnation is over.
async fn keep_superseded(
    folder: &FolderAccess,
    stores: Arc<dyn Stores>,
    by: SupersededBy,
    reason: String,
    has_room: bool,
) -> Result<Arc<dyn Stores>, StartError> {
    // Replaced nodes could elect a leader among themselves, so this one must not run. The note stays for the next start.
    if by != SupersededBy::Gossip {
        stores.close().await;
        return Err(StartError::Replaced { reason });
    }

    if has_room {
        tracing::warn!(
            target: "casty::node::opening",
            reason = %line(&reason),
            "this node was superseded, but continues with its files, because the cluster may need them; if nodes have started \
             without their data directories, stop all nodes, and then start them with their directories"
        );
    } else {
        // The cluster may be well, so nobody should stop it.
        tracing::warn!(
            target: "casty::node::opening",
            "this node was superseded, but its disk has no space to keep its files beside a new copy; enlarge the disk"
        );
    }
    folder.forget_superseded().await?;
    Ok(stores)
}

impl DamagedStore {
    /// Sets the files aside if the cluster permits that, and opens an empty store. Otherwise it opens the damaged one,
    /// which serves as far as it can.
    pub(super) async fn repair(
        self,
        config: &NodeConfig,
        listening: &mut Listening,
    ) -> Result<Arc<dyn Stores>, StartError> {
        let Self { folder, why } = self;
        let (member, has_room) = folder.run(|folder| Ok((folder.member(), folder.has_room_for_copy()))).await?;
        let answer = match member {
            Some(member) => {
                let obstacle = RepairObstacle::on_own_node(config.repairs_itself, has_room);
                ask_members(listening, member, RepairRequest::new(member.incarnation, &why, obstacle)).await
            }
            None => RepairAnswer::refused(&RepairObstacle::NoMember),
        };

        match answer {
            RepairAnswer::Permitted { replaced } => {
                folder.run(move |folder| folder.set_aside(replaced)).await?;
                tracing::warn!(
                    target: "casty::node::opening",
                    why = %line(&why),
                    "the data of this node is damaged; it has set its files aside, and copies the data from the other nodes"
                );
            }
            RepairAnswer::Refused { reason } => {
                tracing::error!(
                    target: "casty::node::opening",
                    why = %line(&why),
                    reason = %line(&reason),
                    "the data of this node is damaged, and it cannot repair itself now"
                );
            }
        }
        folder.open().await
    }
}

/// Asks the members of the cluster until one permits the repair. Otherwise it returns the last refusal.
async fn ask_members(listening: &mut Listening, member: FolderMember, request: RepairRequest) -> RepairAnswer {
    let mut last = match &request.obstacle {
        Some(reason) => RepairAnswer::Refused { reason: reason.clone() },
        None => RepairAnswer::refused(&RepairObstacle::NoAnswer),
    };
    let question = crate::codec::own::encode(&RepairMessage::Request(request.clone())).unwrap_or_default();
    let (answers, mut received) = mpsc::channel::<Bytes>(1);

    let receive = async {
        while let Some(answer) = received.recv().await {
            let Ok(RepairMessage::Answer(answer)) = decode_control(&answer) else { continue };
            // With an obstacle of its own, the node asks only so that the status names it.
            if request.obstacle.is_some() {
                return;
            }
            last = answer;
            if matches!(last, RepairAnswer::Permitted { .. }) {
                return;
            }
        }
    };
    tokio::select! {
        biased;
        () = receive => {}
        () = sleep(ASKING_MAX) => {}
        () = listening.ask_members(member.cluster_id, &question, answers) => {}
    }
    last
}
