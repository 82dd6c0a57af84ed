//! Finds which JSON the values of a type have, for the columns of a mirror.
//!
//! The [`Outline`] of a type suggests a kind. It knows only `Deserialize`, so sample values are read and written again to confirm the kind.

use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::legible;
use crate::codec::Outline;
use crate::codec::sandbox::{Purpose, Sandbox};
use crate::state::json::{Origin, read_from};
use crate::storage::mirror::{Field, ValueKind};

/// Reads a sample, and returns the JSON that a mirror has for the value. `None` if the type rejects the sample.
type Echo<'a> = &'a dyn Fn(&Value) -> Option<Value>;

/// Returns the description of a field with this name and the type `T`.
pub(super) fn of<T: Serialize + DeserializeOwned>(name: &str) -> Field {
    find(name, &Outline::of::<T>(), rewrite::<T>)
}

/// Reads and writes JSON with functions that a mirror of `T` has anyway.
fn rewrite<T: Serialize + DeserializeOwned>(json: &str) -> Option<String> {
    let value: T = read_from(Origin::Node, json, true, usize::MAX).ok()?;
    legible::write(&value, true)
}

fn find(name: &str, outline: &Outline, rewrite: fn(&str) -> Option<String>) -> Field {
    let _sandbox = Sandbox::enter(Purpose::Trace);
    let kind = confirm(outline, &|sample| {
        // The user's code may panic on a sample.
        let written = catch_unwind(AssertUnwindSafe(|| rewrite(&sample.to_string()))).ok()??;
        serde_json::from_str(&written).ok()
    });
    field(name, outline, kind)
}

fn field(name: &str, outline: &Outline, kind: ValueKind) -> Field {
    Field { name: name.to_owned(), kind, is_enum: matches!(outline, Outline::Enum) }
}

fn confirm(outline: &Outline, echo: Echo<'_>) -> ValueKind {
    let if_all = |samples: &[Value], fits: fn(&Value) -> bool, kind| {
        let written: Vec<_> = samples.iter().filter_map(echo).filter(|value| !value.is_null()).collect();
        if !written.is_empty() && written.iter().all(fits) { kind } else { ValueKind::Json }
    };
    let numbers = [0, 1, 10, 100, -1].map(Value::from);
    match outline {
        Outline::Bool => if_all(&[json!(false), json!(true)], Value::is_boolean, ValueKind::Bool),
        Outline::Integer => if_all(&numbers, Value::is_i64, ValueKind::Integer),
        Outline::LargeInteger => if_all(&numbers, Value::is_i64, ValueKind::LargeInteger),
        Outline::Float => if_all(&numbers, Value::is_number, ValueKind::Float),
        Outline::SystemTime => {
            let sample = json!({ "secs_since_epoch": 1, "nanos_since_epoch": 2 });
            if echo(&sample) == Some(sample) { ValueKind::SystemTime } else { ValueKind::Json }
        }
        // A column of texts can show any value, so this kind needs no sample.
        Outline::Text(rust_name) => of_library(rust_name, echo).unwrap_or(ValueKind::Text),
        Outline::Any(rust_name) => of_library(rust_name, echo).unwrap_or(ValueKind::Json),
        Outline::Struct { members, sample } => of_struct(members, sample, echo).unwrap_or(ValueKind::Json),
        Outline::Enum | Outline::Other => ValueKind::Json,
    }
}

/// Recognises the types of well-known crates. Samples alone cannot do that: a custom type may accept dates and also `"never"`.
fn of_library(rust_name: &str, echo: Echo<'_>) -> Option<ValueKind> {
    let keeps = |text: &str| echo(&json!(text)).is_some_and(|written| written == text);
    match rust_name.trim_start_matches("core::option::Option<").split("::").next()? {
        "uuid" if keeps("01010101-0101-4101-8101-010101010101") => Some(ValueKind::Uuid),
        "rust_decimal" if keeps("1.5") || echo(&json!(1.5)) == Some(json!(1.5)) => Some(ValueKind::Decimal),
        "chrono" | "jiff" | "time" if keeps("2001-02-03") => Some(ValueKind::Date),
        "chrono" | "jiff" | "time" if keeps("2001-02-03T04:05:06") => Some(ValueKind::DateTime),
        "chrono" | "jiff" | "time" => {
            // A local time comes back in the zone of this machine, on which the kind must not depend.
            let written = echo(&json!("2001-02-03T04:05:06Z"))?;
            let form = written.as_str()?.replace(|it: char| it.is_ascii_digit(), "0");
            let offset = form.strip_prefix("0000-00-00T00:00:00")?;
            matches!(offset, "Z" | "+00:00" | "-00:00").then_some(ValueKind::Timestamp)
        }
        _ => None,
    }
}

fn of_struct(members: &[(String, Outline)], sample: &Value, echo: Echo<'_>) -> Option<ValueKind> {
    let is_member = |written: &String| members.iter().any(|(name, _)| name == written);
    if members.is_empty() {
        return None;
    }
    let Some(written) = echo(sample).filter(|written| !written.is_null()) else {
        // One member that rejects all samples, such as an enum with a tag, must not cost the others their columns.
        let fields = members.iter().map(|(name, outline)| field(name, outline, suggested(outline)));
        return Some(ValueKind::Struct(fields.collect()));
    };
    if !written.as_object()?.keys().all(is_member) {
        return None;
    }
    let mut fields = Vec::new();
    for (name, outline) in members {
        let echo_whole = |member: &Value| {
            let mut whole = sample.as_object()?.clone();
            whole.insert(name.clone(), member.clone());
            echo(&whole.into())
        };
        // The sample has empty options and lists. Their content may be written under another name.
        for written in [json!(true), json!(1), json!("a"), json!([1]), json!(["a"])].iter().filter_map(echo_whole) {
            if !written.as_object()?.keys().all(is_member) {
                return None;
            }
        }
        let kind = confirm(outline, &|member| echo_whole(member)?.get(name).cloned());
        fields.push(field(name, outline, kind));
    }
    Some(ValueKind::Struct(fields))
}

/// Returns the kind of a member that no sample can confirm.
fn suggested(outline: &Outline) -> ValueKind {
    match outline {
        Outline::Bool => ValueKind::Bool,
        Outline::Integer => ValueKind::Integer,
        Outline::LargeInteger => ValueKind::LargeInteger,
        Outline::Float => ValueKind::Float,
        Outline::SystemTime => ValueKind::SystemTime,
        Outline::Text(rust_name) => of_name(rust_name).unwrap_or(ValueKind::Text),
        Outline::Any(rust_name) => of_name(rust_name).unwrap_or(ValueKind::Json),
        Outline::Struct { .. } | Outline::Enum | Outline::Other => ValueKind::Json,
    }
}

/// Recognises the types that have one format, whatever the features of their crates.
fn of_name(rust_name: &str) -> Option<ValueKind> {
    let path = rust_name.trim_start_matches("core::option::Option<").split(['<', '>']).next()?;
    match (path.split("::").next()?, path.rsplit("::").next()?) {
        ("uuid", "Uuid") => Some(ValueKind::Uuid),
        ("rust_decimal", "Decimal") => Some(ValueKind::Decimal),
        ("chrono", "NaiveDate") | ("jiff", "Date") => Some(ValueKind::Date),
        ("chrono", "NaiveDateTime") | ("jiff", "DateTime") => Some(ValueKind::DateTime),
        ("chrono", "DateTime") | ("jiff", "Timestamp") => Some(ValueKind::Timestamp),
        _ => None,
    }
}
