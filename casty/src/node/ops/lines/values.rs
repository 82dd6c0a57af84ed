//! Writes one value as JSON from which an import gets it back without a loss.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::described::SelfDescribing;
use crate::codec::{EncodeError, bodies_of, encode};
use crate::state::{SortKey, Value, bytes_of, json, masked};

/// The member that has the stored bytes of a value.
pub(super) const VALUE_BYTES: &str = "$bytes";

/// The member that has the bytes of a key which serde cannot write exactly, such as a time before 1970.
pub(super) const KEY_BYTES: &str = "$key";

/// The JSON that stands for a hidden part.
pub(super) const PLACEHOLDER: &str = r#""hidden""#;

/// Returns `false` if JSON certainly lacks the text of the placeholder. Its letters may be escaped.
pub(super) fn may_have_placeholder(json: &str) -> bool {
    json.contains(PLACEHOLDER) || json.contains(r"\u006")
}

/// The JSON of a value.
pub(crate) enum Json {
    Exact(String),
    /// Its hidden parts are replaced.
    Masked(String),
}

/// How a value is written.
#[derive(Clone, Copy, Default)]
pub(super) struct Style {
    pub(super) is_self_describing: bool,
    pub(super) has_hidden_parts: bool,
    /// Whether the value is written as its bytes if they are shorter than its JSON.
    pub(super) is_short: bool,
}

/// Returns the bytes in which a value is stored.
pub(super) fn stored<T: Serialize>(value: &T, is_self_describing: bool) -> Result<Vec<u8>, EncodeError> {
    if is_self_describing { encode(&SelfDescribing(value)) } else { encode(value) }
}

/// Returns the JSON of a value, or `None` if it cannot be serialized.
pub(super) fn write<T: Serialize + DeserializeOwned>(value: &T, style: Style) -> Option<Json> {
    let Style { is_self_describing, has_hidden_parts, is_short } = style;
    let to_json = || serde_json::to_string(value).ok();
    let (json, is_masked) = if has_hidden_parts { (to_json(), false) } else { masked(to_json) };
    let bytes = stored(value, is_self_describing).ok()?;
    let hides = || masked(|| stored(value, is_self_describing)).1;
    // JSON may have failed before it came to a hidden part, so the bytes need a look of their own.
    if is_masked || json.is_none() && !has_hidden_parts && hides() {
        return Some(Json::Masked(json.unwrap_or_else(|| PLACEHOLDER.to_owned())));
    }
    let reads_back = |json: &String| {
        // A raw value may have line breaks.
        if json.contains(['\n', '\r']) || is_short && json.len() > 2 * bytes.len() + 16 {
            return false;
        }
        // An import never stores a placeholder, so a hidden part that really has this text needs another form.
        if json.contains(PLACEHOLDER) && hides() && Value::of(value).is_none_or(|it| it.stored_placeholders() > 0) {
            return false;
        }
        let again = json::read::<T>(json, is_self_describing, usize::MAX).ok();
        again.and_then(|again| stored(&again, is_self_describing).ok()).is_some_and(|again| is_same(&bytes, again))
    };
    Some(Json::Exact(json.filter(reads_back).unwrap_or_else(|| json::of_bytes(VALUE_BYTES, &bytes))))
}

/// Returns the JSON of a key. Every key has one.
pub(super) fn write_key<K: SortKey + Serialize + DeserializeOwned>(key: &K, has_hidden_parts: bool) -> Json {
    let bytes = bytes_of::<K>(key);
    // serde may leave out a part that tells two keys apart, such as the fraction of a second.
    let reads_back =
        |text: &str| json::read::<K>(text, false, usize::MAX).is_ok_and(|again| bytes_of::<K>(&again) == bytes);
    match write(key, Style { has_hidden_parts, ..Style::default() }) {
        Some(Json::Exact(text)) if !reads_back(&text) => {}
        Some(json) => return json,
        None => {}
    }
    if !has_hidden_parts && Value::of(key).is_none_or(|key| key.has_hidden_parts()) {
        return Json::Masked(PLACEHOLDER.to_owned());
    }
    Json::Exact(json::of_bytes(KEY_BYTES, &bytes))
}

/// Returns whether two encodings have the same bytes. Their order may differ, as that of a `HashMap` does.
fn is_same(bytes: &[u8], other: Vec<u8>) -> bool {
    if bytes == other {
        return true;
    }
    let [mut bytes, mut other] = [bytes, &other].map(|value| bodies_of(value).into_owned());
    bytes.sort_unstable();
    other.sort_unstable();
    bytes == other
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use serde::Deserialize;

    use super::*;

    const FULL: Style = Style { is_self_describing: false, has_hidden_parts: true, is_short: false };

    fn exact<T: Serialize + DeserializeOwned>(value: &T) -> String {
        let Some(Json::Exact(json)) = write(value, FULL) else { panic!("it is not exact") };
        let again: T = json::read(&json, false, usize::MAX).unwrap();
        assert!(is_same(&encode(value).unwrap(), encode(&again).unwrap()), "{json}");
        json
    }

    #[test]
    fn values_that_json_would_change_are_written_as_their_bytes() {
        assert_eq!(exact(&(u128::MAX, 0.1 + 0.2, -0.0_f32)), format!("[{},0.30000000000000004,-0.0]", u128::MAX));
        assert!(exact(&(0..100).map(|key| (key, key)).collect::<HashMap<u32, u32>>()).contains(r#""7":7"#));
        let lossy = [
            exact(&Some(f64::NAN)),
            exact(&Some(None::<u8>)),
            exact(&BTreeMap::from([((1, 2), 3)])),
            exact(&BTreeMap::from([("$bytes".to_owned(), "00".to_owned())])),
            exact(&Card { limits: BTreeMap::new(), pin: "hidden".to_owned() }),
        ];
        assert!(lossy.iter().all(|json| json.starts_with(r#"{"$bytes":""#)), "{lossy:?}");
    }

    #[derive(Debug, Serialize, Deserialize)]
    struct Card {
        limits: BTreeMap<(u8, u8), u8>,
        #[serde(serialize_with = "crate::state::hidden")]
        pin: String,
    }

    #[test]
    fn a_hidden_part_never_leaves_as_bytes() {
        let card = Card { limits: [((1, 2), 3)].into(), pin: "1234".to_owned() };
        assert!(matches!(write(&card, Style::default()), Some(Json::Masked(json)) if json == PLACEHOLDER));
        assert!(matches!(write(&card, FULL), Some(Json::Exact(_))));
    }
}
