//! Each step of a flow, its undos, and its limits.

use std::sync::atomic::Ordering;
use std::time::Duration;

use casty::durable::When;
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty::testkit::TestCluster;

use crate::stage::*;

#[tokio::test]
async fn each_step_takes_effect_once_although_the_cluster_restarts_all_the_time() {
    let script =
        [note("a"), take("till", 1), Do::Sleep(20 * SECOND), Do::Run, Do::CallItself, Do::Until(HOUR), note("b")];
    let stage = Stage::playing(script).await;
    for _ in 0..12 {
        stage.cluster.restart().await;
        stage.cluster.advance(5 * SECOND).await;
    }
    assert_eq!(stage.notes().await, ["a", "b", "Ok(2)"]);
    assert_eq!(stage.till("till").await, ["take 1"]);
    assert_eq!(stage.world.attempts.lock().len(), 1);
    assert!(!stage.has_runs().await);
}

#[tokio::test]
async fn an_error_undoes_the_calls_that_have_succeeded_in_reverse_order() {
    let stage =
        Stage::playing([take("till", 1), take("till", 2), note("kept"), take("till", 0), take("till", 3)]).await;
    assert_eq!(stage.till("till").await, ["take 1", "take 2", "give back 2", "give back 1"]);
    assert_eq!(stage.notes().await, ["kept", r#"Err("nothing to take")"#]);
}

#[tokio::test]
async fn a_call_that_is_refused_or_only_reads_creates_no_entity() {
    let stage = Stage::playing([Do::Read(3), take("unknown", 0)]).await;
    assert_eq!(stage.notes().await, [r#"Err("nothing to take")"#]);
    assert!(stage.tills.ids("").next().await.is_none());
}

#[tokio::test]
async fn a_message_begins_one_run_at_a_time_and_a_handler_names_more() {
    let stage = Stage::playing([Do::Sleep(HOUR), note("first")]).await;
    assert!(!stage.ann.play(vec![note("ignored")]).await.unwrap());
    stage.ann.plan("other".to_owned(), When::now(), vec![note("other")]).await.unwrap();
    stage.cluster.advance(HOUR).await;
    assert!(stage.ann.play(vec![note("again")]).await.unwrap());
    stage.cluster.settle().await;
    assert_eq!(stage.notes().await, ["other", "Ok(0)", "first", "Ok(0)", "again", "Ok(0)"]);
}

#[tokio::test]
async fn the_next_run_of_a_reminder_that_repeats_begins_after_the_last_has_ended() {
    let stage = Stage::start().await;
    stage.ann.plan("play".to_owned(), When::every(HOUR), vec![note("begun"), Do::Sleep(HOUR * 3 / 2)]).await.unwrap();
    stage.cluster.advance(3 * HOUR - SECOND).await;
    assert_eq!(stage.notes().await, ["begun", "Ok(0)"]);
    stage.cluster.advance(SECOND).await;
    assert_eq!(stage.notes().await, ["begun", "Ok(0)", "begun"]);
}

#[tokio::test]
async fn a_wait_takes_no_memory_and_ends_with_the_change_that_it_waits_for() {
    let stage = Stage::playing([Do::Until(Duration::MAX)]).await;
    stage.ann.plan("second".to_owned(), When::now(), vec![Do::Until(Duration::MAX)]).await.unwrap();
    stage.ann.remark("unrelated".to_owned()).await.unwrap();
    stage.cluster.advance(1_000 * HOUR).await;
    assert_eq!(stage.cluster.node().monitor().entity("player", "ann").await.unwrap().live, None);
    // The first change does not end the waits, and must not keep the second one from waking them.
    stage.ann.remark("still unrelated".to_owned()).await.unwrap();
    stage.cluster.settle().await;
    stage.ann.go().await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.notes().await, ["unrelated", "still unrelated", "Ok(0)", "Ok(0)"]);
}

#[tokio::test]
async fn a_change_does_not_move_the_deadline_of_a_wait() {
    let stage = Stage::playing([take("till", 1), Do::Until(HOUR)]).await;
    stage.cluster.advance(HOUR - 2 * SECOND).await;
    stage.ann.remark("unrelated".to_owned()).await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.till("till").await, ["take 1"]);
    stage.cluster.advance(SECOND).await;
    assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
}

#[tokio::test]
async fn a_run_step_repeats_with_its_key_and_counts_its_failures() {
    let stage = Stage::playing([Do::Run, Do::Run]).await;
    stage.world.failures.store(2, Ordering::Relaxed);
    let error = stage.cluster.try_advance(10 * SECOND).await.unwrap_err().to_string();
    assert!(error.contains("the step `run bank` has failed: the bank is closed"), "{error}");

    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["Ok(2)"]);
    let attempts = stage.world.attempts.lock().clone();
    assert_eq!(attempts.iter().map(|it| it.failures).collect::<Vec<_>>(), [0, 1, 2, 0]);
    assert_eq!(attempts.iter().map(|it| it.key == attempts[0].key).collect::<Vec<_>>(), [true, true, true, false]);

    stage.ann.play(vec![Do::Run]).await.unwrap();
    stage.cluster.settle().await;
    assert_ne!(stage.world.attempts.lock()[4].key, attempts[0].key, "another run has other keys");
}

#[tokio::test]
async fn a_run_step_is_stuck_only_when_it_has_failed_for_a_minute() {
    let stage = Stage::playing([Do::Run]).await;
    stage.world.failures.store(u32::MAX, Ordering::Relaxed);
    for _ in 0..5 {
        assert!(stage.cluster.try_advance(10 * SECOND).await.is_err());
        assert!(stage.players.stuck().await.unwrap().is_empty());
    }
    assert!(stage.cluster.try_advance(10 * SECOND).await.is_err());
    let stuck = stage.stuck_flow().await;
    assert_eq!(stuck.reason(), "the step `run bank` has failed: the bank is closed");
    assert_eq!(stuck.message(), Some("flows.player::Play"));
}

#[tokio::test]
async fn a_run_step_that_takes_long_is_not_stuck() {
    let stage = Stage::start().await;
    stage.world.more_seconds.store(600, Ordering::Relaxed);
    stage.ann.play(vec![Do::Run]).await.unwrap();
    stage.cluster.advance(300 * SECOND).await;
    assert!(stage.has_runs().await && stage.players.stuck().await.unwrap().is_empty());
}

#[tokio::test]
async fn an_attempt_that_a_restart_has_hurried_is_no_failure() {
    let stage = Stage::playing([Do::Run]).await;
    stage.world.failures.store(u32::MAX, Ordering::Relaxed);
    // The eighth attempt has failed after 207 s, and the next one is due 128 s later.
    let _ = stage.cluster.try_advance(210 * SECOND).await;
    for _ in 0..3 {
        stage.cluster.restart().await;
        let _ = stage.cluster.try_advance(20 * SECOND).await;
    }
    let failures: Vec<_> = stage.world.attempts.lock().iter().map(|attempt| attempt.failures).collect();
    assert_eq!(failures, [0, 1, 2, 3, 4, 5, 6, 7, 8, 8, 8]);
}

#[tokio::test]
async fn a_value_that_cannot_be_stored_is_fetched_again_only_after_a_retry() {
    let stage = Stage::playing([take("till", 1), Do::Fetch(2 << 20)]).await;
    let attempts_after_a_day = async || {
        assert!(stage.cluster.try_advance(24 * HOUR).await.is_err());
        stage.world.attempts.lock().len()
    };
    assert_eq!(attempts_after_a_day().await, 1);
    let stuck = stage.stuck_flow().await;
    assert!(stuck.reason().contains("has succeeded, but its value cannot be stored"), "{stuck}");
    stuck.retry().await.unwrap();
    assert_eq!(attempts_after_a_day().await, 2);
    stage.cluster.restart().await;
    assert_eq!(attempts_after_a_day().await, 2);

    // A delete waits for the operator too.
    stage.ann.vanish().await.unwrap();
    assert_eq!(attempts_after_a_day().await, 2);
    assert_eq!(stage.till("till").await, ["take 1"]);
    stage.stuck_flow().await.retry().await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
}

#[tokio::test]
async fn the_steps_behind_a_wait_that_ends_at_once_have_limits_of_their_own() {
    let stage = Stage::start().await;
    stage.ann.go().await.unwrap();
    let script = [Do::Post(600), Do::Until(HOUR), Do::Post(600), Do::Sleep(Duration::ZERO), Do::Post(600)];
    stage.ann.play(script.into()).await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.till("posted").await.len(), 1_800);
}

#[tokio::test]
async fn a_call_without_an_answer_is_stuck_after_a_minute_and_is_made_once() {
    let stage = Stage::playing([take("broken", 1)]).await;
    assert!(stage.cluster.try_advance(HOUR).await.is_err());
    let reason = stage.stuck_flow().await.reason().to_owned();
    assert!(reason.contains("answer to its step `call flows.till::Take` to till/broken"), "{reason}");
    let stuck = stage.players.stuck().await.unwrap();
    assert_eq!(stuck.iter().filter(|it| it.message() == Some("flows.till::Take")).count(), 1, "{stuck:?}");

    stage.world.is_repaired.store(true, Ordering::Relaxed);
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["Ok(2)"]);
    assert_eq!(stage.till("broken").await, ["take 1"]);
}

#[tokio::test]
async fn a_panic_undoes_its_firing_and_posts_no_undo() {
    let stage = Stage::playing([take("till", 1), Do::Stumble]).await;
    assert!(stage.stuck_flow().await.reason().contains("the player has stumbled"));
    assert_eq!(stage.notes().await, [""; 0]);
    stage.world.is_repaired.store(true, Ordering::Relaxed);
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["stumbled", "Ok(2)"]);
    assert_eq!(stage.till("till").await, ["take 1"]);
}

#[tokio::test]
async fn the_value_of_a_step_is_stored_also_if_the_steps_behind_it_fail() {
    for failing in [Do::Stumble, Do::Keep(2 << 20)] {
        let stage = Stage::playing([Do::Run, take("till", 1), Do::Run, failing]).await;
        assert!(stage.cluster.try_advance(HOUR).await.is_err());
        let report = stage.cluster.node().monitor().entity("player", "ann").await.unwrap();
        assert_eq!(report.flows[0].steps.iter().map(|step| step.state).collect::<Vec<_>>(), ["ended"; 3]);
        assert_eq!(stage.notes().await, [""; 0]);
        assert_eq!(stage.world.attempts.lock().len(), 2);
    }
}

#[tokio::test]
async fn a_run_has_4096_steps_and_values_of_a_mebibyte() {
    let stage =
        Stage::playing([vec![Do::Keep(1); 4_094], vec![Do::Read(1_000_000), Do::Fetch(1_000_000)]].concat()).await;
    stage.cluster.advance(10 * SECOND).await;
    assert_eq!(stage.notes().await, ["Ok(2004094)"]);
    for (script, cause) in [
        ([vec![Do::Read(1)], vec![Do::Keep(1); 4_096]].concat(), "has made 4096 steps"),
        (vec![Do::Read(1_000_000); 10], "more than 8388608 bytes"),
    ] {
        assert!(stage.ann.play(script).await.unwrap());
        assert!(stage.cluster.try_advance(SECOND).await.is_err());
        let stuck = stage.stuck_flow().await;
        assert!(stuck.reason().contains(cause), "{stuck}");
        stuck.discard().await.unwrap();
        stage.cluster.settle().await;
    }
}

#[tokio::test]
async fn a_run_has_256_steps_below_level_3_and_is_stuck_beyond_its_limits() {
    let stage = Stage::at_level(2).await;
    stage.ann.play(vec![Do::Read(100); 256]).await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.notes().await, ["Ok(25600)"]);
    for (script, cause) in [
        (vec![Do::Read(1); 257], "has made 256 steps"),
        ([vec![Do::Read(60_000); 18], vec![note("late")]].concat(), "more than 1048576 bytes"),
        (vec![take("till", 1), Do::Keep(70_000)], "65536 are allowed"),
    ] {
        assert!(stage.ann.play(script).await.unwrap());
        assert!(stage.cluster.try_advance(SECOND).await.is_err());
        let stuck = stage.stuck_flow().await;
        assert!(stuck.reason().contains(cause), "{stuck}");
        stuck.discard().await.unwrap();
        stage.cluster.settle().await;
    }
    assert_eq!(stage.till("till").await, ["take 1"], "a discard posts no undo");

    stage.ann.play(vec![Do::Read(70_000)]).await.unwrap();
    let error = stage.cluster.try_advance(SECOND).await.unwrap_err().to_string();
    assert!(error.contains("the reply takes"), "{error}");
}

#[tokio::test]
async fn operators_see_the_steps_of_a_run_and_the_numbers_of_all() {
    let stage = Stage::playing([take("till", 1), Do::Read(2_000), Do::Until(HOUR)]).await;
    stage.players.entity("bob").play(vec![Do::Until(HOUR)]).await.unwrap();
    stage.players.entity("cat").play(vec![Do::Stumble]).await.unwrap();
    stage.ann.plan("later".to_owned(), When::after(HOUR), Vec::new()).await.unwrap();
    assert!(stage.cluster.try_advance(SECOND).await.is_err());

    let monitor = stage.cluster.node().monitor();
    let counts = monitor.flows().await.unwrap().flows;
    assert!(counts.iter().all(|it| (&*it.entity_type, &*it.flow, it.version) == ("player", "flows.player::Play", 1)));
    let counts: Vec<_> =
        counts.iter().map(|it| (it.kind, it.step.as_deref(), it.runs, it.stuck, it.earliest_id.as_str())).collect();
    assert_eq!(counts, [("planned", None, 2, 1, "cat"), ("until", Some("go"), 2, 0, "ann")]);

    let report = monitor.entity("player", "ann").await.unwrap();
    assert_eq!(report.reminders.iter().map(|it| &it.name).collect::<Vec<_>>(), ["later"]);
    let steps: Vec<_> = report.flows[0].steps.iter().map(|it| (it.kind, &*it.name, it.state)).collect();
    assert_eq!(
        steps,
        [("call", "flows.till::Take", "ended"), ("call", "flows.till::Print", "ended"), ("until", "go", "open")]
    );
}

#[tokio::test]
async fn only_an_entity_in_the_cluster_runs_a_flow() {
    let cluster = TestCluster::start().configure(|config| config.entity_store("db", MemoryEntityStore::new())).await;
    let stored = cluster.node().entities::<Player>("stored").stored_in("db").start().await.unwrap();
    let error = stored.entity("ann").play(Vec::new()).await.unwrap_err().to_string();
    assert!(error.contains("a database keeps the entity"), "{error}");

    let local = cluster.node().spawn(Player::default()).await.unwrap();
    assert!(matches!(local.play(Vec::new()).await, Err(AskError::Failed)));
}

#[tokio::test]
async fn a_call_to_an_unknown_type_is_stuck_until_the_type_is_started() {
    let cluster = TestCluster::start().await;
    let ann = cluster.entities::<Player>("player").await.entity("ann");
    ann.play(vec![take("till", 1)]).await.unwrap();
    let error = cluster.try_advance(SECOND).await.unwrap_err().to_string();
    assert!(error.contains("`play` is stuck") && error.contains("does not know the entity type `till`"), "{error}");
    cluster.entities::<Till>("till").await;
    cluster.advance(HOUR).await;
    assert_eq!(ann.get_notes().await.unwrap(), ["Ok(2)"]);
}

#[tokio::test]
async fn a_loop_over_a_hash_table_is_refused_before_its_first_step() {
    let stage = Stage::start().await;
    stage.ann.take_all([1, 2, 3].into()).await.unwrap();
    let error = stage.cluster.try_advance(SECOND).await.unwrap_err().to_string();
    assert!(error.contains("whose order differs in each replay"), "{error}");
    assert_eq!(stage.till("till").await, [""; 0]);
}

#[tokio::test]
async fn a_call_that_is_refused_under_an_alias_of_result_is_not_undone() {
    let stage = Stage::playing([take("till", 1), Do::BeRefused]).await;
    assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
}

#[tokio::test]
async fn a_call_of_a_flow_is_undone_only_if_it_has_begun_a_run() {
    let stage = Stage::start().await;
    stage.players.entity("busy").play(vec![Do::Sleep(HOUR)]).await.unwrap();
    let [busy, idle] = ["busy", "idle"].map(|player| Do::Invite(player.to_owned()));
    stage.ann.play(vec![busy, idle, Do::Fail]).await.unwrap();
    stage.cluster.advance(2 * HOUR).await;
    assert_eq!(stage.players.entity("busy").get_notes().await.unwrap(), ["Ok(0)"]);
    assert_eq!(stage.players.entity("idle").get_notes().await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn a_change_in_on_stop_does_not_load_an_entity_that_waits() {
    let stage = Stage::start().await;
    stage.players.entity("tidy").play(vec![Do::Until(Duration::MAX)]).await.unwrap();
    stage.cluster.advance(6 * HOUR).await;
    assert_eq!(stage.players.entity("tidy").get_notes().await.unwrap(), ["stopped"]);
}
