//! The outer form in which a type reads JSON, with sample values.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use super::{Kind, Node, Part, Sample, Schema, Slot, deserializer, tracer};

/// The request of a type to a human-readable format, without the options and newtypes around it.
#[derive(Debug)]
pub(crate) enum Outline {
    Bool,
    /// An integer that always fits into an `i64`.
    Integer,
    LargeInteger,
    Float,
    /// A text, a character, or the name of a variant. Its reader returns the type with this Rust name, if that is known.
    Text(&'static str),
    /// The type with this Rust name asks what comes next.
    Any(&'static str),
    SystemTime,
    /// An enum of which some variants have data.
    Enum,
    /// The outermost struct, with an object that it probably accepts, or `null` if a member has no sample.
    Struct {
        members: Vec<(String, Outline)>,
        sample: Value,
    },
    Other,
}

impl Outline {
    /// Returns the outline of `T`. Runs its `Deserialize`.
    pub(crate) fn of<T: DeserializeOwned>() -> Self {
        tracer::trace(deserializer::run::<T>, true).outline()
    }
}

impl Schema {
    fn outline(&self) -> Outline {
        let slot = self.content(0);
        let node = &self.nodes[slot];
        if node.kind != Kind::Struct || !node.is_derived {
            return self.flat_outline(slot);
        }
        let sample = self.samples().swap_remove(slot).unwrap_or_default();
        let members = node.parts.iter().map(|part| (name(part), self.flat_outline(part.slot))).collect();
        Outline::Struct { members, sample }
    }

    fn flat_outline(&self, slot: Slot) -> Outline {
        let node = &self.nodes[self.content(slot)];
        let is_unit = |variant: &Part| self.nodes[variant.slot].kind == Kind::UnitStruct;
        match node.kind {
            Kind::Bool => Outline::Bool,
            Kind::U8 | Kind::U16 | Kind::U32 | Kind::I8 | Kind::I16 | Kind::I32 | Kind::I64 => Outline::Integer,
            Kind::U64 | Kind::U128 | Kind::I128 => Outline::LargeInteger,
            Kind::F32 | Kind::F64 => Outline::Float,
            Kind::Char | Kind::Text => Outline::Text(node.rust_name),
            Kind::Enum if node.parts.iter().all(is_unit) => Outline::Text(""),
            Kind::Enum => Outline::Enum,
            Kind::Any => Outline::Any(node.rust_name),
            Kind::Struct if node.name == "SystemTime" => Outline::SystemTime,
            _ => Outline::Other,
        }
    }

    /// Returns the node inside all options and newtypes.
    fn content(&self, mut slot: Slot) -> Slot {
        // The steps are counted, because a newtype may have an option of itself.
        for _ in &self.nodes {
            match (self.nodes[slot].kind, &self.nodes[slot].parts[..]) {
                (Kind::Option | Kind::Newtype | Kind::Described, [inner]) => slot = inner.slot,
                _ => break,
            }
        }
        slot
    }

    /// Returns a small value for each node that has one. Each is built from finished values, so this also ends for a recursive type.
    fn samples(&self) -> Vec<Option<Value>> {
        let mut samples = vec![None; self.nodes.len()];
        let mut has_grown = true;
        while std::mem::take(&mut has_grown) {
            for (slot, node) in self.nodes.iter().enumerate().rev() {
                if samples[slot].is_none() {
                    samples[slot] = self.sample(node, &samples);
                    has_grown |= samples[slot].is_some();
                }
            }
        }
        samples
    }

    fn sample(&self, node: &Node, samples: &[Option<Value>]) -> Option<Value> {
        let of_part = |part: &Part| samples[part.slot].clone();
        let accepted = || Sample::of(node.kind, node.accepts?);
        match node.kind {
            Kind::Unknown => None,
            Kind::Unit | Kind::UnitStruct | Kind::Option => Some(Value::Null),
            Kind::Bool => Some(json!(accepted()?.number == 1)),
            Kind::Char => Some(json!("a")),
            Kind::Text | Kind::Any => Some(json!(accepted()?.text)),
            Kind::Bytes => Some(json!(accepted()?.bytes)),
            Kind::Seq => Some(json!([])),
            Kind::Map => Some(json!({})),
            Kind::Newtype | Kind::Described => of_part(node.parts.first()?),
            Kind::Tuple | Kind::TupleStruct => node.parts.iter().map(of_part).collect(),
            Kind::Struct => {
                let mut members = Map::new();
                for part in &node.parts {
                    // A default may differ from run to run, so it is used only where there is no sample.
                    if samples[part.slot].is_some() || !part.is_optional {
                        members.insert(name(part), of_part(part)?);
                    }
                }
                Some(members.into())
            }
            Kind::Enum => node.parts.iter().find_map(|variant| match self.nodes[variant.slot].kind {
                Kind::UnitStruct => Some(json!(name(variant))),
                _ => Some(json!({ name(variant): of_part(variant)? })),
            }),
            _ => Some(json!(accepted()?.number)),
        }
    }
}

fn name(part: &Part) -> String {
    part.names.first().cloned().unwrap_or_default()
}
