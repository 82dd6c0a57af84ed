//! The expressions that turn JSON into typed columns.
//!
//! During a deploy, a field can have any JSON. One failing cast would fail a whole query, so each cast is guarded by a test that admits only
//! valid input. Only `CASE` fixes the order of evaluation.

use super::columns::{Column, Place};
use super::names::literal;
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

/// A function that reads one kind of time. An index needs it, because PostgreSQL cannot know that the cast is immutable for these texts.
pub(super) struct TimeFunction {
    pub(super) name: &'static str,
    /// The cast of its argument.
    pub(super) body: Cast,
}

impl TimeFunction {
    /// Databases and their indexes have these functions, so another result needs another name.
    pub(super) fn of(kind: &ValueKind) -> Option<Self> {
        let name = match kind {
            ValueKind::Date => "casty_date",
            ValueKind::DateTime => "casty_timestamp",
            ValueKind::Timestamp => "casty_timestamptz",
            ValueKind::SystemTime => "casty_system_time",
            _ => return None,
        };
        Some(Self { name, body: cast(kind, "$1", "($1 #>> '{}')") })
    }
}

impl Cast {
    /// Returns the content of a column. `row` is the name of a row, and `members` that of its column with a JSON object.
    pub(super) fn of(column: &Column, schema: &str, (row, members): (&str, &str), reads_times: bool) -> Self {
        let whole = |json: String| (format!("({json} #>> '{{}}')"), json);
        let (text, json) = match &column.place {
            Place::Key => whole(format!("{row}.key::jsonb")),
            Place::Value => whole(format!("{row}.value")),
            Place::Member(name) => {
                let name = literal(name);
                (format!("({row}.{members} ->> {name})"), format!("({row}.{members} -> {name})"))
            }
        };
        if column.is_variant {
            let name = format!("jsonb_path_query_first({json}, 'strict $.keyvalue().key') #>> '{{}}'");
            let expression =
                format!("CASE jsonb_typeof({json}) WHEN 'string' THEN {text} WHEN 'object' THEN {name} END");
            return Self { sql_type: "text", expression };
        }
        let Some(TimeFunction { name, body: Self { sql_type, .. } }) = TimeFunction::of(&column.kind) else {
            return cast(&column.kind, &json, &text);
        };

        let parsed = format!("{schema}.{name}({json})");
        if !reads_times {
            return Self { sql_type, expression: parsed };
        }
        let number = format!("({row}.casty_times -> '{}')::bigint", column.stamp());
        let local = format!("(timestamp 'epoch' + {number} * interval '1 microsecond')");
        let stored = if sql_type == "timestamptz" {
            format!("timezone(interval '0', {local})")
        } else {
            format!("{local}::{sql_type}")
        };
        let expression = format!("coalesce(CASE WHEN {row}.casty_times_copy = {row}.copy THEN {stored} END, {parsed})");
        Self { sql_type, expression }
    }
}

/// Converts a value, which is given as an expression of the type `jsonb` and as one of the type `text`.
fn cast(kind: &ValueKind, json: &str, text: &str) -> Cast {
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
