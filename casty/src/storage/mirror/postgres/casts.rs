//! The expressions that turn JSON into typed columns.
//!
//! During a deploy, a field can have any JSON. One failing cast would fail a whole query, so each cast is guarded by a test that admits only
//! valid input. Only `CASE` fixes the order of evaluation.

use crate::storage::mirror::ValueKind;

/// The days of the years 1 to 9999. The second line has the leap days.
const DATE: &str = concat!(
    "(?!0000)(?:[0-9]{4}-(?:(?:0[1-9]|1[0-2])-(?:0[1-9]|1[0-9]|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31)",
    "|(?:[0-9]{2}(?:0[48]|[2468][048]|[13579][26])|(?:[02468][048]|[13579][26])00)-02-29)",
);
const TIME: &str = "T(?:[01][0-9]|2[0-3]):[0-5][0-9]:(?:[0-5][0-9]|60)(?:[.][0-9]{1,9})?";
const OFFSET: &str = "(?:Z|[+-](?:0[0-9]|1[0-5]):[0-5][0-9])";
const DECIMAL: &str = "-?[0-9]{1,40}(?:[.][0-9]{1,50})?";
const UUID: &str = "[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}";

/// The content of a column.
pub(super) struct Cast {
    pub(super) sql_type: &'static str,
    pub(super) expression: String,
}

/// Converts a value, which is given as an expression of the type `jsonb` and as one of the type `text`.
pub(super) fn cast(kind: &ValueKind, json: &str, text: &str) -> Cast {
    let if_text = |sql_type, pattern: &str| Cast {
        sql_type,
        expression: format!("CASE WHEN {text} ~ '^{pattern}$' THEN {text}::{sql_type} END"),
    };
    let if_time = |sql_type, pattern: &str| {
        // PostgreSQL would round nanoseconds, and carry a leap second over. Both could move a time into the next day.
        let cut = format!("regexp_replace({text}, '(?<=[.][0-9]{{6}})[0-9]+', '')");
        let time = format!("regexp_replace({cut}, ':60[.0-9]*', ':59.999999')");
        Cast { sql_type, expression: format!("CASE WHEN {text} ~ '^{pattern}$' THEN {time}::{sql_type} END") }
    };
    let if_json = |sql_type, json_type: &str, value: &str| Cast {
        sql_type,
        expression: format!("CASE WHEN jsonb_typeof({json}) = '{json_type}' THEN {value} END"),
    };
    let number = format!("{json}::numeric");
    match kind {
        ValueKind::Json | ValueKind::Struct(_) => {
            Cast { sql_type: "jsonb", expression: format!("nullif({json}, 'null')") }
        }
        ValueKind::Text => Cast { sql_type: "text", expression: text.to_owned() },
        ValueKind::Bool => if_json("boolean", "boolean", &format!("{json}::boolean")),
        ValueKind::Integer => {
            let fits = format!("scale({number}) = 0 AND {number} BETWEEN {} AND {}", i64::MIN, i64::MAX);
            if_json("bigint", "number", &format!("CASE WHEN {fits} THEN {json}::bigint END"))
        }
        ValueKind::LargeInteger => if_json("numeric", "number", &number),
        ValueKind::Float => {
            let fits = format!("abs({number}) BETWEEN 5e-324 AND {:e} OR {number} = 0", f64::MAX);
            let finite = format!("WHEN jsonb_typeof({json}) = 'number' THEN CASE WHEN {fits} THEN {json}::float8 END");
            let named = format!("WHEN {text} IN ('NaN', 'Infinity', '-Infinity') THEN {text}::float8");
            Cast { sql_type: "float8", expression: format!("CASE {finite} {named} END") }
        }
        ValueKind::Decimal => if_text("numeric", DECIMAL),
        ValueKind::Uuid => if_text("uuid", UUID),
        ValueKind::Date => if_text("date", DATE),
        ValueKind::DateTime => if_time("timestamp", &format!("{DATE}{TIME}")),
        ValueKind::Timestamp => if_time("timestamptz", &format!("{DATE}{TIME}{OFFSET}")),
        ValueKind::SystemTime => {
            let seconds = format!("({json} ->> 'secs_since_epoch')");
            let nanos = format!("({json} ->> 'nanos_since_epoch')");
            let fits = format!("{seconds} ~ '^[0-9]{{1,12}}$' AND {nanos} ~ '^[0-9]{{1,9}}$'");
            let time = format!("to_timestamp({seconds}::bigint) + {nanos}::integer / 1000 * interval '1 microsecond'");
            Cast { sql_type: "timestamptz", expression: format!("CASE WHEN {fits} THEN {time} END") }
        }
    }
}
