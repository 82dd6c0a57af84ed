//! Drives random trees of actors on a paused clock, and checks what must hold whatever happens to them.

mod branch;
mod driver;
mod journal;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use casty::StopReason;

use self::branch::{HANG, RESTARTS, STOP_LIMIT};
use self::driver::{FinishedRun, is_gentle, run};

const SEEDS: u64 = 150;

/// Returns the runs, which all tests share.
fn runs() -> impl Iterator<Item = &'static FinishedRun> {
    static RUNS: LazyLock<Vec<FinishedRun>> = LazyLock::new(|| {
        let seeds = if std::env::var_os("CASTY_THOROUGH").is_some() { 30 * SEEDS } else { SEEDS };
        (0..seeds).map(run).collect()
    });
    RUNS.iter()
}

#[test]
fn each_accepted_message_is_handled_once_or_becomes_a_dead_letter() {
    let mut dead_letters: u64 = 0;
    for FinishedRun { seed, history, left_behind, .. } in runs() {
        let handled = BTreeSet::from_iter(&history.handled);
        assert_eq!(handled.len(), history.handled.len(), "seed {seed}");
        assert_eq!(handled.len() as u64 + left_behind, history.accepted, "seed {seed}");
        dead_letters += left_behind;
    }
    assert!(dead_letters > 0);
}

#[test]
fn each_ask_ends() {
    for FinishedRun { seed, history, .. } in runs() {
        assert_eq!(history.answers.len(), history.asks, "seed {seed}");
    }
}

#[test]
fn on_stop_runs_once_for_each_started_instance_unless_it_is_aborted() {
    let mut restarts = 0;
    for FinishedRun { seed, history, log, .. } in runs() {
        for (at, actor) in history.actors.iter().enumerate() {
            let mut skipped = 0;
            for instance in history.instances_of(at) {
                assert!(instance.stops.len() <= usize::from(instance.has_started), "seed {seed}: {instance:?}");
                skipped += usize::from(instance.has_started && instance.stops.is_empty());
            }

            // A restart that outlasts the stop limit drops only the instance, and logs that.
            if skipped > usize::from(actor.was_aborted()) {
                let (id, _) = actor.address.as_ref().unwrap();
                let dropped = log.lines_with(&format!("dropping it actor={id} ")).len();
                assert!(actor.plan.has_stop_limit, "seed {seed}: {actor:?}");
                assert!(skipped <= dropped + usize::from(actor.was_aborted()), "seed {seed}: {actor:?}");
            }
        }
        restarts += history.instances.len() - history.actors.len();
    }
    assert!(restarts > 0);
}

#[test]
fn children_end_before_their_parent() {
    let mut checked = 0;
    for FinishedRun { seed, history, .. } in runs() {
        for child in &history.instances {
            let Some(parent) = history.actors[child.actor].parent else { continue };
            let Some(parent_stop) = history.instances[parent].stops.first() else { continue };
            assert!(child.dropped.is_some_and(|dropped| dropped < *parent_stop), "seed {seed}: {child:?}");
            checked += 1;
        }
    }
    assert!(checked > 0);
}

/// Half of the runs only drop their references, so this also shows that no actor survives without one.
#[test]
fn each_actor_ends_and_its_watcher_hears_of_it_once() {
    for FinishedRun { seed, history, .. } in runs() {
        for actor in &history.actors {
            assert_eq!(actor.ends.len(), 1, "seed {seed}: {actor:?}");
        }
        for instance in &history.instances {
            assert!(instance.dropped.is_some(), "seed {seed}: {instance:?}");
        }
    }
}

#[test]
fn a_reference_from_the_first_on_start_works_although_the_spawner_has_dropped_its_own() {
    for FinishedRun { seed, history, report, .. } in runs() {
        for (at, actor) in history.actors.iter().enumerate() {
            let is_left_alone = actor.parent.is_none() && actor.asked_to_end.is_none() && report.is_none();
            if is_left_alone && let Some(first) = history.instances_of(at).find(|instance| instance.has_started) {
                assert!(first.was_open_at_start, "seed {seed}: {actor:?}");
            }
        }
    }
}

#[test]
fn the_log_has_an_error_if_and_only_if_no_caller_receives_it() {
    for FinishedRun { seed, history, log, .. } in runs() {
        let is_dropped = history.sent_errors.iter().any(|number| history.handled.contains(number));
        assert_eq!(!log.lines_with("the handler fails").is_empty(), is_dropped, "seed {seed}");
    }
}

#[test]
fn a_first_start_is_retried_up_to_the_limit_if_and_only_if_the_spawn_has_set_one() {
    let mut given_up = 0;
    for FinishedRun { seed, history, .. } in runs() {
        for (at, actor) in history.actors.iter().enumerate() {
            if matches!(actor.ends[..], [StopReason::StartFailed(_)]) {
                let retries = if actor.plan.has_restart_policy { RESTARTS as usize } else { 0 };
                let retried = history.instances_of(at).count() - 1;
                // A drain without waiting messages ends the retries.
                assert!(retried == retries || retried < retries && actor.was_told_to_end, "seed {seed}: {actor:?}");
                given_up += retried;
            }
        }
    }
    assert!(given_up > 0);
}

#[test]
fn a_shutdown_is_not_clean_if_an_on_stop_panics() {
    let mut panics = 0;
    for FinishedRun { seed, history, report, shutdown_steps, .. } in runs() {
        for instance in &history.instances {
            let stops_in_shutdown = instance.stops.iter().any(|step| shutdown_steps.contains(step));
            if stops_in_shutdown && history.actors[instance.actor].plan.panics_in_on_stop {
                assert!(report.is_some_and(|report| !report.is_clean()), "seed {seed}: {instance:?}");
                panics += 1;
            }
        }
    }
    assert!(panics > 0);
}

#[test]
fn drains_answer_each_ask_and_lose_nothing() {
    for FinishedRun { seed, history, left_behind, report, .. } in runs().filter(|run| is_gentle(run.seed)) {
        assert!(!history.answers.contains(&false), "seed {seed}");
        assert_eq!(*left_behind, 0, "seed {seed}");
        assert!(report.is_none_or(|report| report.is_clean()), "seed {seed}: {report:?}");
    }
}

#[test]
fn the_log_names_a_child_that_holds_up_the_end_of_a_root() {
    let mut held_up = 0;
    for FinishedRun { seed, history, log, .. } in runs() {
        for root in history.actors.iter().filter(|actor| actor.parent.is_none() && !actor.has_hung) {
            if root.asked_to_end.is_some_and(|asked| root.ended_at.unwrap() - asked > HANG / 2) {
                let (id, _) = root.address.as_ref().unwrap();
                assert!(!log.lines_with(&format!("parent={id} ")).is_empty(), "seed {seed}: {root:?}");
                held_up += 1;
            }
        }
    }
    assert!(held_up > 0);
}

#[test]
fn an_actor_with_a_stop_limit_ends_within_it() {
    let mut aborted = 0;
    for FinishedRun { seed, history, .. } in runs() {
        for actor in history.actors.iter().filter(|actor| actor.plan.has_stop_limit) {
            let Some(asked) = actor.asked_to_end else { continue };
            assert!(actor.ended_at.unwrap() - asked <= STOP_LIMIT, "seed {seed}: {actor:?}");
            aborted += usize::from(actor.was_aborted());
        }
    }
    assert!(aborted > 0);
}
