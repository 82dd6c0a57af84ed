//! Stored entities exceed the limits of a new index.

#[path = "../../fixtures/8e07ee94/left_out.rs"]
#[expect(dead_code, reason = "its `main` has written the fixture")]
mod fixture;

use std::time::Duration;

use casty::cluster::{Client, ClientConfig, Tls};
use casty::data::{LookUp, SortKey};
use casty::durable::ScanError;
use casty::monitor::{FindingKind, Health, Status};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL};
use casty_tests::fixtures::unpack;
use casty_tests::health::{finding_about, has, health_with};
use tokio::time::timeout;

use self::fixture::second::Page;
use self::fixture::{Remove, Rename, Tag, Visit, first, second, third};

const INDEX: &str = "`title` of `page`";

fn title(bytes: usize) -> Rename {
    Rename("a".repeat(bytes))
}

/// Stores 20 pages without the index of titles. The title of page 7 is too long for it.
async fn start(level: u16) -> (TestCluster, Entities<Page>) {
    let cluster = TestCluster::start().program(first::program()).configure(|config| config.level_max(level)).await;
    let pages = cluster.entities::<Page>("page").await;
    for number in 1..=20 {
        pages.ask(number, title(if number == 7 { 600 } else { number })).await.unwrap();
    }
    (cluster, pages)
}

/// Returns the number of entries and the entities that a look-up names, as soon as the index is built.
async fn found<T: SortKey>(look_up: impl Fn() -> LookUp<Page, T>) -> String {
    let built = async {
        loop {
            match (look_up().partial().all().await, look_up().count().await) {
                (Ok(entries), Err(ScanError::Incomplete { ids, .. })) => {
                    return format!("{} without {ids:?}", entries.len());
                }
                (Ok(_), Ok(count)) => return count.to_string(),
                // The group builds the index, or elects its leader.
                _ => {}
            }
        }
    };
    timeout(DEADLINE, built).await.expect("the index is built")
}

async fn titles(pages: &Entities<Page>) -> String {
    found(|| pages.index(Page::BY_TITLE)).await
}

#[tokio::test]
async fn one_long_value_keeps_one_entity_out_of_one_index_until_it_is_repaired() {
    let (cluster, pages) = start(NEWEST_LEVEL).await;
    cluster.deploy(second::program()).await.unwrap();
    assert_eq!(titles(&pages).await, r#"19 without ["7"]"#);
    assert_eq!(pages.index(Page::BY_TITLE).partial().at("aaa").count().await, Ok(1));
    let error = pages.index(Page::BY_TITLE).all().await.unwrap_err().to_string();
    assert!(error.contains("`7`") && error.contains("`partial()`"), "{error}");

    finding_about(cluster.node(), Status::Degraded, FindingKind::IndexLacksEntities, &[INDEX]).await;
    let report = cluster.node().monitor().cluster().await;
    assert!(!serde_json::to_string(&*report).unwrap().contains("`7`"));
    assert!(!format!("{report:?}").contains("`7`"));
    assert!(serde_json::to_string(&report.with_ids()).unwrap().contains("`7`"));

    cluster.restart().await;
    pages.ask(7, Visit).await.unwrap();
    assert_eq!(pages.index(Page::BY_VISITS).at(1).count().await, Ok(1));
    assert_eq!(titles(&pages).await, r#"19 without ["7"]"#);
    pages.ask(7, title(7)).await.unwrap();
    assert_eq!(titles(&pages).await, "20");
}

#[tokio::test]
async fn no_write_takes_an_entity_out_of_a_built_index() {
    let (cluster, pages) = start(NEWEST_LEVEL).await;
    cluster.deploy(second::program()).await.unwrap();
    titles(&pages).await;
    assert!(pages.ask(7, Tag(100)).await.is_err(), "it is in the index of tags");
    pages.ask(7, Remove).await.unwrap();
    for id in ["3", "7", "new"] {
        let refused = pages.ask(id, title(600)).await;
        assert!(matches!(refused, Err(AskError::TooLarge { .. })), "{id}: {refused:?}");
    }
    assert_eq!(titles(&pages).await, "19");
}

#[tokio::test]
async fn too_many_values_cost_an_entity_only_its_largest_new_index() {
    let (cluster, pages) = start(NEWEST_LEVEL).await;
    // With its visits and its title, page 3 has 65 values. Page 7 has 64 without its title.
    for id in [3, 7] {
        pages.ask(id, Tag(63)).await.unwrap();
    }
    cluster.deploy(second::program()).await.unwrap();
    assert_eq!(found(|| pages.index(Page::BY_TAG)).await, r#"63 without ["3"]"#);
    assert_eq!(titles(&pages).await, r#"19 without ["7"]"#);
    assert_eq!(found(|| pages.index(Page::BY_VISITS)).await, "20");
}

#[tokio::test]
async fn a_migration_that_makes_a_value_too_long_leaves_its_entity_out() {
    let (cluster, pages) = start(NEWEST_LEVEL).await;
    pages.ask(7, title(300)).await.unwrap();
    cluster.deploy(second::program()).await.unwrap();
    assert_eq!(titles(&pages).await, "20");
    cluster.deploy(third::program()).await.unwrap();
    pages.ask(7, Visit).await.unwrap();
    assert_eq!(titles(&pages).await, r#"19 without ["7"]"#);
}

async fn finding_ends(node: &Node) {
    health_with(node, |health: &Health| !has(health, FindingKind::IndexLacksEntities)).await;
}

#[tokio::test]
async fn a_rollback_ends_the_finding_and_the_next_deploy_sees_the_writes_between() {
    let (cluster, pages) = start(NEWEST_LEVEL).await;
    cluster.deploy(second::program()).await.unwrap();
    finding_about(cluster.node(), Status::Degraded, FindingKind::IndexLacksEntities, &[INDEX]).await;
    cluster.deploy(first::program()).await.unwrap();
    finding_ends(cluster.node()).await;
    assert_eq!(found(|| pages.index(Page::BY_VISITS)).await, "20");
    pages.ask(7, title(7)).await.unwrap();
    pages.ask(8, title(600)).await.unwrap();
    cluster.deploy(second::program()).await.unwrap();
    assert_eq!(titles(&pages).await, r#"19 without ["8"]"#);
}

#[tokio::test]
async fn below_level_3_the_entity_holds_up_the_index_and_is_named() {
    let (cluster, pages) = start(2).await;
    cluster.deploy(second::program()).await.unwrap();
    let error = pages.index(Page::BY_TITLE).partial().count().await.unwrap_err();
    assert!(matches!(error, ScanError::Building { .. }) && error.to_string().contains("`7`"), "{error}");
    assert!(matches!(pages.ask(7, Visit).await, Err(AskError::TooLarge { .. })));
    pages.ask(7, title(7)).await.unwrap();
    cluster.advance(Duration::from_secs(60)).await;
    assert_eq!(titles(&pages).await, "20");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_and_the_status_follow_the_entity_of_the_fixture_through_splits_and_its_delete() {
    let folders = Folders::new(1);
    unpack("8e07ee94/left_out.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in_with(&folders, |config| config.program(second::program())).await;
    cluster.entities::<Page>("page").await;
    let config = ClientConfig::new([cluster.node(0).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config).await.unwrap();
    let pages = client.entities::<Page>("page").await.unwrap();
    assert_eq!(titles(&pages).await, r#"1 without ["long"]"#);

    let group = async || cluster.node(0).monitor().entity("page", "long").await.unwrap().group;
    let parent = group().await;
    cluster.split(parent.0, 1).await;
    assert_eq!(titles(&pages).await, r#"1 without ["long"]"#);
    assert_ne!(group().await, parent);
    finding_about(cluster.node(0), Status::Degraded, FindingKind::IndexLacksEntities, &[INDEX]).await;

    pages.ask("long", Remove).await.unwrap();
    assert_eq!(titles(&pages).await, "1");
    finding_ends(cluster.node(0)).await;
}
