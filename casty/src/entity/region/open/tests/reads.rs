//! Tests of reads whose callers offer a witness, and of confirmations that overlap.

use super::*;

impl Test {
    /// Returns a test whose entity runs in cell 1, and has committed request 0.
    fn written(kind: Kind) -> Self {
        let mut test = Self::running(kind);
        test.handled(0, Some(1));
        test.commit();
        test
    }

    fn offer(&mut self, from: NodeKey, session: SessionId, sequence: u64) {
        let request = Request {
            sequence,
            floor: 0,
            entity: "alice".into(),
            tag: 1,
            access: Access::Read,
            body: Vec::new().into(),
            lineage: Default::default(),
            offers_witness: true,
        };
        self.input(Input::Frame(
            from,
            RegionMessage { group: GROUP, session, counter: 1, what: Call::Request(request) },
        ));
    }

    /// Sends a read that offers a witness, and reports a handler without effects after `change` has edited the report.
    fn read_with(&mut self, change: impl FnOnce(&mut Handled)) -> Vec<String> {
        let sequence = self.next;
        self.next += 1;
        self.offer(ROUTER, SESSION, sequence);

        let mut handled = Handled {
            cause: Cause::Request(id(sequence)),
            write: None,
            reply: Reply::Value(Vec::new()),
            sends: Vec::new(),
            is_guarded: false,
            is_repeatable: true,
        };
        change(&mut handled);
        self.report(1, Report::Handled(handled))
    }

    fn plain_read(&mut self) -> Vec<String> {
        self.read_with(|_| {})
    }
}

#[test]
fn the_read_of_a_witness_is_answered_without_a_confirmation() {
    let mut test = Test::written(Kind::Plain);
    assert_eq!(test.plain_read(), ["1 unconfirmed in 1"]);
    assert!(test.confirming.is_empty() && test.core.is_settled() && test.open_requests() == 0);
}

#[test]
fn the_read_of_a_witness_waits_for_the_writes_that_it_saw() {
    let mut test = Test::running(Kind::Plain);
    test.handled(0, Some(1));
    assert_eq!(test.plain_read(), NOTHING);
    test.request();
    test.handled(2, Some(2));
    assert_eq!(test.plain_read(), NOTHING);

    assert_eq!(test.commit(), ["0", "1 unconfirmed in 1"]);
    assert_eq!(test.commit(), ["2", "3"], "a batch that is proposed after the handler confirms its read");
    assert!(test.confirming.is_empty());
}

#[test]
fn the_leader_confirms_a_read_if_its_caller_is_no_majority_with_it() {
    let mut test = Test::written(Kind::OfFiveVoters);
    assert_eq!(test.plain_read(), NOTHING);
    assert_eq!(test.confirm(true), ["1"]);
}

#[test]
fn the_leader_confirms_a_read_whose_handler_must_not_run_again() {
    let effects: [fn(&mut Handled); 4] = [
        |handled| handled.is_repeatable = false,
        |handled| handled.is_guarded = true,
        |handled| handled.reply = Reply::Failed,
        |handled| handled.sends.push(Box::new(|| Box::pin(async {}))),
    ];
    for effect in effects {
        let mut test = Test::written(Kind::Plain);
        assert_eq!(test.read_with(effect), NOTHING);
        assert_eq!(test.confirm(true).len(), 1);
    }
}

#[test]
fn the_leader_confirms_the_read_of_an_entity_in_a_database() {
    let mut test = Test::running(Kind::InDatabase);
    test.handled(0, None);
    test.confirm(true);
    assert_eq!(test.plain_read(), NOTHING);
    assert_eq!(test.confirm(true), ["1"]);
}

#[test]
fn a_drain_declines_offers_and_settles_a_round_trip_after_the_last_unconfirmed_reply() {
    let mut test = Test::written(Kind::Plain);
    test.plain_read();
    test.input(Input::Drain(true));
    assert!(!test.core.is_settled());
    assert_eq!(test.confirm(true), NOTHING);
    test.input(Input::Drain(true));
    assert!(test.core.is_settled(), "later steps of the drain wait for nothing");

    assert_eq!(test.plain_read(), NOTHING);
    assert_eq!(test.confirm(true), ["2"]);
    test.input(Input::Drain(false));
    assert_eq!(test.plain_read(), ["3 unconfirmed in 1"]);
}

#[test]
fn a_scan_needs_a_confirmation_only_if_its_caller_is_no_witness() {
    for (from, confirmations) in [(ROUTER, 0), (NodeKey(3), 1)] {
        let mut test = Test::new(Kind::Plain);
        let session = SessionId { origin: from, shard: crate::entity::SLOTS, ..SESSION };
        let what = Call::Open { leader: LEADER, epoch: 1, first: 0, fresh: 0 };
        test.input(Input::Frame(from, RegionMessage { group: GROUP, session, counter: 1, what }));
        test.offer(from, session, 0);

        test.input(Input::Scanned(test.ready.scans[0].0, Outcome::Value(Vec::new().into())));
        assert_eq!((test.confirming.len(), test.open_requests()), (confirmations, confirmations));
    }
}

#[test]
fn a_confirmation_releases_earlier_reads_but_no_later_one() {
    let mut test = Test::written(Kind::OfFiveVoters);
    assert_eq!([test.plain_read(), test.plain_read(), test.plain_read()].concat(), NOTHING);
    assert_eq!(test.confirming, [1, 2, 3]);

    assert_eq!(test.input(Input::Confirmed(2, true)), ["1", "2"]);
    assert_eq!(test.input(Input::Confirmed(1, true)), NOTHING);
    assert_eq!(test.input(Input::Confirmed(3, false)), NOTHING);
    assert_eq!(test.input(Input::Confirmed(4, true)), ["3"]);
}

#[test]
fn a_burst_of_reads_starts_few_confirmations_and_all_are_answered() {
    let mut test = Test::written(Kind::OfFiveVoters);
    for _ in 0..100 {
        test.plain_read();
    }
    assert_eq!(test.confirming.len(), 8);

    let answered: usize = (0..9).map(|_| test.confirm(true).len()).sum();
    assert!(answered == 100 && test.confirming.is_empty());
}
