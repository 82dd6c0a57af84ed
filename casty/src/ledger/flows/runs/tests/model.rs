//! Visits each order of events in short flows, and compares what has really happened with what the run says.
//!
//! An event is one committed record, one thing that another system does, one failure, or one act of a user. The rules are those of the
//! real ledger. Only the runner, the handlers and the other system are played here, and no check reads whether the run thinks that it is
//! bound.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::SystemTime;

use super::*;
use crate::ledger::testing::Committed;
use crate::ledger::{Number, ReminderGuard, millis, time_of};

/// What is wrong with the target of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flaw {
    None,
    /// The handler of a call may return an `Err`.
    Refuses,
    /// The handler of a call is never reached, or a wait is endless.
    Broken,
    /// The value of an attempt is too large.
    Large,
    /// Each try of an attempt fails, so it gives up.
    GivesUp,
    /// The undo never succeeds.
    BadUndo,
}

const KINDS: [(Step, Flaw); 18] = [
    (Step::With, Flaw::None),
    (Step::Bind, Flaw::None),
    (Step::Sleep, Flaw::None),
    (Step::Until, Flaw::Broken),
    (Step::Fail, Flaw::None),
    (Step::Call(Undo::None), Flaw::None),
    (Step::Call(Undo::Message), Flaw::Refuses),
    (Step::Call(Undo::Message), Flaw::Broken),
    (Step::Call(Undo::Message), Flaw::BadUndo),
    (Step::Call(Undo::Function), Flaw::None),
    (Step::Call(Undo::Needless), Flaw::None),
    (Step::Attempt(Undo::None), Flaw::None),
    (Step::Attempt(Undo::Needless), Flaw::None),
    (Step::Attempt(Undo::Function), Flaw::None),
    (Step::Attempt(Undo::Function), Flaw::Large),
    (Step::Attempt(Undo::Function), Flaw::GivesUp),
    (Step::Attempt(Undo::Function), Flaw::BadUndo),
    (Step::Optional(Undo::Function), Flaw::None),
];

/// What has really happened. A number is the place of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Facts {
    /// The steps that have taken effect, and those among them that are not undone.
    ever: BTreeSet<usize>,
    stands: BTreeSet<usize>,
    /// The requests that are on their way to the other system. They may arrive after their futures have gone.
    requests: BTreeSet<usize>,
    /// The attempts that have begun, and those whose value has reached the run.
    begun: BTreeSet<usize>,
    paid: BTreeSet<usize>,
    skipped: BTreeSet<usize>,
    /// The step of the future that runs, whether that is its undo, and whether it ends with an `Err`.
    future: Option<(usize, bool, bool)>,
    /// Whether the run waits for an operator, because a value cannot be stored.
    is_held: bool,
    is_cancelled: bool,
    is_forced: bool,
    is_deleted: bool,
    /// Whether the function has returned an `Err`.
    has_failed: bool,
    thens: u8,
    /// The failures and the acts that may still happen.
    failures: u8,
    acts: u8,
}

#[derive(Clone)]
struct World {
    table: Committed,
    now: SystemTime,
    delivered: u64,
    /// The result of the future that runs, and the number of its row.
    result: Option<(Option<StoredMessage>, Number)>,
    facts: Facts,
    path: Vec<Event>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    // What the system does sooner or later. A future that the record makes ends so.
    Fire(Ends),
    Complete(Ends),
    Answer(Ends),
    Handle,
    Withdraw,
    /// The runner drops a future that is cut off.
    Cut,
    Arrive(usize),
    Wait,

    // What may happen.
    Refuse,
    Crash,
    Cancel,
    Force,
    Delete,
    Skip,
    /// An operator skips all undos of a run that needs its deleted entity.
    Abandon,
}

struct Search<'a> {
    flaws: Vec<Flaw>,
    play: &'a mut Play,
    key: RunKey,
}

impl Search<'_> {
    fn enter(&mut self, world: &World) {
        *self.play.stage.group.table.0.lock() = world.table.clone();
        self.play.stage.take(Input::Fail);
        self.play.stage.now = world.now;
        self.play.delivered = world.delivered;
    }

    fn undo_of(&self, place: usize) -> Undo {
        match self.play.function[place] {
            Step::Call(undo) | Step::Attempt(undo) | Step::Optional(undo) => undo,
            Step::Bind => Undo::None,
            _ => Undo::Needless,
        }
    }

    /// Returns whether a step without an undo may have taken effect.
    fn is_bound(&self, facts: &Facts) -> bool {
        facts.ever.union(&facts.begun).any(|place| self.undo_of(*place) == Undo::None)
    }

    fn must_stop(&self, facts: &Facts) -> bool {
        facts.is_forced || facts.is_cancelled && !self.is_bound(facts)
    }

    /// Returns whether the run is bound, and has come to a step that its entity would have to make.
    fn needs_deleted_entity(&self, facts: &Facts, run: &RunRow) -> bool {
        let next = self.play.function.get(usize::from(run.steps));
        let is_bound = run.undoing().is_none() && !self.must_stop(facts);
        facts.is_deleted && is_bound && matches!(next, Some(Step::With | Step::Bind | Step::Until))
    }

    /// Returns the step of the oldest post and whether that is an undo, unless it is an answer.
    fn call(&self) -> Option<(usize, bool)> {
        let post = self.play.post().filter(|post| !post.is_answer())?;
        Some((post.caller().unwrap().1[0].into(), post.is_undo()))
    }

    /// Returns the events that the system makes sooner or later, and those that may happen.
    fn events(&self, World { facts, now, .. }: &World) -> (Vec<Event>, Vec<Event>) {
        let mut certain: Vec<_> = facts.requests.iter().copied().map(Event::Arrive).collect();
        let Some(run) = self.play.run(self.key) else { return (certain, Vec::new()) };
        let mut possible = Vec::new();
        let mut with_future = |event: fn(Ends) -> Event| {
            certain.push(event(Ends::Well));
            possible.extend((facts.failures > 0).then_some(event(Ends::Failing)));
        };
        let place = usize::from(run.undoing().map_or(run.steps, |undoing| undoing.below.saturating_sub(1)));
        let flaw = self.flaws.get(place).copied();
        let is_hopeless = run.course().unwrap().tries.failures > 0 && flaw == Some(Flaw::BadUndo);
        let is_hopeless = is_hopeless && run.undoing().is_some_and(|undoing| !undoing.skips);
        let is_due = run.reminder.planned <= millis(*now);
        match (facts.future, self.play.post()) {
            (Some((place, is_undo, fails)), _) => {
                if fails || is_undo || !facts.requests.contains(&place) {
                    with_future(Event::Complete);
                }
                certain.extend(run.cut_at().is_some_and(|time| time == 0).then_some(Event::Cut));
                possible.extend((facts.failures > 0).then_some(Event::Crash));
            }
            (None, Some(post)) if post.is_answer() => with_future(Event::Answer),
            (None, Some(_)) => {
                let (place, is_undo) = self.call().unwrap();
                let flaw = self.flaws[place];
                if is_undo && flaw == Flaw::BadUndo {
                    certain.push(Event::Refuse);
                } else if flaw != Flaw::Broken {
                    certain.push(Event::Handle);
                    let may_refuse = if is_undo { facts.failures > 0 } else { flaw == Flaw::Refuses };
                    possible.extend(may_refuse.then_some(Event::Refuse));
                }
                certain.extend(run.withdraws().then_some(Event::Withdraw));
            }
            (None, None) if facts.is_held => {}
            (None, None) if self.needs_deleted_entity(facts, &run) => possible.push(Event::Abandon),
            (None, None) if is_due => with_future(Event::Fire),
            (None, None) if is_hopeless || run.undoing().is_none() && flaw == Some(Flaw::Broken) => {}
            (None, None) => certain.push(Event::Wait),
        }
        if run.undoing().is_some_and(|undoing| !undoing.skips) && run.open.is_some() && flaw == Some(Flaw::BadUndo) {
            possible.push(Event::Skip);
        }
        if facts.acts > 0 {
            possible.extend([Event::Cancel, Event::Force, Event::Delete]);
        }
        (certain, possible)
    }

    fn apply(&mut self, mut world: World, event: Event) -> World {
        self.enter(&world);
        world.path.push(event);
        let before = self.play.run(self.key);
        let is_open = before.as_ref().is_some_and(|run| run.undoing().is_none());
        let facts = &mut world.facts;
        match event {
            Event::Fire(ends) => self.fire(&mut world, Guard::Reminder(self.play.stage.firing(&self.key.name())), ends),
            Event::Complete(ends) => {
                let (place, is_undo, fails) = facts.future.take().unwrap();
                if !fails && is_undo {
                    // The other system voids the key. So it also refuses a request that is still on its way.
                    self.check_order(facts, place);
                    facts.stands.remove(&place);
                    facts.requests.remove(&place);
                } else if !fails {
                    facts.paid.insert(place);
                }
                let (result, number) = world.result.take().unwrap();
                assert_eq!(result.is_none(), !fails && !is_undo && self.flaws[place] == Flaw::Large);
                if result.is_some() {
                    let guard = ReminderGuard { result, ..self.play.stage.firing(&self.key.name()) };
                    self.fire(&mut world, Guard::Reminder(guard), ends);
                } else {
                    self.play.stage.group.table.0.lock().held = Some(number);
                }
            }
            Event::Answer(ends) => {
                let guard = self.play.guard_of_post(self.play.post().unwrap());
                self.fire(&mut world, guard, ends);
            }
            Event::Handle => {
                match self.call().unwrap() {
                    (place, true) => {
                        self.check_order(facts, place);
                        assert!(facts.stands.remove(&place), "an undo has nothing to take back");
                    }
                    (place, false) => {
                        assert!(facts.ever.insert(place), "a call takes effect twice");
                        facts.stands.insert(place);
                    }
                }
                self.play.handle(None);
            }
            Event::Refuse => {
                let (place, is_undo) = self.call().unwrap();
                facts.failures -= u8::from(is_undo && self.flaws[place] != Flaw::BadUndo);
                self.play.handle(Some("no"));
            }
            Event::Withdraw => drop(self.play.withdraw()),
            Event::Cut | Event::Crash => {
                facts.failures -= u8::from(event == Event::Crash);
                facts.future = None;
            }
            Event::Arrive(place) => {
                facts.requests.remove(&place);
                if facts.ever.insert(place) {
                    facts.stands.insert(place);
                }
            }
            Event::Wait => self.play.stage.now = time_of(before.as_ref().unwrap().reminder.planned),
            Event::Cancel | Event::Force | Event::Delete => {
                facts.acts -= 1;
                facts.is_cancelled |= is_open;
                facts.is_forced |= is_open && event == Event::Force;
                facts.is_deleted |= event == Event::Delete;
                if event == Event::Delete {
                    self.play.commit(Fate::Deleted);
                } else {
                    self.play.cancel(self.key, event == Event::Force);
                }
            }
            Event::Abandon => {
                facts.is_forced = true;
                facts.skipped.extend(0..self.flaws.len());
                self.play.skip(self.key);
            }
            Event::Skip => {
                facts.skipped.insert(usize::from(before.as_ref().unwrap().undoing().unwrap().below - 1));
                self.play.skip(self.key);
            }
        }
        let after = self.play.run(self.key);
        if let (Some(before), Some(after)) = (before.as_ref().and_then(RunRow::undoing), &after) {
            assert_eq!(Some(before.ending), after.undoing().map(|it| it.ending), "an outcome changes");
        }
        // The runner drops the future of a row that is replaced.
        let number = after.map(|_| self.play.stage.firing(&self.key.name()).number);
        if world.facts.future.is_none() || world.result.as_ref().map(|(_, number)| *number) != number {
            world.facts.future = None;
            world.result = None;
        }
        let table = self.play.stage.group.table.0.lock().clone();
        let is_held = number.is_some() && table.held == number;
        if std::mem::replace(&mut world.facts.is_held, is_held) {
            let releases = matches!(event, Event::Cancel | Event::Force) && self.must_stop(&world.facts);
            assert_eq!(is_held, !releases, "only the cancel of an operator ends a hold");
        }
        World { table, now: self.play.stage.now, delivered: self.play.delivered, ..world }
    }

    /// Makes a record of the run, and begins the work that follows its commit.
    fn fire(&mut self, world: &mut World, guard: Guard, ends: Ends) {
        let start = World {
            table: self.play.stage.group.table.0.lock().clone(),
            delivered: self.play.delivered,
            ..world.clone()
        };
        let mut firing = self.play.judge(guard.clone(), ends);
        // The flaw of a step decides how its future ends, and only the firing says which step that is.
        let by_flaw = firing.future.and_then(|(place, is_undo)| match (self.flaws[place], is_undo) {
            (Flaw::BadUndo, true) => Some(Ends::Failing),
            (Flaw::Large, false) if ends == Ends::Well => Some(Ends::Large),
            (Flaw::GivesUp, false) if ends == Ends::Well => Some(Ends::Failing),
            _ => None,
        });
        if let Some(ends) = by_flaw {
            self.enter(&start);
            firing = self.play.judge(guard, ends);
        }
        assert!(!firing.record.contains('('), "a record is refused: {}", firing.record);
        let facts = &mut world.facts;
        assert!(!(facts.is_deleted && (firing.changes_state || firing.calls_then)), "a deleted entity is written");
        facts.thens += u8::from(firing.calls_then);
        facts.has_failed |= firing.returns_err;
        assert!(firing.binds.is_empty() || !self.must_stop(facts), "a run binds itself after a cancel");
        facts.ever.extend(&firing.binds);
        facts.stands.extend(&firing.binds);
        let begins_work = firing.future.is_some_and(|(_, is_undo)| !is_undo) || firing.record.contains("post call");
        assert!(!(begins_work && self.must_stop(facts)), "work begins after a cancel");
        let Some((place, is_undo)) = firing.future else { return };
        let fails = by_flaw.unwrap_or(ends) == Ends::Failing;
        facts.failures -= u8::from(fails && by_flaw.is_none());
        facts.future = Some((place, is_undo, fails));
        if !is_undo {
            assert!(!facts.paid.contains(&place), "a call is repeated although it has answered");
            facts.begun.insert(place);
            facts.requests.insert(place);
        }
        world.result = Some((self.play.take_future(), self.play.stage.firing(&self.key.name()).number));
    }

    fn check_order(&self, facts: &Facts, undone: usize) {
        let run = self.play.run(self.key).unwrap();
        let has_succeeded = run.undoing().unwrap().ending == Ending::Succeeded;
        for later in facts.stands.range(undone + 1..).filter(|later| !facts.skipped.contains(later)) {
            let is_kept = has_succeeded || matches!(self.undo_of(*later), Undo::None | Undo::Needless);
            assert!(is_kept, "an undo overtakes a later one");
        }
    }

    fn check_outcome(&self, facts: &Facts, history: &History) {
        let is_skipped = |step: &StepRecord| step.undo.as_ref().is_some_and(|undo| undo.state == UndoState::Skipped);
        assert!(facts.thens == 1 || facts.is_deleted, "`then` is not called once");
        assert!(history.state != RunState::Failed || !history.steps.iter().any(is_skipped), "an `Err` hides a skip");
        // A skip turns the outcome of a flow that has returned an `Err` into a cancel.
        let is_cancelled = history.state == RunState::Cancelled && (facts.skipped.is_empty() || !facts.has_failed);
        assert!(!is_cancelled || facts.is_cancelled, "a run is cancelled without a cancel");
        let is_whole = !is_cancelled || facts.is_forced || !self.is_bound(facts);
        assert!(is_whole, "a cancel leaves half a change");
        for (place, step) in
            history.steps.iter().enumerate().filter(|(place, _)| self.undo_of(*place) != Undo::Needless)
        {
            let is_kept = history.state == RunState::Succeeded && step.end == Some(StepEnd::Succeeded);
            let may_stand = facts.stands.contains(&place) || facts.requests.contains(&place);
            assert!(is_kept || step.left() > 0 || !may_stand, "an effect stands, and the outcome does not name it");
            assert!(!is_kept || facts.stands.contains(&place), "a success lacks an effect");
            let is_excused = self.undo_of(place) == Undo::None || facts.skipped.contains(&place);
            assert!(step.left() == 0 || is_excused, "an undo is dropped");
        }
        assert!(facts.ever.iter().all(|place| *place < history.steps.len()), "the outcome lacks a step");
    }

    /// Checks a run for which the system has nothing to do.
    fn check_rest(&self, facts: &Facts, run: &RunRow) {
        match run.undoing() {
            Some(undoing) => {
                assert_eq!(self.flaws[usize::from(undoing.below) - 1], Flaw::BadUndo, "an undo is never made")
            }
            None if facts.is_held || self.needs_deleted_entity(facts, run) => {}
            None => {
                assert_eq!(self.flaws.get(usize::from(run.steps)), Some(&Flaw::Broken), "a run does not end");
                assert!(!self.must_stop(facts), "a cancel has no effect");
            }
        }
    }
}

/// Says which flow and which events have led to a failed check.
struct Witness<'a>(&'a [(Step, Flaw)], &'a [Event], Option<Event>);

impl Drop for Witness<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the flow {:?}, after {:?} and {:?}", self.0, self.1, self.2);
        }
    }
}

/// Visits all states of a flow, with up to this many failures and acts. Counts how its runs have ended.
fn search(flow: &[(Step, Flaw)], failures: u8, acts: u8, ends: &mut BTreeMap<String, u32>) {
    let (function, flaws): (Vec<_>, _) = flow.iter().copied().unzip();
    let mut play = Play::new(&function);
    let key = play.begin();
    play.commit(Fate::Stays);
    let table = play.stage.group.table.0.lock().clone();
    let facts = Facts { failures, acts, ..Facts::default() };
    let mut waiting = vec![World { table, now: play.stage.now, delivered: 0, result: None, facts, path: Vec::new() }];
    let mut search = Search { flaws, play: &mut play, key };
    let mut seen = HashSet::new();
    while let Some(world) = waiting.pop() {
        search.enter(&world);
        let mut witness = Witness(flow, &world.path, None);
        assert!(world.path.len() < 100, "a run does not end");
        let (certain, possible) = search.events(&world);
        match (search.play.run(key), search.play.history(key)) {
            (Some(run), None) if certain.is_empty() => search.check_rest(&world.facts, &run),
            (Some(_), None) => {}
            (None, Some(history)) => {
                search.check_outcome(&world.facts, &history);
                *ends.entry(history.state.to_string()).or_default() += 1;
            }
            _ => panic!("a run is not in one place"),
        }
        for event in certain.into_iter().chain(possible) {
            witness.2 = Some(event);
            let next = search.apply(world.clone(), event);
            let rows: Vec<_> = next.table.rows.values().map(|(_, _, content)| content.clone()).collect();
            let posts: Vec<_> = next.table.posts.iter().map(|post| post.message.fingerprint()).collect();
            if seen.insert((rows, posts, next.now, next.facts.clone())) {
                waiting.push(next);
            }
        }
    }
}

#[test]
fn each_order_of_events_in_a_flow_of_two_steps_ends_well() {
    let mut ends = BTreeMap::new();
    for first in KINDS {
        search(&[first], 2, 2, &mut ends);
        for second in KINDS {
            search(&[first, second], 1, 1, &mut ends);
        }
    }
    assert!(ends.len() == 3 && ends.values().all(|count| *count > 500), "{ends:?}");
}

#[test]
fn each_order_of_events_in_an_order_with_a_card_ends_well() {
    let call = |undo| (Step::Call(undo), Flaw::Refuses);
    let attempt = |undo| (Step::Attempt(undo), Flaw::None);
    let sleep = (Step::Sleep, Flaw::None);
    let mut ends = BTreeMap::new();
    search(&[call(Undo::Message), attempt(Undo::Function), call(Undo::Function), sleep], 2, 2, &mut ends);
    search(
        &[call(Undo::Message), attempt(Undo::None), sleep, (Step::With, Flaw::None), call(Undo::None)],
        1,
        2,
        &mut ends,
    );
    search(
        &[call(Undo::Message), (Step::Bind, Flaw::None), call(Undo::None), (Step::With, Flaw::None)],
        1,
        2,
        &mut ends,
    );
    search(&[(Step::Call(Undo::Message), Flaw::BadUndo); 3], 1, 2, &mut ends);
    assert_eq!(ends.len(), 3);
}
