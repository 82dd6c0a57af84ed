//! Added fields in calls, replies and stored work.

use super::*;

#[tokio::test]
async fn a_call_that_sets_the_field_is_refused_by_the_old_program_and_changes_nothing() {
    let (_cluster, accounts) = deployed(v1::program()).await;
    let ann = accounts.entity("ann");
    assert_is_refused(ann.put(Place::Entry, 0, noted(1)).await, "note");
    assert_is_refused(ann.search("tip".to_owned()).await, "text");
    assert_eq!(ann.search(String::new()).await, Ok(0));
}

#[tokio::test]
async fn an_old_caller_gets_replies_and_pages_without_the_field() {
    let (cluster, accounts) = deployed(v2::program()).await;
    accounts.entity("ann").put(Place::Entry, 0, noted(1)).await.unwrap();
    let ann = cluster.entities::<v1::Account>("account").await.entity("ann");
    assert_eq!(ann.since(0).await.unwrap().entries(), [(0, v1::Line { cents: 1 })]);
    assert_eq!(ann.search().await, Ok(1));
}

#[tokio::test]
async fn an_idempotency_key_holds_across_the_deploy_and_its_rollback() {
    let cluster = TestCluster::start().program(v1::program()).await;
    let old = cluster.entities::<v1::Journal>("journal").await;
    let new = cluster.entities::<v2::Journal>("journal").await;
    old.keyed("ann", "first").record(v1::Line { cents: 1 }).await.unwrap();

    cluster.deploy(v2::program()).await.unwrap();
    assert_eq!(new.keyed("ann", "first").record(plain(1)).await, Ok(vec![plain(1)]));
    new.entity("ann").record(noted(2)).await.unwrap();
    new.keyed("ann", "third").record(plain(3)).await.unwrap();

    cluster.deploy(v1::program()).await.unwrap();
    let saved = old.keyed("ann", "third").record(v1::Line { cents: 3 }).await;
    assert_eq!(saved, Ok([1, 2, 3].map(|cents| v1::Line { cents }).into()));
}

#[tokio::test]
async fn only_the_reminders_and_runs_that_have_the_field_wait_after_a_rollback() {
    let (cluster, accounts) = deployed(v2::program()).await;
    for (id, line) in [("plain", plain(1)), ("noted", noted(1))] {
        let account = accounts.entity(id);
        account.plan(0, line.clone()).await.unwrap();
        let _run = account.book_later(1, line.clone()).await.unwrap();
        account.put(Place::Field, 0, line).await.unwrap();
        let _run = account.copy_later(2).await.unwrap();
    }
    let booked = async |id: &str| accounts.entity(id).since(0).await.unwrap().into_entries();
    cluster.settle().await;

    cluster.deploy(v1::program()).await.unwrap();
    let stuck = cluster.try_advance(HOUR + HOUR / 60).await.unwrap_err().to_string();
    assert_eq!(stuck.matches("has an added field that this program lacks").count(), 3, "{stuck}");
    assert_eq!(booked("plain").await, [0, 1, 2].map(|key| (key, plain(1))));
    assert_eq!(booked("noted").await, []);

    cluster.deploy(v2::program()).await.unwrap();
    cluster.advance(HOUR).await;
    assert_eq!(booked("noted").await, [0, 1, 2].map(|key| (key, noted(1))));
}

#[tokio::test]
async fn with_may_drop_stored_work_continues_without_the_field() {
    let (cluster, _) = deployed(lenient::program()).await;
    let ann = cluster.entities::<lenient::Account>("account").await.entity("ann");
    let line = lenient::Line { cents: 1, note: Some("tip".to_owned()) };
    ann.plan(0, line.clone()).await.unwrap();
    let _run = ann.book_later(1, line).await.unwrap();

    cluster.deploy(v1::program()).await.unwrap();
    cluster.advance(2 * HOUR).await;
    cluster.deploy(lenient::program()).await.unwrap();
    assert_eq!(ann.since(0).await.unwrap().entries(), [0, 1].map(|key| (key, lenient::Line { cents: 1, note: None })));
}

#[tokio::test]
async fn the_new_program_finishes_the_work_of_the_old_one() {
    let (cluster, accounts) = deployed(v1::program()).await;
    let ann = accounts.entity("ann");
    ann.plan(0, plain(0)).await.unwrap();
    let _run = ann.book_later(1, plain(0)).await.unwrap();
    let _run = ann.copy_later(2).await.unwrap();
    cluster.settle().await;

    cluster.deploy(v2::program()).await.unwrap();
    cluster.advance(2 * HOUR).await;
    assert_eq!(ann.since(0).await.unwrap().entries(), [0, 1, 2].map(|key| (key, plain(0))));
}
