//! The level of a cluster: which log entries, rows and files all its nodes can read.

use serde::{Deserialize, Serialize};

/// A level. Nodes write only the kinds of log entries, rows and files that belong to the level of their cluster or to
/// an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Level {
    /// The number of the level. Every release reads level 0.
    pub(crate) number: u16,
    /// The first release of casty that reads the level.
    pub(crate) release: String,
}

/// The first release that reads each level. A new kind of log entry, row or file needs a new level, and may be written
/// only after the cluster has reached that level.
const RELEASES: [&str; 7] = ["0.1.0", "0.1.1", "0.1.2", "0.1.3", "0.1.4", "0.1.5", "0.1.6"];

/// This release.
const THIS: &str = env!("CARGO_PKG_VERSION");

impl Level {
    /// The newest level that this release reads.
    pub(crate) const NEWEST: u16 = RELEASES.len() as u16 - 1;

    /// The level from which the meta group stores the schemas of state.
    pub(crate) const SCHEMAS: u16 = 1;

    /// The level from which a record may have only the changed ranges of a field.
    pub(crate) const PATCHES: u16 = 1;

    /// The level from which a record may delete its entity.
    pub(crate) const DELETES: u16 = 1;

    /// The level from which a table may have reminders, keys and posts.
    pub(crate) const OPERATIONS: u16 = 1;

    /// The level from which groups may split.
    pub(crate) const SPLITS: u16 = 1;

    /// The level from which a node that syncs every write has a journal. Release 0.1.0 would set the file of a killed node aside.
    pub(crate) const SYNCED_JOURNAL: u16 = 1;

    /// The level from which the row of a reminder says that a firing is open, and keeps the next setting behind it.
    pub(crate) const OPEN_FIRINGS: u16 = 2;

    /// The level from which a post that follows up on another one has its chain, and nodes tell each other which chains are crowded.
    pub(crate) const CHAINS: u16 = 2;

    /// The level from which routers name their sessions in use, and a group forgets the others.
    pub(crate) const SESSION_ENDS: u16 = 2;

    /// The level from which the meta group may remove a state machine.
    pub(crate) const MACHINE_REMOVALS: u16 = 2;

    /// The level from which groups count their stuck work beyond what they list.
    pub(crate) const STUCK_COUNTS: u16 = 2;

    /// The level from which the meta group stores the `back_to` of a version.
    pub(crate) const BACK_TO: u16 = 2;

    /// The level from which a table may have the rows of maps and indexes.
    pub(crate) const DATA: u16 = 2;

    /// The level from which a table may have the runs of flows, their calls and their answers.
    pub(crate) const FLOWS: u16 = 2;

    /// The level from which groups answer an operator about sizes, stored messages and entries, and an operator may replace a state.
    pub(crate) const OPERATOR: u16 = 2;

    /// The level from which all nodes accept the direct connections of clients.
    pub(crate) const DIRECT_CONNECTIONS: u16 = 2;

    /// The level from which every program keeps the indexed values of an entity right, so that the indexes can be checked once.
    pub(crate) const CHECKED_INDEXES: u16 = 3;

    /// The level from which an entity may be left out of a new index. Release 0.1.2 would take that index for whole.
    pub(crate) const PARTIAL_INDEXES: u16 = 3;

    /// The level from which only a map with `push` stores its highest key. Release 0.1.2 would find no entry in the others.
    pub(crate) const MAPS_WITHOUT_HIGHEST: u16 = 3;

    /// The level from which an export has the length of each map, and `exact`. The import of release 0.1.2 would refuse them.
    #[cfg(feature = "export")]
    pub(crate) const EXPORTED_LENGTHS: u16 = 3;

    /// The level from which a repair may depend on stored values, and may remove entries.
    #[cfg_attr(not(feature = "export"), allow(dead_code))]
    pub(crate) const AMENDMENTS: u16 = 3;

    /// One scan reads the states of many entities.
    #[cfg(feature = "export")]
    pub(crate) const STATE_SCANS: u16 = 3;

    /// The level from which the guard and the row of a key may have a scope.
    pub(crate) const KEY_SCOPES: u16 = 3;

    /// The level from which a runner may withdraw the call of a flow.
    pub(crate) const WITHDRAWALS: u16 = 3;

    /// The level from which a run that begins has the names of its steps in their keys.
    pub(crate) const NAMED_STEP_KEYS: u16 = 3;

    /// The level from which a table may have the runs of a `#[flow]`, and an operator may list and cancel runs of both forms.
    pub(crate) const RUNS: u16 = 3;

    /// The level from which a client sends the counts of its calls. Only the client and its node have to read it.
    pub(crate) const CALL_COUNTS: u16 = 3;

    /// The level from which a cluster may keep an archive.
    pub(crate) const ARCHIVE: u16 = 3;

    /// The level from which the meta group has the audit record, and a node saves its events and charts.
    pub(crate) const AUDIT: u16 = 3;

    /// The level from which a snapshot on a disk has the size of its rows.
    pub(crate) const TABLE_SIZES: u16 = 3;

    /// The level from which a table may have mirrors.
    pub(crate) const MIRRORS: u16 = 3;

    /// From this level on, the meta group has the pauses, and the builds that may lead.
    pub(crate) const CONTROLS: u16 = 3;

    /// The level from which a `back_to` may include a version that lacks variants, and an index keeps its id when its enum gains some.
    /// Release 0.1.2 would not look for these variants.
    pub(crate) const VARIANTS: u16 = 3;

    /// The level from which a state machine that failed to start gives up its place.
    pub(crate) const ABANDONED_MACHINES: u16 = 5;

    /// The level from which a table records that its group has lost committed entries.
    pub(crate) const RECORDED_LOSSES: u16 = 5;

    /// The level that both ends of a connection must read for its send window, and for the pieces of large frames.
    pub(crate) const SEND_WINDOWS: u16 = 5;

    /// The level from which a former leader keeps its tries for a moment, and tells the next one which have crashed no process.
    pub(crate) const SURVIVED_TRIES: u16 = 5;

    /// The level from which the address in a message or in a state may name an entity.
    pub(crate) const ENTITY_ADDRESSES: u16 = 5;

    /// The level from which a client tells an entity that nobody reads its reply.
    pub(crate) const MARKED_SENDS: u16 = 5;

    /// The level from which a value may have added fields.
    pub(crate) const ADDED_FIELDS: u16 = 5;

    /// The level from which stored messages have seeds, and the keys of a run follow from its cause.
    pub(crate) const SEEDS: u16 = 4;

    /// The level from which a run stores what has started it.
    pub(crate) const STARTERS: u16 = 4;

    /// The level from which a region sends the outcome of a run with the news of its end.
    pub(crate) const OUTCOME_NEWS: u16 = 4;

    /// The level from which an attempt keeps running on its node after its group has moved or split.
    pub(crate) const CARRIED_ATTEMPTS: u16 = 4;

    /// The level from which the row of a run may say that the run is interrupted.
    pub(crate) const INTERRUPTIONS: u16 = 4;

    /// The level from which posts and runs store their caller and their trace, and a finished run its story.
    pub(crate) const STORIES: u16 = 4;

    /// The level from which the parts of a batch share one row of positions in PostgreSQL.
    #[cfg(all(feature = "postgres", feature = "export"))]
    pub(crate) const FOLDED_POSITIONS: u16 = 4;

    /// The level from which the rows of a mirror have their times as numbers. Release 0.1.3 would change a row, and leave these.
    #[cfg(all(feature = "postgres", feature = "export"))]
    pub(crate) const MIRRORED_TIMES: u16 = 4;

    /// The level from which nodes have marks, and a damaged node may repair itself.
    pub(crate) const MARKS: u16 = 5;

    /// The level from which a synced journal has two halves, and grows with its file.
    pub(crate) const JOURNAL_HALVES: u16 = 5;

    /// The level from which an erasure can have expired rows removed before the time of the cluster is steady.
    #[cfg(feature = "export")]
    pub(crate) const EARLY_EXPIRY: u16 = 6;

    /// The level from which a repair that a wrong clock has dated far ahead doesn't count against the weekly limit.
    pub(crate) const MISDATED_REPAIRS: u16 = 6;

    /// The level from which a log entry may drop large replies that have arrived.
    pub(crate) const DROPPED_REPLIES: u16 = 6;

    /// Returns the level with this number.
    pub(crate) fn of(number: u16) -> Self {
        let release = RELEASES.get(usize::from(number)).copied().unwrap_or(THIS);
        Self { number, release: release.to_owned() }
    }
}

/// A log entry of a kind that a later release added. The replica stops, because its state would differ from that of the
/// others if it skipped the entry.
#[derive(Debug, thiserror::Error)]
#[error("casty {THIS} does not know this kind of entry: start the node with the release that the others run")]
pub(crate) struct LaterEntry;
