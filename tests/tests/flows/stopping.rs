//! `forget`, a new reminder of the same name, and a delete stop a run. They never interrupt a call.

use std::sync::atomic::Ordering;

use casty::durable::When;

use crate::stage::*;

#[tokio::test]
async fn a_run_that_is_forgotten_in_a_wait_posts_its_undos_and_skips_then() {
    for wait in [Do::Until(HOUR), Do::Sleep(HOUR)] {
        let stage = Stage::playing([take("till", 1), wait, note("late")]).await;
        assert!(stage.ann.cancel().await.unwrap());
        stage.cluster.settle().await;
        assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
        assert_eq!(stage.notes().await, [""; 0]);
        assert!(!stage.has_runs().await);
    }
}

#[tokio::test]
async fn a_run_that_is_forgotten_continues_up_to_its_next_wait() {
    let stage =
        Stage::playing([take("slow", 1), Do::Run, note("booked"), take("till", 2), Do::Until(HOUR), note("late")])
            .await;
    stage.ann.go().await.unwrap();
    assert_eq!([stage.ann.cancel().await, stage.ann.cancel().await], [Ok(true), Ok(false)]);
    assert_eq!(stage.ann.list_reminders().await.unwrap(), [""; 0]);
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["booked"]);
    assert_eq!(
        [stage.till("slow").await, stage.till("till").await],
        [["take 1", "give back 1"], ["take 2", "give back 2"]]
    );
}

#[tokio::test]
async fn a_run_that_is_forgotten_after_its_last_wait_ends_as_usual_and_keeps_its_future() {
    let stage = Stage::playing([take("till", 1), Do::Run, note("booked")]).await;
    stage.ann.cancel().await.unwrap();
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["booked", "Ok(2)"]);
    assert_eq!(stage.till("till").await, ["take 1"]);
    assert_eq!(stage.world.attempts.lock().len(), 1);
}

#[tokio::test]
async fn a_run_can_forget_itself_also_in_its_first_firing() {
    for first in [note("first"), take("till", 1)] {
        let stage = Stage::playing([first, Do::Forget, take("other", 2), Do::Sleep(HOUR), note("late")]).await;
        assert_eq!(stage.till("other").await, ["take 2", "give back 2"]);
        assert!(!stage.has_runs().await);
    }
}

#[tokio::test]
async fn the_calls_of_a_new_reminder_follow_the_undos_of_the_run_that_it_replaces() {
    let stage = Stage::playing([take("slow", 1), Do::Sleep(HOUR)]).await;
    for cents in [2, 3] {
        stage.ann.plan("play".to_owned(), When::now(), vec![take("slow", cents)]).await.unwrap();
    }
    stage.cluster.settle().await;
    assert_eq!(stage.till("slow").await, ["take 1", "give back 1", "take 3"]);
    assert_eq!(stage.notes().await, ["Ok(4)"]);
}

#[tokio::test]
async fn the_late_answer_of_a_discarded_run_does_not_reach_the_next_one() {
    let stage = Stage::playing([take("broken", 1)]).await;
    assert!(stage.cluster.try_advance(HOUR).await.is_err());
    stage.stuck_flow().await.discard().await.unwrap();
    assert!(stage.cluster.try_advance(SECOND).await.is_err());
    assert!(stage.ann.play(vec![take("broken", 10)]).await.unwrap());
    assert!(stage.cluster.try_advance(SECOND).await.is_err());
    stage.world.is_repaired.store(true, Ordering::Relaxed);
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.notes().await, ["Ok(11)"]);
}

#[tokio::test]
async fn a_delete_stops_a_run_at_each_step_but_a_call_and_nothing_brings_the_entity_back() {
    for next in [note("late"), Do::Run, Do::Until(HOUR), Do::Sleep(HOUR)] {
        let stage = Stage::start().await;
        // Its `on_start` would store state.
        let eager = stage.players.entity("eager");
        eager.play(vec![take("slow", 1), take("till", 2), next, take("till", 3)]).await.unwrap();
        stage.cluster.advance(SECOND).await;
        eager.vanish().await.unwrap();
        stage.cluster.advance(HOUR).await;
        assert_eq!(
            [stage.till("slow").await, stage.till("till").await],
            [["take 1", "give back 1"], ["take 2", "give back 2"]]
        );
        assert!(!stage.players.exists("eager").await.unwrap() && !stage.has_runs().await);
        assert_eq!(stage.world.starts.load(Ordering::Relaxed), 1);
        assert!(stage.world.attempts.lock().is_empty());
    }
}

#[tokio::test]
async fn a_delete_cancels_the_future_of_a_run_step() {
    let stage = Stage::playing([take("till", 1), Do::Run]).await;
    stage.ann.vanish().await.unwrap();
    stage.cluster.advance(SECOND).await;
    assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
    assert!(!stage.has_runs().await);
}

#[tokio::test]
async fn a_run_whose_last_calls_follow_a_delete_stands_and_leaves_the_next_entity_alone() {
    let stage = Stage::playing([take("slow", 1), take("till", 2)]).await;
    stage.ann.vanish().await.unwrap();
    stage.ann.remark("new life".to_owned()).await.unwrap();
    stage.cluster.settle().await;
    assert_eq!([stage.till("slow").await, stage.till("till").await], [["take 1"], ["take 2"]]);
    assert_eq!(stage.notes().await, ["new life"]);
}

#[tokio::test]
async fn a_delete_that_the_target_posts_before_its_answer_does_not_wait_for_that_answer() {
    let stage = Stage::playing([take("erasing", 1), note("late")]).await;
    assert_eq!(stage.till("erasing").await, ["take 1", "give back 1"]);
    assert!(!stage.players.exists("ann").await.unwrap());
}

#[tokio::test]
async fn a_run_can_delete_its_own_entity_as_its_last_step() {
    let stage = Stage::playing([take("till", 1), Do::Delete]).await;
    assert_eq!(stage.till("till").await, ["take 1"]);
    assert!(!stage.players.exists("ann").await.unwrap() && !stage.has_runs().await);

    stage.ann.play(vec![Do::Delete, take("till", 2), Do::Fail]).await.unwrap();
    stage.cluster.settle().await;
    assert_eq!(stage.till("till").await, ["take 1", "take 2", "give back 2"]);
    assert!(!stage.players.exists("ann").await.unwrap());
}

#[tokio::test]
async fn on_start_never_stops_a_run_although_each_firing_loads_the_entity() {
    for id in ["hourly", "restless"] {
        let stage = Stage::start().await;
        stage.players.entity(id).go().await.unwrap();
        stage.cluster.advance(HOUR * 7 / 4).await;
        assert!(stage.world.starts.load(Ordering::Relaxed) >= 3);
        assert_eq!(stage.players.entity(id).get_notes().await.unwrap(), ["woken", "Ok(2)"], "{id}");
        assert_eq!(stage.players.entity(id).list_reminders().await.unwrap(), ["play"]);
    }
}

#[tokio::test]
async fn while_the_run_of_a_deleted_entity_ends_a_read_creates_nothing_and_a_write_gets_its_reminder() {
    let stage = Stage::start().await;
    let hourly = stage.players.entity("hourly");
    hourly.go().await.unwrap();
    stage.cluster.advance(HOUR + SECOND).await;
    hourly.vanish().await.unwrap();
    hourly.get_notes().await.unwrap();
    assert!(!stage.players.exists("hourly").await.unwrap());

    hourly.go().await.unwrap();
    stage.cluster.advance(20 * SECOND).await;
    assert_eq!(stage.till("slow").await, ["take 1", "give back 1"]);
    let report = stage.cluster.node().monitor().entity("player", "hourly").await.unwrap();
    assert_eq!((report.reminders.len(), report.flows.len()), (1, 0));
}

#[tokio::test]
async fn a_stop_ends_a_chain_whose_then_begins_the_next_run() {
    for (next, pages) in [(None, &["page 0", "page 1"][..]), (Some(12), &["page 0", "page 1", "page 12", "page 13"])] {
        let stage = Stage::start().await;
        stage.ann.crawl(0).await.unwrap();
        stage.cluster.advance(15 * SECOND).await;
        stage.ann.cancel_crawl().await.unwrap();
        if let Some(page) = next {
            assert!(stage.ann.crawl(page).await.unwrap());
        }
        stage.cluster.advance(HOUR).await;
        assert_eq!(stage.notes().await, pages);
    }
}

#[tokio::test]
async fn a_run_at_its_limit_can_be_stopped_with_its_undos() {
    let stage = Stage::playing([vec![take("till", 1)], vec![Do::Keep(1); 4_094], vec![Do::Read(1); 2]].concat()).await;
    assert!(stage.stuck_flow().await.reason().contains("`forget` ends it with its undos"));
    stage.ann.cancel().await.unwrap();
    stage.cluster.advance(HOUR).await;
    assert_eq!(stage.till("till").await, ["take 1", "give back 1"]);
    assert!(!stage.has_runs().await);
}
