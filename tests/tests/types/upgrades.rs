//! Edits of a program whose state a cluster has stored.

use std::cell::Cell;
use std::time::Duration;

use casty::cluster::EntityTypeError;
use casty::contract::Contract;
use casty::prelude::*;
use casty::state::StateMismatch;
use casty_tests::cluster::{DEADLINE, eventually};
use casty_tests::log::Log;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use tempfile::TempDir;

use super::{alone, alone_with};

thread_local! {
    /// Whether this thread runs the later program. So the tests have one thread each.
    static IS_EDITED: Cell<bool> = const { Cell::new(false) };
}

/// Is read as `Before` by the earlier program, and as `After` by the later one.
enum Edited<Before, After> {
    Before(Before),
    After(After),
}

impl<Before: Serialize, After: Serialize> Serialize for Edited<Before, After> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Before(value) => value.serialize(serializer),
            Self::After(value) => value.serialize(serializer),
        }
    }
}

impl<'de, Before: DeserializeOwned, After: DeserializeOwned> Deserialize<'de> for Edited<Before, After> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match IS_EDITED.get() {
            false => Before::deserialize(deserializer).map(Self::Before),
            true => After::deserialize(deserializer).map(Self::After),
        }
    }
}

mod before {
    #[casty::message]
    pub(super) struct Line {
        seat: u32,
        cents: u32,
    }

    #[casty::message]
    pub(super) struct Cart(Line);

    #[casty::message]
    pub(super) struct Card {
        holder: String,
    }

    #[casty::message(self_describing)]
    pub(super) struct Summary {
        pub(super) total: u64,
    }
}

mod after {
    #[casty::message]
    pub(super) struct Line {
        cents: u32,
        seat: u32,
    }

    #[casty::message]
    pub(super) struct Cart(Line);

    #[casty::message]
    pub(super) struct Card {
        #[serde(alias = "owner")]
        holder: String,
    }

    #[casty::message(self_describing)]
    pub(super) struct Summary {
        pub(super) total: u64,
        pub(super) note: Option<String>,
    }
}

macro_rules! entity {
    ($actor:ident $name:literal $type:ident) => {
        #[persistent]
        struct $actor {
            value: Option<Edited<before::$type, after::$type>>,
        }

        #[actor(name = $name)]
        impl $actor {
            fn new(_: EntityId) -> Self {
                Self { value: None }
            }

            #[message]
            fn get(&self) -> Option<Edited<before::$type, after::$type>> {
                None
            }
        }
    };
}

entity!(Till "upgrades.Till" Cart);
entity!(Purse "upgrades.Purse" Card);
entity!(Report "upgrades.Report" Summary);

fn is_refused<T>(started: Result<T, EntityTypeError>) -> bool {
    match started {
        Err(EntityTypeError::State { why: StateMismatch::SameVersion { field, .. }, .. }) => field == "value",
        started => started.map(|_| false).unwrap(),
    }
}

/// Starts the types, and returns which of them are refused.
async fn refused(node: &Node) -> [bool; 3] {
    [
        is_refused(node.entities::<Till>("till").start().await),
        is_refused(node.entities::<Purse>("purse").start().await),
        is_refused(node.entities::<Report>("report").start().await),
    ]
}

#[tokio::test]
async fn a_new_cluster_has_stored_the_schemas_when_start_returns() {
    let folder = TempDir::new().unwrap();
    let node = casty_tests::cluster::node(casty_tests::cluster::config(1, 1).data_dir(folder.path())).await;
    assert_eq!(refused(&node).await, [false; 3]);
    assert_eq!(node.level(), casty_tests::cluster::NEWEST_LEVEL);
    node.shutdown().await;
    IS_EDITED.set(true);
    assert_eq!(refused(&alone(&folder).await).await, [true, false, true]);
}

#[tokio::test]
async fn fingerprints_decide_until_the_level_rises_and_then_the_cluster_stores_the_schemas_by_itself() {
    let folder = TempDir::new().unwrap();
    let node = alone_with(&folder, |config| config.level_max(0)).await;
    assert_eq!(refused(&node).await, [false; 3]);
    IS_EDITED.set(true);
    assert_eq!(refused(&node).await, [false, true, false], "as in cf606ee");
    IS_EDITED.set(false);
    node.shutdown().await;

    // Nothing starts the types here.
    let log = Log::default();
    let _recording = log.record_with("casty::node=info");
    let node = alone_with(&folder, |config| config.level_after(Duration::ZERO)).await;
    eventually(DEADLINE, "all schemas are stored", || log.lines_with("has stored the shape").len() == 3).await;
    node.shutdown().await;
    IS_EDITED.set(true);
    assert_eq!(refused(&alone(&folder).await).await, [true, false, true]);
}

#[test]
fn a_contract_notices_nested_edits_and_accepts_aliases_and_optional_fields() {
    let before: Contract = Contract::of_this_program().unwrap().to_string().parse().unwrap();
    IS_EDITED.set(true);
    let after = Contract::of_this_program().unwrap();
    let changes = before.changes_to(&after);
    let changes: Vec<_> = changes.iter().map(|it| (&*it.actor, it.what.starts_with("its state"), it.breaks)).collect();
    let expected = [
        ("upgrades.Report", false, false),
        ("upgrades.Report", true, true),
        ("upgrades.Till", false, true),
        ("upgrades.Till", true, true),
    ];
    assert_eq!(changes, expected);

    let raised: Contract = after.to_string().replace("state 1", "state 2").parse().unwrap();
    let breaking = before.changes_to(&raised).into_iter().filter(|it| it.breaks && it.actor.starts_with("upgrades"));
    assert!(breaking.map(|it| it.actor).eq(["upgrades.Till"; 2]), "the new field needs no migration");
}

#[test]
fn a_reply_with_a_new_optional_field_is_read_in_both_directions() {
    use casty::actor::WireReply;

    let (mut old, mut new) = (Vec::new(), Vec::new());
    before::Summary { total: 5 }.encode(&mut old).unwrap();
    after::Summary { total: 6, note: Some("more".to_owned()) }.encode(&mut new).unwrap();
    assert!(matches!(after::Summary::decode(&old), Ok(after::Summary { total: 5, note: None })));
    assert!(matches!(before::Summary::decode(&new), Ok(before::Summary { total: 6 })));
}
