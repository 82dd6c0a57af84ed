//! The times of a row as numbers, for its column `casty_times`. PostgreSQL takes fifteen times as long as a plain scan to parse them.
//!
//! The column has an object with the microseconds since 1970 for the stamp of each column of the view. It is only a short cut: a view reads the JSON
//! of the row for any time that is missing there.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::columns::{Column, Place};
use crate::storage::mirror::{Change, Row, Source, ValueKind};

/// PostgreSQL multiplies with floats, which are exact below this. That is 285 years.
const EXACT_MICROSECONDS: u64 = 1 << f64::MANTISSA_DIGITS;

/// The calendar repeats after 400 years, which have this many microseconds.
const CYCLE_MICROSECONDS: i64 = 146_097 * 86_400 * 1_000_000;

/// Returns the content of the column for each row, or `None` for a row without times.
pub(super) fn of(source: &Source, rows: &[Row]) -> Vec<Option<String>> {
    let mut views = BTreeMap::new();
    for of_type in &source.types {
        views.insert((&*of_type.name, None), Column::of_type(of_type));
        for map in &of_type.maps {
            views.insert((&*of_type.name, Some(&*map.name)), Column::of_map(map));
        }
    }
    for columns in views.values_mut() {
        columns.retain(Column::is_time);
    }

    let mut all = Vec::new();
    for of_entity in rows.chunk_by(|one, next| one.id == next.id && one.entity_type == next.entity_type) {
        // The fields come first, unless they are refused.
        let headers = if let Change::Entity { maps, .. } = &of_entity[0].change { &maps[..] } else { &[] };
        let columns = |map| views.get(&(&*of_entity[0].entity_type, map));
        for row in of_entity {
            all.push(match &row.change {
                Change::Entity { fields, .. } => columns(None).and_then(|columns| of_row(columns, "null", fields)),
                Change::Entry { map, key, value } => {
                    let header = headers.iter().find(|header| header.id == *map);
                    header.and_then(|header| of_row(columns(Some(header.name))?, key, value))
                }
                Change::Deleted | Change::MapDropped { .. } | Change::EntryRemoved { .. } => None,
            });
        }
    }
    all
}

fn of_row(columns: &[Column], key: &str, value: &str) -> Option<String> {
    let mut members: Option<BTreeMap<String, &RawValue>> = None;
    let mut times = Map::new();
    for column in columns {
        let json = match &column.place {
            Place::Key => Some(key),
            Place::Value => Some(value),
            Place::Member(name) => {
                let members = members.get_or_insert_with(|| serde_json::from_str(value).unwrap_or_default());
                members.get(name).map(|member| member.get())
            }
        };
        if let Some(time) = json.and_then(|json| microseconds(&column.kind, json)) {
            times.insert(column.stamp(), time.into());
        }
    }
    (!times.is_empty()).then(|| Value::from(times).to_string())
}

/// Reads only values for which the [cast](super::casts) has the same result.
fn microseconds(kind: &ValueKind, json: &str) -> Option<i64> {
    let text = || serde_json::from_str::<&str>(json).ok();
    let time = match kind {
        ValueKind::Date => of_local(&format!("{}T00:00:00", text()?))?,
        ValueKind::DateTime => of_local(text()?)?,
        ValueKind::Timestamp => of_zoned(text()?)?,
        ValueKind::SystemTime => since_1970(serde_json::from_str(json).ok()?)?,
        _ => return None,
    };
    (time.unsigned_abs() < EXACT_MICROSECONDS).then_some(time)
}

fn of_zoned(text: &str) -> Option<i64> {
    if let Some(local) = text.strip_suffix('Z') {
        return of_local(local);
    }
    let (local, offset) = text.split_at_checked(text.len().checked_sub("+00:00".len())?)?;
    let (sign, hours_and_minutes) = offset.split_at_checked(1)?;
    // PostgreSQL refuses larger offsets.
    if hours_and_minutes >= "16" {
        return None;
    }

    let offset = of_local(&format!("1970-01-01T{hours_and_minutes}:00"))?;
    match sign {
        "+" => Some(of_local(local)? - offset),
        "-" => Some(of_local(local)? + offset),
        _ => None,
    }
}

fn of_local(text: &str) -> Option<i64> {
    let shape = text.replace(|character: char| character.is_ascii_digit(), "0");
    let is_usual = shape.len() >= "0000-00-00T00:00:00".len() && "0000-00-00T00:00:00.000000000".starts_with(&shape);
    // The cast has its own rule for a leap second.
    if !is_usual || shape.ends_with('.') || text.contains(":60") {
        return None;
    }

    // The library reads no year before 1970.
    let (year, rest) = text.split_at(4);
    let later = humantime::parse_rfc3339(&format!("{}{rest}Z", year.parse::<u16>().ok()? + 400)).ok()?;
    Some(since_1970(later)? - CYCLE_MICROSECONDS)
}

fn since_1970(time: SystemTime) -> Option<i64> {
    time.duration_since(UNIX_EPOCH).ok()?.as_micros().try_into().ok()
}
