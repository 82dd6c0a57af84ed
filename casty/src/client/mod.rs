//! Clients, which call a cluster without being one of its nodes.

mod catch_up;
mod cluster;
mod config;
mod counts;
mod error;
mod find;
mod group_recovery;
mod inner;
mod links;
mod types;
mod waking;

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub use config::ClientConfig;
pub use error::{ClientEnded, ConnectError, FindError};
pub use find::Find;
pub use group_recovery::{recover_group, recover_lost_groups};

use self::inner::{Dispatch, Inner};
use self::links::ClientLinks;
use self::types::FoundTypes;
use crate::actor::remote::Addressed;
use crate::actor::{ActorRef, ActorSystem, FromId, Registered, ShutdownReport};
use crate::base::{NodeId, OnDrop};
use crate::codec::own::encode;
use crate::codec::{DecodeError, EncodeError, decode};
use crate::entity::RouterRoutes;
use crate::entity::{Declaration, Entities, EntityRef, LAST_SENDS_MAX, Regions, Router, RouterSettings};
use crate::net::{GatewayLink, Member, Settings};
use crate::node::{Calls, LookupResult, LookupTarget, incarnation};
use crate::remote::Hub;
use crate::state::Persistent;

/// How long a client stays with a node that belongs to no cluster or knows no leader of it.
const USELESS_AFTER: Duration = Duration::from_millis(1_500);

/// The longest time that a client stays with such a node. The time doubles with each such node in a row.
const USELESS_AFTER_LONGEST: Duration = Duration::from_secs(24);

/// How often a client checks whether it should leave its node, while a group has no leader.
const LEADERLESS_PERIOD: Duration = Duration::from_millis(100);

/// How often a client that has slept checks whether it is connected again.
const RECONNECTED_PERIOD: Duration = Duration::from_millis(10);

/// A client of a cluster: a program that calls entities, singletons and actors, but is not a node. It stores no replicas, has
/// no vote, needs no address, and can come and go at any time.
///
/// A client is connected to one node, which forwards its messages to the others. If the client loses this node, it connects to
/// another one, and repeats the requests to entities that were not answered. Each request still changes state only once, and
/// the caller gets its first reply. Asks to actors that went through the lost node fail with
/// [`AskError::Unknown`](crate::AskError::Unknown). Messages are checked at compile time, because the client is built with the
/// types of the actors.
///
/// A client can decode a reference to an entity once it has [found](Self::entities) the entity's type.
///
/// A client is also an [`ActorSystem`] for its own actors. It may send references to them in messages. These references work
/// while the client runs, on the nodes that it has called.
///
/// Clones are cheap handles of the same client. Dropping the last one closes its connection at once.
///
/// ```no_run
/// # use casty::prelude::*;
/// # #[message] pub struct Deposit { pub amount: u64 }
/// # #[persistent] pub struct Account { balance: u64 }
/// # #[actor] impl Account {
/// #     fn new(_id: EntityId) -> Self { Self { balance: 0 } }
/// #     #[handler] fn deposit(&mut self, msg: Deposit) -> u64 { self.balance += msg.amount; self.balance }
/// # }
/// use casty::cluster::{Client, ClientConfig, Tls};
///
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// let config = ClientConfig::new(["10.0.0.1:8001", "10.0.0.2:8001"]).tls(Tls::from_pem("ca.pem", "edge.pem", "edge.key"));
/// let client = Client::connect(config).await?;
/// let accounts = client.entities::<Account>("account").await?;
/// let balance = accounts.entity("user-1").deposit(Deposit { amount: 100 }).await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Client {
    inner: Arc<Inner>,
    gateway: Arc<GatewayLink>,
    running: Arc<RunningClient>,
}

/// Ends the client when its last clone is dropped.
struct RunningClient {
    inner: Arc<Inner>,
    /// A shutdown holds the lock, so that another one waits for it.
    tasks: Mutex<JoinSet<()>>,
}

impl Client {
    /// Connects to a node, and returns when the node has described the cluster. If the client loses its node later, it connects
    /// to another one by itself.
    pub fn connect(config: ClientConfig) -> BoxFuture<'static, Result<Self, ConnectError>> {
        async move {
            config.check()?;
            let system = ActorSystem::builder(config.name.clone()).ask_timeout(config.ask_timeout).build();
            let seed = config.seed.unwrap_or_else(|| rand::RngExt::random(&mut StdRng::from_rng(&mut rand::rng())));
            let settings = Settings {
                seeds: config.seeds.clone(),
                discovery: config.discovery.clone(),
                tls: config.tls.clone(),
                secret: config.secret.clone(),
                nonces_from_seed: config.replayable,
                incarnation: if config.replayable { seed } else { incarnation() },
                seed,
                level: config.level,
                ..Settings::new(config.name.clone(), String::new())
            };
            let dispatch = Arc::new(Dispatch::default());
            let assemble = |gateway| Self::assemble(&config, system, gateway, &dispatch);
            let client = GatewayLink::start(settings, config.net.clone(), dispatch.clone(), assemble)?;
            let mut welcomed = client.inner.welcomed.subscribe();
            if timeout(config.connect_timeout, welcomed.wait_for(|welcomed| *welcomed)).await.is_err() {
                let last = client
                    .gateway
                    .failure()
                    .unwrap_or_else(|| "the node that answered does not belong to a cluster yet".into());
                return Err(ConnectError::Unreachable { cluster: config.name, after: config.connect_timeout, last });
            }
            Ok(client)
        }
        .boxed()
    }

    fn assemble(config: &ClientConfig, system: ActorSystem, gateway: Arc<GatewayLink>, dispatch: &Dispatch) -> Self {
        let me = gateway.me().key;
        let links = Arc::new(ClientLinks::new(system.env()));
        links.connect(&gateway);
        let (window, ask_timeout) = (config.window, config.ask_timeout);
        let router_settings =
            RouterSettings { window, ask_timeout, tracer: config.tracer.clone(), ..RouterSettings::default() };
        let router = Router::new(me, links.clone(), Arc::<Regions>::default(), router_settings, system.env().clone());
        let hub = Hub::new(me, links.clone(), &system);
        let types = Arc::<FoundTypes>::default();
        hub.set_entity_routes(Arc::new(RouterRoutes::new(router.clone(), types.clone())));
        let inner = Arc::new(Inner {
            system,
            links,
            router,
            hub,
            types,
            // Each process of a client has another key.
            calls: Calls::counting_from(0),
            cluster: Default::default(),
            counts: Default::default(),
            ended: watch::Sender::new(None),
            welcomed: watch::Sender::new(false),
            announced_origin: me.0.into(),
            knows_leader: watch::Sender::new(false),
            recoveries: tokio::sync::RwLock::default(),
        });
        dispatch.connect(&inner);
        let mut tasks = JoinSet::new();
        tasks.spawn(inner.router.clone().run().boxed());
        tasks.spawn(keep_introduced(inner.clone(), gateway.clone()).boxed());
        tasks.spawn(leave_useless_nodes(inner.clone(), gateway.clone()).boxed());
        tasks.spawn(leave_cut_off_nodes(inner.clone(), gateway.clone()).boxed());
        tasks.spawn(catch_up_on_request(inner.clone()).boxed());
        tasks.spawn(check_connection_after_sleeps(inner.clone()).boxed());
        tasks.spawn(inner.clone().keep_sending_counts().boxed());
        tasks.spawn(end_if_refused(inner.clone(), gateway.clone()).boxed());
        // A simulation ends a runtime to crash its program, which then does nothing more.
        if !config.replayable {
            let inner = inner.clone();
            tasks.spawn(OnDrop::new(move || inner.end_with_runtime()).hold().boxed());
        }

        let running = Arc::new(RunningClient { inner: inner.clone(), tasks: Mutex::new(tasks) });
        Self { inner, gateway, running }
    }

    /// Finds an entity type that a node has [started](crate::cluster::Node::entities). The look-up waits for a type that does
    /// not exist yet.
    ///
    /// From then on, replies and messages to this client can contain references to entities of that type.
    pub fn entities<A: Registered + Persistent + FromId>(&self, name: impl Into<String>) -> Find<Entities<A>> {
        Find::new(self.inner.clone(), LookupTarget::Type(name.into()), |inner, name, found| {
            let Declaration { shards, store, .. } = declared::<A>(name, found, false)?;
            Ok(Entities::new(inner.router.clone(), name, shards).in_database(store.is_some()))
        })
    }

    /// Finds a singleton that a node has [started](crate::cluster::Node::singleton). The look-up waits for one that does not
    /// exist yet.
    pub fn singleton<A: Registered + FromId>(&self, name: impl Into<String>) -> Find<EntityRef<A>> {
        Find::new(self.inner.clone(), LookupTarget::Type(name.into()), |inner, name, found| {
            declared::<A>(name, found, true)?;
            Ok(Entities::<A>::new(inner.router.clone(), name, 1).entity(name))
        })
    }

    /// Finds the actor with this name on any node of the cluster. The actor was spawned with
    /// [`named`](crate::actor::Spawn::named). The look-up waits for a name that does not exist yet.
    pub fn lookup<A: Addressed>(&self, name: impl Into<String>) -> Find<ActorRef<A>> {
        Find::new(self.inner.clone(), LookupTarget::Actor(name.into()), |inner, name, found| {
            let wrong = |found: String| {
                let (name, expected) = (name.to_owned(), format!("a `{}`", A::NAME));
                FindError::WrongType { name, expected, found }
            };
            let LookupResult::Actor(address) = found else { return Err(wrong("an entity type".to_owned())) };
            if *address.actor != *A::NAME {
                return Err(wrong(format!("a `{}`", address.actor)));
            }
            let _inside = inner.system.env().enter();
            let reference = encode(&address).ok().and_then(|address| decode(&address).ok());
            reference.ok_or_else(|| wrong("an actor whose address cannot be read".to_owned()))
        })
    }

    /// Encodes the address of one of the client's actors as bytes, as [`Node::export`](crate::cluster::Node::export) does.
    pub fn export<A: Addressed>(&self, actor: &ActorRef<A>) -> Result<Vec<u8>, EncodeError> {
        encode(actor)
    }

    /// Returns a reference to an actor that a node has [exported](crate::cluster::Node::export).
    pub fn import<A: Addressed>(&self, address: &[u8]) -> Result<ActorRef<A>, DecodeError> {
        let _inside = self.inner.system.env().enter();
        decode(address)
    }

    /// Returns the node to which the client is connected, or `None` while it looks for one.
    pub fn connected_to(&self) -> Option<NodeId> {
        // Without its runtime, the connection cannot report its own end.
        if *self.inner.ended.borrow() == Some(ClientEnded::RuntimeEnded) {
            return None;
        }
        self.gateway.node().map(|member| member.id)
    }

    /// Returns the nodes of the cluster, by id, as far as the client knows.
    pub fn members(&self) -> Vec<Member> {
        self.gateway.members()
    }

    /// Waits until the client can never connect again, and returns the reason. For example, all nodes refuse its secret, or its
    /// runtime has shut down. All requests then fail. The future does not complete while the client works or looks for a node.
    ///
    /// If the nodes have lost the state of their cluster and found a new one, the client joins that one by itself. Requests that
    /// were sent to the earlier cluster end with [`AskError::Unknown`](crate::AskError::Unknown).
    pub fn ended(&self) -> BoxFuture<'_, ClientEnded> {
        self.inner.wait_until_ended().boxed()
    }

    /// Stops the client's actors, waits up to ten seconds until the messages are handled that it has sent to entities, sends all
    /// queued messages, and closes the connection. Asks that still wait for an answer fail. This ends all clones of the client.
    pub fn shutdown(self) -> BoxFuture<'static, ShutdownReport> {
        async move {
            let mut tasks = self.running.tasks.lock().await;
            let report = self.inner.system.shutdown().await;
            self.inner.router.begin_to_close("the client has been shut down");
            let sends = self.inner.router.open_sends();
            sends.all_ended(crate::base::deadline(LAST_SENDS_MAX)).await;
            sends.log_the_rest();
            self.inner.hub.close("the client has been shut down");
            self.inner.router.close("the client has been shut down");
            self.inner.send_counts();
            self.gateway.shutdown().await;
            tasks.shutdown().await;
            report
        }
        .boxed()
    }
}

impl Deref for Client {
    type Target = ActorSystem;

    fn deref(&self) -> &ActorSystem {
        &self.inner.system
    }
}

/// Fails all waiting requests, because nothing can answer them any more.
impl Drop for RunningClient {
    fn drop(&mut self) {
        self.inner.hub.close("the client is gone");
        self.inner.router.close("the client is gone");
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("connected_to", &self.connected_to()).finish_non_exhaustive()
    }
}

/// Returns the declaration that was found, if it belongs to `A` and is a singleton or an entity type as expected.
fn declared<A: Registered>(name: &str, found: LookupResult, single: bool) -> Result<Declaration, FindError> {
    let describe = |actor: &str, single: bool| match single {
        true => format!("the singleton `{actor}`"),
        false => format!("the entity type of `{actor}`"),
    };
    let wrong =
        |found: String| Err(FindError::WrongType { name: name.to_owned(), expected: describe(A::NAME, single), found });
    match found {
        LookupResult::Type(declaration) if declaration.actor == A::NAME && declaration.single == single => {
            Ok(declaration)
        }
        LookupResult::Type(declaration) => wrong(describe(&declaration.actor, declaration.single)),
        _ => wrong("an actor".to_owned()),
    }
}

/// Introduces the client to each node to which it connects.
async fn keep_introduced(inner: Arc<Inner>, gateway: Arc<GatewayLink>) {
    let mut node = gateway.watch();
    loop {
        inner.knows_leader.send_replace(false);
        if node.borrow_and_update().is_some() {
            inner.introduce();
        }
        if node.changed().await.is_err() {
            return;
        }
    }
}

/// Asks the questions with which the client [catches up](catch_up).
async fn catch_up_on_request(inner: Arc<Inner>) {
    inner.links.catch_up.run(|| inner.round_trip().map(drop)).await;
}

/// Holds the client's calls after each [sleep](waking), until a node of its cluster has answered.
async fn check_connection_after_sleeps(inner: Arc<Inner>) {
    let check = || async {
        while !(inner.round_trip().await && inner.links.is_attached()) {
            sleep(RECONNECTED_PERIOD).await;
        }
    };
    inner.links.sleep_watch.run(check).await;
}

/// Ends the client when all nodes have refused it for too long.
async fn end_if_refused(inner: Arc<Inner>, gateway: Arc<GatewayLink>) {
    let why = gateway.refused().await;
    inner.end(ClientEnded::Refused { why });
}

/// Leaves a node that knows no leader of the cluster, because it has lost the other nodes or never reached them.
async fn leave_useless_nodes(inner: Arc<Inner>, gateway: Arc<GatewayLink>) {
    let (mut node, mut knows_leader) = (gateway.watch(), inner.knows_leader.subscribe());
    let (links, mut patience) = (&inner.links, USELESS_AFTER);
    loop {
        let has_leader = *knows_leader.borrow_and_update();
        let useless = node.borrow_and_update().is_some() && !has_leader;
        if has_leader {
            patience = USELESS_AFTER;
        }
        let router = &inner.router;
        let waited = async move {
            sleep(patience).await;
            // With a long election timeout, an ordinary election takes longer. Another node must still have time to serve the requests.
            sleep((router.patience() / 4 * 3).saturating_sub(patience)).await;
            if links.is_attached() {
                links.catch_up.wait().await;
            }
        };
        tokio::select! {
            biased;
            changed = node.changed() => if changed.is_err() { return },
            changed = knows_leader.changed() => if changed.is_err() { return },
            () = waited, if useless => {
                if inner.recoveries.try_write().is_err() {
                    continue;
                }
                gateway.change_node();
                patience = (2 * patience).min(USELESS_AFTER_LONGEST);
            }
        }
    }
}

/// Leaves a node that has lost a member, and with it the leader of a group that the client calls.
async fn leave_cut_off_nodes(inner: Arc<Inner>, gateway: Arc<GatewayLink>) {
    let mut leaders = inner.router.watch_leaders();
    let mut patience = USELESS_AFTER;
    loop {
        leaders.mark_unchanged();
        if inner.router.groups().iter().all(|group| group.leader.is_some()) {
            patience = USELESS_AFTER;
            if leaders.changed().await.is_err() {
                return;
            }
            continue;
        }

        // An ordinary election ends in this time.
        let waited = inner.router.patience() / 4 * 3;
        sleep(LEADERLESS_PERIOD).await;
        let is_cut_off = || gateway.misses_a_member() && inner.router.has_missed_leader_for(waited);
        if !is_cut_off() {
            continue;
        }

        // The news of a leader may wait behind large replies.
        inner.round_trip().await;
        if is_cut_off() && inner.links.is_attached() && inner.recoveries.try_write().is_ok() {
            gateway.change_node();
            // If no node knows a leader, moving doesn't help, and it ends the asks to actors.
            sleep(patience).await;
            patience = (2 * patience).min(USELESS_AFTER_LONGEST);
        }
    }
}
