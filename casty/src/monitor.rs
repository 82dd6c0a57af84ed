//! The health of a cluster, its entities, its flows and its stuck work, as an operator sees them.
//!
//! [`Node::monitor`](crate::cluster::Node::monitor) returns a [`Monitor`]. The crate `casty-http` serves its reports as JSON and as a web
//! page. Their fields have the same names there. Fields that end in `_ms` are times in milliseconds since 1970, or durations.

pub use crate::entity::controls::Pause;
pub use crate::entity::table::RemainsKind;
pub use crate::node::services::backup::BackupReport;
pub use crate::node::services::monitor::audit::{AuditEntry, AuditList, AuditOutcome, AuditQuery, AuditedEntities};
pub use crate::node::services::monitor::calls::CallReport;
pub use crate::node::services::monitor::canary::{CanaryGoal, CanaryReport, CanaryVerdict};
pub use crate::node::services::monitor::charts::{Chart, ProcessReport, Sample};
pub use crate::node::services::monitor::entities::{
    EntityReport, LiveEntity, ReminderReport, RunningHandler, StoredField,
};
pub use crate::node::services::monitor::flows::{FlowCount, FlowList, RunReport, StepReport};
pub use crate::node::services::monitor::outcomes::{OutcomeCount, OutcomeList};
pub use crate::node::services::monitor::runs::{
    CancelReport, ItemCounts, ItemDetails, RunDetails, RunList, RunName, RunQuery, RunSummary, StepDetails, UndoDetails,
};
pub use crate::node::services::monitor::stuck::{StuckCause, StuckList, StuckMessage, StuckReport};
pub use crate::node::services::monitor::top::{
    BusyEntity, LargeEntity, OverloadedEntity, PanickingEntity, TopReport, TypeSize,
};
pub use crate::node::services::monitor::view::{
    ClusterReport, Disk, Event, Finding, GroupKind, GroupReport, HandlerReport, Health, Histogram, NodeDetails,
    NodeReport, NodeState, ProgramReport, ReplicaReport, ReplicaState, Status, Stop, TypeReport,
};
pub use crate::node::services::monitor::{Monitor, MonitorError};
pub use crate::node::services::repairs::audit::AuditedChange;
#[cfg(feature = "export")]
pub use crate::node::services::repairs::erase::Remains;
#[cfg(feature = "export")]
pub use crate::node::services::repairs::transfer::{
    Before, EntityDiff, Export, ExportSummary, ImportError, ImportReport, ImportTally, ImportedEntity, JsonLines,
    MapDiff, Overwritten, UndoPoint, ValueDiff,
};
