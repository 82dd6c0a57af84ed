//! Finds the schema of a type by decoding sample values of it.
//!
//! Each run goes to one node, its *target*, and decodes the smallest value there. The run enters a struct directly at the field that leads
//! to the target, so other fields cannot end it. In a tuple, it has to pass the earlier elements. A node that rejects its sample gets the
//! next one in the next run. The tracer ends when no run finds anything new.

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::deserializer::Halt;
use super::{Kind, Node, Part, Sample, Schema, Slot};
use crate::base::SharedSort;
use crate::codec::added::Mark;
use crate::codec::described::MARK;
use crate::codec::sandbox::{Purpose, Sandbox};

/// The most sample values to decode for one type. Most types need a few for each field.
const RUNS_MAX: usize = 32_768;

/// The deepest nesting of a sample value. A type that goes deeper contains itself without end.
const DEPTH_MAX: usize = 128;

/// The most elements of a tuple that get a node. A longer tuple stays unknown.
const ELEMENTS_MAX: usize = 1_024;

/// The request of a type to the deserializer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ask {
    pub(super) kind: Kind,
    pub(super) name: &'static str,
    /// The number of parts without names.
    pub(super) length: usize,
    /// The names and aliases of the fields or variants.
    pub(super) names: &'static [&'static str],
    /// The Rust names of the visitor and its value. They tell types with the same name apart, and are not part of the schema.
    pub(super) visitor: [&'static str; 2],
}

impl Ask {
    pub(super) const fn variant(kind: Kind, length: usize) -> Self {
        Self { kind, name: "", length, names: &[], visitor: ["", ""] }
    }

    /// Returns whether the visitor builds a hash table. Other crates name theirs like the standard library.
    fn is_hashed(&self) -> bool {
        let without_arguments = self.visitor[1].split('<').next().unwrap_or_default();
        matches!(self.kind, Kind::Seq | Kind::Map)
            && ["HashMap", "HashSet", "DashMap", "DashSet"].iter().any(|name| without_arguments.ends_with(name))
    }
}

/// How the deserializer gives a visitor the parts of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Plan {
    Nothing,
    InOrder,
    ByName,
}

/// The identifier of a field or a variant.
#[derive(Clone, Copy, Debug)]
pub(super) enum Key {
    Name(&'static str),
    Index(u32),
}

/// The question of a run about its target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Goal {
    /// Its request, and the sample that it accepts.
    #[default]
    Value,
    /// The next field that a struct needs. serde reports it as missing.
    Needed,
    /// The name of this field that is no alias. serde reports that one if it receives the field twice.
    Name(usize),
    /// Whether an enum with `tag` has one more variant than were counted.
    Tag,
}

/// The progress at one node.
#[derive(Debug, Default)]
struct Progress {
    /// The node through which this one was found, and the index of the part there.
    parent: Option<(Slot, usize)>,
    is_described: bool,
    ask: Option<Ask>,
    /// Whether the node stays unknown.
    is_given_up: bool,
    /// Whether the node has accepted a sample value.
    is_done: bool,
    /// The number of samples that the node has rejected.
    rejected: usize,
    /// The discriminant of each name so far. `None` once the names are grouped into parts.
    discriminants: Option<Vec<u64>>,
    /// The number of values of an enum that were started, and the variant of the first complete one.
    started: usize,
    complete: Option<usize>,
    /// The fields that a struct is known to need, and whether these are all.
    needed: Vec<usize>,
    has_all_needed: bool,
    /// The discriminant of the last variant that was counted in an enum with `tag`.
    last_tag: Option<u64>,
}

/// A value that the current run has entered.
#[derive(Debug, Default)]
struct Frame {
    slot: Slot,
    /// The index of the value among the parts of its parent.
    index: usize,
    /// The part that leads to the target.
    step: Option<usize>,
    is_target: bool,
    /// The parts that the visitor has not received yet, the next one last.
    parts: Vec<usize>,
    /// Whether the run only finds out what the next name stands for.
    is_naming: bool,
    /// Whether a failure of the value has another cause than the value itself.
    is_excused: bool,
}

/// The nodes so far, and the position of the current run.
#[derive(Debug, Default)]
pub(super) struct Tracer {
    nodes: Vec<Node>,
    progress: Vec<Progress>,
    /// The indexes of the parts that lead to the target.
    path: Vec<usize>,
    goal: Goal,
    frames: Vec<Frame>,
    /// Counts all that makes a later run differ from an earlier one.
    findings: usize,
    runs: usize,
}

/// Returns the schema of the type that `decode` decodes. Only `decode` is compiled for each type. With `is_described`, the
/// whole type is read as in a self-describing value, which is human-readable.
pub(super) fn trace(decode: fn(&mut Tracer), is_described: bool) -> Schema {
    let (_sandbox, mut tracer, mut before) = (Sandbox::enter(Purpose::Trace), Tracer::default(), None);
    tracer.add(None);
    tracer.progress[0].is_described = is_described;
    while before.replace(tracer.findings) != Some(tracer.findings) {
        let mut slot = 0;
        while slot < tracer.nodes.len() {
            while !tracer.progress[slot].is_done && tracer.run(slot, Goal::Value, decode) {}
            while tracer.has_named_fields(slot)
                && !tracer.progress[slot].has_all_needed
                && tracer.run(slot, Goal::Needed, decode)
            {}
            for field in 0..tracer.nodes[slot].parts.len() {
                if tracer.has_named_fields(slot) && tracer.nodes[slot].parts[field].names.len() > 1 {
                    tracer.run(slot, Goal::Name(field), decode);
                }
            }
            slot += 1;
        }
    }
    for slot in 0..tracer.nodes.len() {
        // The visitor of an enum with `tag` returns the identifier of the variant, and a buffer.
        if tracer.nodes[slot].is_buffered() && tracer.nodes[slot].rust_name.contains("::__Field") {
            while tracer.run(slot, Goal::Tag, decode) {}
        }
    }
    tracer.finish()
}

impl Tracer {
    /// Decodes one sample value. Returns whether the run has found something.
    fn run(&mut self, target: Slot, goal: Goal, decode: fn(&mut Self)) -> bool {
        if self.runs == RUNS_MAX {
            return false;
        }
        let parents = std::iter::successors(self.progress[target].parent, |(slot, _)| self.progress[*slot].parent);
        self.path = parents.map(|(_, index)| index).collect();
        self.path.reverse();
        let before = self.findings;
        (self.goal, self.runs) = (goal, self.runs + 1);
        // The user's code may panic on a sample value.
        if catch_unwind(AssertUnwindSafe(|| decode(self))).is_err() {
            self.leave(0, Some(Halt::Rejected));
        }
        self.findings != before
    }

    /// Returns whether a node is a derived struct in a self-describing value.
    fn has_named_fields(&self, slot: Slot) -> bool {
        self.progress[slot].is_described && self.nodes[slot].kind == Kind::Struct && self.nodes[slot].is_derived
    }

    fn finish(mut self) -> Schema {
        let is_option: Vec<_> = self.nodes.iter().map(|node| node.kind == Kind::Option).collect();
        for (node, progress) in self.nodes.iter_mut().zip(&self.progress) {
            if is_leaf(node.kind) {
                node.accepts = progress.is_done.then_some(progress.rejected);
            }
            if progress.is_described && node.kind == Kind::Struct && node.is_derived {
                // serde reports only the first missing field. If that field accepts no sample, the types of the later ones decide.
                let last_needed = progress.needed.iter().max();
                for (index, part) in node.parts.iter_mut().enumerate() {
                    let is_passed = progress.has_all_needed || last_needed.is_some_and(|last| index < *last);
                    part.is_optional = !progress.needed.contains(&index) && (is_passed || is_option[part.slot]);
                }
            }
        }
        Schema { nodes: self.nodes }
    }

    /// Adds an unknown node.
    fn add(&mut self, parent: Option<(Slot, usize)>) -> Slot {
        let is_described =
            |(slot, _): (Slot, _)| self.progress[slot].is_described || self.nodes[slot].kind == Kind::Described;
        self.progress.push(Progress { parent, is_described: parent.is_some_and(is_described), ..Progress::default() });
        self.nodes.push(Node::new(Kind::Unknown));
        self.findings += 1;
        self.nodes.len() - 1
    }

    fn add_part(&mut self, slot: Slot, names: &[&str]) {
        let part = Part::new(self.add(Some((slot, self.nodes[slot].parts.len()))));
        self.nodes[slot].parts.push(Part { names: names.iter().map(|name| (*name).to_owned()).collect(), ..part });
    }

    fn frame(&mut self) -> Result<&mut Frame, Halt> {
        self.frames.last_mut().ok_or(Halt::Stopped)
    }

    /// Returns whether the current value is inside a self-describing one.
    pub(super) fn is_described(&self) -> bool {
        self.frames.last().is_some_and(|frame| self.progress[frame.slot].is_described)
    }

    /// Enters a part of the current value, or the type itself. Returns the depth to pass to [`leave`](Self::leave).
    pub(super) fn enter(&mut self, index: usize) -> Result<usize, Halt> {
        let depth = self.frames.len();
        let (slot, is_on_path) = match self.frames.last() {
            None => (0, true),
            Some(_) if depth == DEPTH_MAX => return Err(Halt::Stopped),
            Some(frame) => {
                (self.nodes[frame.slot].parts.get(index).ok_or(Halt::Stopped)?.slot, frame.step == Some(index))
            }
        };
        let step = self.path.get(depth).copied().filter(|_| is_on_path);
        self.frames.push(Frame { slot, index, step, is_target: is_on_path && step.is_none(), ..Frame::default() });
        Ok(depth)
    }

    /// Leaves all values from `depth` on. They have ended together, with `halt` if they have failed.
    pub(super) fn leave(&mut self, depth: usize, halt: Option<Halt>) {
        while self.frames.len() > depth
            && let Some(frame) = self.frames.pop()
        {
            let is_to_blame = self.end(&frame, halt);
            let Some(parent) = self.frames.last_mut() else { return };
            parent.is_excused |= is_to_blame;
            if halt.is_none() && frame.step.is_none() && self.nodes[parent.slot].kind == Kind::Enum {
                self.progress[parent.slot].complete.get_or_insert(frame.index);
            }
        }
    }

    /// Notes how a value has ended. Returns whether the value has caused the failure of the one around it.
    fn end(&mut self, frame: &Frame, halt: Option<Halt>) -> bool {
        let (node, progress) = (&mut self.nodes[frame.slot], &mut self.progress[frame.slot]);
        let found = match halt {
            // The visitor has no use for names.
            _ if frame.is_naming => {
                self.group_names(frame.slot, false);
                false
            }
            _ if frame.step.is_some() || frame.is_excused && halt.is_some() => false,
            _ if let (true, Goal::Name(field)) = (frame.is_target, self.goal) => {
                node.parts[field]
                    .names
                    .shared_sort_by_key(|own| !matches!(halt, Some(Halt::Duplicate(name)) if own == name));
                false
            }
            _ if frame.is_target && self.goal == Goal::Needed => {
                let is_missing = |part: &Part| matches!(halt, Some(Halt::Missing(name)) if part.is_named(name));
                match node.parts.iter().position(is_missing).filter(|index| !progress.needed.contains(index)) {
                    Some(index) => progress.needed.push(index),
                    None => progress.has_all_needed = true,
                }
                true
            }
            None => !std::mem::replace(&mut progress.is_done, true),
            Some(Halt::Stopped) => false,
            // The node has accepted its own sample before, so a value around it is what rejects.
            Some(_) if is_leaf(node.kind) && progress.is_done => return false,
            Some(_) => {
                progress.rejected += 1;
                progress.rejected < Sample::COUNT
            }
        };
        self.findings += usize::from(found);
        halt.is_some()
    }

    /// Records what the current value asks for, and returns its node.
    fn learn(&mut self, ask: &Ask) -> Result<Slot, Halt> {
        let slot = self.frame()?.slot;
        let Progress { ask: known, is_described, is_given_up, .. } = self.progress[slot];
        if is_given_up {
            return Err(Halt::Stopped);
        }
        if known == Some(*ask) {
            return Ok(slot);
        }
        if known.is_some() || ask.length > ELEMENTS_MAX || self.is_inside_itself(slot, ask) {
            let parent = self.frames.len().checked_sub(2).map(|at| (self.frames[at].slot, self.frames[at + 1].index));
            // Other places may have the same type, and keep their node.
            let unknown = if parent.is_some() { self.add(parent) } else { slot };
            (self.nodes[unknown], self.progress[unknown].is_given_up) = (Node::new(Kind::Unknown), true);
            self.replace(unknown);
            return Err(Halt::Stopped);
        }
        self.findings += 1;
        let is_same = |other: &Progress| other.ask == Some(*ask) && other.is_described == is_described;
        if let Some(same) = self.progress.iter().position(is_same).filter(|_| !ask.name.is_empty()) {
            self.progress[slot].is_done = true;
            self.replace(same);
            return Ok(same);
        }
        self.nodes[slot] = Node { name: ask.name.to_owned(), is_hashed: ask.is_hashed(), ..Node::new(ask.kind) };
        self.progress[slot].ask = Some(*ask);
        self.progress[slot].discriminants = (!ask.names.is_empty() || ask.kind == Kind::Struct).then(Vec::new);
        (0..ask.length).for_each(|_| self.add_part(slot, &[]));
        Ok(slot)
    }

    /// Returns whether a type contains itself without a struct or an enum in between. Its text would have no end.
    fn is_inside_itself(&self, slot: Slot, ask: &Ask) -> bool {
        let around = std::iter::successors(self.progress[slot].parent, |(slot, _)| self.progress[*slot].parent);
        let mut asks = around.filter_map(|(slot, _)| self.progress[slot].ask).take_while(|outer| outer.name.is_empty());
        asks.any(|outer| outer == *ask)
    }

    /// Gives the current value another node.
    fn replace(&mut self, slot: Slot) {
        if let [.., parent, frame] = &mut self.frames[..] {
            frame.slot = slot;
            self.nodes[parent.slot].parts[frame.index].slot = slot;
        }
    }

    /// Returns how many samples the nearest value that rejects samples has rejected. The values inside it vary with that number.
    fn rejected(&self) -> usize {
        let counts = self.frames.iter().rev().filter(|frame| frame.step.is_none());
        let counts = counts.filter(|frame| !is_leaf(self.nodes[frame.slot].kind));
        counts
            .map(|frame| self.progress[frame.slot].rejected)
            .find(|count| (1..Sample::COUNT).contains(count))
            .unwrap_or(0)
    }

    /// Starts a value without parts, and returns its sample.
    pub(super) fn leaf(&mut self, kind: Kind) -> Result<Sample, Halt> {
        let slot = self.learn(&Ask::variant(kind, 0))?;
        let Progress { is_done, rejected, .. } = self.progress[slot];
        let index = if is_done && rejected == 0 { self.rejected() } else { rejected };
        Sample::of(kind, index).or_else(|| Sample::of(kind, rejected)).ok_or(Halt::Stopped)
    }

    /// Starts a text, for a visitor that returns a `rust_name`.
    pub(super) fn text(&mut self, rust_name: &'static str) -> Result<Sample, Halt> {
        let slot = self.learn(&Ask::variant(Kind::Text, 0))?;
        self.nodes[slot].rust_name = rust_name;
        self.leaf(Kind::Text)
    }

    /// Starts a value that asks what comes next, for a visitor that returns a `rust_name`.
    pub(super) fn any(&mut self, rust_name: &'static str) -> Result<Sample, Halt> {
        let slot = self.learn(&Ask::variant(Kind::Any, 0))?;
        self.nodes[slot].rust_name = rust_name;
        // serde reads an `untagged` enum into a buffer. The enum has hidden parts even if one of its variants accepts any value.
        let is_buffer = rust_name.starts_with("serde") && rust_name.contains("::Content");
        self.progress[slot].rejected = self.progress[slot].rejected.max(is_buffer.into());
        self.leaf(Kind::Any)
    }

    /// Returns the index of the variant to try, if the run counts the variants of the current value.
    pub(super) fn next_tag(&self) -> Option<u32> {
        let frame = self.frames.last().filter(|frame| frame.is_target && self.goal == Goal::Tag)?;
        Some(self.nodes[frame.slot].tags.unwrap_or(0))
    }

    /// Notes that the current value has accepted the [next tag](Self::next_tag), as an identifier with this Rust type and discriminant.
    pub(super) fn count_tag(&mut self, rust_name: &str, discriminant: u64) {
        if !rust_name.ends_with("::__Field") {
            return;
        }
        let Some(frame) = self.frames.last() else { return };
        // An enum with `#[serde(other)]` takes each further index for its last variant.
        if self.progress[frame.slot].last_tag.replace(discriminant) != Some(discriminant) {
            *self.nodes[frame.slot].tags.get_or_insert(0) += 1;
            self.findings += 1;
        }
    }

    /// Enters the content of a newtype. Its name may mark a self-describing value or an added field.
    pub(super) fn begin_newtype(&mut self, mut ask: Ask) -> Result<(), Halt> {
        let added = Mark::parse(ask.name);
        if added.is_some() || ask.name == MARK {
            ask.kind = if added.is_some() { Kind::Added } else { Kind::Described };
            ask.name = "";
        }
        self.begin(&ask)?;

        let slot = self.frame()?.slot;
        self.nodes[slot].may_drop = added.is_some_and(|mark| mark.may_drop);
        self.enter(0).map(drop)
    }

    /// Starts a value with parts, and chooses the parts that it gets.
    pub(super) fn begin(&mut self, ask: &Ask) -> Result<Plan, Halt> {
        let slot = self.learn(ask)?;
        let (rejected, goal) = (self.rejected(), self.goal);
        let (node, progress) = (&self.nodes[slot], &mut self.progress[slot]);
        let frame = self.frames.last_mut().ok_or(Halt::Stopped)?;
        let all = 0..node.parts.len();
        frame.is_naming = progress.discriminants.is_some();
        let (plan, parts) = match (node.kind, frame.step) {
            _ if frame.is_naming => (Plan::ByName, Vec::new()),
            (Kind::Option | Kind::Seq | Kind::Map, None) if rejected % 2 == 0 => (Plan::Nothing, Vec::new()),
            (Kind::Struct | Kind::Enum, Some(step)) if node.is_derived || node.kind == Kind::Enum => {
                (Plan::ByName, vec![step])
            }
            (Kind::Enum, None) => {
                // The first variant that was complete needs no other value of the enum, so the nesting ends.
                let variant = progress.complete.unwrap_or_else(|| {
                    progress.started += 1;
                    self.findings += usize::from(progress.started <= 2 * all.len());
                    progress.started - 1
                });
                (Plan::ByName, variant.checked_rem(all.len()).into_iter().collect())
            }
            (Kind::Struct, None) if frame.is_target && goal == Goal::Needed => (Plan::ByName, progress.needed.clone()),
            (Kind::Struct, None) if let (true, Goal::Name(field)) = (frame.is_target, goal) => {
                (Plan::ByName, vec![field; 2])
            }
            (Kind::Struct, _) if progress.is_described => (Plan::ByName, all.collect()),
            _ => (Plan::InOrder, all.collect()),
        };
        frame.parts = parts;
        frame.parts.reverse();
        Ok(plan)
    }

    /// Returns the index of the next part of the current value.
    pub(super) fn next_part(&mut self) -> Option<usize> {
        self.frames.last_mut()?.parts.pop()
    }

    /// Returns the identifier of the next field or variant of the current value.
    pub(super) fn next_key(&self) -> Option<Key> {
        let frame = self.frames.last()?;
        let (node, progress) = (&self.nodes[frame.slot], &self.progress[frame.slot]);
        let names = progress.ask?.names;
        if let Some(known) = &progress.discriminants {
            // After its names, a struct gets one that it cannot have.
            return Some(Key::Name(names.get(known.len()).copied().unwrap_or("\0")));
        }
        let index = *frame.parts.last()?;
        if node.kind == Kind::Enum && !progress.is_described {
            return u32::try_from(index).ok().map(Key::Index);
        }
        names.iter().find(|name| node.parts[index].is_named(name)).map(|name| Key::Name(name))
    }

    /// Notes the Rust type and the discriminant of an identifier. Ends the run if it only had to find them.
    pub(super) fn identified(&mut self, rust_name: &str, discriminant: Option<u64>) -> Result<(), Halt> {
        let frame = self.frame()?;
        if !std::mem::take(&mut frame.is_naming) {
            return Ok(());
        }
        frame.is_excused = true;
        let slot = frame.slot;
        let (node, progress) = (&mut self.nodes[slot], &mut self.progress[slot]);
        let (Some(known), Some(ask)) = (&mut progress.discriminants, progress.ask) else { return Err(Halt::Stopped) };
        self.findings += 1;
        match (known.len() == ask.names.len(), discriminant) {
            _ if !rust_name.ends_with("::__Field") => self.group_names(slot, false),
            (true, _) => {
                node.is_open = progress.is_described && node.kind == Kind::Struct && discriminant.is_some();
                self.group_names(slot, true);
            }
            (false, Some(discriminant)) => known.push(discriminant),
            (false, None) => self.group_names(slot, false),
        }
        Err(Halt::Stopped)
    }

    /// Creates the fields or variants of a node. A reader that is not derived is taken to have no aliases.
    fn group_names(&mut self, slot: Slot, is_derived: bool) {
        let progress = &mut self.progress[slot];
        let (Some(known), Some(Ask { mut names, .. })) = (progress.discriminants.take(), progress.ask) else { return };
        let lengths =
            if is_derived { known.chunk_by(u64::eq).map(<[u64]>::len).collect() } else { vec![1; names.len()] };
        for length in lengths {
            let (group, rest) = names.split_at(length);
            self.add_part(slot, group);
            names = rest;
        }
        self.nodes[slot].is_derived = is_derived;
        self.findings += 1;
    }
}

/// Returns whether a node of this kind takes a [`Sample`].
fn is_leaf(kind: Kind) -> bool {
    super::text::leaf_name(kind).is_some()
}
