//! Finds the columns that are needed, and reads their values.

use csv::StringRecord;

use super::numbers::{NotWhole, whole};
use super::source::{Source, shortened};
use super::{Flight, RowsError};

/// The positions of the columns.
pub(super) struct Columns {
    count: usize,
    tailnum: Column,
    carrier: Column,
    number: Column,
    origin: Column,
    dest: Column,
    dep_time: Column,
    dep_delay: Column,
    distance: Column,
    others: Vec<Column>,
}

impl Columns {
    /// Finds the columns by their names in the header. Names match in any letter case, with spaces or underscores
    /// between the words.
    pub(super) fn find(header: &StringRecord, source: Source<'_>) -> Result<Self, RowsError> {
        let find = |name: &'static str| {
            let matches = move |one: &str| one.replace(' ', "_").eq_ignore_ascii_case(name);
            header.iter().enumerate().filter(move |(_, one)| matches(one)).map(move |(index, _)| Column { name, index })
        };
        let require = |column| {
            let mut found = find(column);
            let (file, line) = (source.file.to_owned(), source.line_of(header));
            match (found.next(), found.next()) {
                (Some(only), None) => Ok(only),
                (Some(_), Some(_)) => Err(RowsError::RepeatedColumn { file, line, column }),
                (None, _) => {
                    let header = shortened(&header.iter().collect::<Vec<_>>().join(","));
                    Err(RowsError::MissingColumn { file, line, column, header })
                }
            }
        };
        Ok(Self {
            count: header.len(),
            tailnum: require("tailnum")?,
            carrier: require("carrier")?,
            number: require("flight")?,
            origin: require("origin")?,
            dest: require("dest")?,
            dep_time: require("dep_time")?,
            dep_delay: require("dep_delay")?,
            distance: require("distance")?,
            others: OTHER_NUMBERS.into_iter().flat_map(find).collect(),
        })
    }

    /// Reads one row.
    pub(super) fn flight(&self, record: &StringRecord, source: Source<'_>) -> Result<Flight, RowsError> {
        let row = Row { record, source };
        row.check_length(self.count)?;
        for &column in &self.others {
            row.number_or_na::<i32>(column)?;
        }
        // The route hash covers the text of the flight number, so `1545.0` has to become `1545`.
        let (written, number) = (row.value(self.number), row.number::<u32>(self.number)?);
        let is_plain = written.bytes().all(|digit| digit.is_ascii_digit());
        Ok(Flight {
            tailnum: row.code(self.tailnum)?,
            carrier: row.code(self.carrier)?,
            number: if is_plain { written.to_owned() } else { number.to_string() },
            origin: row.code(self.origin)?,
            dest: row.code(self.dest)?,
            dep_time: row.number_or_na(self.dep_time)?,
            dep_delay_min: row.number_or_na(self.dep_delay)?,
            distance_miles: row.number(self.distance)?,
        })
    }
}

/// The text that the data uses for an unknown value.
const UNKNOWN: &str = "NA";

/// Columns that the totals do not use. They may be missing, but if one is present, each of its values must be a number
/// or `NA`.
const OTHER_NUMBERS: [&str; 10] =
    ["year", "month", "day", "sched_dep_time", "arr_time", "sched_arr_time", "arr_delay", "air_time", "hour", "minute"];

#[derive(Clone, Copy)]
struct Column {
    name: &'static str,
    index: usize,
}

#[derive(Clone, Copy)]
struct Row<'a> {
    record: &'a StringRecord,
    source: Source<'a>,
}

impl Row<'_> {
    fn check_length(self, expected: usize) -> Result<(), RowsError> {
        if self.record.len() == expected {
            return Ok(());
        }
        Err(RowsError::FieldCount {
            file: self.source.file.to_owned(),
            line: self.source.line_of(self.record),
            expected,
            found: self.record.len(),
            last: shortened(self.record.iter().next_back().unwrap_or_default()),
        })
    }

    /// Reads a code. Codes are not case-sensitive, so they are converted to upper case.
    fn code(self, column: Column) -> Result<String, RowsError> {
        let value = self.value(column);
        if value.is_empty() {
            Err(self.malformed(column, "a code, because it is empty"))
        } else if !value.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            // A letter that only looks the same would make another aircraft or airport.
            Err(self.malformed(column, "a code of ASCII letters and digits"))
        } else {
            Ok(value.to_ascii_uppercase())
        }
    }

    fn number<T: TryFrom<i64>>(self, column: Column) -> Result<T, RowsError> {
        self.whole(column, "a whole number in range")
    }

    fn number_or_na<T: TryFrom<i64>>(self, column: Column) -> Result<Option<T>, RowsError> {
        if self.value(column).eq_ignore_ascii_case(UNKNOWN) {
            return Ok(None);
        }
        self.whole(column, "a whole number in range, or NA").map(Some)
    }

    fn whole<T: TryFrom<i64>>(self, column: Column, expected: &'static str) -> Result<T, RowsError> {
        match whole(self.value(column)).map(T::try_from) {
            Ok(Ok(number)) => Ok(number),
            Ok(Err(_)) | Err(NotWhole::Invalid) => Err(self.malformed(column, expected)),
            Err(NotWhole::Ambiguous) => {
                Err(self.malformed(column, "clear: its mark may separate decimals or thousands; write only digits"))
            }
        }
    }

    fn value(&self, column: Column) -> &str {
        self.record.get(column.index).unwrap_or_default()
    }

    fn malformed(self, column: Column, expected: &'static str) -> RowsError {
        RowsError::Value {
            file: self.source.file.to_owned(),
            line: self.source.line_of(self.record),
            column: column.name,
            value: shortened(self.value(column)),
            expected,
        }
    }
}
