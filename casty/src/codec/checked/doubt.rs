//! Reasons to think that a value does not read back, and what to do about them.

use crate::codec::schema::{Kind, Node, Schema};

/// A place where the writer of a type and its reader may disagree.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doubt {
    pub(super) node: &'static Node,
    pub(super) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The schema lacks the place.
    Unknown,
    /// The value describes itself. The encoder sees only its bytes.
    Described,
    /// The reader expects another kind of value.
    OtherKind,
    /// The reader does not expect a field or a variant with this name here.
    OtherName(&'static str),
    /// The reader asks the format what comes next.
    Any,
    /// A tuple is written with this number of fields, and read with another.
    OtherCount(usize),
    /// A list or a map has no length.
    NoLength,
    /// This field is left out because of its value.
    Skipped(&'static str),
    /// The field with this index is read and not written.
    Unwritten(usize),
    /// This field is written and not read.
    Unread(&'static str),
    /// This variant is written with another index than it is read.
    OtherVariant(&'static str),
    /// The default of an added field doesn't encode as zeros.
    OtherDefault,
}

/// The weight of a cause that needs no decoding to confirm it.
const CERTAIN: u8 = 4;

impl Cause {
    /// Returns how much the cause says. An error reports the first cause with the greatest weight.
    pub(super) fn weight(self) -> u8 {
        match self {
            Self::Unknown => 0,
            Self::Described => 1,
            Self::OtherKind | Self::OtherName(_) => 2,
            Self::Any | Self::OtherCount(_) => 3,
            _ => CERTAIN,
        }
    }

    /// Returns what removes the cause.
    pub(super) fn remedy(self, used: Use) -> String {
        if self == Self::OtherDefault { "make that field an `Option`".to_owned() } else { used.remedy() }
    }
}

impl Doubt {
    /// Returns whether the value certainly does not read back.
    pub(crate) fn is_certain(&self) -> bool {
        self.cause.weight() == CERTAIN
    }

    /// Returns the place and the cause. Returns `None` if the cause says no more than that the value has to be decoded.
    pub(super) fn explain(&self, schema: &Schema) -> Option<String> {
        const ONE_WAY: &str = "`skip_serializing_if`, `skip_serializing` or `skip_deserializing`";
        let slot = schema.nodes.iter().position(|node| std::ptr::eq(node, self.node));
        let place = slot.map_or_else(|| "a part of the value".to_owned(), |slot| schema.place(slot));
        let separator = if self.node.kind == Kind::Enum { "::" } else { "." };
        let inside = |name: &str| match slot.filter(|_| self.node.kind != Kind::Unknown) {
            Some(slot) => format!("`{}{separator}{name}`", schema.path(slot)),
            None => format!("`{name}`"),
        };
        Some(match self.cause {
            Cause::Unknown | Cause::Described => return None,
            Cause::OtherKind => format!("{place} is written in another form than it is read"),
            Cause::OtherName(name) | Cause::Unread(name) => {
                format!("{} is written and not read, as with `skip_deserializing`", inside(name))
            }
            Cause::Any => format!(
                "{place} needs `deserialize_any`, as a JSON value or a type with `tag`, `untagged` or `flatten` does"
            ),
            Cause::NoLength => format!("{place} is written without its length, as with `flatten`"),
            Cause::Skipped(name) => format!("{} is left out by `skip_serializing_if`, and is still read", inside(name)),
            Cause::Unwritten(index) => {
                let name = self.node.parts.get(index).and_then(|part| part.names.first())?;
                format!("{} is read and not written, as with `skip_serializing`", inside(name))
            }
            Cause::OtherCount(count) => {
                format!(
                    "{place} is written with {count} fields and read with {}, as with {ONE_WAY}",
                    self.node.parts.len()
                )
            }
            Cause::OtherVariant(name) => {
                format!("{} would be read as another variant, because a variant before it has `skip`", inside(name))
            }
            Cause::OtherDefault => {
                format!("the default of the added field in {place} is not `None`, zero, empty or the first variant")
            }
        })
    }
}

/// The use of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    /// A persistent field.
    Field(&'static str),
    Event,
    Message,
    Reply,
    /// A message or a reply that a table keeps.
    Stored,
    /// A value that no attribute can mark: a command or an output of a state machine, or the arguments of a remote spawn.
    Other,
}

impl Use {
    /// Returns whether the program that writes the value also has to read it. A sent value may be meant for another program.
    pub(crate) fn is_stored(self) -> bool {
        matches!(self, Self::Field(_) | Self::Event | Self::Stored)
    }

    /// Returns what makes the value describe itself.
    pub(super) fn remedy(self) -> String {
        match self {
            Self::Field(name) => format!("put `#[self_describing]` on the persistent field `{name}`"),
            Self::Event => {
                "put `#[self_describing]` on the field of the event, or `#[message(self_describing)]` on its type"
                    .into()
            }
            Self::Message => {
                "put `#[self_describing]` on the field of the message, or write `#[message(self_describing)]`".into()
            }
            Self::Reply => {
                "write `#[message(self_describing)]` on the method, on its message, or on the type of the reply".into()
            }
            Self::Stored | Self::Other => "wrap the value in `casty::SelfDescribing`".into(),
        }
    }
}
