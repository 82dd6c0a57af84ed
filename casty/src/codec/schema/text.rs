//! Writes a schema as text: `Account{owner|holder:text,limits:seq<u64>,opened:text~date,state:State[Open,Closed(u8)]}`.
//!
//! A struct or an enum is written out the first time, and then only by its name. `|` separates aliases, `~` names the first sample that
//! a type accepts, and `?` is unknown. Inside `described<…>`, `name?:` is an optional field, and `..` stands for ignored ones. The text
//! has no spaces, and other characters in names are escaped as in URLs. An added field is `note:added<…>` or `note:added~may_drop<…>`.
//!
//! `tagged3?` is an enum with serde's `tag` and three variants. The releases up to 0.1.2 take that for the name of an unknown type, which
//! fits every other. So the `?` follows only the first time, like the parts of a struct.

use std::fmt::{self, Display, Write as _};

use super::{Kind, Node, Part, Sample, Schema, Slot};

/// The kinds without parts.
pub(super) const LEAVES: [(Kind, &str); 18] = [
    (Kind::Bool, "bool"),
    (Kind::U8, "u8"),
    (Kind::U16, "u16"),
    (Kind::U32, "u32"),
    (Kind::U64, "u64"),
    (Kind::U128, "u128"),
    (Kind::I8, "i8"),
    (Kind::I16, "i16"),
    (Kind::I32, "i32"),
    (Kind::I64, "i64"),
    (Kind::I128, "i128"),
    (Kind::F32, "f32"),
    (Kind::F64, "f64"),
    (Kind::Char, "char"),
    (Kind::Text, "text"),
    (Kind::Bytes, "bytes"),
    (Kind::Unit, "unit"),
    (Kind::Any, "any"),
];

/// The kinds whose parts stand in angle brackets.
pub(super) const CONTAINERS: [(Kind, &str); 5] = [
    (Kind::Option, "option"),
    (Kind::Seq, "seq"),
    (Kind::Map, "map"),
    (Kind::Described, "described"),
    (Kind::Added, "added"),
];

/// Follows `added` if the field has `may_drop`.
pub(super) const MAY_DROP: &str = "~may_drop";

/// Precedes the number of variants of an enum with `tag`.
pub(super) const TAGGED: &str = "tagged";

pub(super) fn leaf_name(kind: Kind) -> Option<&'static str> {
    LEAVES.iter().find(|(leaf, _)| *leaf == kind).map(|(_, name)| *name)
}

impl Display for Schema {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        Text { nodes: &self.nodes, out, written: Vec::new(), tags: Vec::new() }.node(0)
    }
}

struct Text<'a, 'f> {
    nodes: &'a [Node],
    out: &'a mut fmt::Formatter<'f>,
    /// The structs and enums that are already written out.
    written: Vec<Slot>,
    /// The numbers of variants that have followed [`TAGGED`].
    tags: Vec<u32>,
}

impl Text<'_, '_> {
    fn node(&mut self, slot: Slot) -> fmt::Result {
        let node = &self.nodes[slot];
        if let (Kind::Any, Some(tags)) = (node.kind, node.tags) {
            let mark = if self.tags.contains(&tags) { "" } else { "?" };
            self.tags.push(tags);
            return write!(self.out, "{TAGGED}{tags}{mark}");
        }
        if let Some(name) = leaf_name(node.kind) {
            self.out.write_str(name)?;
            return match node.accepts.and_then(|index| Sample::of(node.kind, index)).map_or("?", |sample| sample.name) {
                "" => Ok(()),
                sample => write!(self.out, "~{sample}"),
            };
        }
        if !node.name.is_empty() && !self.label(slot)? {
            return Ok(());
        }
        if let Some((_, name)) = CONTAINERS.iter().find(|(kind, _)| *kind == node.kind) {
            self.out.write_str(name)?;
        }
        if node.may_drop {
            self.out.write_str(MAY_DROP)?;
        }
        match node.kind {
            Kind::Unknown => self.out.write_char('?'),
            Kind::UnitStruct => Ok(()),
            Kind::Tuple | Kind::TupleStruct | Kind::Newtype => self.parts(node, '(', ')'),
            Kind::Struct => self.parts(node, '{', '}'),
            Kind::Enum => self.parts(node, '[', ']'),
            _ => self.parts(node, '<', '>'),
        }
    }

    /// Writes the name of a struct or an enum. Returns whether it is the first time.
    fn label(&mut self, slot: Slot) -> Result<bool, fmt::Error> {
        let name = &self.nodes[slot].name;
        // The names of the other kinds begin with a small letter.
        self.name(name, name.starts_with(|first: char| first.is_ascii_lowercase()))?;
        // If two types have the same name, the second one gets a number.
        let earlier = self.written.iter().take_while(|other| **other != slot);
        let others = earlier.filter(|other| self.nodes[**other].name == *name).count();
        if others > 0 {
            write!(self.out, "#{}", others + 1)?;
        }
        let is_new = !self.written.contains(&slot);
        self.written.extend(is_new.then_some(slot));
        Ok(is_new)
    }

    fn parts(&mut self, node: &Node, open: char, close: char) -> fmt::Result {
        self.out.write_char(open)?;
        for (index, Part { names, slot, is_optional }) in node.parts.iter().enumerate() {
            self.out.write_str(if index > 0 { "," } else { "" })?;
            for (index, name) in names.iter().enumerate() {
                self.out.write_str(if index > 0 { "|" } else { "" })?;
                self.name(name, false)?;
            }
            if node.kind == Kind::Struct {
                self.out.write_str(if *is_optional { "?:" } else { ":" })?;
            }
            self.node(*slot)?;
        }
        if node.is_open {
            self.out.write_str(if node.parts.is_empty() { ".." } else { ",.." })?;
        }
        self.out.write_char(close)
    }

    fn name(&mut self, name: &str, escapes_first: bool) -> fmt::Result {
        name.bytes().enumerate().try_for_each(|(at, byte)| match is_plain(byte) && !(escapes_first && at == 0) {
            true => self.out.write_char(byte.into()),
            false => write!(self.out, "%{byte:02X}"),
        })
    }
}

/// Returns whether a byte of a name needs no escape.
pub(super) fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
