//! The schema of a type: all that its `Deserialize` implementation asks for.
//!
//! The [`tracer`] finds a schema by decoding sample values. A schema has a [`text`], which clusters and contracts store. Schemas are
//! [compared](compare) by their structure, because different texts can mean the same bytes.

mod added;
mod compare;
mod deserializer;
#[cfg(feature = "export")]
mod measure;
#[cfg(feature = "export")]
mod outline;
mod parse;
mod samples;
#[cfg(test)]
mod tests;
mod text;
mod tracer;
mod variants;

use serde::de::DeserializeOwned;

pub(crate) use self::added::NewField;
pub(crate) use self::compare::Fit;
#[cfg(feature = "export")]
pub(crate) use self::outline::Outline;
pub(super) use self::samples::Sample;
pub(crate) use self::variants::NewVariants;

/// The index of a [`Node`] in its schema.
pub(super) type Slot = usize;

/// The structure of a type, as a graph. Slot 0 is the type itself. A struct or an enum has one node, however often it occurs.
#[derive(Clone, Debug)]
pub(crate) struct Schema {
    pub(super) nodes: Vec<Node>,
}

/// A type, or the content of a variant.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) kind: Kind,
    /// The name of a struct or an enum. Empty for other nodes.
    pub(super) name: String,
    pub(super) parts: Vec<Part>,
    /// The index of the first [sample](samples) that a node without parts accepts. It tells a date from other texts. `None` if the node
    /// accepts no sample.
    pub(super) accepts: Option<usize>,
    /// The number of variants of an enum with serde's `tag`. It is a [`Kind::Any`], and does not show their names.
    pub(super) tags: Option<u32>,
    /// Whether serde's derive has written the reader of the fields or variants. Not part of the text.
    pub(super) is_derived: bool,
    /// Whether a struct inside a self-describing value ignores unknown fields.
    pub(super) is_open: bool,
    /// Whether an added field has `may_drop`.
    may_drop: bool,
    /// Whether a collection is a hash table, whose order differs each time that it is decoded. Not part of the text.
    is_hashed: bool,
    /// The Rust name of the type that is read from a text, or from any value. Not part of the text.
    rust_name: &'static str,
}

/// A field, a variant, or the element of a tuple or a collection.
#[derive(Clone, Debug)]
pub(super) struct Part {
    /// The name and the aliases of a field or a variant. serde lists them in alphabetical order. Only the field of a
    /// self-describing value has its name first.
    pub(super) names: Vec<String>,
    pub(super) slot: Slot,
    /// Whether a field inside a self-describing value may be missing.
    pub(super) is_optional: bool,
}

/// The request of a type to a deserializer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// No sample value has reached the type, or the type asks for different things each time.
    Unknown,
    Bool,
    U8,
    U16,
    U32,
    U64,
    U128,
    I8,
    I16,
    I32,
    I64,
    I128,
    F32,
    F64,
    Char,
    Text,
    Bytes,
    Unit,
    /// The type asks the format what comes next.
    Any,
    Option,
    Seq,
    Map,
    Tuple,
    /// A [self-describing](super::SelfDescribing) value.
    Described,
    /// A field with [`#[added]`](super::added).
    Added,
    UnitStruct,
    Newtype,
    TupleStruct,
    Struct,
    Enum,
}

impl Node {
    pub(super) const fn new(kind: Kind) -> Self {
        Self {
            kind,
            name: String::new(),
            parts: Vec::new(),
            accepts: Some(0),
            tags: None,
            is_derived: false,
            is_open: false,
            may_drop: false,
            is_hashed: false,
            rust_name: "",
        }
    }

    /// Returns whether the schema lacks the content of the node. Only a type that accepts any value, such as a JSON value, has no
    /// hidden content behind [`Kind::Any`].
    fn is_opaque(&self) -> bool {
        self.kind == Kind::Unknown || self.kind == Kind::Any && self.accepts != Some(0)
    }

    /// Returns whether serde reads the value into a buffer first, as it does for `tag`, `untagged` and `flatten`.
    fn is_buffered(&self) -> bool {
        self.kind == Kind::Any && self.rust_name.contains("serde") && self.rust_name.contains("::Content")
    }
}

impl Part {
    fn new(slot: Slot) -> Self {
        Self { names: Vec::new(), slot, is_optional: false }
    }

    pub(super) fn is_named(&self, name: &str) -> bool {
        self.names.iter().any(|own| own == name)
    }
}

impl Schema {
    /// Returns the schema of `T`. Runs its `Deserialize`.
    pub(super) fn of<T: DeserializeOwned>() -> Self {
        tracer::trace(deserializer::run::<T>, false)
    }

    pub(super) fn unknown() -> Self {
        Self { nodes: vec![Node::new(Kind::Unknown)] }
    }

    /// Returns the [places](Self::place) whose content the schema lacks. An edit there is not noticed.
    pub(crate) fn unknown_parts(&self) -> Vec<String> {
        let opaque = self.walk(|_| true).into_iter().filter(|slot| self.nodes[*slot].is_opaque());
        let mut places: Vec<_> = opaque.map(|slot| self.place(slot)).collect();
        places.dedup();
        places
    }

    /// Returns whether a traced type may have enums whose variants the schema does not name.
    pub(crate) fn may_hide_enums(&self) -> bool {
        let mut nodes = self.walk(|_| true).into_iter().map(|slot| &self.nodes[slot]);
        // An opaque type that accepts a text, such as a decimal, has no parts.
        nodes.any(|node| {
            node.kind == Kind::Unknown || node.kind == Kind::Any && node.accepts.is_none() || node.is_buffered()
        })
    }

    /// Returns whether the type is a struct, perhaps inside newtypes.
    pub(super) fn is_struct(&self) -> bool {
        let slots = self.walk(|node| node.kind == Kind::Newtype);
        slots.into_iter().any(|slot| matches!(self.nodes[slot].kind, Kind::Struct | Kind::UnitStruct))
    }

    /// Returns the [place](Self::place) of the first added field in the type.
    pub(crate) fn added_field(&self) -> Option<String> {
        self.added_slots().next().map(|slot| self.place(slot))
    }

    /// Returns the number of added fields without `may_drop`.
    pub(crate) fn protected_fields(&self) -> usize {
        self.added_slots().filter(|slot| !self.nodes[*slot].may_drop).count()
    }

    fn added_slots(&self) -> impl Iterator<Item = Slot> {
        self.walk(|_| true).into_iter().filter(|slot| self.nodes[*slot].kind == Kind::Added)
    }

    /// Returns the [place](Self::place) of the first hash table in the type.
    pub(super) fn hash_table(&self) -> Option<String> {
        self.walk(|_| true).into_iter().find(|slot| self.nodes[*slot].is_hashed).map(|slot| self.place(slot))
    }

    /// Returns the slots that can be reached through nodes that `enters` accepts, each before its parts.
    pub(super) fn walk(&self, enters: fn(&Node) -> bool) -> Vec<Slot> {
        let (mut is_seen, mut open, mut slots) = (vec![false; self.nodes.len()], vec![0], Vec::new());
        while let Some(slot) = open.pop() {
            if !std::mem::replace(&mut is_seen[slot], true) {
                slots.push(slot);
                let node = &self.nodes[slot];
                open.extend(node.parts.iter().rev().filter(|_| enters(node)).map(|part| part.slot));
            }
        }
        slots
    }

    /// Returns how errors name a node: as "`Line.note`" or "`Payment::Card.0`", which begin at the nearest struct or enum.
    pub(super) fn place(&self, slot: Slot) -> String {
        let path = self.path(slot);
        if path.is_empty() { "the value".to_owned() } else { format!("`{}`", path.trim_start_matches('.')) }
    }

    /// Returns the name of a struct or an enum, or the path from the nearest one to another node.
    pub(super) fn path(&self, slot: Slot) -> String {
        if !self.nodes[slot].name.is_empty() {
            return self.nodes[slot].name.clone();
        }
        // A node without a name has one parent, and the parent comes first.
        let position = |node: &Node| node.parts.iter().position(|part| part.slot == slot);
        let parent = self.nodes[..slot].iter().enumerate().find_map(|(parent, node)| Some((parent, position(node)?)));
        let Some((parent, at)) = parent else { return String::new() };
        let (path, node) = (self.path(parent), &self.nodes[parent]);
        match (node.kind, node.parts[at].names.first()) {
            (Kind::Enum, Some(variant)) => format!("{path}::{variant}"),
            (_, Some(field)) => format!("{path}.{field}"),
            (Kind::Tuple | Kind::TupleStruct | Kind::Newtype, None) => format!("{path}.{at}"),
            (_, None) => path,
        }
    }
}
