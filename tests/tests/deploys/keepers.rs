//! An older program runs entities of a newer version, and keeps what it does not know.

#[path = "../../fixtures/3e5f8880/back_to.rs"]
#[expect(dead_code, reason = "its `main` has written the fixture")]
mod fixture;

use casty::cluster::EntityTypeError;
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty::state::{StateError, restore, save};
use casty::storage::MemoryEntityStore;
use casty::testkit::{Program, TestCluster};
use casty_tests::cluster::{Cluster, Folders};
use casty_tests::fixtures::unpack;
use casty_tests::health::finding_about;

use crate::bank::*;

async fn start() -> (TestCluster, EntityRef<new::Account>) {
    let cluster = TestCluster::start().program(old::program()).await;
    let account = cluster.entities(ACCOUNT).await.entity("ann");
    (cluster, account)
}

async fn write_note_and_roll_back(cluster: &TestCluster, account: &EntityRef<new::Account>, note: &str) {
    cluster.deploy(new::program()).await.unwrap();
    account.ask(SetNote(note.to_owned())).await.unwrap();
    cluster.deploy(old::program()).await.unwrap();
}

#[tokio::test]
async fn entities_in_groups_and_in_databases_and_singletons_keep_their_new_fields() {
    let start = TestCluster::start().program(old::program());
    let cluster = start.configure(|config| config.entity_store("rows", MemoryEntityStore::new())).await;
    let in_database = cluster.node().entities("stored").stored_in("rows").start().await.unwrap().entity("ann");
    for account in [cluster.entities(ACCOUNT).await.entity("ann"), in_database, cluster.singleton("bank").await] {
        cluster.deploy(old::program()).await.unwrap();
        write_note_and_roll_back(&cluster, &account, "kept").await;
        assert_eq!(account.ask(Deposit(2)).await.unwrap(), ("old".to_owned(), 2));
        assert_eq!(account.ask(Fill(9, false)).await, Err(AskError::Handler(())));
        // The second write is a patch.
        account.ask(Fill(5_000, true)).await.unwrap();
        account.ask(Fill(5_001, true)).await.unwrap();
        cluster.deploy(new::program()).await.unwrap();
        assert_eq!(
            (account.ask(GetNote).await.unwrap().as_str(), account.ask(Deposit(0)).await.unwrap().1),
            ("kept", 2)
        );
    }
}

#[tokio::test]
async fn a_delete_drops_the_kept_fields_and_the_next_state_has_the_older_version() {
    let (cluster, account) = start().await;
    write_note_and_roll_back(&cluster, &account, "secret").await;
    account.ask(Deposit(1)).await.unwrap();
    let version = async || cluster.node().monitor().entity(ACCOUNT, "ann").await.unwrap().version;
    assert_eq!(version().await, Some(2));
    account.ask(Close).await.unwrap();
    account.ask(Deposit(1)).await.unwrap();
    assert_eq!(version().await, Some(1));
    cluster.deploy(new::program()).await.unwrap();
    assert_eq!(account.ask(GetNote).await.unwrap(), "");
}

#[tokio::test]
async fn the_limit_of_a_state_includes_the_kept_fields() {
    let (cluster, account) = start().await;
    write_note_and_roll_back(&cluster, &account, &"n".repeat(2 << 20)).await;
    let refused = account.ask(Fill(2 << 20, true)).await;
    assert!(matches!(refused, Err(AskError::TooLarge { .. })), "{refused:?}");
    account.ask(Fill(1 << 19, true)).await.unwrap();
}

#[tokio::test]
async fn without_back_to_an_older_program_refuses_until_the_same_version_adds_it() {
    let (cluster, account) = start().await;
    cluster.deploy(one_way::program()).await.unwrap();
    account.ask(Deposit(1)).await.unwrap();
    cluster.deploy(old::program()).await.unwrap();
    assert!(account.ask(Deposit(1)).await.unwrap_err().to_string().contains("its program is older"));
    for program in [new::program(), one_way::program(), old::program()] {
        cluster.deploy(program).await.unwrap();
    }
    assert_eq!(account.ask(Deposit(1)).await.unwrap().1, 2);
}

#[tokio::test]
async fn each_version_has_its_own_back_to() {
    let (cluster, ann) = start().await;
    let bob = cluster.entities::<new::Account>(ACCOUNT).await.entity("bob");
    write_note_and_roll_back(&cluster, &ann, "kept").await;
    cluster.deploy(third::program()).await.unwrap();
    bob.ask(Deposit(1)).await.unwrap();
    cluster.deploy(old::program()).await.unwrap();
    assert!(ann.ask(Deposit(1)).await.is_ok() && bob.ask(Deposit(1)).await.is_err());
    cluster.deploy(new::program()).await.unwrap();
    assert_eq!(bob.ask(Deposit(1)).await.unwrap().1, 2);
}

#[tokio::test]
async fn a_back_to_across_a_removal_is_a_refused_start() {
    let (cluster, account) = start().await;
    write_note_and_roll_back(&cluster, &account, "kept").await;
    let error = cluster.deploy(wrongly_without_note::program()).await.unwrap_err();
    assert!(matches!(error, EntityTypeError::State { .. }), "{error}");
    assert!(error.to_string().contains("the field `note`: raise `back_to` above 2"), "{error}");
    assert_eq!(account.ask(Deposit(1)).await.unwrap().0, "old");
    cluster.deploy(without_note::program()).await.unwrap();
    assert_eq!(account.ask(Deposit(1)).await.unwrap().1, 2);
}

#[tokio::test]
async fn below_level_2_each_version_is_one_way() {
    let cluster = TestCluster::start().program(old::program()).configure(|config| config.level_max(1)).await;
    let account = cluster.entities(ACCOUNT).await.entity("ann");
    write_note_and_roll_back(&cluster, &account, "kept").await;
    assert!(account.ask(Deposit(1)).await.is_err());
    finding_about(
        cluster.node(),
        Status::Unavailable,
        FindingKind::VersionWithoutNode,
        &["1 entity", "`account`", "version 2"],
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn back_to_is_stored_when_the_level_rises() {
    let folders = Folders::new(1);
    for (program, level, cents) in
        [(old::program(), 1, 1), (new::program(), 1, 2), (new::program(), 2, 3), (old::program(), 2, 4)]
    {
        let settings =
            |config: NodeConfig| config.program(program.clone()).level_max(level).level_after(Default::default());
        let mut cluster = Cluster::start_in_with(&folders, settings).await;
        casty_tests::cluster::eventually(casty_tests::cluster::DEADLINE, "the rise", || {
            cluster.node(0).level() == level
        })
        .await;
        let accounts = cluster.entities::<old::Account>(ACCOUNT).await.remove(0);
        assert_eq!(accounts.ask("ann", Deposit(1)).await.unwrap().1, cents);
        cluster.stop().await;
    }
}

#[test]
fn restore_still_refuses_a_newer_state() {
    let stored = save(&fixture::v2::Card { cents: 1, note: String::new() }).unwrap();
    assert!(matches!(restore(&mut fixture::v1::Card { cents: 0 }, stored), Err(StateError::Newer { .. })));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn back_to_is_read_from_a_log_and_from_a_snapshot() {
    use fixture::{v1, v2};

    let folders = Folders::new(1);
    unpack("3e5f8880/back_to.redb", &folders.path(0).join("casty.redb"));
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(Program::of::<v1::Card>())).await;
    for name in fixture::TYPES {
        assert_eq!(cluster.entities::<v1::Card>(name).await[0].entity("ann").pay(1).await, Ok(6));
    }
    cluster.stop().await;
    drop(cluster);
    let cluster = Cluster::start_in_with(&folders, |config| config.program(Program::of::<v2::Card>())).await;
    for name in fixture::TYPES {
        assert_eq!(cluster.entities::<v2::Card>(name).await[0].entity("ann").note().await.unwrap(), "paid");
    }
}
