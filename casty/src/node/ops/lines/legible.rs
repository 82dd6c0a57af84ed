//! Writes one value as JSON for a mirror. Nothing imports this JSON, so it stays legible where an export has to write bytes.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::values::{self, Json, PLACEHOLDER, Style, VALUE_BYTES};
use crate::state::{Value, json, masked};

/// Returns the JSON of a value without its hidden parts, or `None` if it cannot be serialized.
pub(super) fn write<T: Serialize + DeserializeOwned>(value: &T, is_self_describing: bool) -> Option<String> {
    let exported = values::write(value, Style { is_self_describing, ..Style::default() })?;
    Some(choose(exported, &|| masked(|| serde_json::to_string(value).ok()).0, &|| Value::of(value)))
}

/// The part of [`write()`] that is the same for all types.
fn choose(exported: Json, plain: &dyn Fn() -> Option<String>, parts: &dyn Fn() -> Option<Value>) -> String {
    let is_masked = matches!(exported, Json::Masked(_));
    let (Json::Exact(exported) | Json::Masked(exported)) = exported;
    let may_lack_parts = if is_masked {
        // serde writes NaN as `null`.
        exported == PLACEHOLDER || exported.contains("null")
    } else {
        json::bytes_in(VALUE_BYTES, &exported).is_some()
    };
    if !may_lack_parts {
        return exported;
    }
    // The value is too large to be taken apart.
    let Some(parts) = parts() else { return plain().unwrap_or(exported) };
    if is_masked && !parts.has_hidden_parts() {
        // Only the stored form marks the hidden part, so any part of the JSON may reveal it.
        return exported;
    }
    match plain() {
        Some(plain) if parts.count(|part| name_of_float(part).is_some()) == 0 => plain,
        _ => legible(&parts).to_string(),
    }
}

/// Replaces the parts for which JSON has no form.
fn legible(value: &Value) -> Value {
    if let Some(name) = name_of_float(value) {
        return Value::Text(name.into());
    }
    match value {
        Value::Hidden(_) => Value::placeholder(),
        Value::Some(_) | Value::Unwritable => Value::Null,
        Value::Object(members) if members.iter().any(|(key, _)| !matches!(key, Value::Text(_))) => {
            Value::List(members.iter().map(|(key, part)| Value::List(vec![legible(key), legible(part)])).collect())
        }
        other => other.map_parts(&legible),
    }
}

/// Returns the name that SQL and JavaScript have for a float that is not finite.
fn name_of_float(value: &Value) -> Option<&'static str> {
    let Value::Literal(text) = value else { return None };
    match &**text {
        "NaN" => Some("NaN"),
        "inf" => Some("Infinity"),
        "-inf" => Some("-Infinity"),
        _ => None,
    }
}
