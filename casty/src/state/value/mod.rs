//! A value without its Rust type, as an operator sees it.
//!
//! It has the form of serde's JSON, and also what JSON would lose: all digits, NaN, keys of any type, and which parts are hidden. Two
//! encodings of one `HashMap` differ, so values are compared in this form.

// Without an export, only the errors of handlers become values.
#![cfg_attr(not(feature = "export"), allow(dead_code))]

mod serializer;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::fmt::{self, Display, Write};

use serde::Serialize;

use self::serializer::Builder;
use super::shown::{PLACEHOLDER, masked_as};

/// The most parts of a value. A larger one is only compared by its bytes.
pub(crate) const VALUE_PARTS_MAX: usize = 1 << 18;

/// The deepest nesting of a value, which is also that of serde's JSON.
pub(crate) const VALUE_DEPTH_MAX: usize = 128;

/// Stands for the hidden parts while they are looked for. Unlike the placeholder, it is no text that users store.
const MARK: &str = "\0casty::hidden";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Null,
    /// A number or a `bool`, as text.
    Literal(Box<str>),
    Text(Box<str>),
    List(Vec<Value>),
    /// A list whose order means nothing.
    Set(Vec<Value>),
    /// A struct, a map, or a variant with its content.
    Object(Vec<(Value, Value)>),
    /// A `Some` that would look like `None`.
    Some(Box<Value>),
    Hidden(Box<Value>),
    /// A part whose `Serialize` has failed.
    Unwritable,
}

impl Value {
    /// Returns `None` if the value has too many parts, or is nested too deeply.
    pub(crate) fn of<T: Serialize + ?Sized>(value: &T) -> Option<Self> {
        Self::of_built(&|builder| builder.part(value).ok())
    }

    fn of_built(build: &dyn Fn(Builder<'_>) -> Option<Self>) -> Option<Self> {
        let build = || build(Builder::new(&Cell::new(VALUE_PARTS_MAX)));
        let (marked, has_hidden_parts) = masked_as(MARK, build);
        if has_hidden_parts { Some(build()?.hidden_as_in(marked?)) } else { marked }
    }

    /// Hides each part that differs from the same part of `marked`. So no `Serialize` that converts a value can reveal one.
    fn hidden_as_in(self, marked: Self) -> Self {
        let all = |parts: Vec<Self>, marked: Vec<Self>| {
            parts.into_iter().zip(marked).map(|(part, marked)| part.hidden_as_in(marked)).collect()
        };
        match (self, marked) {
            (Self::List(parts), Self::List(marked)) if parts.len() == marked.len() => Self::List(all(parts, marked)),
            (Self::Set(parts), Self::Set(marked)) if parts.len() == marked.len() => Self::Set(all(parts, marked)),
            (Self::Object(members), Self::Object(marked)) if members.len() == marked.len() => {
                let pairs = members.into_iter().zip(marked);
                let hidden =
                    pairs.map(|((key, part), marked)| (key.hidden_as_in(marked.0), part.hidden_as_in(marked.1)));
                Self::Object(hidden.collect())
            }
            (part, marked) if part == marked => part,
            (part, _) => Self::Hidden(Box::new(part)),
        }
    }

    /// Returns the text that stands for a hidden part.
    pub(crate) fn placeholder() -> Self {
        Self::Text(PLACEHOLDER.into())
    }

    /// Returns whether this is the text that stands for a hidden part.
    pub(crate) fn is_placeholder(&self) -> bool {
        matches!(self, Self::Text(text) if **text == *PLACEHOLDER)
    }

    /// Returns the text of a string or a number, with which a path names a member or an element.
    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            Self::Literal(text) | Self::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Calls `visit` with this value and all its parts, but not with the content of a hidden one.
    pub(crate) fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Self)) {
        visit(self);
        match self {
            Self::List(parts) | Self::Set(parts) => parts.iter().for_each(|part| part.walk(visit)),
            Self::Object(members) => {
                for (key, part) in members {
                    key.walk(visit);
                    part.walk(visit);
                }
            }
            Self::Some(part) => part.walk(visit),
            Self::Null | Self::Literal(_) | Self::Text(_) | Self::Hidden(_) | Self::Unwritable => {}
        }
    }

    /// Returns for how many of the parts that [`walk`](Self::walk) visits the condition holds.
    pub(crate) fn count(&self, condition: fn(&Self) -> bool) -> usize {
        let mut count = 0;
        self.walk(&mut |part| count += usize::from(condition(part)));
        count
    }

    pub(crate) fn has_hidden_parts(&self) -> bool {
        self.count(|part| matches!(part, Self::Hidden(_))) > 0
    }

    /// Returns the number of hidden parts whose own value is the placeholder.
    pub(crate) fn stored_placeholders(&self) -> usize {
        self.count(|part| matches!(part, Self::Hidden(content) if content.is_placeholder()))
    }

    /// Returns the form in which equal values are identical: with sorted sets and members.
    pub(crate) fn sorted(&self) -> Self {
        let mut sorted = self.map_parts(&Self::sorted);
        match &mut sorted {
            Self::Set(parts) => parts.sort_unstable(),
            Self::Object(members) => members.sort_unstable(),
            _ => {}
        }
        sorted
    }

    /// Returns the value as JSON has it: with placeholders, with lists for sets, and with `null` for what it cannot write.
    pub(crate) fn masked(&self) -> Self {
        match self {
            Self::Hidden(_) => Self::placeholder(),
            Self::Some(_) => Self::Null,
            Self::Literal(text) if matches!(&**text, "NaN" | "inf" | "-inf") => Self::Null,
            Self::Set(parts) => Self::List(parts.iter().map(Self::masked).collect()),
            other => other.map_parts(&Self::masked),
        }
    }

    /// Returns the value with the content of its hidden parts. Its text must not leave the node.
    pub(crate) fn revealed(&self) -> Self {
        match self {
            Self::Hidden(content) => content.revealed(),
            other => other.map_parts(&Self::revealed),
        }
    }

    /// Returns a copy whose direct parts are converted.
    pub(crate) fn map_parts(&self, convert: &dyn Fn(&Self) -> Self) -> Self {
        match self {
            Self::List(parts) => Self::List(parts.iter().map(convert).collect()),
            Self::Set(parts) => Self::Set(parts.iter().map(convert).collect()),
            Self::Object(members) => {
                Self::Object(members.iter().map(|(key, part)| (convert(key), convert(part))).collect())
            }
            Self::Some(part) => Self::Some(Box::new(convert(part))),
            Self::Hidden(part) => Self::Hidden(Box::new(convert(part))),
            Self::Null | Self::Literal(_) | Self::Text(_) | Self::Unwritable => self.clone(),
        }
    }
}

/// Writes JSON with placeholders, as far as JSON has a form for the value.
impl Display for Value {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let comma = |position: usize| if position == 0 { "" } else { "," };
        match self {
            Self::Null => out.write_str("null"),
            Self::Literal(text) => out.write_str(text),
            Self::Text(text) => quote(text, out),
            Self::List(parts) | Self::Set(parts) => {
                out.write_char('[')?;
                for (position, part) in parts.iter().enumerate() {
                    write!(out, "{}{part}", comma(position))?;
                }
                out.write_char(']')
            }
            Self::Object(members) => {
                out.write_char('{')?;
                for (position, (key, part)) in members.iter().enumerate() {
                    write!(out, "{}{key}:{part}", comma(position))?;
                }
                out.write_char('}')
            }
            Self::Some(part) => write!(out, "Some({part})"),
            Self::Hidden(_) => quote(PLACEHOLDER, out),
            Self::Unwritable => out.write_char('?'),
        }
    }
}

fn quote(text: &str, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    out.write_char('"')?;
    for char in text.chars() {
        match char {
            '"' | '\\' => write!(out, "\\{char}")?,
            '\n' => out.write_str("\\n")?,
            _ if char.is_control() => write!(out, "\\u{:04x}", u32::from(char))?,
            _ => out.write_char(char)?,
        }
    }
    out.write_char('"')
}
