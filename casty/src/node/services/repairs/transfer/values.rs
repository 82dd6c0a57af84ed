//! One value as JSON, and back without a loss.

use std::fmt::Write;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::described::SelfDescribing;
use crate::codec::{EncodeError, decode_stored, encode};
use crate::state::masked;

/// A value as its stored bytes in hexadecimal.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct AsBytes {
    #[serde(rename = "$bytes")]
    hex: String,
}

/// The JSON of a value.
pub(super) enum Json {
    Exact(String),
    /// Its hidden parts are replaced.
    Masked(String),
}

/// Returns the bytes in which a value is stored.
pub(super) fn stored<T: Serialize>(value: &T, is_self_describing: bool) -> Result<Vec<u8>, EncodeError> {
    if is_self_describing { encode(&SelfDescribing(value)) } else { encode(value) }
}

/// Returns the JSON of a value, or `None` if it cannot be serialized.
pub(super) fn write<T: Serialize + DeserializeOwned>(
    value: &T,
    is_self_describing: bool,
    has_hidden_parts: bool,
) -> Option<Json> {
    let to_json = || serde_json::to_string(value).ok();
    let (json, is_masked) = if has_hidden_parts { (to_json(), false) } else { masked(to_json) };
    let bytes = stored(value, is_self_describing).ok()?;
    // JSON may have failed before it came to a hidden part, so the bytes need a look of their own.
    if is_masked || json.is_none() && !has_hidden_parts && masked(|| stored(value, is_self_describing)).1 {
        return Some(Json::Masked(json.unwrap_or_else(|| "null".to_owned())));
    }
    let reads_back = |json: &String| {
        let again = read::<T>(json, is_self_describing).ok().and_then(|read| stored(&read, is_self_describing).ok());
        // A raw value may have line breaks.
        again.is_some_and(|again| is_same(&bytes, again)) && !json.contains(['\n', '\r'])
    };
    if let Some(json) = json.filter(reads_back) {
        return Some(Json::Exact(json));
    }
    let mut hex = String::with_capacity(2 * bytes.len());
    for byte in bytes {
        write!(hex, "{byte:02x}").ok()?;
    }
    serde_json::to_string(&AsBytes { hex }).ok().map(Json::Exact)
}

/// Returns whether two encodings have the same bytes. Their order may differ, as that of a `HashMap` does.
fn is_same(bytes: &[u8], mut other: Vec<u8>) -> bool {
    if bytes == other {
        return true;
    }
    let mut bytes = bytes.to_vec();
    bytes.sort_unstable();
    other.sort_unstable();
    bytes == other
}

/// Reads the JSON of a value. The error names the part that is wrong.
pub(super) fn read<T: DeserializeOwned>(json: &str, is_self_describing: bool) -> Result<T, String> {
    if json.starts_with('{')
        && let Ok(AsBytes { hex }) = serde_json::from_str(json)
    {
        let bytes = from_hex(&hex).ok_or("`$bytes` is not hexadecimal")?;
        let value = match is_self_describing {
            true => decode_stored(&bytes).map(|SelfDescribing(value)| value),
            false => decode_stored(&bytes),
        };
        return value.map_err(|error| error.to_string());
    }
    // serde would drop a misspelt member, and give an optional one no value.
    let mut unknown = None;
    let mut note =
        |path: serde_ignored::Path<'_>| _ = unknown.get_or_insert_with(|| path.to_string().replace("?.", ""));
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let value = serde_path_to_error::deserialize(serde_ignored::Deserializer::new(&mut deserializer, &mut note));
    let value = value.map_err(|error| match error.path().iter().len() {
        0 => without_place(error.inner()),
        _ => format!("at `{}`: {}", error.path(), without_place(error.inner())),
    })?;
    unknown.map_or(Ok(value), |path| Err(format!("its type has no member `{path}`")))
}

/// Returns the text of an error without its line and column, which count from the begin of the value.
pub(super) fn without_place(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let place = format!(" at line {} column {}", error.line(), error.column());
    text.strip_suffix(&place).unwrap_or(&text).to_owned()
}

fn from_hex(hex: &str) -> Option<Vec<u8>> {
    let digit = |digit: u8| char::from(digit).to_digit(16);
    let byte = |pair: &[u8]| Some((digit(*pair.first()?)? * 16 + digit(*pair.get(1)?)?) as u8);
    hex.as_bytes().chunks(2).map(byte).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap};

    use super::*;

    fn exact<T: Serialize + DeserializeOwned>(value: &T) -> String {
        let Some(Json::Exact(json)) = write(value, false, false) else { panic!("it is not exact") };
        assert!(is_same(&encode(value).unwrap(), encode(&read::<T>(&json, false).unwrap()).unwrap()), "{json}");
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
        ];
        assert!(lossy.iter().all(|json| json.starts_with(r#"{"$bytes":""#)), "{lossy:?}");
    }

    #[derive(Debug, Serialize, Deserialize)]
    struct Card {
        limits: BTreeMap<(u8, u8), u8>,
        #[serde(serialize_with = "crate::state::hidden")]
        pin: Option<u16>,
    }

    #[test]
    fn a_hidden_part_never_leaves_as_bytes() {
        let card = Card { limits: [((1, 2), 3)].into(), pin: Some(1234) };
        assert!(matches!(write(&card, false, false), Some(Json::Masked(json)) if json == "null"));
        assert!(matches!(write(&card, false, true), Some(Json::Exact(_))));
    }

    #[test]
    fn a_wrong_value_is_refused_with_its_place() {
        let error = |json| read::<Vec<Card>>(json, false).unwrap_err();
        assert_eq!(error(r#"[{"limits":{},"pinn":1}]"#), "its type has no member `0.pinn`");
        assert_eq!(error(r#"[{"limits":{},"pin":-1}]"#), "at `[0].pin`: invalid value: integer `-1`, expected u16");
        assert_eq!(error(r#"{"$bytes":"0"}"#), "`$bytes` is not hexadecimal");
    }
}
