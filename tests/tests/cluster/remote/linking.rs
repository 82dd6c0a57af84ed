//! Tests links between actors of different nodes: a failure stops both, and a requested stop does not.

use std::sync::{Arc, Mutex};

use casty::actor::WatchError;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use tokio::time::timeout;

use super::support::transferred;

/// An actor that links itself with other partners.
#[derive(Default)]
struct Partner;

#[actor(name = "linking.Partner")]
impl Partner {
    #[message]
    fn link(&mut self, with: ActorRef<Partner>, ctx: &mut Ctx<Self>) {
        ctx.link(&with).unwrap();
    }

    #[message]
    fn unlink(&mut self, from: ActorRef<Partner>, ctx: &mut Ctx<Self>) -> bool {
        ctx.unlink(&from)
    }

    /// Does nothing. Its answer arrives after everything that was sent before.
    #[message]
    fn ping(&mut self) {}

    #[message]
    fn fail(&mut self) {
        fail();
    }
}

fn fail() {
    panic!("it fails (this panic belongs to the test)");
}

/// An actor that records the terminations of the actors that it watches.
struct Recorder(Arc<Mutex<Vec<Terminated>>>);

#[actor(name = "linking.Witness")]
impl Recorder {
    #[message]
    fn watch(&mut self, whom: ActorRef<Partner>, ctx: &mut Ctx<Self>) {
        ctx.watch(&whom).unwrap();
    }

    fn on_terminated(&mut self, terminated: Terminated) {
        self.0.lock().unwrap().push(terminated);
    }
}

/// An actor, with the terminations that a watcher on the same node recorded.
struct Watched {
    node: usize,
    actor: ActorRef<Partner>,
    ends: Arc<Mutex<Vec<Terminated>>>,
    _recorder: ActorRef<Recorder>,
}

impl Watched {
    async fn on(cluster: &Cluster, node: usize) -> Self {
        let actor = cluster.node(node).spawn(Partner).await.unwrap();
        let ends = Arc::<Mutex<Vec<Terminated>>>::default();
        let recorder = cluster.node(node).spawn(Recorder(ends.clone())).await.unwrap();
        recorder.watch(actor.clone()).await.unwrap();
        Self { node, actor, ends, _recorder: recorder }
    }

    /// Links this actor with another. When this method returns, the node of the other actor has received the link.
    async fn link(&self, cluster: &Cluster, other: &Self) {
        let far = transferred(cluster, other.node, self.node, &other.actor);
        self.actor.link(far.clone()).await.unwrap();
        // This ask arrives after the link message.
        far.ping().await.unwrap();
    }

    async fn unlink(&self, cluster: &Cluster, other: &Self) -> bool {
        let far = transferred(cluster, other.node, self.node, &other.actor);
        let linked = self.actor.unlink(far.clone()).await.unwrap();
        far.ping().await.unwrap();
        linked
    }

    fn id_seen_from(&self, cluster: &Cluster, node: usize) -> casty::ActorId {
        transferred(cluster, self.node, node, &self.actor).id()
    }

    /// Waits until the actor has stopped, checks that the watcher was notified once, and returns the reason.
    async fn end(&self) -> StopReason {
        eventually(DEADLINE, "it stops", || !self.ends.lock().unwrap().is_empty()).await;
        let ends = self.ends.lock().unwrap();
        assert_eq!(ends.len(), 1, "{ends:?}");
        ends[0].reason.clone()
    }

    async fn check_running(&self) {
        self.actor.ping().await.unwrap();
        assert_eq!(*self.ends.lock().unwrap(), []);
    }
}

/// Waits until the node `to` has received all messages that the node `from` has sent it.
async fn wait_for_messages(cluster: &Cluster, from: usize, to: usize) {
    let actor = cluster.node(from).spawn(Partner).await.unwrap();
    transferred(cluster, from, to, &actor).ping().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_the_linked_actor_regardless_of_which_made_the_link() {
    let cluster = Cluster::start(2).await;
    for linker_fails in [true, false] {
        let (one, other) = (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await);
        // Linking twice makes only one link.
        one.link(&cluster, &other).await;
        one.link(&cluster, &other).await;
        let (fails, follows) = if linker_fails { (&one, &other) } else { (&other, &one) };
        assert_eq!(fails.actor.fail().await, Err(AskError::Failed));
        assert!(matches!(fails.end().await, StopReason::Failed(_)));
        let with = fails.id_seen_from(&cluster, follows.node);
        assert_eq!(follows.end().await, StopReason::Linked { with });
    }
}

#[tokio::test(start_paused = true)]
async fn a_requested_stop_does_not_stop_the_linked_actor() {
    let cluster = Cluster::start(2).await;
    let (one, other) = (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await);
    one.link(&cluster, &other).await;
    one.actor.stop();
    assert_eq!(one.end().await, StopReason::Stopped);
    wait_for_messages(&cluster, 0, 1).await;
    other.check_running().await;
}

#[tokio::test(start_paused = true)]
async fn linking_to_a_failed_actor_stops_the_caller_immediately() {
    let cluster = Cluster::start(2).await;
    let (one, failed) = (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await);
    let far = transferred(&cluster, 1, 0, &failed.actor);
    assert_eq!(failed.actor.fail().await, Err(AskError::Failed));
    failed.end().await;
    one.actor.link(far.clone()).send().await.unwrap();
    assert_eq!(one.end().await, StopReason::Linked { with: far.id() });
}

#[tokio::test(start_paused = true)]
async fn either_linked_actor_can_remove_the_link() {
    let cluster = Cluster::start(2).await;
    for linker_unlinks in [true, false] {
        let (one, other) = (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await);
        one.link(&cluster, &other).await;
        let (unlinks, other) = if linker_unlinks { (&one, &other) } else { (&other, &one) };
        assert!(unlinks.unlink(&cluster, other).await);
        assert!(!unlinks.unlink(&cluster, other).await);
        assert!(!other.unlink(&cluster, unlinks).await);
        assert_eq!(unlinks.actor.fail().await, Err(AskError::Failed));
        unlinks.end().await;
        wait_for_messages(&cluster, unlinks.node, other.node).await;
        other.check_running().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_survives_a_restart() {
    let cluster = Cluster::start(2).await;
    let one = cluster.node(0).spawn_with(Partner::default).await.unwrap();
    let other = Watched::on(&cluster, 1).await;
    other.actor.link(transferred(&cluster, 0, 1, &one)).await.unwrap();
    assert_eq!(one.fail().await, Err(AskError::Failed));
    transferred(&cluster, 0, 1, &one).ping().await.unwrap();
    other.check_running().await;
    assert_eq!(other.actor.fail().await, Err(AskError::Failed));
    other.end().await;
    timeout(DEADLINE, one.stopped()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_crashed_node_stops_the_actors_linked_to_its_actors() {
    let mut cluster = Cluster::start(3).await;
    let (lost, one, other) =
        (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await, Watched::on(&cluster, 2).await);
    // One actor is linked with the lost actor, and another with that one.
    one.link(&cluster, &lost).await;
    other.link(&cluster, &one).await;
    let (dead, follows) = (lost.id_seen_from(&cluster, 1), one.id_seen_from(&cluster, 2));
    cluster.crash(0);
    assert_eq!(one.end().await, StopReason::Linked { with: dead });
    assert_eq!(other.end().await, StopReason::Linked { with: follows });
    // Without this reference, the actor would have stopped in order before the crash.
    drop(lost);
}

#[tokio::test(start_paused = true)]
async fn failures_and_unlinks_during_a_partition_are_delivered_afterwards() {
    let cluster = Cluster::start(2).await;
    let (unlinked, stays) = (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await);
    let (failing, follows) = (Watched::on(&cluster, 0).await, Watched::on(&cluster, 1).await);
    unlinked.link(&cluster, &stays).await;
    failing.link(&cluster, &follows).await;
    let address = cluster.node(1).address();
    // From now on, nothing from node 0 arrives, so its messages are lost with the connection.
    cluster.network.cut(0, &address);
    assert!(unlinked.actor.unlink(transferred(&cluster, 1, 0, &stays.actor)).await.unwrap());
    assert_eq!(failing.actor.fail().await, Err(AskError::Failed));
    failing.end().await;
    follows.check_running().await;
    cluster.network.sever(0, &address);
    cluster.network.heal();
    assert_eq!(follows.end().await, StopReason::Linked { with: failing.id_seen_from(&cluster, 1) });
    // The links are sent again in order. When the newer one has arrived, the unlink of the older one has arrived too.
    assert_eq!(unlinked.actor.fail().await, Err(AskError::Failed));
    unlinked.end().await;
    wait_for_messages(&cluster, 0, 1).await;
    stays.check_running().await;
}

/// A local actor, which other nodes cannot reference.
struct LocalOnly;

#[actor(local)]
impl LocalOnly {
    #[message(local)]
    fn tie(&mut self, with: ActorRef<Partner>, ctx: &mut Ctx<Self>) -> Result<(), WatchError> {
        ctx.link(&with)
    }
}

#[tokio::test(start_paused = true)]
async fn a_local_only_actor_cannot_be_linked_to_another_node() {
    let cluster = Cluster::start(2).await;
    let far = transferred(&cluster, 1, 0, &cluster.node(1).spawn(Partner).await.unwrap());
    let local_only = cluster.node(0).spawn(LocalOnly).await.unwrap();
    let refused = local_only.tie(far).await;
    assert!(matches!(refused, Err(AskError::Handler(WatchError::Untold(_)))), "{refused:?}");
}
