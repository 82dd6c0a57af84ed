//! Tests the core with lists of inputs. The invariants are checked after each of them.

mod memory;
mod played;
mod reads;

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use self::played::{Kind, Node, PlayedCells};
use super::*;
use crate::actor::Access;
use crate::base::{Buckets, GroupId, Level, Lineage, RequestId, SessionId, bucket_of};
use crate::cell::{Cause, CellHandle, Reply, Write};
use crate::entity::protocol::{ARRIVED, Call, RECEIVED, RegionMessage, Request, RouterMessage};
use crate::entity::table::{GroupState, Row, SharedState};
use crate::entity::{Acknowledge, EntityBudget, EntityMemory, EntityTypes, LiveEntities, Replies};
use crate::ledger::{Operation, Space};
use crate::storage::MemoryState;

const LEADER: LeaderId = LeaderId { term: 1, node: NodeKey(1) };
const ROUTER: NodeKey = NodeKey(2);
const SESSION: SessionId = SessionId { origin: ROUTER, entity_type: 7, shard: 0 };
const GROUP: GroupId = GroupId(1);

/// A core with one open session. The test plays the task and the cells.
struct Test {
    core: OpenRegion,
    cells: PlayedCells,
    now: Instant,
    ready: Ready,
    proposed: Option<Batch>,
    /// The confirmations that run, oldest first.
    confirming: VecDeque<u64>,
    next: u64,
}

fn id(sequence: u64) -> RequestId {
    RequestId { session: SESSION, sequence }
}

impl Test {
    fn new(kind: Kind) -> Self {
        Self::owning(kind, Buckets::ALL)
    }

    fn owning(kind: Kind, buckets: Buckets) -> Self {
        Self::with(kind, buckets, Arc::new(EntityMemory::new(EntityBudget::unlimited())))
    }

    fn with(kind: Kind, buckets: Buckets, memory: Arc<EntityMemory>) -> Self {
        Self::with_replies(kind, buckets, memory, Arc::default())
    }

    fn with_replies(kind: Kind, buckets: Buckets, memory: Arc<EntityMemory>, replies: Arc<Replies>) -> Self {
        let opening = Opening {
            node: "node-1".into(),
            group: GROUP,
            buckets,
            families: 1,
            leader: LEADER,
            epoch: 1,
            numbered: 0,
            table: SharedState::new(GroupState::new(Box::new(MemoryState::default()))),
            live: Arc::new(LiveEntities::new(100)),
            memory,
            replies,
            open_sends: Arc::default(),
            has_room: Weak::new(),
        };
        let cells = PlayedCells::default();
        let node = Node(kind, EntityTypes::new(Acknowledge::Quorum), cells.clone());
        let core = OpenRegion::new(opening, LeaderSearch::default(), Box::new(node));
        let mut test = Self {
            core,
            cells,
            now: Instant::now(),
            ready: Ready::default(),
            proposed: None,
            confirming: VecDeque::new(),
            next: 0,
        };
        test.frame(1, Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 });
        test
    }

    /// Returns a test whose entity runs in cell 1, and has request 0.
    fn running(kind: Kind) -> Self {
        let mut test = Self::new(kind);
        test.request();
        test.load();
        assert_eq!(test.calls(1), "0");
        test
    }

    /// Runs one turn. Returns its messages to the router in a short form.
    fn input(&mut self, input: Input) -> Vec<String> {
        self.core.handle(self.now, input, &mut self.ready);
        self.core.end_turn(self.now, &mut self.ready);
        self.core.begin(self.proposed.is_none(), &mut self.ready);
        self.proposed = self.proposed.take().or(self.ready.proposal.take());
        self.confirming.extend(self.ready.confirm);
        self.core.check(self.proposed.as_ref());
        let short = |message| match message {
            RouterMessage::Answer { sequence, outcome: Outcome::Value(_), .. } => format!("{sequence}"),
            RouterMessage::Answer { sequence, outcome: Outcome::Refused(_), .. } => format!("{sequence} refused"),
            RouterMessage::Answer { sequence, outcome: Outcome::Unknown(_), .. } => format!("{sequence} unknown"),
            RouterMessage::Answer { sequence, outcome: Outcome::Unconfirmed { term, .. }, .. } => {
                format!("{sequence} unconfirmed in {term}")
            }
            RouterMessage::Reopen { .. } => "reopen".to_owned(),
            other => format!("{other:?}"),
        };
        self.ready.answers.remove(&ROUTER).into_iter().flatten().map(short).collect()
    }

    fn frame(&mut self, counter: u64, what: Call) -> Vec<String> {
        self.input(Input::Frame(ROUTER, RegionMessage { group: GROUP, session: SESSION, counter, what }))
    }

    fn request(&mut self) -> Vec<String> {
        self.request_of(None)
    }

    fn request_of(&mut self, callers: crate::base::Callers) -> Vec<String> {
        self.request_to("alice".into(), callers)
    }

    fn request_to(&mut self, entity: EntityId, callers: crate::base::Callers) -> Vec<String> {
        let sequence = self.next;
        self.next += 1;
        self.frame(
            1,
            Call::Request(Request {
                sequence,
                floor: 0,
                entity,
                tag: 1,
                access: Access::Write,
                body: Vec::new().into(),
                lineage: callers.into(),
                offers_witness: false,
            }),
        )
    }

    fn load(&mut self) -> Vec<String> {
        let starting = self.ready.loads.pop().expect("a load");
        let loaded =
            if starting.location.is_some() { Loaded::External(Box::default()) } else { Loaded::Row(Row::default()) };
        self.input(Input::Loaded(starting, loaded))
    }

    fn report(&mut self, cell: CellKey, report: Report) -> Vec<String> {
        self.input(Input::Cell(cell, report, None))
    }

    /// Ends a handler of cell 1 that has sent a message. It has a record if there is a `version`.
    fn handled(&mut self, sequence: u64, version: Option<u64>) -> Vec<String> {
        let (cause, write) = (
            Cause::Request(id(sequence)),
            version.map(|version| Write { version, change: None, operations: Vec::new() }),
        );
        let sends: Vec<crate::actor::scope::Held> = vec![Box::new(|| Box::pin(async {}))];
        self.report(
            1,
            Report::Handled(Handled {
                cause,
                write,
                reply: Reply::Value(Vec::new()),
                sends,
                is_guarded: false,
                is_repeatable: true,
            }),
        )
    }

    fn commit(&mut self) -> Vec<String> {
        let batch = self.proposed.take().expect("a proposal");
        self.input(Input::Committed(batch))
    }

    fn confirm(&mut self, leads: bool) -> Vec<String> {
        let oldest = self.confirming.pop_front().expect("a confirmation");
        self.input(Input::Confirmed(oldest, leads))
    }

    /// Returns the numbers of the sends that were released since the last call.
    fn sent(&mut self) -> Vec<u64> {
        let release = |(sends, cell): (HeldSends, Option<Arc<dyn CellHandle>>)| {
            cell.inspect(|cell| cell.progress().release(sends.number));
            sends.number
        };
        self.ready.sends.drain(..).map(release).collect()
    }

    fn calls(&self, cell: CellKey) -> String {
        self.cells.lock()[&cell].calls.lock().join(" ")
    }

    fn idle(&mut self) {
        self.now += Duration::from_secs(200);
        self.input(Input::Passivate);
    }

    fn open_requests(&self) -> usize {
        self.core.sessions.requests().count()
    }
}

const NOTHING: [&str; 0] = [];

#[test]
fn a_write_is_answered_and_sends_after_its_commit_and_later_ones_share_the_next_batch() {
    let mut test = Test::running(Kind::Plain);
    (0..2).for_each(|_| drop(test.request()));
    assert_eq!([0, 1, 2].map(|it| test.handled(it, Some(it + 1))).concat(), NOTHING);
    assert_eq!(test.sent(), [0_u64; 0]);
    assert_eq!((test.commit(), test.sent()), (vec!["0".to_owned()], vec![1]));
    assert_eq!(test.commit(), ["1", "2"]);
    assert_eq!((test.sent(), test.open_requests()), (vec![2, 3], 0));
}

#[test]
fn a_request_for_a_bucket_of_the_child_is_neither_run_nor_refused() {
    let mut test = Test::owning(Kind::Plain, Buckets { first: 0, end: bucket_of(SESSION.entity_type, "alice") });
    assert_eq!([test.request(), test.request()].concat(), NOTHING);
    assert_eq!((test.ready.loads.len(), test.open_requests()), (0, 0));
}

#[test]
fn an_early_answer_is_sent_once_and_its_request_stays_open_until_the_commit() {
    let mut test = Test::running(Kind::Early);
    assert_eq!(test.handled(0, Some(1)), ["0"]);
    assert_eq!((test.open_requests(), test.core.early_answers(), test.sent()), (1, 1, vec![]));
    assert_eq!(test.commit(), NOTHING);
    assert_eq!((test.open_requests(), test.core.early_answers(), test.sent()), (0, 0, vec![1]));
}

#[test]
fn an_early_answer_is_repeated_if_the_session_was_opened_again() {
    let mut test = Test::running(Kind::Early);
    test.handled(0, Some(1));
    test.frame(2, Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 1 });
    assert_eq!(test.commit(), ["0"]);
}

#[test]
fn a_read_waits_for_the_writes_that_it_saw_and_for_a_read_index_that_succeeds() {
    let read_during_a_commit = || {
        let mut test = Test::running(Kind::Plain);
        test.request();
        test.handled(0, Some(1));
        test.handled(1, None);
        assert_eq!(test.ready.confirm, Some(1));
        test
    };

    let mut test = read_during_a_commit();
    assert_eq!(test.commit(), ["0"], "the batch was proposed before the read, so it confirms nothing");
    assert_eq!(test.confirm(false), NOTHING);
    assert_eq!(test.ready.confirm, Some(2));
    assert_eq!(test.confirm(true), ["1"]);

    let mut test = read_during_a_commit();
    assert_eq!(test.confirm(true), NOTHING, "the read shows a write that is not committed");
    assert_eq!(test.commit(), ["0", "1"]);
}

#[test]
fn a_read_that_saw_a_batch_before_its_proposal_needs_no_read_index() {
    let mut test = Test::running(Kind::Plain);
    test.request();
    test.request();
    test.handled(0, Some(1));
    test.handled(1, Some(2));
    test.handled(2, None);
    assert_eq!((test.ready.confirm, test.commit(), test.ready.confirm), (None, vec!["0".to_owned()], None));
    assert_eq!(test.commit(), ["1", "2"]);
}

#[test]
fn a_later_batch_confirms_a_read_but_its_read_index_confirms_no_later_read() {
    let mut test = Test::running(Kind::Plain);
    test.request();
    test.request();
    test.handled(0, None);
    test.handled(1, Some(1));
    assert_eq!(test.commit(), ["1", "0"]);

    test.handled(2, None);
    assert_eq!((test.ready.confirm, test.confirm(true)), (Some(2), Vec::new()));
    assert_eq!(test.confirm(true), ["2"]);
}

#[test]
fn four_scans_run_at_a_time_without_a_cell_and_their_answers_wait_for_a_read_index() {
    let (mut test, session) = (Test::new(Kind::Plain), SessionId { shard: crate::entity::SLOTS, ..SESSION });
    let request = |sequence| {
        let (entity, access, body) = ("".into(), Access::Read, Vec::new().into());
        Call::Request(Request {
            sequence,
            floor: 0,
            entity,
            tag: 1,
            access,
            body,
            lineage: Default::default(),
            offers_witness: false,
        })
    };
    let open = Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 };
    for what in [open].into_iter().chain((0..5).map(request)) {
        test.input(Input::Frame(ROUTER, RegionMessage { group: GROUP, session, counter: 1, what }));
    }
    assert_eq!((test.ready.scans.len(), test.ready.loads.len()), (4, 0));
    assert_eq!(test.input(Input::Scanned(test.ready.scans[2].0, Outcome::Value(Vec::new().into()))), NOTHING);
    assert_eq!((test.ready.scans.len(), test.confirm(false)), (5, Vec::new()));
    assert!(!test.core.is_settled() && !test.core.has_unsafe_results(), "a hand-over loses nothing of a scan");
    assert_eq!(test.confirm(true), ["2"]);
}

#[test]
fn a_read_never_shares_a_read_index_that_already_runs() {
    let mut test = Test::running(Kind::Plain);
    test.request();
    test.handled(0, None);
    test.handled(1, None);
    assert_eq!([test.confirm(true), test.confirm(true)], [["0"], ["1"]]);
}

#[test]
fn sends_keep_the_order_of_their_handlers_and_unsafe_ones_do_not_leave_when_the_region_closes() {
    let mut test = Test::running(Kind::Plain);
    test.request();
    test.request();
    test.handled(0, None);
    test.handled(1, Some(1));
    test.handled(2, None);
    assert_eq!((test.commit(), test.sent()), (vec!["1".to_owned(), "0".to_owned()], vec![1, 2]));
    let Test { core, mut ready, cells, .. } = test;
    core.close(&mut ready);
    assert!(ready.sends.is_empty());
    assert_eq!(cells.lock()[&1].calls.lock().join(" "), "0 1 2 stop");
}

#[test]
fn a_request_that_is_given_up_is_cancelled_in_its_cell_also_if_it_still_waits_for_one() {
    let mut test = Test::new(Kind::Plain);
    (0..3).for_each(|_| drop(test.request()));
    test.frame(ARRIVED, Call::Skip { sequence: 0 });
    test.load();
    test.frame(ARRIVED, Call::Skip { sequence: 2 });
    let cell = test.cells.lock()[&1].clone();
    assert_eq!([1, 2, 3].map(|delivery| cell.progress.take_cancelled(delivery)), [true, false, true]);
    assert_eq!(test.core.check(None), 2);
}

#[test]
fn a_request_that_is_given_up_after_its_handler_ends_with_its_commit() {
    let mut test = Test::running(Kind::Plain);
    test.handled(0, Some(1));
    assert_eq!(test.frame(ARRIVED, Call::Skip { sequence: 0 }), NOTHING);
    test.commit();
    assert_eq!((test.open_requests(), test.core.check(None)), (0, 0));
}

#[test]
fn a_cell_is_asked_to_end_only_when_its_work_is_complete_and_requests_then_wait_for_the_next_one() {
    let mut test = Test::running(Kind::Plain);
    test.idle();
    test.handled(0, Some(1));
    test.idle();
    test.commit();
    test.idle();
    assert_eq!((test.calls(1), test.sent()), ("0".to_owned(), vec![1]));
    test.idle();
    test.request();
    test.report(1, Report::Gone);
    test.load();
    assert_eq!([test.calls(1), test.calls(2)], ["0 passivate stop", "1"]);
}

#[test]
fn a_cell_that_stays_gets_the_requests_that_have_waited() {
    let mut test = Test::running(Kind::Plain);
    test.handled(0, None);
    test.confirm(true);
    test.sent();
    test.idle();
    test.request();
    assert_eq!(test.calls(1), "0 passivate");
    test.report(1, Report::Stays);
    assert_eq!(test.calls(1), "0 passivate 1");
}

#[test]
fn the_next_cell_starts_only_after_the_records_of_one_that_has_ended_are_committed() {
    let mut test = Test::running(Kind::Plain);
    test.handled(0, Some(1));
    test.report(1, Report::Gone);
    test.request();
    assert!(test.ready.loads.is_empty());
    test.commit();
    test.load();
    assert_eq!(test.calls(2), "1");
}

#[test]
fn a_pause_ends_entities_with_an_on_stop_and_holds_their_requests_until_it_is_over() {
    let mut test = Test::running(Kind::WithOnStop);
    test.input(Input::Pause(Leaving::HandOver));
    test.request();
    test.handled(0, Some(1));
    test.report(1, Report::Gone);
    assert!(!test.core.is_paused(), "its record is not committed");
    test.commit();
    assert!(test.core.is_paused() && test.ready.loads.is_empty());
    test.input(Input::Resume);
    test.load();
    assert_eq!([test.calls(1), test.calls(3)], ["0 finish stop", "1"]);
}

#[test]
fn an_entity_with_an_on_stop_does_not_start_if_a_pause_begins_while_it_is_loaded() {
    let mut test = Test::new(Kind::WithOnStop);
    test.request();
    test.input(Input::Pause(Leaving::HandOver));
    test.load();
    assert!(test.core.is_paused() && test.cells.lock().is_empty());
}

#[test]
fn a_node_that_cannot_run_an_entity_hands_the_group_over_three_times_and_then_refuses() {
    let mut test = Test::new(Kind::Missing);
    assert_eq!(test.request(), NOTHING);
    for answers in [&[][..], &[], &["0 refused"]] {
        assert_eq!(test.ready.hand_over.take(), Some(ROUTER));
        assert_eq!(test.input(Input::Resume), answers);
    }
}

#[test]
fn requests_are_sent_again_if_their_type_is_undeclared_or_their_row_unreadable() {
    assert_eq!(Test::new(Kind::Undeclared).request(), ["reopen"]);
    let mut test = Test::new(Kind::Plain);
    (0..2).for_each(|_| drop(test.request()));
    let starting = test.ready.loads.pop().unwrap();
    assert_eq!(test.input(Input::Loaded(starting, Loaded::Unreadable)), ["reopen"]);
    assert_eq!(test.open_requests(), 0);
}

#[test]
fn a_request_is_refused_while_a_handler_of_its_entity_waits_for_it() {
    let mut test = Test::running(Kind::Plain);
    let callers = Some([Caller { entity: "alice".into(), request: id(0) }].into());
    assert_eq!(test.request_of(callers.clone()), ["1 refused"]);
    test.handled(0, Some(1));
    test.commit();
    assert_eq!(test.request_of(callers), NOTHING);
}

#[test]
fn a_change_in_a_database_is_answered_after_its_save_and_a_later_read_index() {
    let mut test = Test::running(Kind::InDatabase);
    test.request();
    test.handled(0, Some(1));
    test.handled(1, Some(2));
    assert_eq!((test.ready.saves.len(), test.ready.confirm, test.proposed.is_some()), (1, None, false));
    assert_eq!(test.input(Input::Saved(1, Ok(()))), NOTHING);
    assert_eq!(test.ready.saves.iter().map(|save| save.revision).collect::<Vec<_>>(), [0, 1]);
    assert_eq!(test.confirm(true), ["0"]);
}

#[test]
fn a_failed_save_ends_all_requests_of_its_entity() {
    let unknown = (SaveError::Unknown(String::new()), &["0 unknown", "1 refused", "2 refused"][..]);
    let refused = (SaveError::Unavailable(String::new()), &["0 refused", "1 refused", "2 refused"][..]);
    for (why, answers) in [unknown, refused, (SaveError::Conflict, &["reopen"])] {
        let mut test = Test::running(Kind::InDatabase);
        (0..2).for_each(|_| drop(test.request()));
        test.handled(0, Some(1));
        test.handled(1, Some(2));
        assert_eq!(test.input(Input::Saved(1, Err(why))), answers);
        assert_eq!((test.open_requests(), test.sent(), test.calls(1)), (0, vec![], "0 1 2 stop".to_owned()));
        assert_eq!(test.handled(2, Some(3)), NOTHING, "the cell was stopped");
    }
}

#[test]
fn a_hold_commits_what_was_answered_early_and_answers_nothing_more() {
    let mut test = Test::running(Kind::Early);
    (0..2).for_each(|_| drop(test.request()));
    assert_eq!([test.handled(0, Some(1)), test.handled(1, Some(2))], [["0"], ["1"]]);
    test.input(Input::Hold(true));
    assert_eq!(test.handled(2, Some(3)), NOTHING);
    test.commit();
    assert!(!test.core.is_settled() && test.core.has_unsafe_results(), "the second record was only collected");
    test.commit();
    assert!(test.core.is_settled() && test.proposed.is_none());
    assert_eq!(test.sent(), [1, 2]);
    assert_eq!(test.input(Input::Hold(false)), ["2"], "the cell continues if the hand-over fails");
}

#[test]
fn a_committed_on_stop_is_not_cut_off_by_a_hold_that_begins_before_its_cell_is_gone() {
    let mut test = Test::running(Kind::WithOnStop);
    test.handled(0, Some(1));
    test.commit();
    test.input(Input::Pause(Leaving::HandOver));
    assert_eq!(test.core.pending_on_stops(), 1, "the hook is running");

    let write = Some(Write { version: 2, change: None, operations: Vec::new() });
    let stop = Handled {
        cause: Cause::Stop,
        write,
        reply: Reply::None,
        sends: Vec::new(),
        is_guarded: false,
        is_repeatable: true,
    };
    test.report(1, Report::Handled(stop));
    test.input(Input::Hold(true));
    test.report(1, Report::Gone);
    assert_eq!(test.core.pending_on_stops(), 1, "its change is not committed");

    test.commit();
    assert_eq!(test.core.pending_on_stops(), 0);
}

#[test]
fn an_on_stop_without_effects_waits_for_nothing() {
    let mut test = Test::running(Kind::WithOnStop);
    test.handled(0, Some(1));
    test.commit();
    test.input(Input::Pause(Leaving::HandOver));

    let stop = Handled {
        cause: Cause::Stop,
        write: None,
        reply: Reply::None,
        sends: Vec::new(),
        is_guarded: false,
        is_repeatable: true,
    };
    test.report(1, Report::Handled(stop));

    assert_eq!(test.core.pending_on_stops(), 0);
    assert!(test.core.is_settled());
}

#[test]
fn a_node_that_stops_starts_an_entity_with_an_on_stop_for_a_last_request() {
    let mut test = Test::new(Kind::WithOnStop);
    test.input(Input::Pause(Leaving::Stop));
    test.request();
    test.load();
    assert_eq!(test.calls(1), "0 finish");
    assert!(!test.core.is_paused());
}

#[test]
fn the_requests_that_a_finished_cell_leaves_are_sent_again() {
    let mut test = Test::running(Kind::WithOnStop);
    test.input(Input::Pause(Leaving::HandOver));
    test.request();
    assert_eq!(test.report(1, Report::Gone), ["reopen"]);
    assert!(test.core.is_paused() && test.open_requests() == 0);
}

#[test]
fn a_guarded_request_and_its_repetition_wait_for_a_majority_although_the_type_answers_early() {
    let mut test = Test::running(Kind::Early);
    test.request();
    let guarded = |sequence, write| {
        let (cause, reply) = (Cause::Request(id(sequence)), Reply::Value(Vec::new()));
        Report::Handled(Handled { cause, write, reply, sends: Vec::new(), is_guarded: true, is_repeatable: true })
    };
    let write =
        Write { version: 1, change: None, operations: vec![Operation::put(Space::Keys, "key", 0, "reply".into())] };
    assert_eq!(
        [test.report(1, guarded(0, Some(write))), test.report(1, guarded(1, None)), test.confirm(true)].concat(),
        [""; 0]
    );
    assert_eq!(test.commit(), ["0", "1"]);
    assert_eq!(test.core.close(&mut test.ready).1, 1, "the next epoch continues the numbers");
}

/// Reports the sessions in use under `counter`, and lets the crowded core look for those that have ended.
fn report_in_use(test: &mut Test, counter: u64, epoch: u64, sessions: &[(u32, u32)]) {
    test.core.starts.node.types().level().store(2, std::sync::atomic::Ordering::Relaxed);
    for shard in 0..4_096 {
        let session = SessionId { origin: NodeKey(3), entity_type: 7, shard };
        let what = Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 };
        let frame = RegionMessage { group: GROUP, session, counter: 1, what };
        test.core.handle(test.now, Input::Frame(NodeKey(3), frame), &mut test.ready);
    }
    test.now += Duration::from_secs(1);
    test.frame(counter, Call::InUse { leader: LEADER, epoch, sessions: sessions.to_vec() });
}

#[test]
fn a_session_ends_when_its_router_has_dropped_it_and_no_request_runs() {
    let mut test = Test::running(Kind::Plain);
    let is_open = |test: &Test| test.core.sessions.floor(SESSION).is_some();
    report_in_use(&mut test, 2, 1, &[]);
    assert!(is_open(&test), "the handler still runs");
    report_in_use(&mut test, 3, 1, &[(7, 0)]);
    test.handled(0, Some(1));
    let mut table = test.core.starts.opening.table.clone();
    crate::raft::Machine::apply(&mut table, 1, &test.proposed.as_mut().unwrap().command()).unwrap();
    assert_eq!(test.commit(), ["0"]);
    for (counter, epoch, why) in [(2, 1, "the report is late"), (4, 0, "the report is for an earlier region")] {
        report_in_use(&mut test, counter, epoch, &[]);
        assert!(is_open(&test) && test.ready.ended_sessions.is_empty(), "{why}");
    }
    test.frame(6, Call::Open { leader: LEADER, epoch: 1, first: 1, fresh: 1 });
    report_in_use(&mut test, 5, 1, &[]);
    assert!(is_open(&test) && test.ready.ended_sessions.is_empty(), "the opening is later than the report");
    report_in_use(&mut test, 7, 1, &[]);
    assert_eq!((is_open(&test), &test.ready.ended_sessions[..]), (false, &[id(0)][..]));

    // The first frames arrive once more, over a connection that was slow.
    test.frame(1, Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 });
    test.next = 0;
    assert_eq!(test.request(), ["reopen"]);
}

/// Opens the first `count` shards for an origin, which is also their peer.
fn open_sessions(test: &mut Test, origin: NodeKey, count: u32) {
    for shard in 0..count {
        let session = SessionId { origin, entity_type: 7, shard };
        let what = Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 };
        let frame = RegionMessage { group: GROUP, session, counter: 1, what };
        test.core.handle(test.now, Input::Frame(origin, frame), &mut test.ready);
    }
}

#[test]
fn only_the_caller_that_has_filled_a_group_waits_for_room() {
    let (heavy, modest) = (NodeKey(3), NodeKey(4));
    let mut test = Test::new(Kind::Plain);
    open_sessions(&mut test, heavy, 65_536);
    test.now += Duration::from_secs(1);
    test.core.end_turn(test.now, &mut test.ready);

    open_sessions(&mut test, heavy, 65_537);
    open_sessions(&mut test, modest, 1);
    let is_open = |origin, shard| test.core.sessions.floor(SessionId { origin, entity_type: 7, shard }).is_some();
    assert_eq!((is_open(heavy, 65_536), is_open(modest, 0)), (false, true));
}

#[test]
fn an_origin_is_evicted_only_if_it_is_absent_and_unlinked_and_none_of_its_requests_runs() {
    let mut test = Test::running(Kind::Plain);
    open_sessions(&mut test, ROUTER, 4_096);
    let evicted = |test: &Test, seconds, is_linked: bool| {
        test.core.origins_to_evict(&|_| Duration::from_secs(seconds), &|_| is_linked)
    };
    assert_eq!(evicted(&test, 5, false), [], "the handler still runs");

    test.handled(0, Some(1));
    test.commit();
    assert_eq!(evicted(&test, 4, false), []);
    assert_eq!(evicted(&test, 5, true), []);
    assert_eq!(evicted(&test, 5, false), [ROUTER]);
}

#[test]
fn an_origin_is_refused_before_its_expiry_is_applied() {
    let mut test = Test::new(Kind::Early);
    test.input(Input::Expire(ROUTER));
    test.frame(2, Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 1 });
    assert_eq!(test.core.sessions.floor(SESSION), None, "a repeated request might no longer find its reply");
    assert!(test.core.origins().contains(&ROUTER), "the expiry may have to be proposed again");
}

/// Returns a region with room for 256 KiB of replies and two requests. The table has a large reply to the first one, but the region
/// has not learned of the commit.
fn with_recorded_reply(bytes: usize, replies: &Arc<Replies>) -> Test {
    replies.set_memory_limit(4 << 20);
    let memory = Arc::new(EntityMemory::new(EntityBudget::unlimited()));
    let mut test = Test::with_replies(Kind::Plain, Buckets::ALL, memory, replies.clone());
    test.core.starts.node.types().level().store(Level::NEWEST, std::sync::atomic::Ordering::Relaxed);
    test.request();
    test.request();
    test.load();

    let write = Some(Write { version: 1, change: None, operations: Vec::new() });
    let reply = Reply::Value(vec![0; bytes]);
    let cause = Cause::Request(id(0));
    let handled = Handled { cause, write, reply, sends: Vec::new(), is_guarded: false, is_repeatable: true };
    test.input(Input::Cell(1, Report::Handled(handled), Some(replies.charge(ROUTER, bytes))));
    let mut table = test.core.starts.opening.table.clone();
    crate::raft::Machine::apply(&mut table, 1, &test.proposed.as_mut().unwrap().command()).unwrap();
    test
}

#[test]
fn a_large_reply_to_a_write_is_dropped_as_soon_as_its_router_has_it_although_the_session_goes_on() {
    let mut test = with_recorded_reply(64 << 10, &Arc::default());
    assert_eq!(test.commit(), ["0"]);

    let level = Level::DROPPED_REPLIES;
    let dropped = [(level - 1, 0), (level, 1), (level, 0)].map(|(level, sequence)| {
        test.core.starts.node.types().level().store(level, std::sync::atomic::Ordering::Relaxed);
        test.frame(RECEIVED, Call::Skip { sequence });
        test.ready.received_replies.clone()
    });
    assert_eq!(dropped, [vec![], vec![], vec![id(0)]]);
    assert_eq!(test.open_requests(), 1);
}

#[test]
fn a_large_reply_that_arrives_before_its_commit_frees_its_room_and_is_dropped_afterwards() {
    let replies = Arc::default();
    let mut test = with_recorded_reply(64 << 10, &replies);
    test.frame(ARRIVED, Call::Skip { sequence: 0 });
    test.frame(RECEIVED, Call::Skip { sequence: 0 });
    assert_eq!((replies.bytes(ROUTER), test.ready.received_replies.len()), (0, 0));

    test.commit();
    assert_eq!(test.ready.received_replies, [id(0)]);
}

#[test]
fn a_session_that_outgrows_the_room_leaves_the_reserve_to_other_callers() {
    let mut test = with_recorded_reply(1 << 20, &Arc::default());
    test.now += Duration::from_secs(1);
    test.commit();

    let opens = [ROUTER, NodeKey(3)].map(|origin| {
        let session = SessionId { origin, shard: 1, ..SESSION };
        let what = Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 };
        test.input(Input::Frame(origin, RegionMessage { group: GROUP, session, counter: 2, what }));
        test.core.sessions.floor(session).is_some()
    });
    assert_eq!(opens, [false, true]);
}

#[test]
fn a_large_request_without_room_is_asked_for_again_when_an_earlier_one_is_answered() {
    let replies = Arc::new(Replies::default());
    replies.set_memory_limit(32 << 20);
    let mut test =
        Test::with_replies(Kind::Plain, Buckets::ALL, Arc::new(EntityMemory::new(EntityBudget::unlimited())), replies);
    let send = |test: &mut Test, counter, sequence, bytes| {
        let entity = "alice".into();
        let body = vec![0; bytes].into();
        let lineage = Lineage::default();
        let request =
            Request { sequence, floor: 0, entity, tag: 1, access: Access::Write, body, lineage, offers_witness: false };
        test.frame(counter, Call::Request(request))
    };

    for (sequence, bytes) in [(0, 1 << 20), (1, 1 << 20), (2, 8)] {
        assert_eq!(send(&mut test, 1, sequence, bytes), NOTHING);
    }
    test.load();
    assert_eq!(test.calls(1), "0", "a small request does not overtake");
    test.handled(0, Some(1));
    assert_eq!(test.commit(), ["0", "reopen"]);

    test.frame(2, Call::Open { leader: LEADER, epoch: 1, first: 1, fresh: 3 });
    send(&mut test, 2, 1, 1 << 20);
    send(&mut test, 2, 2, 8);
    assert_eq!(test.calls(1), "0 1 2");
}

#[test]
fn a_write_that_has_waited_for_its_entity_is_sent_again_if_many_replies_wait_by_then() {
    let replies = Arc::new(Replies::default());
    let mut test = Test::with_replies(
        Kind::Plain,
        Buckets::ALL,
        Arc::new(EntityMemory::new(EntityBudget::unlimited())),
        replies.clone(),
    );
    test.request();

    let _waiting = replies.charge(ROUTER, 48 << 20);
    assert_eq!(test.load(), ["reopen"]);
}
