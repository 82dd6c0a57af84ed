//! Added fields in entries, persistent fields and events.

use casty::cluster::EntityTypeError;
use casty::storage::MemoryEntityStore;

use super::*;

/// Returns a cluster after a rollback. Each place of the account `ann` has a line of 1 cent with a note.
async fn rolled_back() -> (TestCluster, EntityRef<v2::Account>) {
    let (cluster, accounts) = deployed(v2::program()).await;
    let ann = accounts.entity("ann");
    for place in [Place::Entry, Place::Field, Place::Drafts, Place::Bundle, Place::Labels] {
        ann.put(place, 0, noted(1)).await.unwrap();
    }
    cluster.deploy(v1::program()).await.unwrap();
    (cluster, ann)
}

#[tokio::test]
async fn an_entry_or_a_field_that_is_changed_in_place_keeps_the_added_field() {
    let (cluster, ann) = rolled_back().await;
    for place in [Place::Entry, Place::Field] {
        assert_eq!(ann.look(place, 0).await, Ok(Some(plain(1))));
        // The second value takes more bytes.
        for cents in [1, 1_000] {
            ann.add(place, 0, cents).await.unwrap();
        }
    }
    ann.write_back(0).await.unwrap();
    cluster.restart().await;
    ann.add(Place::Field, 0, 1).await.unwrap();

    cluster.deploy(v2::program()).await.unwrap();
    for place in [Place::Entry, Place::Field] {
        assert_eq!(ann.look(place, 0).await, Ok(Some(noted(1_003))), "{place:?}");
    }
}

#[tokio::test]
async fn a_change_around_the_struct_is_refused_and_undone() {
    let (cluster, ann) = rolled_back().await;
    for place in [Place::Drafts, Place::Bundle, Place::Labels] {
        assert_is_refused(ann.add(place, 0, 1).await, "note");
        // A handler that leaves the value as it is loses nothing.
        ann.add(place, 0, 0).await.unwrap();
    }
    assert_eq!(ann.visit().await, Ok(4));

    cluster.deploy(v2::program()).await.unwrap();
    for place in [Place::Drafts, Place::Bundle, Place::Labels] {
        assert_eq!(ann.look(place, 0).await, Ok(Some(noted(1))), "{place:?}");
    }
}

#[tokio::test]
async fn with_may_drop_a_change_around_the_struct_drops_the_field() {
    let cluster = TestCluster::start().program(v1::program()).await;
    let ann = cluster.entities::<lenient::Account>("account").await.entity("ann");
    let line = |cents, is_noted: bool| lenient::Line { cents, note: is_noted.then(|| "tip".to_owned()) };
    let places = [(Place::Entry, true), (Place::Field, true), (Place::Drafts, false), (Place::Bundle, false)];
    cluster.deploy(lenient::program()).await.unwrap();
    for place in places.map(|(place, _)| place).into_iter().chain([Place::Labels]) {
        ann.put(place, 0, line(1, true)).await.unwrap();
    }

    cluster.deploy(v1::program()).await.unwrap();
    ann.regret().await.unwrap_err();
    for (place, _) in places {
        ann.add(place, 0, 1).await.unwrap();
    }
    ann.put(Place::Entry, 1, line(7, true)).await.unwrap();

    cluster.deploy(lenient::program()).await.unwrap();
    for (place, is_kept) in places {
        assert_eq!(ann.look(place, 0).await, Ok(Some(line(2, is_kept))), "{place:?}");
    }
    assert_eq!(ann.look(Place::Entry, 1).await, Ok(Some(line(7, false))));
    assert_eq!(ann.look(Place::Labels, 0).await, Ok(Some(line(1, true))), "no handler has changed it");
}

#[tokio::test]
async fn an_undo_that_reorders_a_hash_table_is_no_change() {
    let (cluster, ann) = rolled_back().await;
    ann.regret().await.unwrap_err();
    assert_eq!(ann.visit().await, Ok(1));

    cluster.deploy(v2::program()).await.unwrap();
    for place in [Place::Field, Place::Labels] {
        assert_eq!(ann.look(place, 0).await, Ok(Some(noted(1))), "{place:?}");
    }
}

#[tokio::test]
async fn a_moved_or_replaced_value_lacks_the_field_and_no_other_one_inherits_it() {
    let (cluster, accounts) = deployed(v2::program()).await;
    let [ann, bob] = ["ann", "bob"].map(|id| accounts.entity(id));
    for key in 0..3 {
        ann.put(Place::Entry, key, noted(1)).await.unwrap();
    }
    ann.put(Place::Drafts, 0, noted(1)).await.unwrap();
    bob.put(Place::Field, 0, noted(1)).await.unwrap();

    cluster.deploy(v1::program()).await.unwrap();
    // The read of an earlier handler doesn't count.
    ann.look(Place::Entry, 0).await.unwrap();
    ann.put(Place::Entry, 0, plain(5)).await.unwrap();
    ann.shift(1, 2).await.unwrap();
    ann.discard_drafts().await.unwrap();
    ann.put(Place::Drafts, 0, plain(5)).await.unwrap();
    bob.close().await.unwrap();
    bob.put(Place::Field, 0, plain(5)).await.unwrap();

    cluster.deploy(v2::program()).await.unwrap();
    assert_eq!(ann.since(0).await.unwrap().entries(), [(0, plain(5)), (2, plain(1))]);
    assert_eq!(ann.look(Place::Drafts, 0).await, Ok(Some(plain(5))));
    assert_eq!(bob.look(Place::Field, 0).await, Ok(Some(plain(5))));
}

#[tokio::test]
async fn a_version_in_between_changes_its_own_field_and_keeps_the_later_one() {
    let (cluster, accounts) = deployed(v2::program()).await;
    let ann = cluster.entities::<v3::Account>("account").await.entity("ann");
    let line = |cents, note: Option<&str>| v3::Line { cents, note: note.map(str::to_owned), kind: Some(v3::Kind::Fee) };
    cluster.deploy(v3::program()).await.unwrap();
    for place in [Place::Entry, Place::Field] {
        ann.put(place, 0, line(1, Some("first"))).await.unwrap();
    }

    cluster.deploy(v2::program()).await.unwrap();
    ann.add(Place::Entry, 0, 1).await.unwrap();
    accounts.entity("ann").put(Place::Field, 0, plain(2)).await.unwrap();
    cluster.deploy(v1::program()).await.unwrap();
    for place in [Place::Entry, Place::Field] {
        ann.add(place, 0, 1).await.unwrap();
    }

    cluster.deploy(v3::program()).await.unwrap();
    assert_eq!(ann.look(Place::Entry, 0).await, Ok(Some(line(3, Some("first")))));
    assert_eq!(ann.look(Place::Field, 0).await, Ok(Some(line(3, None))));
}

#[tokio::test]
async fn a_new_variant_inside_an_added_field_is_noticed() {
    let (cluster, _) = deployed(v3::program()).await;
    let accounts = cluster.entities::<v4::Account>("account").await;
    cluster.deploy(v4::program()).await.unwrap();
    for (id, kind) in [("fee", v4::Kind::Fee), ("refund", v4::Kind::Refund)] {
        let line = v4::Line { cents: 1, note: Some("tip".to_owned()), kind: Some(kind) };
        accounts.entity(id).put(Place::Drafts, 0, line).await.unwrap();
    }

    cluster.deploy(v3::program()).await.unwrap();
    assert_eq!(accounts.entity("fee").visit().await, Ok(1));
    let error = accounts.entity("refund").visit().await.unwrap_err();
    assert!(error.to_string().contains("a variant that version 4 has added"), "{error}");
}

#[tokio::test]
async fn events_and_snapshots_keep_the_field() {
    let (cluster, _) = deployed(v1::program()).await;
    let journal = cluster.entities::<v2::Journal>("journal").await.entity("ann");
    cluster.deploy(v2::program()).await.unwrap();
    for cents in 0..2 {
        journal.record(noted(cents)).await.unwrap();
    }

    cluster.deploy(v1::program()).await.unwrap();
    for cents in 2..5 {
        assert_eq!(journal.record(plain(cents)).await, Ok((0..=cents).map(plain).collect()));
    }

    cluster.deploy(v2::program()).await.unwrap();
    assert_eq!(journal.record(noted(5)).await, Ok(vec![noted(0), noted(1), plain(2), plain(3), plain(4), noted(5)]));
}

#[tokio::test]
async fn an_entity_in_a_database_keeps_the_field() {
    let start = TestCluster::start().program(v1::program());
    let cluster = start.configure(|config| config.entity_store("rows", MemoryEntityStore::new())).await;
    let card = cluster.node().entities::<v2::Card>("card").stored_in("rows").start().await.unwrap().entity("ann");
    cluster.deploy(v2::program()).await.unwrap();
    card.print(noted(1)).await.unwrap();

    cluster.deploy(v1::program()).await.unwrap();
    assert_eq!(card.charge(1).await, Ok(plain(2)));
    cluster.deploy(v2::program()).await.unwrap();
    assert_eq!(card.charge(1).await, Ok(noted(3)));
}

#[tokio::test]
async fn a_type_with_an_added_field_starts_only_after_the_upgrade_is_finalized() {
    let cluster = TestCluster::start().program(v1::program()).configure(|config| config.level_max(4)).await;
    cluster.entities::<v1::Card>("card").await;
    let error = cluster.deploy(v2::program()).await.unwrap_err();
    assert!(matches!(&error, EntityTypeError::AddedField { field, .. } if field == "`Line.note`"), "{error}");
    assert!(error.to_string().contains("the level of casty 0.1.5"), "{error}");
}

#[tokio::test]
async fn a_migration_never_drops_an_added_field_unnoticed() {
    use casty::state::{OldState, restore, save};

    fn forgets(old: &mut OldState) -> Result<(), BoxError> {
        let line: v1::Line = old.take("line")?;
        Ok(old.put("line", &line)?)
    }
    fn ignores(_: &mut OldState) -> Result<(), BoxError> {
        Ok(())
    }
    #[persistent]
    struct Stored {
        line: lenient::Line,
    }
    #[persistent(version = 2, migrate(1 = forgets))]
    struct Taken {
        line: v1::Line,
    }
    #[persistent(version = 2, migrate(1 = ignores))]
    struct Left {
        line: v1::Line,
    }

    let stored = save(&Stored { line: lenient::Line { cents: 1, note: Some("tip".to_owned()) } }).unwrap();
    let line = v1::Line::default;
    for error in [restore(&mut Taken { line: line() }, stored.clone()), restore(&mut Left { line: line() }, stored)] {
        assert!(error.as_ref().is_err_and(|error| error.to_string().contains("the added field `note`")), "{error:?}");
    }
}

#[tokio::test]
async fn a_state_machine_refuses_commands_with_an_added_field() {
    struct Sum;

    impl casty::machine::StateMachine for Sum {
        type Command = v2::Line;
        type Output = ();

        fn apply(&mut self, _: v2::Line) {}

        fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
            Ok(Vec::new())
        }

        fn restore(&mut self, _: &[u8]) -> Result<(), BoxError> {
            Ok(())
        }
    }
    let cluster = TestCluster::start().program(v1::program()).await;
    let error = cluster.node().replicate("sum", Sum).await.map(drop).unwrap_err();
    assert!(error.to_string().contains("the added field `Line.note`"), "{error}");
}
