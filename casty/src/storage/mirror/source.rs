//! The description of a mirror and of its entity types.

use serde::Serialize;

use super::SharedViews;

/// The mirror that calls a sink.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Source {
    /// The name of the cluster.
    pub cluster: String,
    /// The name of the mirror.
    pub mirror: String,
    /// The entity types as this node's program has them, in the order of their names.
    pub types: Vec<TypeSchema>,
    pub(crate) outdated_views: SharedViews,
}

/// An entity type, without its hidden fields and maps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TypeSchema {
    /// The name of the entity type.
    pub name: String,
    /// The version of its state.
    pub version: u32,
    /// The fields that are no maps.
    pub fields: Vec<Field>,
    /// The maps.
    pub maps: Vec<MapSchema>,
}

/// A member of a JSON object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Field {
    /// Its name.
    pub name: String,
    /// The kind of its values.
    pub kind: ValueKind,
    /// Whether its type is an enum with data. The fingerprint of a mirror leaves this out, because release 0.1.3 lacks it.
    #[serde(skip)]
    pub(crate) is_enum: bool,
}

/// A map of an entity type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MapSchema {
    /// The name of its field.
    pub name: String,
    /// The kind of its keys.
    pub key: ValueKind,
    /// The kind of its values.
    pub value: ValueKind,
    /// Whether the keys are enums with data.
    #[serde(skip)]
    pub(crate) is_key_enum: bool,
    #[serde(skip)]
    pub(crate) is_value_enum: bool,
}

/// The JSON that the values of a type usually have. Any value may also be `null` or the text `"hidden"`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum ValueKind {
    /// Any JSON.
    Json,
    /// `true` or `false`.
    Bool,
    /// An integer that fits into an `i64`.
    Integer,
    /// An integer of up to 128 bits, such as a `u64`.
    LargeInteger,
    /// A number that fits into an `f64`, or one of the texts `"NaN"`, `"Infinity"` and `"-Infinity"`.
    Float,
    /// A text, or the name of a variant of an enum without data.
    Text,
    /// An exact number, usually as a text: `"12.50"`.
    Decimal,
    /// A UUID, as a text with hyphens.
    Uuid,
    /// A day: `"2001-02-03"`.
    Date,
    /// A day and a time without a zone: `"2001-02-03T04:05:06.5"`.
    DateTime,
    /// A moment in the format of RFC 3339: `"2001-02-03T04:05:06.5Z"`.
    Timestamp,
    /// A moment as `{"secs_since_epoch":981173106,"nanos_since_epoch":0}`.
    SystemTime,
    /// An object with these members, some of which may be missing. A struct inside it has the kind [`Json`](Self::Json).
    Struct(Vec<Field>),
}
