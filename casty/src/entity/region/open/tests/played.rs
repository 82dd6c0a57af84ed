//! The node, the entity type and the cells that surround the core in its tests.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::ROUTER;
use crate::base::{BoxError, EntityId, NodeKey, RequestId};
use crate::cell::{CellHandle, CellParts, Delivery, EntityType, Progress, Undelivered};
use crate::entity::meters::EntityMeters;
use crate::entity::orders::{Advice, CallReport, SurvivedTry};
use crate::entity::programs::Lack;
use crate::entity::region::open::{CellKey, Requests, Started, Starting, Surroundings};
use crate::entity::settings::EntityTypeSettings;
use crate::entity::table::{Row, RowName};
use crate::entity::types::TypeStatus;
use crate::entity::{Acknowledge, EntityTypes, ExternalStore};
use crate::ledger::Refusal;
use crate::state::Layout;
use crate::storage::MemoryEntityStore;

/// The one entity type of a test.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Plain,
    Early,
    WithOnStop,
    InDatabase,
    Undeclared,
    Missing,
    /// A plain type, in a group whose leader needs two other voters.
    OfFiveVoters,
}

impl EntityType for Kind {
    fn layout(&self) -> Option<&'static Layout> {
        None
    }

    fn has_on_stop(&self) -> bool {
        *self == Self::WithOnStop
    }

    fn start(&self, _: CellParts) -> Result<Arc<dyn CellHandle>, BoxError> {
        Err("the test plays the cells".into())
    }
}

/// A cell that records its calls.
pub(super) struct Played {
    pub(super) calls: Mutex<Vec<String>>,
    pub(super) progress: Progress,
}

impl CellHandle for Played {
    fn deliver(&self, delivery: Delivery<'_>, _: bool) -> Result<(), Undelivered> {
        self.calls.lock().push(delivery.request.sequence.to_string());
        Ok(())
    }

    fn progress(&self) -> &Progress {
        &self.progress
    }

    fn passivate(&self) {
        self.calls.lock().push("passivate".into());
    }

    fn finish(&self) {
        self.calls.lock().push("finish".into());
    }

    fn stop(&self) {
        self.calls.lock().push("stop".into());
    }

    fn holds_thread(&self) -> Option<RequestId> {
        None
    }
}

pub(super) type PlayedCells = Arc<Mutex<BTreeMap<CellKey, Arc<Played>>>>;

pub(super) struct Node(pub(super) Kind, pub(super) EntityTypes, pub(super) PlayedCells);

impl Surroundings for Node {
    fn types(&self) -> &EntityTypes {
        &self.1
    }

    fn status(&self, _: u32) -> TypeStatus {
        let (name, run) = ("type".to_owned(), &*Box::leak(Box::new(self.0)));
        let store = ExternalStore { name: "rows".into(), store: Arc::new(MemoryEntityStore::new()) };
        match self.0 {
            Kind::Undeclared => TypeStatus::Undeclared,
            Kind::Missing => TypeStatus::Missing { name, why: "no actor".to_owned() },
            kind => TypeStatus::Known {
                name,
                run,
                store: (kind == Kind::InDatabase).then_some(store),
                single: false,
                shards: 1,
            },
        }
    }

    fn is_full(&self) -> bool {
        false
    }

    fn is_blocked(&self) -> bool {
        false
    }

    fn other_voters(&self) -> Vec<NodeKey> {
        vec![ROUTER]
    }

    fn able_voters(&self, _: u32, _: Lack) -> Vec<NodeKey> {
        Vec::new()
    }

    fn sole_witnesses(&self) -> Vec<NodeKey> {
        if self.0 == Kind::OfFiveVoters { Vec::new() } else { vec![ROUTER] }
    }

    fn message_of(&self, _: &RowName) -> Option<crate::ledger::StoredMessage> {
        None
    }

    fn meets_newer(&self, _: &Starting, _: u32) {}

    fn belongs_to_run(&self, _: &RowName) -> bool {
        false
    }

    fn is_carried(&self, _: &RowName) -> bool {
        false
    }

    fn report_call(&self, _: u32, _: &EntityId, _: CallReport) -> Result<Advice, Refusal> {
        Ok(Advice::Drop)
    }

    fn report_survived(&self, _: u32, _: &EntityId, _: SurvivedTry) {}

    fn time_of_retry(&self, _: &RowName) -> Option<u64> {
        Some(0)
    }

    fn start(&self, starting: &Starting, row: Row, _: Requests) -> Result<Started, BoxError> {
        let handle = Arc::new(Played { calls: Mutex::default(), progress: Progress::new(row.version) });
        handle.progress.set_state_bytes(row.state.map_or(0, |state| state.len()));
        self.2.lock().insert(starting.key, handle.clone());
        let acknowledge = if self.0 == Kind::Early { Acknowledge::Leader } else { Acknowledge::Quorum };
        Ok(Started {
            handle,
            meters: Arc::new(EntityMeters::new("", "type")),
            settings: EntityTypeSettings::new(acknowledge),
        })
    }
}
