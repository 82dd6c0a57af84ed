//! The state machine of the meta group: the decisions of the whole cluster. Every node has a copy.

pub(crate) mod archive;
pub(crate) mod audit;
mod command;
pub(crate) mod disks;
mod machines;
mod names;
mod topology;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use self::archive::{Archived, Published};
pub(crate) use self::command::{Command, Verdict};
use self::disks::{KnownDisks, PublishedDisks};
pub(crate) use self::machines::MACHINES_MAX;
pub(crate) use self::names::Names;
pub(crate) use self::topology::{Stay, Topology};
use crate::actor::remote::Address;
use crate::base::{BoxError, LaterEntry, Level, NodeKey, line};
use crate::codec::own::{encode, encode_into};
use crate::codec::{decode, decode_prefix};
use crate::entity::controls::Controls;
use crate::entity::{Acknowledge, Declaration, ENTITY_TYPES_MAX, EntityTypes};
use crate::node::cluster::bootstrap::Charter;
use crate::raft::{Machine, MachineSnapshot};
use crate::state::Schemas;
use crate::storage::StagedRows;

/// Publishes the decisions on this node. `None` until the node knows its cluster.
pub(crate) type Agreed = watch::Sender<Option<Arc<Topology>>>;

/// One node's copy of the decisions.
pub(crate) struct Meta {
    /// The declared entity types, by wire tag. The first declaration of a type is valid. A later one can add versions of the
    /// state, or repeat the earlier one. Any other difference is a conflict.
    declared: BTreeMap<u32, Declaration>,
    back_to: BackTo,
    topology: Topology,
    /// The name of each named actor. Each actor belongs to a node of the cluster.
    names: BTreeMap<Arc<str>, Address>,
    entity_types: EntityTypes,
    agreed: Arc<Agreed>,
    published_names: Arc<Names>,
    archived: Option<Arc<Archived>>,
    published_archive: Published,
    controls: Arc<Controls>,
    audit: Arc<audit::Record>,
    published_audit: audit::Published,
    disks: Arc<KnownDisks>,
    published_disks: PublishedDisks,
}

/// The `back_to` of the versions that have one, by the tag of their entity type.
type BackTo = BTreeMap<u32, BTreeMap<u32, u32>>;

/// The largest number of names in a cluster.
const NAMES_MAX: usize = 1 << 20;

impl Meta {
    /// Creates the state at the founding of a cluster. It passes declared types to `entity_types`, names to `published_names`,
    /// and everything else to `agreed`.
    pub(crate) fn new(
        topology: Topology,
        entity_types: EntityTypes,
        agreed: Arc<Agreed>,
        published_names: Arc<Names>,
    ) -> Self {
        let meta = Self {
            declared: BTreeMap::new(),
            back_to: BackTo::new(),
            topology,
            names: BTreeMap::new(),
            entity_types,
            agreed,
            published_names,
            archived: None,
            published_archive: Published::default(),
            controls: Arc::default(),
            audit: Arc::default(),
            published_audit: audit::Published::default(),
            disks: Arc::default(),
            published_disks: PublishedDisks::default(),
        };
        // A group that starts over keeps its decisions until a snapshot replaces them.
        if meta.agreed.borrow().is_none() {
            meta.publish();
        }
        meta
    }

    /// Creates the state at the founding of a cluster, to replay its log without a node.
    pub(crate) fn offline(charter: &Charter) -> Self {
        Self::new(Topology::founded(charter), EntityTypes::new(Acknowledge::Quorum), Arc::default(), Arc::default())
    }

    /// Passes the state of the archive to `published`.
    pub(crate) fn with_archive(self, published: Published) -> Self {
        Self { published_archive: published, ..self }
    }

    /// Passes the audit record to `published`.
    pub(crate) fn with_audit(self, published: audit::Published) -> Self {
        Self { published_audit: published, ..self }
    }

    /// Passes the marks and the repairs of nodes to `published`.
    pub(crate) fn with_disks(self, published: PublishedDisks) -> Self {
        Self { published_disks: published, ..self }
    }

    /// Returns every entity type.
    pub(crate) fn declared(&self) -> impl Iterator<Item = &Declaration> {
        self.declared.values()
    }

    pub(crate) fn topology(&self) -> &Topology {
        &self.topology
    }

    pub(crate) fn controls(&self) -> &Controls {
        &self.controls
    }

    fn decide(&mut self, command: Command) -> Verdict {
        match command {
            Command::Declare(declaration) if self.topology.level().number < Level::SCHEMAS => self.declare(declaration),
            // The proposer did not know that the level has risen, and has compared only fingerprints.
            Command::Declare(declaration) => {
                let tag = declaration.tag();
                let verdict = self.declare(declaration);
                self.declared.get(&tag).map_or(verdict, |there| Verdict::Declared(there.clone(), there.schemas.clone()))
            }
            Command::DeclareSchemas(declaration, schemas) => match self.declare(Declaration { schemas, ..declaration })
            {
                Verdict::Conflict(there) => Verdict::Declared(there.clone(), there.schemas),
                verdict => verdict,
            },
            Command::DeclareBackTo { declaration, schemas, version, back_to } => {
                let tag = declaration.tag();
                let has_version = declaration.state.iter().any(|shape| shape.version == version);
                let verdict = self.decide(Command::DeclareSchemas(declaration, schemas));
                if verdict == Verdict::Agreed && has_version {
                    let stored = self.back_to.entry(tag).or_default().entry(version).or_insert(back_to);
                    *stored = back_to.min(*stored);
                    self.entity_types.learn_back_to(tag, version, back_to);
                }
                verdict
            }
            // The node will be admitted soon, or was removed. A new node repeats its offer, and a removed node is notified.
            Command::Offer { node, .. } if !self.topology.nodes().contains_key(&node) => Verdict::Again,
            Command::Register { name, address } => self.register(name, address),
            Command::Unregister { name, node, number } => self.unregister(&name, node, number),
            Command::Restarted { node, below } => self.restarted(node, below),
            Command::Archive(change) => self.change_archive(change),
            Command::Control(controls) => self.control(controls),
            Command::Audit(change) => self.change_audit(change),
            Command::Disk(change) => self.change_disks(|disks, topology| disks.apply(change, topology)),
            command => {
                if let Command::Recovered { id, incarnation } = &command {
                    if self.topology.level().number >= Level::AUDIT {
                        self.change_audit(audit::Change::restored(id.clone(), *incarnation));
                    }
                    // The recovered cluster has another id, and so begins another timeline.
                    self.change_archive(archive::Change::Retired);
                }
                let verdict = self.topology.apply(command);
                if verdict == Verdict::Agreed {
                    self.free_names(|now, address| !now.nodes().contains_key(&address.node));
                    self.change_disks(KnownDisks::follow);
                    self.publish();
                }
                verdict
            }
        }
    }

    fn change_archive(&mut self, change: archive::Change) -> Verdict {
        let verdict = change.apply(&mut self.archived);
        self.published_archive.send_replace(self.archived.clone());
        verdict
    }

    fn change_audit(&mut self, change: audit::Change) -> Verdict {
        let verdict = Arc::make_mut(&mut self.audit).apply(change);
        self.published_audit.send_replace(self.audit.clone());
        verdict
    }

    fn change_disks<T>(&mut self, change: impl FnOnce(&mut KnownDisks, &Topology) -> T) -> T {
        let result = change(Arc::make_mut(&mut self.disks), &self.topology);
        self.published_disks.send_replace(self.disks.clone());
        result
    }

    fn control(&mut self, controls: Arc<Controls>) -> Verdict {
        if controls.revision == self.controls.revision + 1 {
            self.controls = controls.clone();
            self.entity_types.steering().apply(controls.clone());
        }
        // A proposal may be repeated.
        if controls == self.controls { Verdict::Agreed } else { Verdict::Overtaken }
    }

    fn declare(&mut self, declaration: Declaration) -> Verdict {
        let full = self.declared.len() >= ENTITY_TYPES_MAX;
        match self.declared.entry(declaration.tag()) {
            Entry::Occupied(there) if there.get().covers(&declaration) => Verdict::Agreed,
            Entry::Occupied(mut there) if declaration.covers(there.get()) => {
                self.entity_types.learn([declaration.clone()]);
                there.insert(declaration);
                Verdict::Agreed
            }
            Entry::Occupied(there) => Verdict::Conflict(there.get().clone()),
            Entry::Vacant(_) if full => Verdict::Overtaken,
            Entry::Vacant(place) => {
                self.entity_types.learn([declaration.clone()]);
                place.insert(declaration);
                Verdict::Agreed
            }
        }
    }

    fn register(&mut self, name: Arc<str>, address: Address) -> Verdict {
        let id = |node| self.topology.nodes().get(&node).map(|entry| entry.id.clone());
        let full = self.names.len() >= NAMES_MAX;
        match self.names.get(&name) {
            Some(there) if *there == address => Verdict::Agreed,
            Some(there) => id(there.node).map_or(Verdict::Overtaken, |node| Verdict::Taken { node }),
            None if id(address.node).is_none() => Verdict::Again,
            None if full => Verdict::Overtaken,
            None => {
                self.published_names.set(name.clone(), Some(address.clone()));
                self.names.insert(name, address);
                Verdict::Agreed
            }
        }
    }

    fn unregister(&mut self, name: &Arc<str>, node: NodeKey, number: u64) -> Verdict {
        if self.names.get(name).is_none_or(|there| (there.node, there.number) != (node, number)) {
            return Verdict::Overtaken;
        }
        self.names.remove(name);
        self.published_names.set(name.clone(), None);
        Verdict::Agreed
    }

    fn restarted(&mut self, node: NodeKey, below: u64) -> Verdict {
        self.free_names(|_, address| address.node == node && address.number < below);
        self.topology.withdraw_all(node, below);
        self.change_disks(|disks, _| disks.withdraw(node));
        self.publish();
        Verdict::Agreed
    }

    /// Releases the names of actors that are gone.
    fn free_names(&mut self, gone: impl Fn(&Topology, &Address) -> bool) {
        for (name, _) in self.names.extract_if(.., |_, address| gone(&self.topology, address)) {
            self.published_names.set(name, None);
        }
    }

    fn publish(&self) {
        self.entity_types.set_level(self.topology.level().number);
        self.agreed.send_replace(Some(Arc::new(self.topology.clone())));
    }
}

/// The content of a snapshot of the meta group.
pub(crate) struct Decisions {
    pub(crate) declared: BTreeMap<u32, Declaration>,
    back_to: BackTo,
    pub(crate) topology: Topology,
    names: BTreeMap<Arc<str>, Address>,
    archived: Option<Arc<Archived>>,
    controls: Arc<Controls>,
    audit: Arc<audit::Record>,
    disks: Arc<KnownDisks>,
}

/// Precedes the state of the archive. Such sections end a snapshot, in the order of their marks. A mark reads as a type without schemas and
/// without a `back_to`, which no type has.
const ARCHIVE_MARK: &[u8] = &[0, 0, 0];

/// Precedes the controls.
const CONTROLS_MARK: &[u8] = &[1, 0, 0];

/// Precedes the audit record.
const AUDIT_MARK: &[u8] = &[2, 0, 0];

/// Precedes the marks and the repairs of nodes.
const DISKS_MARK: &[u8] = &[3, 0, 0];

/// Takes the section with this mark from the front of `rest`, if it is there.
fn take_section<T: DeserializeOwned>(rest: &mut &[u8], mark: &[u8]) -> Result<Option<T>, BoxError> {
    let Some(content) = rest.strip_prefix(mark) else { return Ok(None) };
    let (section, used) = decode_prefix(content)?;
    *rest = &content[used..];
    Ok(Some(section))
}

impl Decisions {
    pub(crate) fn decode(head: &[u8]) -> Result<Self, BoxError> {
        let ((mut declared, mut topology, names), used): ((BTreeMap<u32, Declaration>, Topology, _), _) =
            decode_prefix(head)?;
        let (level, more) = if used == head.len() { (Level::default(), 0) } else { decode_prefix(&head[used..])? };
        let mut rest = &head[used + more..];
        let mut back_to = BackTo::new();
        while !matches!(rest, [] | [0..=250, 0, 0, ..]) {
            let ((tag, schemas), used): ((u32, Schemas), _) = decode_prefix(rest)?;
            rest = &rest[used..];
            let declaration = declared.get_mut(&tag).ok_or("the snapshot has schemas of an undeclared entity type")?;
            if !schemas.is_empty() {
                declaration.schemas = schemas;
                continue;
            }
            // From level 2 on, an entry without schemas precedes the `back_to` of the type's versions.
            let (versions, used) = decode_prefix(rest)?;
            back_to.insert(tag, versions);
            rest = &rest[used..];
        }
        topology.set_level(level);
        let archived = take_section(&mut rest, ARCHIVE_MARK)?;
        let controls = take_section(&mut rest, CONTROLS_MARK)?.unwrap_or_default();
        let audit = take_section(&mut rest, AUDIT_MARK)?.unwrap_or_default();
        let disks = take_section(&mut rest, DISKS_MARK)?.unwrap_or_default();
        if !rest.is_empty() {
            return Err("the snapshot ends with an unknown section".into());
        }
        Ok(Self { declared, back_to, topology, names, archived, controls, audit, disks })
    }
}

impl Machine for Meta {
    /// Every replica reads the same bytes, so all of them skip a damaged entry.
    fn apply(&mut self, index: u64, command: &Bytes) -> Result<Bytes, BoxError> {
        let verdict = match decode(command) {
            Ok(command) => self.decide(command),
            Err(_) if !Command::is_known(command) => return Err(LaterEntry.into()),
            Err(error) => {
                tracing::error!(
                    target: "casty::node::cluster::meta",
                    index,
                    error = %line(&error),
                    "cannot read an entry of the meta group; it is skipped"
                );
                Verdict::Again
            }
        };
        Ok(encode(&verdict)?.into())
    }

    fn snapshot(&self) -> Result<MachineSnapshot, BoxError> {
        let mut head = encode(&(&self.declared, &self.topology, &self.names))?;
        let level = self.topology.level();
        if *level != Level::default() {
            encode_into(level, &mut head)?;
            for (tag, declaration) in self.declared.iter().filter(|(_, declaration)| !declaration.schemas.is_empty()) {
                encode_into(&(tag, &declaration.schemas), &mut head)?;
            }
            for (tag, versions) in &self.back_to {
                encode_into(&(tag, Schemas::new(), versions), &mut head)?;
            }
            if let Some(archived) = &self.archived {
                head.extend(ARCHIVE_MARK);
                encode_into(archived, &mut head)?;
            }
            if self.controls.revision > 0 {
                head.extend(CONTROLS_MARK);
                encode_into(&self.controls, &mut head)?;
            }
            if *self.audit != audit::Record::default() {
                head.extend(AUDIT_MARK);
                encode_into(&self.audit, &mut head)?;
            }
            if *self.disks != KnownDisks::default() {
                head.extend(DISKS_MARK);
                encode_into(&self.disks, &mut head)?;
            }
        }
        Ok(head.into())
    }

    fn restore(&mut self, head: &[u8], _: Option<Box<dyn StagedRows>>) -> Result<(), BoxError> {
        Decisions {
            declared: self.declared,
            back_to: self.back_to,
            topology: self.topology,
            names: self.names,
            archived: self.archived,
            controls: self.controls,
            audit: self.audit,
            disks: self.disks,
        } = Decisions::decode(head)?;
        self.published_disks.send_replace(self.disks.clone());
        self.published_audit.send_replace(self.audit.clone());
        self.entity_types.steering().apply(self.controls.clone());
        self.published_archive.send_replace(self.archived.clone());
        self.published_names.replace(self.names.iter().map(|(name, address)| (name.clone(), address.clone())));
        self.entity_types.learn(self.declared.values().cloned());
        for (&tag, versions) in &self.back_to {
            for (&version, &back_to) in versions {
                self.entity_types.learn_back_to(tag, version, back_to);
            }
        }
        self.publish();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::{Member, Role};
    use crate::node::cluster::bootstrap::{Founder, Terms};
    use crate::state::{StateSchema, StateShape};

    fn meta() -> Meta {
        let founders = vec![Founder { id: "a".into(), incarnation: 1 }];
        let charter = Charter::new(founders, Terms { size: 1, groups: 4, replicas: 3 });
        Meta::new(Topology::founded(&charter), EntityTypes::new(Acknowledge::Quorum), Arc::default(), Arc::default())
    }

    fn declaration(shards: u32) -> Declaration {
        let (name, actor) = ("account".to_owned(), "bank.Account".to_owned());
        Declaration { name, actor, shards, single: false, store: None, state: state(&[1]), schemas: Schemas::new() }
    }

    /// Returns these versions of a state.
    fn state(versions: &[u32]) -> Vec<StateShape> {
        let fields = |version: u32| BTreeMap::from([("field".to_owned(), version.into())]);
        versions.iter().map(|&version| StateShape { version, fields: fields(version), events: None }).collect()
    }

    fn apply(meta: &mut Meta, command: &Command) -> Verdict {
        decode(&meta.apply(1, &encode(command).unwrap().into()).unwrap()).unwrap()
    }

    fn declare(meta: &mut Meta, shards: u32) -> Verdict {
        apply(meta, &Command::Declare(declaration(shards)))
    }

    #[test]
    fn the_first_declaration_of_a_name_is_valid() {
        let mut meta = meta();
        assert_eq!(declare(&mut meta, 100), Verdict::Agreed);
        assert_eq!(declare(&mut meta, 100), Verdict::Agreed);
        assert_eq!(declare(&mut meta, 50), Verdict::Conflict(declaration(100)));
    }

    #[test]
    fn new_versions_of_a_state_are_appended() {
        let mut meta = meta();
        let of = |versions: &[u32]| Declaration { state: state(versions), ..declaration(9) };
        let mut declare = |versions: &[u32]| apply(&mut meta, &Command::Declare(of(versions)));
        assert_eq!(declare(&[1]), Verdict::Agreed);
        assert_eq!(declare(&[2]), Verdict::Conflict(of(&[1])));
        assert_eq!(declare(&[]), Verdict::Conflict(of(&[1])), "a program without state is different");
        assert_eq!(declare(&[1, 2]), Verdict::Agreed);
        assert_eq!(declare(&[1]), Verdict::Agreed, "an older program may continue");
        assert_eq!(declare(&[1, 3]), Verdict::Conflict(of(&[1, 2])));
        assert_eq!(meta.entity_types.declared(), [of(&[1, 2])]);
    }

    #[test]
    fn a_cluster_with_the_most_entity_types_keeps_them_and_refuses_more() {
        let (mut meta, other) = (meta(), Declaration { name: "one more".to_owned(), ..declaration(9) });
        assert_eq!(declare(&mut meta, 9), Verdict::Agreed);
        for n in 1..ENTITY_TYPES_MAX {
            let declaration = Declaration { name: format!("type-{n}"), ..declaration(9) };
            assert_eq!(apply(&mut meta, &Command::Declare(declaration)), Verdict::Agreed);
        }
        assert_eq!(apply(&mut meta, &Command::Declare(other)), Verdict::Overtaken);
        assert_eq!(declare(&mut meta, 9), Verdict::Agreed, "an existing type may be started again");
        let newer = Declaration { state: state(&[1, 2]), ..declaration(9) };
        assert_eq!(
            apply(&mut meta, &Command::Declare(newer)),
            Verdict::Agreed,
            "and may get another version of its state"
        );
        assert_eq!(meta.entity_types.declared().len(), ENTITY_TYPES_MAX);
    }

    #[test]
    fn a_snapshot_restores_the_decisions_and_publishes_them() {
        let mut source = meta();
        declare(&mut source, 100);
        apply(&mut source, &Command::Admit(Member::new("b".into(), 2, "h:1", Role::Observer)));
        let mut copy = meta();
        copy.restore(&source.snapshot().unwrap().head, None).unwrap();
        assert_eq!(copy.entity_types.declared(), [declaration(100)]);
        assert_eq!(declare(&mut copy, 50), Verdict::Conflict(declaration(100)));
        assert_eq!(copy.agreed.borrow().as_deref(), Some(&source.topology));
        assert_eq!(source.topology.nodes().len(), 2);
    }

    #[test]
    fn back_to_only_falls_and_is_part_of_a_snapshot() {
        let (mut source, mut copy) = (meta(), meta());
        source.topology.set_level(Level::of(Level::BACK_TO));
        let declaration = Declaration { state: state(&[1, 2, 3]), ..declaration(9) };
        let tag = declaration.tag();
        for (back_to, is_kept) in [(2, false), (1, true), (2, true)] {
            let schemas = Schemas::from([(3, StateSchema::default())]);
            let command = Command::DeclareBackTo { declaration: declaration.clone(), schemas, version: 3, back_to };
            assert_eq!(apply(&mut source, &command), Verdict::Agreed);
            assert_eq!(source.entity_types.needed_version(tag, 3) <= 1, is_kept);
        }
        copy.restore(&source.snapshot().unwrap().head, None).unwrap();
        assert_eq!([3, 2].map(|stored| copy.entity_types.needed_version(tag, stored)), [1, 2]);
        assert_eq!(copy.snapshot().unwrap().head, source.snapshot().unwrap().head);
    }

    #[test]
    fn only_the_next_revision_of_the_archive_counts_and_a_recovery_ends_it() {
        let (mut source, mut copy) = (meta(), meta());
        source.topology.set_level(Level::of(Level::ARCHIVE));
        let agreed = [(1, 1), (0, 1), (1, 1), (1, 1), (1, 2), (0, 1), (3, 1)].map(|(revision, began_ms)| {
            let progress = archive::Progress { revision, began_ms, ..archive::Progress::sample() };
            apply(&mut source, &Command::Archive(archive::Change::Progress(progress.into()))) == Verdict::Agreed
        });
        assert_eq!(agreed, [false, true, true, true, false, false, false]);
        copy.restore(&source.snapshot().unwrap().head, None).unwrap();
        assert_eq!(*copy.published_archive.borrow(), source.archived);
        apply(&mut copy, &Command::Recovered { id: "a".into(), incarnation: 2 });
        assert_eq!(*copy.published_archive.borrow(), None);
    }

    #[test]
    fn only_the_next_revision_of_the_controls_counts_and_a_snapshot_has_it() {
        let mut source = meta();
        source.topology.set_level(Level::of(Level::CONTROLS));
        let paused = Command::Control(Controls::sample().into());
        assert_eq!([(); 2].map(|()| apply(&mut source, &paused)), [Verdict::Agreed, Verdict::Agreed]);
        let mut copy = meta();
        copy.restore(&source.snapshot().unwrap().head, None).unwrap();
        assert_eq!(*copy.entity_types.steering().controls(), Controls::sample());
        let resumed = Command::Control(Controls { revision: 2, ..Controls::default() }.into());
        assert_eq!(apply(&mut copy, &resumed), Verdict::Agreed);
        assert_eq!(apply(&mut copy, &paused), Verdict::Overtaken, "a late copy pauses nothing");
        assert_eq!(copy.entity_types.steering().controls().pauses, []);
    }

    #[test]
    fn a_snapshot_has_the_marks_and_the_repairs_and_a_restart_withdraws_an_open_one() {
        let mut source = meta();
        let mut copy = meta();
        source.topology.set_level(Level::of(Level::MARKS));
        let node = NodeKey::new(&"a".into(), 1);
        apply(&mut source, &Command::Disk(disks::DiskChange::Mark { node, mark: 7 }));
        apply(&mut source, &Command::Disk(disks::DiskChange::Repair { id: "a".into(), replaced: node, time_ms: 9 }));

        let head = source.snapshot().unwrap().head;
        let key = encode(&node).unwrap();
        let section = [&[3, 0, 0, 1], &key[..], b"\x07\x01\x01a", &key, &[9, 0, 0]].concat();
        assert!(head.ends_with(&section), "the format is fixed");
        copy.restore(&head, None).unwrap();
        assert_eq!(*copy.published_disks.borrow(), source.disks);

        apply(&mut copy, &Command::Restarted { node, below: 1 });
        let disks = copy.published_disks.borrow();
        assert_eq!((disks.mark_of(node), disks.repairs()), (Some(7), &[][..]));
    }

    #[test]
    fn an_unreadable_entry_changes_nothing() {
        let mut meta = meta();
        let before = meta.snapshot().unwrap().head;
        assert_eq!(decode::<Verdict>(&meta.apply(1, &Bytes::from_static(&[255; 9])).unwrap()), Ok(Verdict::Again));
        assert_eq!(meta.snapshot().unwrap().head, before);
    }

    #[test]
    fn a_replica_stops_at_an_entry_of_a_later_release() {
        let later = meta().apply(1, &Bytes::from_static(&[250])).unwrap_err();
        assert!(later.to_string().contains("start the node with the release that the others run"), "{later}");
    }

    #[test]
    fn a_snapshot_has_the_level_only_above_level_0() {
        let (mut source, mut copy) = (meta(), meta());
        let before = source.snapshot().unwrap().head;
        assert_eq!(before, encode(&(&source.declared, &source.topology, &source.names)).unwrap());
        let nodes = source.topology.nodes().keys().copied().collect();
        assert_eq!(apply(&mut source, &Command::Rise { level: Level::of(3), nodes }), Verdict::Agreed);
        copy.restore(&source.snapshot().unwrap().head, None).unwrap();
        assert_eq!(copy.topology.level(), &Level::of(3));
        copy.restore(&before, None).unwrap();
        assert_eq!(copy.topology.level().number, 0);
    }

    #[test]
    fn from_level_1_on_no_declaration_is_agreed_without_the_stored_schemas() {
        let (mut meta, mut copy) = (meta(), meta());
        let schemas =
            |text: &str| Schemas::from([(1, StateSchema { fields: BTreeMap::new(), events: Some(text.to_owned()) })]);
        assert_eq!(declare(&mut meta, 9), Verdict::Agreed);
        let nodes = meta.topology.nodes().keys().copied().collect();
        apply(&mut meta, &Command::Rise { level: Level::of(1), nodes });
        assert_eq!(declare(&mut meta, 9), Verdict::Declared(declaration(9), Schemas::new()));
        assert_eq!(apply(&mut meta, &Command::DeclareSchemas(declaration(9), schemas("u8"))), Verdict::Agreed);
        let head = meta.snapshot().unwrap().head;
        let tag = encode(&declaration(9).tag()).unwrap();
        assert!(
            head.ends_with(&[b"\x01\x050.1.1", &tag[..], b"\x01\x01\x00\x01\x02u8"].concat()),
            "the format is fixed"
        );
        copy.restore(&head, None).unwrap();
        let newer = Declaration { state: state(&[1, 2]), ..declaration(9) };
        for late in [
            Command::Declare(declaration(9)),
            Command::Declare(newer),
            Command::DeclareSchemas(declaration(9), schemas("i8")),
        ] {
            assert_eq!(apply(&mut copy, &late), Verdict::Declared(declaration(9), schemas("u8")));
        }
    }

    fn register(meta: &mut Meta, name: &str, node: &str, number: u64) -> Verdict {
        let node = NodeKey::new(&node.into(), 1);
        apply(meta, &Command::Register { name: name.into(), address: address(node, number) })
    }

    fn address(node: NodeKey, number: u64) -> Address {
        Address { node, number, actor: "bank.Teller".into(), name: None }
    }

    #[test]
    fn a_restart_releases_the_names_and_offers_of_earlier_runs() {
        let (mut meta, [a, b]) = (meta(), ["a", "b"].map(|id| NodeKey::new(&id.into(), 1)));
        apply(&mut meta, &Command::Admit(Member::new("b".into(), 1, "h:1", Role::Replica)));
        for (name, node, number) in [("old", "a", 9), ("new", "a", 10), ("other", "b", 9)] {
            assert_eq!(register(&mut meta, name, node, number), Verdict::Agreed);
        }
        for (name, node, attempt) in [("old", a, 9), ("new", a, 10), ("other", b, 9)] {
            apply(&mut meta, &Command::Offer { name: name.to_owned(), node, attempt });
        }
        assert_eq!(apply(&mut meta, &Command::Restarted { node: a, below: 10 }), Verdict::Agreed);
        assert_eq!(meta.names.keys().map(|name| &**name).collect::<Vec<_>>(), ["new", "other"]);
        assert_eq!(meta.published_names.get("old"), None);
        let offered = meta.topology.machines().map(|(_, nodes)| nodes.len()).collect::<Vec<_>>();
        assert_eq!(offered.iter().sum::<usize>(), 2, "the offer of the earlier run is withdrawn");
    }

    #[test]
    fn a_name_belongs_to_one_actor_until_it_is_released_or_its_node_is_gone() {
        let mut meta = meta();
        let b = Member::new("b".into(), 1, "h:1", Role::Replica);
        apply(&mut meta, &Command::Admit(b.clone()));
        assert_eq!(register(&mut meta, "teller", "b", 3), Verdict::Agreed);
        assert_eq!(register(&mut meta, "teller", "b", 3), Verdict::Agreed, "a repetition does no harm");
        assert_eq!(register(&mut meta, "teller", "a", 3), Verdict::Taken { node: "b".into() });
        assert_eq!(register(&mut meta, "other", "stranger", 3), Verdict::Again);
        let free = |number| Command::Unregister { name: "teller".into(), node: b.key, number };
        assert_eq!(apply(&mut meta, &free(2)), Verdict::Overtaken, "another actor has the name");
        assert_eq!(apply(&mut meta, &free(3)), Verdict::Agreed);
        assert_eq!(register(&mut meta, "teller", "b", 4), Verdict::Agreed);
        let mut copy = self::meta();
        copy.restore(&meta.snapshot().unwrap().head, None).unwrap();
        apply(&mut copy, &Command::Admit(Member::new("b".into(), 2, "h:1", Role::Replica)));
        assert_eq!(
            register(&mut copy, "teller", "a", 1),
            Verdict::Agreed,
            "b's earlier incarnation is gone, and so are its names"
        );
    }
}
