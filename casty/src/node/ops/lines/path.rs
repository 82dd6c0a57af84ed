//! The path of a value in an entity, such as `profile.cents`, `cards[0].limit` or `notes[["é",1]]`.

use std::fmt::{self, Display};

use serde_json::value::RawValue;

use crate::state::{Value, json};

/// The name of a field or a map, and the steps into it. The first step into a map is a key.
pub(super) struct Path<'a> {
    pub(super) name: &'a str,
    pub(super) steps: Vec<Value>,
}

impl<'a> Path<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Self> {
        let (name, mut rest) = split_name(text)?;
        let mut steps = Vec::new();
        while !rest.is_empty() {
            if let Some(after) = rest.strip_prefix('.') {
                let (name, after) = split_name(after)?;
                steps.push(Value::Text(name.into()));
                rest = after;
                continue;
            }
            let inside = rest.strip_prefix('[')?;
            let mut values = serde_json::Deserializer::from_str(inside).into_iter::<&RawValue>();
            steps.push(json::parse(values.next()?.ok()?.get()).ok()?);
            rest = inside[values.byte_offset()..].trim_start().strip_prefix(']')?;
        }
        Some(Self { name, steps })
    }
}

fn split_name(text: &str) -> Option<(&str, &str)> {
    let end = text.find(['.', '[']).unwrap_or(text.len());
    (end > 0).then(|| text.split_at(end))
}

/// Shows a step as a path has it.
pub(super) struct Step<'a>(pub(super) &'a Value);

impl Display for Step<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Value::Text(name) if !name.is_empty() && name.chars().all(|it| it.is_alphanumeric() || it == '_') => {
                write!(f, ".{name}")
            }
            other => write!(f, "[{other}]"),
        }
    }
}

/// Returns whether one path leads into the other, or both are the same.
pub(super) fn overlap(one: &[Value], other: &[Value]) -> bool {
    one.iter().zip(other).all(|(one, other)| one.name() == other.name())
}

/// Returns the member or the element of a value that a step names.
pub(super) fn child<'a>(value: &'a mut Value, step: &Value) -> Option<&'a mut Value> {
    let name = step.name()?;
    match value {
        Value::Object(members) => members.iter_mut().find(|(key, _)| key.name() == Some(name)).map(|(_, part)| part),
        // The elements of a set have no position.
        Value::List(parts) => parts.get_mut(position(name)?),
        _ => None,
    }
}

/// Reads a position in a list. It has only one spelling, so that [`overlap`] sees two paths to one element.
fn position(name: &str) -> Option<usize> {
    name.parse().ok().filter(|position: &usize| position.to_string() == name)
}

/// Takes the part that some steps name out of a value. The other elements of a list keep their positions.
pub(super) fn clear(value: &mut Value, steps: &[Value]) {
    let Some((last, way)) = steps.split_last() else { return *value = Value::Null };
    match way.iter().try_fold(value, child) {
        Some(Value::Object(members)) => members.retain(|(key, _)| key.name().is_none() || key.name() != last.name()),
        Some(list) => {
            if let Some(element) = child(list, last) {
                *element = Value::Null;
            }
        }
        None => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_reads_back_from_its_text() {
        for text in ["cents", "profile.cents", "cards[0].limit", r#"prices["a.b]"]"#, r#"notes[["é",1]].0"#] {
            let Path { name, steps } = Path::parse(text).unwrap();
            assert_eq!(steps.iter().fold(name.to_owned(), |path, step| format!("{path}{}", Step(step))), text);
        }
        for wrong in ["", ".a", "a.", "a..b", "a[", "a[]", "a[b]", "a[1]b"] {
            assert!(Path::parse(wrong).is_none(), "{wrong}");
        }
    }
}
