//! Serves the clients that are connected to this node: it tells them which node leads each group, looks up names for them, and counts
//! their calls.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use super::group_recovery::{GroupRecovery, RecoverGroupError, Recoveries};
use super::names::NameService;
use super::polls::Polls;
use crate::actor::remote::Address;
use crate::base::{GroupId, NodeKey, SharedSort, StableMap};
use crate::entity::{Declaration, EntityTypes, Leading, SentCalls, decode_to_region, decode_to_router, older_clients};
use crate::net::Lane;
use crate::net::wire::Kind;
use crate::node::core::Core;
use crate::node::peers::Capability;

/// How many look-ups of one client may wait for an answer.
const QUESTIONS_MAX: usize = 256;

/// The longest name that a client can look up, in bytes.
const NAME_BYTES_MAX: usize = 1 << 10;

/// How long a node continues one look-up.
pub(crate) const QUESTION_MAX: Duration = Duration::from_secs(3_600);

/// A message from a client to its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ClientMessage {
    /// The client sends its requests under this origin. This is the first message on a connection.
    Hello { origin: NodeKey },
    /// Looks up a name. The answer has the same id.
    Find { id: u64, sought: LookupTarget, within_ms: u64 },
    /// Asks to [continue](crate::node::Node::recover_group) a group that has lost its majority. The answer has the same id.
    RecoverGroup { id: u64, group: GroupId },
    /// Asks for the groups of the cluster. Only nodes that can read level 2 answer.
    ListGroups { id: u64 },
    /// The counts of the client's calls. Only a node that [takes them](GatewayMessage::TakesCalls) gets this message.
    Calls(SentCalls),
}

/// The target of a look-up, by name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LookupTarget {
    /// An actor.
    Actor(String),
    /// An entity type.
    Type(String),
}

/// A message from a node to a client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GatewayMessage {
    /// The node belongs to this cluster, which was founded with this many data groups.
    Welcome { cluster_id: u64, groups: u16 },
    /// The groups that have leaders, as far as the node knows. All other groups have none. Clients that can read level 1 also get
    /// the children without a leader, as closed. Earlier clients get one leader for each family.
    Leading(Vec<Leading>),
    /// The answer to a [`ClientMessage::Find`].
    LookupResult { id: u64, found: LookupResult },
    /// The answer to a [`ClientMessage::RecoverGroup`].
    GroupRecovered { id: u64, recovered: Result<GroupRecovery, RecoverGroupError> },
    /// The highest level of the cluster that the client can read. Only clients that can read level 1 get this message.
    Level(u16),
    /// The node's requests wait this long for a leader. It follows the welcome. Only clients that can read level 2 get this message.
    Patience { millis: u64 },
    /// The answer to a [`ClientMessage::ListGroups`]. It is empty if the cluster has not admitted the node.
    Groups { id: u64, groups: Vec<GroupId> },
    /// The node takes the counts of the client's calls. It follows the welcome. Only clients that can read level 3 get this message.
    TakesCalls,
}

/// The result of a look-up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LookupResult {
    Actor(Address),
    Type(Declaration),
    /// Nothing with this name existed within the time.
    Nothing,
    /// Too many look-ups of the client wait for an answer.
    TooMany,
}

/// The clients that are connected to this node.
pub(crate) struct Gateway {
    core: Arc<Core>,
    entity_types: EntityTypes,
    names: Arc<NameService>,
    polls: Arc<Polls>,
    recoveries: Arc<Recoveries>,
    clients: Mutex<StableMap<NodeKey, ConnectedClient>>,
    /// Locked while the leaders are sent to clients, so that an older list never follows a newer one.
    sending: Mutex<()>,
}

struct ConnectedClient {
    /// The origin of the client's requests, once the client has announced it.
    origin: Option<NodeKey>,
    lookups: Arc<Semaphore>,
    /// Cancelled when the client disconnects. It then needs no more answers.
    left: CancellationToken,
}

impl Default for ConnectedClient {
    fn default() -> Self {
        Self { origin: None, lookups: Arc::new(Semaphore::new(QUESTIONS_MAX)), left: CancellationToken::new() }
    }
}

impl Gateway {
    pub(crate) fn new(
        core: Arc<Core>,
        entity_types: EntityTypes,
        names: Arc<NameService>,
        polls: Arc<Polls>,
        recoveries: Arc<Recoveries>,
    ) -> Arc<Self> {
        Arc::new(Self {
            core,
            entity_types,
            names,
            polls,
            recoveries,
            clients: Mutex::default(),
            sending: Mutex::default(),
        })
    }

    /// Returns the origins of the clients' requests.
    pub(crate) fn origins(&self) -> Vec<NodeKey> {
        self.clients.lock().values().filter_map(|connected| connected.origin).collect()
    }

    /// Removes a client whose connection has ended. Does nothing if it was not a client.
    pub(crate) fn left(&self, client: NodeKey) {
        self.core.router().client_calls().forget(client);
        if let Some(connected) = self.clients.lock().remove(&client) {
            connected.left.cancel();
        }
    }

    /// Counts the calls in a frame from or to a client that sends no counts. The receiver reports a frame that cannot be decoded.
    pub(crate) fn count_calls(&self, client: NodeKey, kind: Kind, body: &Bytes) {
        let now = Instant::now();
        if kind == Kind::ENTITY
            && let Ok(frame) = decode_to_region(body)
        {
            self.core.router().client_calls().see_request(client, frame, now);
        } else if kind == Kind::REPLY
            && let Ok((_, messages)) = decode_to_router(body)
        {
            let mut calls = self.core.router().client_calls();
            for message in messages {
                calls.see_answer(client, message, now);
            }
        }
    }

    fn introduced(&self, client: NodeKey, origin: NodeKey) {
        self.clients.lock().entry(client).or_default().origin = Some(origin);
    }

    /// Reserves one of the client's look-ups, and returns a token that is cancelled when the client disconnects. `None` if all
    /// are in use.
    fn start_lookup(&self, client: NodeKey) -> Option<(OwnedSemaphorePermit, CancellationToken)> {
        let mut clients = self.clients.lock();
        let connected = clients.entry(client).or_default();
        Some((connected.lookups.clone().try_acquire_owned().ok()?, connected.left.clone()))
    }

    fn all(&self) -> Vec<NodeKey> {
        let mut all: Vec<_> = self.clients.lock().keys().copied().collect();
        all.shared_sort();
        all
    }

    /// Handles a message from a client.
    pub(crate) fn receive(self: &Arc<Self>, client: NodeKey, message: ClientMessage) {
        match message {
            ClientMessage::Hello { origin } => {
                self.introduced(client, origin);
                self.welcome(client);
            }
            ClientMessage::Find { id, sought, within_ms } => self.look_up(client, id, sought, within_ms),
            ClientMessage::Calls(sent) => self.core.router().client_calls().add(sent),
            ClientMessage::ListGroups { id } => {
                let mut groups = Vec::new();
                if let Some(topology) = self.core.topology_if_admitted() {
                    groups.extend(topology.placements().keys().filter(|group| topology.has_begun(**group)));
                }
                self.send_to_client(client, &GatewayMessage::Groups { id, groups });
            }
            ClientMessage::RecoverGroup { id, group } => {
                // A client that asks more often than it may has not waited for the answers.
                let Some((place, _)) = self.start_lookup(client) else { return };
                let gateway = self.clone();
                let may_manage = self.core.links().may_manage(client);
                self.core.tasks().spawn(async move {
                    let recovered = match may_manage {
                        true => gateway.recoveries.recover(group).await,
                        false => Err(RecoverGroupError::OnlyClient),
                    };
                    gateway.send_to_client(client, &GatewayMessage::GroupRecovered { id, recovered });
                    drop(place);
                });
            }
        }
    }

    /// Sends the clients the leaders of the groups, and each change, until the node stops.
    pub(crate) async fn publish_leaders(self: Arc<Self>) {
        let mut leaders = self.core.router().watch_leaders();
        // These clients connected before the node belonged to a cluster.
        for client in self.all() {
            self.welcome(client);
        }
        while leaders.changed().await.is_ok() {
            let clients = self.all();
            if clients.is_empty() {
                continue;
            }
            self.send_leaders(&clients);
        }
    }

    fn send_leaders(&self, clients: &[NodeKey]) {
        let _held = self.sending.lock();
        let groups = self.core.router().groups().into_iter();
        let all =
            groups.filter_map(|it| it.leader.or(it.group.is_child().then(|| Leading::unknown(it.group)))).collect();
        let [all, families] = [all, older_clients::leaders(self.core.router())].map(GatewayMessage::Leading);
        for &client in clients {
            let knows_splits = self.core.links().client_supports(client, Capability::Splits);
            self.send_to_client(client, if knows_splits { &all } else { &families });
        }
    }

    /// Tells the clients when the level of the cluster rises, until the node stops.
    pub(crate) async fn publish_level(self: Arc<Self>) {
        let mut agreed = self.core.watch_topology();
        let mut published = 0;
        loop {
            let level = self.core.level();
            if level != published {
                published = level;
                for client in self.all() {
                    self.send_level(client);
                }
            }
            if agreed.changed().await.is_err() {
                return;
            }
        }
    }

    fn send_level(&self, client: NodeKey) {
        let level = self.core.links().level_for_client(client, self.core.level());
        if level > 0 {
            self.send_to_client(client, &GatewayMessage::Level(level));
        }
    }

    fn welcome(&self, client: NodeKey) {
        let (Some(cluster_id), Some(groups)) = (self.core.links().cluster_id(), self.core.router().families()) else {
            return;
        };
        self.send_level(client);
        self.send_to_client(client, &GatewayMessage::Welcome { cluster_id, groups });
        if self.core.links().client_supports(client, Capability::Patience) {
            let millis = u64::try_from(self.core.router().patience().as_millis()).unwrap_or(u64::MAX);
            self.send_to_client(client, &GatewayMessage::Patience { millis });
        }
        if self.core.links().client_supports(client, Capability::CallCounts) {
            self.send_to_client(client, &GatewayMessage::TakesCalls);
        }
        self.send_leaders(&[client]);
    }

    fn look_up(self: &Arc<Self>, client: NodeKey, id: u64, target: LookupTarget, within_ms: u64) {
        let Some((place, left)) = self.start_lookup(client) else {
            return self.send_to_client(client, &GatewayMessage::LookupResult { id, found: LookupResult::TooMany });
        };
        let (LookupTarget::Actor(name) | LookupTarget::Type(name)) = &target;
        if name.len() > NAME_BYTES_MAX {
            return self.send_to_client(client, &GatewayMessage::LookupResult { id, found: LookupResult::Nothing });
        }
        let gateway = self.clone();
        self.core.tasks().spawn(async move {
            let deadline = Instant::now() + Duration::from_millis(within_ms).min(QUESTION_MAX);
            tokio::select! {
                found = gateway.find(&target, deadline) => gateway.send_to_client(client, &GatewayMessage::LookupResult { id, found }),
                () = left.cancelled() => {}
            }
            drop(place);
        });
    }

    async fn find(&self, target: &LookupTarget, deadline: Instant) -> LookupResult {
        match target {
            LookupTarget::Actor(name) => {
                let look = || self.names.assigned().get(name).map(LookupResult::Actor);
                until(self.names.assigned().subscribe(), deadline, look).await
            }
            LookupTarget::Type(name) => {
                let look = || self.entity_types.named(name).map(LookupResult::Type);
                let found = until(self.entity_types.learned(), deadline, look).await;
                if let LookupResult::Type(declaration) = &found {
                    // The client may pass a reference to another node at once.
                    let _ = timeout_at(deadline, self.polls.wait_for_type(declaration.tag())).await;
                }
                found
            }
        }
    }

    fn send_to_client(&self, client: NodeKey, message: &GatewayMessage) {
        let encoded = crate::codec::own::encode(message).unwrap_or_default();
        if !self.core.links().send(client, Lane::Bulk, Kind::DESK, &mut |out| out.extend_from_slice(&encoded)) {
            // The client would use outdated leaders, or wait for an answer that never comes.
            self.core.links().disconnect(client);
        }
    }
}

/// Calls `look` now and after each change, until it finds something or the deadline has passed.
async fn until(
    mut changed: watch::Receiver<()>,
    deadline: Instant,
    look: impl Fn() -> Option<LookupResult>,
) -> LookupResult {
    loop {
        changed.borrow_and_update();
        if let Some(found) = look() {
            return found;
        }
        if !matches!(timeout_at(deadline, changed.changed()).await, Ok(Ok(()))) {
            return look().unwrap_or(LookupResult::Nothing);
        }
    }
}
