//! Tests of declarations, and of what a program can run.

use super::*;
use crate::base::BoxError;
use crate::cell::{CellHandle, CellParts};
use crate::codec::Shape;
use crate::entity::EntityOptions;
use crate::state::{FieldOf, Layout};
use crate::storage::MemoryEntityStore;

fn declaration(state: Vec<StateShape>) -> Declaration {
    let (name, actor) = ("account".to_owned(), "bank.Account".to_owned());
    Declaration { name, actor, shards: 7, single: false, store: None, state, schemas: Schemas::new() }
}

/// A program whose actor has this layout.
struct Program(Layout);

impl EntityType for Program {
    fn layout(&self) -> Option<&'static Layout> {
        Some(Box::leak(Box::new(self.0)))
    }

    fn start(&self, _: CellParts) -> Result<Arc<dyn CellHandle>, BoxError> {
        Err("this program only declares its layout".into())
    }
}

const NUMBER: FieldOf = FieldOf { name: "number", has_default: false, shape: Shape::of::<u64> };
const FIRST: Layout = Layout { fields: &[NUMBER], ..Layout::NONE };
const SECOND: Layout = Layout { version: 2, ..FIRST };
const OTHER: Layout = Layout { fields: &[FieldOf { shape: Shape::of::<u32>, ..NUMBER }], ..FIRST };

fn support_of(layout: Layout, stored: &[&Layout]) -> Support {
    let stored = stored.iter().map(|layout| layout.reader().shape).collect();
    support(Some(Box::leak(Box::new(Program(layout)))), &declaration(stored))
}

#[test]
fn a_program_runs_types_whose_state_it_can_read() {
    assert!(matches!(support_of(FIRST, &[&FIRST]), Support::Runnable(_, Standing::Current)));
    assert!(matches!(support_of(FIRST, &[&FIRST, &SECOND]), Support::Runnable(_, Standing::Older)));
    assert!(matches!(support_of(SECOND, &[&FIRST]), Support::Runnable(_, Standing::Newer)));
    assert!(matches!(support_of(OTHER, &[&FIRST]), Support::WrongState(StateMismatch::SameVersion { .. })));
    assert!(matches!(support(None, &declaration(Vec::new())), Support::NoActor));
    assert_eq!(compare(None, &declaration(vec![FIRST.reader().shape])), Err(StateMismatch::None { stored: 1 }));
}

#[test]
fn a_node_without_the_external_store_cannot_run_its_types() {
    let stored = Declaration { store: Some("ledger".to_owned()), ..declaration(Vec::new()) };
    for name in ["ledger", "other"] {
        let store = ExternalStore { name: name.into(), store: Arc::new(MemoryEntityStore::new()) };
        let types = EntityTypes::new(Acknowledge::Quorum).with_stores([store]);
        // The program does not have the actor either. The node that has the store reports that instead.
        types.learn([stored.clone()]);
        let TypeStatus::Missing { why, .. } = types.get(stored.tag()) else { panic!("the node cannot run the type") };
        assert_eq!(why.contains("the store `ledger`"), name == "other", "{why}");
        assert!(types.prefers_other_leader(true));
    }
    assert!(!stored.is_of_type(&declaration(Vec::new())), "the store is part of the entity type");
}

#[test]
fn a_declaration_is_replaced_only_by_one_with_more_shapes() {
    let types = EntityTypes::new(Acknowledge::Quorum);
    let (short, long) =
        (declaration(vec![FIRST.reader().shape]), declaration(vec![FIRST.reader().shape, SECOND.reader().shape]));
    types.learn([short.clone(), long.clone()]);
    types.learn([short]);
    assert_eq!(types.declared(), [long]);
}

#[test]
fn options_of_types_that_are_never_declared_are_dropped() {
    let types = EntityTypes::new(Acknowledge::Quorum);
    let account = declaration(Vec::new());
    types.learn([account.clone()]);
    types.settings(account.tag()).apply(EntityOptions {
        acknowledge: Some(Acknowledge::Leader),
        passivate_after: None,
        map_bytes_max: None,
    });
    let others = (0..).filter(|tag| *tag != account.tag());
    others.take(2 * ENTITY_TYPES_MAX).for_each(|tag| drop(types.settings(tag)));
    assert!(types.settings.read().len() <= ENTITY_TYPES_MAX);
    assert!(types.settings(account.tag()).answers_early());
}

#[test]
fn a_type_is_found_by_its_name_and_its_actor() {
    let types = EntityTypes::new(Acknowledge::Quorum);
    let account = declaration(Vec::new());
    let unknown = NoEntity::Undeclared { entity_type: "account".to_owned() };
    assert_eq!(types.find("account", "bank.Account"), Err(unknown));
    types.learn([account.clone()]);
    assert_eq!(
        types.find("account", "bank.Account"),
        Ok(Found { shards: account.shards, single: false, is_in_database: false })
    );
    let error = types.find("account", "bank.Branch").unwrap_err();
    assert!(matches!(&error, NoEntity::OtherActor { found, .. } if found == "bank.Account"), "{error}");
}
