//! Reads the stored entities of a type in the order of their ids: from the running cluster, or from a backup. A source blocks.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use tokio::runtime::Handle;

use crate::base::{BoxError, Direction, EntityId, Page, RangeScan, Span};
use crate::codec::fields::{StateBytes, version_of};
use crate::codec::tag;
use crate::entity::table::{Committed, EntryPage, IdRange, Row, SharedState};
use crate::entity::{EntityTypes, Inspector, ScanError};
use crate::node::ops::lines::JsonLines;
use crate::node::ops::lines::error::EntityError;
use crate::node::ops::lines::write::{Encoded, readable};
use crate::state::{Restoring, StoredEntries, maps_in, split_name};

/// The most entities that are read from the cluster at a time.
pub(super) const READ_AHEAD_MAX: usize = 32;

/// How often an entity is read whose maps change meanwhile.
const READS_MAX: usize = 4;

/// Reads the first entries in a span of the map with this id.
type Fetch = Box<dyn Fn(u64, Span, Direction) -> Result<EntryPage, BoxError> + Send + Sync>;

pub(super) struct Stored {
    pub(super) id: EntityId,
    /// `None` if the state and its events are too large to read.
    pub(super) state: Option<Encoded>,
    pub(super) records: u64,
    pub(super) entries: Arc<Entries>,
    /// Whether its maps may still change while their entries are read.
    pub(super) may_change: bool,
}

impl Stored {
    /// Returns whether a later version of the type has stored it.
    pub(super) fn is_newer(&self, lines: &JsonLines) -> bool {
        self.state.as_ref().and_then(|(state, _)| version_of(state)) > Some(lines.layout.version)
    }

    /// Returns the state with the fields that this program knows.
    pub(super) fn readable(&self, lines: &JsonLines, types: &EntityTypes) -> Result<Encoded, EntityError> {
        let state = self.state.clone().ok_or(EntityError::TooLarge)?;
        readable(state, lines, types)
    }

    /// Gives the maps that this thread restores their entries.
    pub(super) fn restoring(&self, lines: &JsonLines, types: &EntityTypes) -> Restoring {
        let new_entries =
            |(state, _): &Encoded| types.new_entries(tag(&lines.entity_type), state, lines.layout.version);
        Restoring::with(self.entries.clone(), self.state.as_ref().and_then(new_entries))
    }
}

/// The entries of an entity's maps.
pub(super) struct Entries {
    /// The maps whose entries are all in memory.
    whole: BTreeMap<u64, BTreeMap<Vec<u8>, Bytes>>,
    fetch: Fetch,
}

impl StoredEntries for Entries {
    fn get(&self, map: u64, key: &[u8]) -> Result<Option<Bytes>, BoxError> {
        if let Some(whole) = self.whole.get(&map) {
            return Ok(whole.get(key).cloned());
        }
        let page = (self.fetch)(map, Span::prefixed(key.to_vec()), Direction::Up)?;
        Ok(page.entries.into_iter().find(|(found, _)| found == key).map(|(_, entry)| entry))
    }

    fn scan(&self, map: u64, scan: &mut RangeScan) -> Result<(), BoxError> {
        let span = scan.next_layer();
        if let Some(whole) = self.whole.get(&map) {
            scan.offer_all(whole.range::<[u8], _>(span.bounds()).map(|(key, entry)| (&**key, Some(&**entry))));
        } else {
            let EntryPage { entries, rest } = (self.fetch)(map, span, scan.direction())?;
            scan.offer_page(Page { rows: entries, rest });
        }
        Ok(())
    }
}

pub(super) trait Source {
    fn next(&mut self) -> Result<Option<Stored>, BoxError>;

    /// Returns whether the maps of an entity are no longer those of this state.
    fn has_changed(&self, id: &EntityId, state: &[u8]) -> Result<bool, BoxError>;
}

/// The running cluster.
pub(super) struct Live {
    runtime: Handle,
    inspector: Arc<Inspector>,
    entities: BoxStream<'static, Result<Option<Stored>, ScanError>>,
}

impl Live {
    pub(super) fn new(runtime: Handle, inspector: Inspector, only: Option<Vec<EntityId>>) -> Self {
        let (inspector, ids) = match only {
            Some(ids) => (Arc::new(inspector.urgent()), stream::iter(ids).map(Ok).boxed()),
            None => {
                let ids = inspector.ids(String::new()).boxed();
                (Arc::new(inspector), ids)
            }
        };
        let reader = Reader { runtime: runtime.clone(), inspector: inspector.clone() };
        let entities = ids.map_ok(move |id| reader.clone().read(id)).try_buffered(READ_AHEAD_MAX).boxed();
        Self { runtime, inspector, entities }
    }
}

impl Source for Live {
    fn next(&mut self) -> Result<Option<Stored>, BoxError> {
        loop {
            match self.runtime.block_on(self.entities.try_next())? {
                // It was deleted after it was listed.
                Some(None) => {}
                next => return Ok(next.flatten()),
            }
        }
    }

    fn has_changed(&self, id: &EntityId, state: &[u8]) -> Result<bool, BoxError> {
        let now = self.runtime.block_on(self.inspector.committed(id))?;
        Ok(!has_same_maps(now.as_ref(), state))
    }
}

#[derive(Clone)]
pub(super) struct Reader {
    runtime: Handle,
    inspector: Arc<Inspector>,
}

impl Reader {
    pub(super) fn new(inspector: Arc<Inspector>) -> Self {
        Self { runtime: Handle::current(), inspector }
    }

    /// Reads an entity. Its entries are read when they are needed.
    pub(super) async fn read_fields(self, id: EntityId) -> Result<Option<Stored>, ScanError> {
        let committed = self.inspector.committed(&id).await?;
        Ok(committed.map(|it| self.with_fields(id, it)))
    }

    /// Returns an entity whose state has been read. Its entries are read when they are needed.
    pub(super) fn with_fields(self, id: EntityId, committed: Committed) -> Stored {
        self.stored(id, committed, BTreeMap::new(), true)
    }

    /// Reads an entity. If each of its maps fits into one page, these are of the same moment as its fields.
    pub(super) async fn read(self, id: EntityId) -> Result<Option<Stored>, ScanError> {
        let mut committed = self.inspector.committed(&id).await?;
        for _ in 1..READS_MAX {
            let Some(Committed { state: Some((state, _)), .. }) = &committed else { break };
            let maps = maps_in(state);
            let Some(whole) = self.whole_maps(&id, &maps).await? else { break };
            if maps.is_empty() {
                return Ok(committed.map(|it| self.stored(id, it, whole, false)));
            }
            let again = self.inspector.committed(&id).await?;
            if has_same_maps(again.as_ref(), state) {
                return Ok(committed.map(|it| self.stored(id, it, whole, false)));
            }
            committed = again;
        }
        Ok(committed.map(|it| self.stored(id, it, BTreeMap::new(), true)))
    }

    /// Returns all entries of these maps, unless one has more than a page.
    async fn whole_maps(
        &self,
        id: &EntityId,
        maps: &[u64],
    ) -> Result<Option<BTreeMap<u64, BTreeMap<Vec<u8>, Bytes>>>, ScanError> {
        let mut whole = BTreeMap::new();
        for map in maps {
            let page = self.inspector.entries(id, *map, Span::default(), Direction::Up).await?;
            if page.rest.is_some() {
                return Ok(None);
            }
            whole.insert(*map, page.entries.into_iter().collect());
        }
        Ok(Some(whole))
    }

    fn stored(
        self,
        id: EntityId,
        committed: Committed,
        whole: BTreeMap<u64, BTreeMap<Vec<u8>, Bytes>>,
        may_change: bool,
    ) -> Stored {
        let owner = id.clone();
        let fetch = Box::new(move |map, span, direction| {
            self.runtime.block_on(self.inspector.entries(&owner, map, span, direction)).map_err(BoxError::from)
        });
        let entries = Arc::new(Entries { whole, fetch });
        Stored { id, state: committed.state, records: committed.records, entries, may_change }
    }
}

/// Returns whether an entity still has the maps of an earlier state. Each change of an entry changes the field of its map.
fn has_same_maps(now: Option<&Committed>, before: &[u8]) -> bool {
    fn maps(state: &[u8]) -> Vec<(&str, &[u8])> {
        let fields = StateBytes::decode(state).map(|state| state.fields).unwrap_or_default();
        fields.into_iter().filter(|(name, _)| !split_name(name).1.is_empty()).collect()
    }
    now.and_then(|now| now.state.as_ref()).is_some_and(|(now, _)| maps(now) == maps(before))
}

/// The tables of a backup.
pub(super) struct Backup {
    entity_type: u32,
    tables: Vec<Table>,
}

struct Table {
    rows: SharedState,
    /// The ids that are listed and not read yet.
    ids: VecDeque<String>,
    /// Where the next page of ids begins.
    next: Option<Vec<u8>>,
}

impl Backup {
    pub(super) fn new(entity_type: u32, tables: Vec<SharedState>, only: Option<Vec<EntityId>>) -> Self {
        // An error shows when the row is read again.
        let may_have =
            |rows: &SharedState, id: &EntityId| !matches!(rows.lock().row(entity_type, id.as_str()), Ok(None));
        let table = |rows| match &only {
            Some(ids) => Table {
                ids: ids.iter().filter(|id| may_have(&rows, id)).map(|id| id.as_str().to_owned()).collect(),
                rows,
                next: None,
            },
            None => Table { rows, ids: VecDeque::new(), next: Some(Vec::new()) },
        };
        Self { entity_type, tables: tables.into_iter().map(table).collect() }
    }

    fn read_next(&mut self) -> std::io::Result<Option<Stored>> {
        let entity_type = self.entity_type;
        loop {
            for table in &mut self.tables {
                while let Some(from) = table.next.take_if(|_| table.ids.is_empty()) {
                    let page = table.rows.ids(entity_type, &IdRange { prefix: String::new(), from, limit: 1_024 })?;
                    table.ids = page.ids.into();
                    table.next = page.next;
                }
            }
            let open = self.tables.iter_mut().filter(|table| !table.ids.is_empty());
            let Some(table) = open.min_by(|one, other| one.ids.front().cmp(&other.ids.front())) else {
                return Ok(None);
            };
            let id = EntityId::from(table.ids.pop_front().unwrap_or_default());
            let Some(Row { version, state: Some(state), events }) = table.rows.lock().row(entity_type, id.as_str())?
            else {
                continue;
            };
            let rows = table.rows.clone();
            let owner = id.clone();
            let fetch = Box::new(move |map, span: Span, direction| {
                rows.entries(entity_type, owner.as_str(), map, &span, direction).map_err(BoxError::from)
            });
            let entries = Arc::new(Entries { whole: BTreeMap::new(), fetch });
            return Ok(Some(Stored { id, state: Some((state, events)), records: version, entries, may_change: false }));
        }
    }
}

impl Source for Backup {
    fn next(&mut self) -> Result<Option<Stored>, BoxError> {
        self.read_next().map_err(BoxError::from)
    }

    fn has_changed(&self, _: &EntityId, _: &[u8]) -> Result<bool, BoxError> {
        Ok(false)
    }
}
