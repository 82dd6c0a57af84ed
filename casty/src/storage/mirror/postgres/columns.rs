//! The columns of a view after its `id`, and the places from which they take their values.

use super::names::distinct;
use crate::base::stable_hash;
use crate::storage::mirror::{Field, MapSchema, TypeSchema, ValueKind};

#[derive(Clone)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) kind: ValueKind,
    /// Whether it has only the name of the value's variant.
    pub(super) is_variant: bool,
}

#[derive(Clone)]
pub(super) enum Place {
    /// The key of an entry.
    Key,
    /// The whole value of an entry.
    Value,
    /// A field of an entity, or a member of the value of an entry.
    Member(String),
}

impl Column {
    pub(super) fn of_type(of_type: &TypeSchema) -> Vec<Self> {
        Self::named(of_type.fields.iter().map(member).collect())
    }

    pub(super) fn of_map(map: &MapSchema) -> Vec<Self> {
        let whole =
            |name: &str, kind: &ValueKind, is_enum| Field { name: name.to_owned(), kind: kind.clone(), is_enum };
        let mut fields = vec![(Place::Key, whole("key", &map.key, map.is_key_enum))];
        match &map.value {
            ValueKind::Struct(members) => fields.extend(members.iter().map(member)),
            kind => fields.push((Place::Value, whole("value", kind, map.is_value_enum))),
        }
        Self::named(fields)
    }

    /// Returns a column for each field. Those for variants follow, so that the others have the names and the order of release 0.1.3.
    fn named(fields: Vec<(Place, Field)>) -> Vec<Self> {
        let wanted: Vec<_> = fields.iter().map(|(_, field)| field.name.as_str()).collect();
        let names = distinct(&wanted, &["id"]);
        let mut columns = Vec::new();
        let mut variants = Vec::new();
        for ((place, field), name) in fields.into_iter().zip(names) {
            if field.is_enum {
                let name = format!("{name}_variant");
                variants.push(Self { name, place: place.clone(), kind: ValueKind::Text, is_variant: true });
            }
            columns.push(Self { name, place, kind: field.kind, is_variant: false });
        }

        let taken: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
        let wanted: Vec<_> = variants.iter().map(|column| column.name.as_str()).collect();
        let names = distinct(&wanted, &taken);
        columns.extend(variants.into_iter().zip(names).map(|(column, name)| Self { name, ..column }));
        columns
    }

    /// Returns a word that changes with the meaning of the column. Its type would not do: two kinds of values share `numeric`.
    ///
    /// Databases have these words, and a view with another one counts as wrong. So they must stay as they are.
    pub(super) fn stamp(&self) -> String {
        let place = match &self.place {
            Place::Key => "key".to_owned(),
            Place::Value => "value".to_owned(),
            Place::Member(name) => format!(".{name}"),
        };
        let kind = match &self.kind {
            _ if self.is_variant => "Variant".to_owned(),
            ValueKind::Struct(_) => "Json".to_owned(),
            kind => format!("{kind:?}"),
        };
        format!("{:08x}", stable_hash(format!("{}\0{place}\0{kind}", self.name).as_bytes()) >> 32)
    }

    pub(super) fn is_time(&self) -> bool {
        matches!(self.kind, ValueKind::Date | ValueKind::DateTime | ValueKind::Timestamp | ValueKind::SystemTime)
    }
}

fn member(field: &Field) -> (Place, Field) {
    (Place::Member(field.name.clone()), field.clone())
}
