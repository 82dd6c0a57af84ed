//! Turns the header `Idempotency-Key` into the key of a write.
//!
//! Entities keep keys and fingerprints across releases, so neither may change for the same request. That holds for scopes too.

use std::collections::BTreeMap;

use casty::durable::Key;
use http::{HeaderMap, HeaderName};
use ring::digest::{Context, SHA256};
use serde_json::value::RawValue;

use super::route::Route;
use crate::body::invalid;
use crate::problem::Problem;

pub(crate) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The longest value of the header, in bytes.
pub(super) const IDEMPOTENCY_KEY_BYTES_MAX: usize = 255;

/// How many levels of a body are brought into one form. Each level reads its text again. Deeper values count as they were sent.
const CANONICAL_LEVELS: usize = 16;

/// Returns the value of the header, if the route uses it.
pub(super) fn header<'a>(route: &Route, headers: &'a HeaderMap) -> Result<Option<&'a [u8]>, Problem> {
    let refuse = |cause: &str, remedy| Err(invalid("the header `Idempotency-Key`", cause, remedy));
    let mut values = headers.get_all(IDEMPOTENCY_KEY).iter();
    match (values.next().map(|value| value.as_bytes()), values.next()) {
        _ if !route.is_write => Ok(None),
        (None, _) if route.requires_key => {
            refuse("it is missing", "send a new UUID, and the same one with each repetition")
        }
        (None, _) => Ok(None),
        _ if route.is_in_database => refuse("entities in a database have no keys", "leave it out"),
        (Some(_), Some(_)) => refuse("it has several values", "send one"),
        (Some(key), None)
            if (1..=IDEMPOTENCY_KEY_BYTES_MAX).contains(&key.len()) && key.iter().all(u8::is_ascii_graphic) =>
        {
            Ok(Some(key))
        }
        (Some(_), None) => {
            refuse(&format!("it needs 1 to {IDEMPOTENCY_KEY_BYTES_MAX} ASCII characters without spaces"), "send a UUID")
        }
    }
}

/// Returns the key of a request. No caller can get the stored reply of another, because the key includes the caller's name.
pub(super) fn key(caller: &str, header: &[u8], json: &[u8]) -> Key {
    let mut hash = Context::new(&SHA256);
    for part in [&(caller.len() as u64).to_be_bytes(), caller.as_bytes(), header] {
        hash.update(part);
    }
    let hash = hash.finish();
    let digits = hash.as_ref().iter().flat_map(|byte| [byte >> 4, byte & 15]);
    let mut fingerprint = Vec::with_capacity(json.len());
    write_canonical(json.trim_ascii(), CANONICAL_LEVELS, &mut fingerprint);
    Key::new(digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect::<String>()).fingerprint(fingerprint)
}

/// Returns the scope of a key, from the decoded parts of its request's path. No UTF-8 has the byte between them.
pub(super) fn scope(kind: &str, id: &str, name: &str) -> Vec<u8> {
    [kind, id, name].map(str::as_bytes).join(&0xff)
}

/// Appends JSON with sorted members, without whitespace, and with one spelling of each string. Numbers keep their text.
///
/// It avoids `serde_json::Value`, whose order and numbers depend on the features that the user's program enables.
fn write_canonical(json: &[u8], levels: usize, out: &mut Vec<u8>) {
    let write_string = |text: &str, out: &mut Vec<u8>| drop(serde_json::to_writer(out, text));
    match json.first().filter(|_| levels > 0) {
        Some(b'{') if let Ok(members) = serde_json::from_slice::<BTreeMap<String, &RawValue>>(json) => {
            out.push(b'{');
            for (at, (name, value)) in members.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                write_string(name, out);
                out.push(b':');
                write_canonical(value.get().as_bytes(), levels - 1, out);
            }
            out.push(b'}');
        }
        Some(b'[') if let Ok(items) = serde_json::from_slice::<Vec<&RawValue>>(json) => {
            out.push(b'[');
            for (at, item) in items.iter().enumerate() {
                out.extend((at > 0).then_some(b','));
                write_canonical(item.get().as_bytes(), levels - 1, out);
            }
            out.push(b']');
        }
        Some(b'"') if let Ok(text) = serde_json::from_slice::<String>(json) => write_string(&text, out),
        _ => out.extend_from_slice(json),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_fingerprints_stay_as_they_are_stored() {
        let sent = br#" { "to": "b\u00f6b\n", "notes": [ {"z": null, "a": 1.50}, [] ],
            "cents": 340282366920938463463374607431768211455 } "#;
        let stored =
            r#"{"cents":340282366920938463463374607431768211455,"notes":[{"a":1.50,"z":null},[]],"to":"böb\n"}"#;
        // printf '\0\0\0\0\0\0\0\3annform-1' | sha256sum
        let hash = "7da6446680c0def645ac454d8a70817e6ddb77ddee1867fc0e3904d3232affaf";
        assert_eq!(key("ann", b"form-1", sent), Key::new(hash).fingerprint(stored));
        assert_ne!(key("an", b"nform-1", sent), key("ann", b"form-1", sent));
        assert_eq!(scope("teller", "ann", "pay"), b"teller\xffann\xffpay");
    }

    #[test]
    fn a_deep_body_does_not_overflow_the_stack() {
        let deep = ["[".repeat(50_000), "]".repeat(50_000)].concat();
        let mut out = Vec::new();
        write_canonical(deep.as_bytes(), CANONICAL_LEVELS, &mut out);
        assert!(out == deep.as_bytes());
    }
}
