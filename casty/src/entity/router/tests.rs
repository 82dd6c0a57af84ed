//! Tests of requests whose leaders are lost.

use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use super::*;
use crate::actor::reply::ReplySlot;
use crate::actor::{Access, ActorSystem};
use crate::base::RequestId;
use crate::entity::protocol::{
    ARRIVED, Call, LARGE_REPLY_BYTES, NO_REQUEST, Outcome, RECEIVED, Request, confirm_replies, decode_to_region,
};
use crate::ledger::Refusal;
use crate::net::wire::Kind;
use crate::raft::LeaderId;

const ME: NodeKey = NodeKey(9);
const GROUP: GroupId = GroupId(1);

/// Records the nodes to which requests were sent, the id and the counter of each request, and the frames of reads in a short form.
#[derive(Default)]
struct SentRequests(Mutex<Vec<NodeKey>>, Mutex<Vec<(RequestId, u64)>>, Mutex<Vec<&'static str>>);

impl FrameTransport for SentRequests {
    fn post(&self, to: NodeKey, _: Kind, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        let mut frame = Vec::new();
        encode(&mut frame);
        let RegionMessage { session, counter, what, .. } = decode_to_region(&frame.into()).unwrap();
        match what {
            Call::Request(Request { offers_witness: true, .. }) => self.2.lock().push("read with witness"),
            Call::Request(Request { access: Access::Read, .. }) => self.2.lock().push("read"),
            Call::Skip { sequence } if counter == ARRIVED && sequence != NO_REQUEST => self.2.lock().push("arrived"),
            Call::Skip { sequence: 0 } if counter == RECEIVED => self.2.lock().push("received"),
            _ => {}
        }
        if let Call::Request(Request { sequence, .. }) = what {
            self.0.lock().push(to);
            self.1.lock().push((RequestId { session, sequence }, counter));
        }
        true
    }

    fn can_witness(&self, _: GroupId, _: LeaderId) -> bool {
        true
    }

    fn is_linked(&self, _: NodeKey) -> bool {
        true
    }

    fn room(&self, _: NodeKey) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }

    fn broadcast(&self, _: Kind, _: &mut dyn FnMut(&mut Vec<u8>)) {}
}

/// The failure of a request, if it has failed.
#[derive(Default)]
struct CallResult(Mutex<Option<AskFailure>>);

impl ReplySlot for CallResult {
    fn complete(&self, _: &[u8]) {}

    fn fail(&self, failure: AskFailure) {
        *self.0.lock() = Some(failure);
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn is_abandoned(&self) -> bool {
        false
    }
}

/// The time that the caller of each request has set. It is not the default.
const TIMEOUT: Duration = Duration::from_secs(20);

struct TestRouter {
    nodes: Arc<SentRequests>,
    router: Arc<Router>,
    _system: ActorSystem,
}

impl TestRouter {
    fn new() -> Self {
        let (nodes, system) = (Arc::new(SentRequests::default()), ActorSystem::new("router"));
        let regions = Arc::new(Regions::default());
        let router = Router::new(ME, nodes.clone(), regions, RouterSettings::default(), system.env().clone());
        router.set_families(1);
        Self { nodes, router, _system: system }
    }

    fn ask(&self) -> Arc<CallResult> {
        self.call(Access::Write)
    }

    fn call(&self, access: Access) -> Arc<CallResult> {
        let (end, deadline) = (Arc::new(CallResult::default()), Instant::now() + TIMEOUT);
        let (entity, body) = ("a".into(), Vec::new().into());
        let reply: Option<Arc<dyn ReplySlot>> = Some(end.clone());
        let request = NewRequest {
            open: None,
            lineage: Default::default(),
            entity_type: 1,
            shard: 0,
            entity,
            tag: 0,
            access,
            body,
            reply,
            deadline,
            timeout: TIMEOUT,
            nested: false,
            is_suspect: false,
        };
        assert!(matches!(
            self.router.submit(Home { family: GROUP, bucket: crate::base::bucket_of(1, "a") }, request, None),
            Submit::Taken
        ));
        end
    }

    /// Announces that the region of a node has opened or closed. The number of the node is also its term.
    fn leads(&self, node: u64, open: bool) {
        let leader = LeaderId { term: node, node: NodeKey(node) };
        self.router.learn(&[Leading { group: GROUP, leader, epoch: 1, open }]);
    }

    /// Returns the id and the counter of the last request that was sent.
    fn last_sent(&self) -> (RequestId, u64) {
        *self.nodes.1.lock().last().unwrap()
    }

    /// Returns the nodes to which requests were sent since the last call.
    fn sent_to(&self) -> Vec<u64> {
        std::mem::take(&mut *self.nodes.0.lock()).into_iter().map(|node| node.0).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_is_not_sent_again_after_two_leaders_were_lost_with_it() {
    let test = TestRouter::new();
    test.leads(1, true);
    let first = test.ask();
    test.router.peer_lost(NodeKey(1));
    test.leads(2, true);
    let second = test.ask();
    assert_eq!(test.sent_to(), [1, 2, 2]);
    test.router.peer_lost(NodeKey(2));
    let failure = first.0.lock().take().unwrap();
    assert!(matches!(&failure, AskFailure::Unknown { reason } if reason.contains("two nodes were lost")), "{failure}");
    test.leads(3, true);
    assert_eq!(test.sent_to(), [3], "the second request was lost with one leader only");
    assert!(second.0.lock().is_none());
}

#[tokio::test(start_paused = true)]
async fn leaders_that_hand_over_or_are_unreachable_do_not_count_as_lost() {
    let test = TestRouter::new();
    let end = test.ask();
    test.leads(1, true);
    test.leads(1, false);
    test.router.peer_lost(NodeKey(1));
    test.leads(2, true);
    test.router.peer_unreachable(NodeKey(2));
    test.leads(3, true);
    test.router.learn_all(&[]);
    test.router.peer_lost(NodeKey(3));
    test.leads(4, true);
    test.leads(5, true);
    test.router.peer_lost(NodeKey(4));
    assert_eq!(test.sent_to(), [1, 2, 3, 4, 5]);
    test.router.peer_lost(NodeKey(5));
    test.leads(6, true);
    assert_eq!(test.sent_to(), [6], "only the fifth leader was lost");
    assert!(end.0.lock().is_none());
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_connection_breaks_repeatedly_counts_once() {
    let test = TestRouter::new();
    let end = test.ask();
    for _ in 0..3 {
        test.leads(1, true);
        test.router.peer_lost(NodeKey(1));
    }
    assert_eq!(test.sent_to(), [1, 1, 1]);
    assert!(end.0.lock().is_none());
}

#[tokio::test(start_paused = true)]
async fn an_overdue_request_names_the_time_that_its_caller_has_set() {
    let test = TestRouter::new();
    test.leads(1, true);
    let end = test.ask();
    tokio::time::advance(TIMEOUT).await;
    test.router.tick();
    let failure = end.0.lock().take().unwrap();
    assert!(matches!(failure, AskFailure::Timeout { after: TIMEOUT }), "{failure}");
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_gets_no_request_of_the_one_before() {
    let test = TestRouter::new();
    test.leads(8, true);
    let sent = test.ask();
    test.router.peer_lost(NodeKey(8));
    let before = test.router.origin();
    assert!(!test.router.begin_again(2), "references would lead to wrong groups");
    assert!(test.router.begin_again(1) && test.router.origin() != before);
    let failure = sent.0.lock().take().unwrap();
    assert!(matches!(&failure, AskFailure::Unknown { .. }), "{failure}");
    assert_eq!(test.sent_to(), [8]);
    // The terms of the new cluster begin at 1.
    test.leads(1, true);
    test.ask();
    assert_eq!(test.sent_to(), [1]);
}

#[tokio::test(start_paused = true)]
async fn a_new_cluster_gets_only_the_requests_that_were_never_sent() {
    let test = TestRouter::new();
    test.leads(2, true);
    let sent = test.ask();
    test.router.peer_lost(NodeKey(2));
    let unsent = test.ask();
    assert!(test.router.begin_again(1));
    test.leads(1, true);
    assert_eq!(test.sent_to(), [2, 1]);
    assert!(matches!(*sent.0.lock(), Some(AskFailure::Unknown { .. })));
    assert_eq!(*unsent.0.lock(), None);
}

#[tokio::test(start_paused = true)]
async fn a_session_that_begins_again_repeats_no_id() {
    let test = TestRouter::new();
    test.leads(1, true);
    test.ask();
    let (RequestId { session, sequence }, counter) = test.last_sent();
    let answer = RouterMessage::Answer { session, counter, sequence, outcome: Outcome::Failed };
    test.router.receive(NodeKey(1), GROUP, vec![answer]);
    tokio::time::advance(UNUSED_PERIOD).await;
    test.router.each(&mut |queue| queue.end_unused(Instant::now(), &test.router.sender));
    test.ask();
    let (next, next_counter) = test.last_sent();
    assert!(next.session == session && next.sequence > sequence && next_counter > counter);
}

#[tokio::test(start_paused = true)]
async fn only_a_large_reply_to_a_write_is_released() {
    let is_released = |access, bytes| {
        let test = TestRouter::new();
        test.leads(1, true);
        test.call(access);
        let (RequestId { session, sequence }, counter) = test.last_sent();
        test.ask();

        let outcome = Outcome::Value(vec![0; bytes].into());
        test.router.receive(NodeKey(1), GROUP, vec![RouterMessage::Answer { session, counter, sequence, outcome }]);
        test.nodes.2.lock().contains(&"received")
    };

    assert!(is_released(Access::Write, LARGE_REPLY_BYTES));
    assert!(!is_released(Access::Write, LARGE_REPLY_BYTES - 1));
    assert!(!is_released(Access::Read, LARGE_REPLY_BYTES));
}

#[tokio::test(start_paused = true)]
async fn the_large_reply_to_a_write_that_has_timed_out_is_released_too() {
    let test = TestRouter::new();
    test.leads(1, true);
    let call = test.ask();
    let (RequestId { session, sequence }, counter) = test.last_sent();
    tokio::time::advance(TIMEOUT).await;
    test.router.tick();
    assert!(call.0.lock().is_some());

    let outcome = Outcome::Value(vec![0; LARGE_REPLY_BYTES].into());
    test.router.receive(NodeKey(1), GROUP, vec![RouterMessage::Answer { session, counter, sequence, outcome }]);
    assert!(test.nodes.2.lock().contains(&"received"));
}

#[tokio::test(start_paused = true)]
async fn only_requests_that_no_leader_has_taken_move_to_a_new_origin() {
    for names_the_opening in [true, false] {
        let test = TestRouter::new();
        test.leads(1, true);
        let repeated = test.ask();
        test.leads(2, true);
        let fresh = test.ask();
        assert_eq!(test.sent_to(), [1, 2, 2]);
        let (RequestId { session, .. }, counter) = test.last_sent();
        let mut messages = vec![RouterMessage::Expired { origin: session.origin }];
        if names_the_opening {
            let outcome = Outcome::Refused(Refusal::other(""));
            messages.push(RouterMessage::Answer { session, counter, sequence: NO_REQUEST, outcome });
        }
        messages.push(RouterMessage::Reopen { session, counter });
        test.router.receive(NodeKey(2), GROUP, messages);
        test.router.tick();
        assert!(matches!(*repeated.0.lock(), Some(AskFailure::Unknown { .. })));
        if names_the_opening {
            assert_eq!((test.sent_to(), fresh.0.lock().is_none()), (vec![2], true));
            assert_ne!(test.last_sent().0.session.origin, session.origin);
        } else {
            // A leader of 0.1.1 may have run the request before it expired the origin.
            assert!(matches!(*fresh.0.lock(), Some(AskFailure::Unknown { .. })) && test.sent_to().is_empty());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_under_a_new_origin_waits_for_those_of_the_one_before_also_through_a_failover() {
    let test = TestRouter::new();
    test.leads(1, true);
    test.ask();
    let (first, _) = test.last_sent();
    test.router.renew_origin(first.session.origin);
    test.ask();
    test.leads(2, true);
    test.router.tick();
    let (repeated, counter) = test.last_sent();
    assert_eq!((test.sent_to(), repeated), (vec![1, 2], first));
    let RequestId { session, sequence } = first;
    let answer = RouterMessage::Answer { session, counter, sequence, outcome: Outcome::Failed };
    test.router.receive(NodeKey(2), GROUP, vec![answer]);
    test.router.tick();
    assert_eq!((test.sent_to(), test.last_sent().0.session.origin), (vec![2], test.router.origin()));
}

#[tokio::test(start_paused = true)]
async fn a_router_takes_one_new_origin_while_it_is_cut_off_from_all_leaders() {
    let test = TestRouter::new();
    let run_for = async |time| tokio::time::timeout(time, test.router.clone().run()).await.unwrap_err();
    let first = test.router.origin();
    // The meta group has no leader here.
    test.leads(1, true);
    run_for(4 * CUT_OFF_AFTER).await;
    test.router.peer_unreachable(NodeKey(1));
    run_for(CUT_OFF_AFTER / 2).await;
    assert_eq!(test.router.origin(), first);

    run_for(4 * CUT_OFF_AFTER).await;
    test.leads(2, true);
    test.ask();
    assert_eq!(test.last_sent().0.session.origin, origin(ME, 1));
}

#[tokio::test(start_paused = true)]
async fn the_next_gateway_of_a_client_may_announce_a_lower_term() {
    let test = TestRouter::new();
    test.leads(5, true);
    test.router.gateway_lost();
    let _end = test.ask();
    test.leads(2, true);
    assert_eq!(test.sent_to(), [2]);
}

/// Answers the last request with an unconfirmed reply of the leader of term 1. Returns whether a request is still in flight.
fn reply_unconfirmed(test: &TestRouter, bytes: usize, followed_term: u64) -> bool {
    let (RequestId { session, sequence }, counter) = test.last_sent();
    let outcome = Outcome::Unconfirmed { term: 1, value: vec![0; bytes].into() };
    let mut messages = vec![RouterMessage::Answer { session, counter, sequence, outcome }];
    confirm_replies(&mut messages, &|term| term == followed_term);
    test.router.receive(NodeKey(1), GROUP, messages);
    test.router.tick()
}

#[tokio::test(start_paused = true)]
async fn an_unconfirmed_reply_ends_its_read_only_if_this_node_follows_its_term() {
    for (bytes, followed_term, is_repeated, frames) in [
        (1, 1, false, &["read with witness"][..]),
        (1, 2, true, &["read with witness", "read"]),
        (LARGE_REPLY_BYTES, 1, false, &["read with witness", "arrived"]),
        (LARGE_REPLY_BYTES, 2, true, &["read with witness", "arrived", "read"]),
    ] {
        let test = TestRouter::new();
        test.leads(1, true);
        let read = test.call(Access::Read);
        assert_eq!(reply_unconfirmed(&test, bytes, followed_term), is_repeated);
        assert_eq!(*test.nodes.2.lock(), frames);
        assert_eq!(*read.0.lock(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_reply_of_an_earlier_leader_repeats_nothing_at_the_next_one() {
    let test = TestRouter::new();
    test.leads(1, true);
    test.call(Access::Read);
    test.leads(2, true);
    assert!(reply_unconfirmed(&test, 1, 2));
    assert_eq!(test.sent_to(), [1, 2]);
}
