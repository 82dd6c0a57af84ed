//! Starts a mirror on a node.

use std::fmt;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::program::{MirroredType, Program};
#[cfg(feature = "export")]
use super::render::Mirrored;
use super::{Mirror, MirrorError, Mirroring};
use crate::base::{CollectTree, SharedSort, SmallMap, stable_hash};
use crate::codec::own::encode;
use crate::codec::tag;
use crate::entity::table::mirrors::{MIRRORS_MAX, Shape};
#[cfg(feature = "export")]
use crate::node::ops::lines::JsonLines;
use crate::storage::mirror::{SharedViews, Sink, Source};

/// The default space for the marks of one mirror in one group.
const MIRROR_BACKLOG_BYTES_MAX: u64 = 64 << 20;

/// The longest name of a mirror. It is also that of a schema in PostgreSQL.
const MIRROR_NAME_BYTES_MAX: usize = 63;

/// Starts a [mirror](crate::mirror). [`Node::mirror`](crate::cluster::Node::mirror) returns it.
#[must_use = "nothing is mirrored until `start` is awaited"]
pub struct StartMirror {
    mirroring: Arc<Mirroring>,
    name: String,
    sink: Box<dyn Sink>,
    types: Vec<Box<dyn MirroredType>>,
    bytes_max: u64,
}

impl StartMirror {
    pub(in crate::node) fn new(mirroring: Arc<Mirroring>, name: String, sink: Box<dyn Sink>) -> Self {
        Self { mirroring, name, sink, types: Vec::new(), bytes_max: MIRROR_BACKLOG_BYTES_MAX }
    }

    /// Adds an entity type or a singleton that is started, with its maps. The sink gets the values that an export with `lines` has.
    #[cfg(feature = "export")]
    #[expect(clippy::should_implement_trait, reason = "this is no sum")]
    pub fn add(mut self, lines: JsonLines) -> Self {
        self.types.push(Box::new(Mirrored::new(lines)));
        self
    }

    /// Sets how much space each group may use to remember the rows that wait for the sink. A row takes about 80 bytes, its id and its key.
    /// Beyond this, the group remembers no more, and later copies all its rows. Refused rows have the same space again. Default: 64 MiB.
    pub fn backlog_max(mut self, bytes: u64) -> Self {
        // Without room for a refused row, none would be named.
        self.bytes_max = bytes.max(1);
        self
    }

    /// Starts the mirror for the groups that this node leads, now or later. It does not wait for the sink. During an upgrade of casty, the
    /// mirror begins when the cluster has reached the level of this release.
    ///
    /// # Errors
    ///
    /// Fails if the name is invalid or in use, or if an entity type is not started, has another actor, is `stored_in` a database, or would
    /// show hidden values.
    pub fn start(self) -> BoxFuture<'static, Result<Mirror, MirrorError>> {
        async move {
            let mirroring = self.mirroring.clone();
            let name = self.name.clone();
            let program = self.into_program()?;
            let mut programs = mirroring.programs.lock();
            if programs.contains_key(&name) {
                return Err(MirrorError::AlreadyStarted(name));
            }
            if programs.len() >= MIRRORS_MAX {
                return Err(MirrorError::TooMany);
            }
            programs.insert(name.clone(), Arc::new(program));
            mirroring.programs_changed.notify_one();
            Ok(Mirror::new(&mirroring, name))
        }
        .boxed()
    }

    fn into_program(self) -> Result<Program, MirrorError> {
        if !is_name(&self.name) {
            return Err(MirrorError::InvalidName(self.name));
        }
        if self.types.is_empty() {
            return Err(MirrorError::NoTypes);
        }
        let mut schemas = Vec::new();
        let mut types = SmallMap::new();
        for mirrored in self.types {
            let schema = mirrored.schema();
            let refused = |why| MirrorError::Type { entity_type: schema.name.clone(), why };
            mirrored.check(self.mirroring.replicas.entity_types())?;
            if types.insert(tag(&schema.name), (schema.name.as_str().into(), mirrored)).is_some() {
                return Err(refused("it is added twice; remove one `add`"));
            }
            schemas.push(schema);
        }
        schemas.shared_sort_by(|one, other| one.name.cmp(&other.name));
        let shape = Shape {
            // A schema has only numbers and texts.
            fingerprint: stable_hash(&encode(&schemas).unwrap_or_default()),
            types: types.iter().map(|(tag, (_, mirrored))| (*tag, mirrored.maps())).collect_tree(),
            bytes_max: self.bytes_max,
        };
        let cluster = self.mirroring.core.system().name().to_owned();
        let source = Source { cluster, mirror: self.name, types: schemas, outdated_views: SharedViews::default() };
        Ok(Program { sink: self.sink, source: Arc::new(source), shape, types })
    }
}

fn is_name(name: &str) -> bool {
    name.len() <= MIRROR_NAME_BYTES_MAX
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        // PostgreSQL reserves such names of schemas.
        && !name.starts_with("pg_")
        && name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
}

impl fmt::Debug for StartMirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StartMirror").field("name", &self.name).finish_non_exhaustive()
    }
}
