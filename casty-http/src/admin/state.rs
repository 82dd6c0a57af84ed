//! Decides which values of an entity's state and work an operator sees.

use std::collections::BTreeSet;
use std::fmt;

use casty::actor::{FromId, Registered};
use casty::monitor::{AuditList, EntityReport, JsonLines, Monitor, MonitorError, RunDetails, StuckMessage};
use casty::state::{Persistent, ShowFields};
use casty::text::label;
use serde::Serialize;
use serde_json::value::RawValue;

use super::json::to_json;

/// The most bytes of JSON for the fields of one entity. They share it equally.
const SHOWN_BYTES_MAX: usize = 1 << 20;

/// The most bytes of JSON for the message of stuck work, and for the input or the result of a run.
const SHOWN_CONTENT_BYTES_MAX: usize = 4 << 10;

/// The persistent fields whose values [`Admin::show_state`](crate::Admin::show_state) shows.
///
/// To hide a part of a field, mark it with [`casty::state::hidden`].
#[derive(Clone, Debug)]
pub struct Show {
    names: BTreeSet<String>,
    shows_named: bool,
    shows_messages: bool,
}

impl Show {
    /// Shows all fields, also those that the program gets later, and the [messages](Self::and_messages) of these entities.
    pub fn all() -> Self {
        Self { names: BTreeSet::new(), shows_named: false, shows_messages: true }
    }

    /// Shows all fields but these.
    pub fn all_except<S: Into<String>>(fields: impl IntoIterator<Item = S>) -> Self {
        Self { names: fields.into_iter().map(Into::into).collect(), shows_named: false, shows_messages: false }
    }

    /// Shows only these fields.
    pub fn only<S: Into<String>>(fields: impl IntoIterator<Item = S>) -> Self {
        Self { shows_named: true, ..Self::all_except(fields) }
    }

    /// Also shows the messages of stuck work for these entities, and the inputs and results of their runs. Only
    /// [`all`](Self::all) does so by itself, because they may carry the value of a field that is not shown.
    pub fn and_messages(mut self) -> Self {
        self.shows_messages = true;
        self
    }
}

/// A [`Show`] names a field that the actor does not have. It is an error, so that renaming a hidden field does not reveal it.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot show the state of `{}`: it has no persistent field `{}`; name some of: {}", label(.entity_type), label(.field), .fields.join(", "))]
pub struct ShowError {
    entity_type: String,
    field: String,
    fields: Vec<&'static str>,
}

impl fmt::Debug for ShowError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// How the entities of one type are shown.
pub(super) struct Shown {
    fields: BTreeSet<&'static str>,
    rebuild: Rebuild,
    /// Set if the messages to these entities are shown.
    decode: Option<Decode>,
    /// Exports the fields that are shown.
    pub(super) lines: JsonLines,
}

/// The functions that decode the stored work of one actor.
#[derive(Clone, Copy)]
struct Decode {
    message: fn(&StuckMessage, &mut Content) -> Result<(), MonitorError>,
    input: DecodeOfRun,
    result: DecodeOfRun,
}

type DecodeOfRun = fn(&Monitor, &RunDetails, &mut Content) -> Result<(), MonitorError>;

type Rebuild = fn(&EntityReport, &mut Values<'_>) -> Result<(), MonitorError>;

impl Shown {
    pub(super) fn of<A: Registered + Persistent + FromId>(entity_type: &str, show: Show) -> Result<Self, ShowError> {
        // A map is stored under its name with brackets.
        let fields = A::LAYOUT.fields.iter().map(|field| field.name.trim_end_matches("[]")).collect();
        let lines = JsonLines::of::<A>(entity_type);
        let decode = Decode {
            message: StuckMessage::show::<A>,
            input: Monitor::show_input::<A>,
            result: Monitor::show_result::<A>,
        };
        Self::new(lines, show, fields, |report, values| report.show::<A>(values), decode)
    }

    pub(super) fn shows(&self, field: &str) -> bool {
        self.fields.contains(field)
    }

    fn new(
        lines: JsonLines,
        show: Show,
        fields: Vec<&'static str>,
        rebuild: Rebuild,
        decode: Decode,
    ) -> Result<Self, ShowError> {
        if let Some(field) = show.names.iter().find(|name| !fields.contains(&name.as_str())) {
            return Err(ShowError { entity_type: lines.entity_type().to_owned(), field: field.clone(), fields });
        }
        let fields: BTreeSet<_> =
            fields.into_iter().filter(|name| show.names.contains(*name) == show.shows_named).collect();
        let lines = lines.only(|name| fields.contains(name));
        Ok(Self { fields, rebuild, decode: show.shows_messages.then_some(decode), lines })
    }

    pub(super) fn shows_messages(&self) -> bool {
        self.decode.is_some()
    }

    /// Returns the JSON of a message to these entities, if it is shown and can be decoded. This runs the user's code.
    pub(super) fn content_of(&self, message: &StuckMessage) -> Option<Box<RawValue>> {
        let mut content = Content(String::new());
        (self.decode?.message)(message, &mut content).ok()?;
        RawValue::from_string(content.0).ok()
    }
}

/// The JSON of a message.
struct Content(String);

impl ShowFields for Content {
    fn field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) {
        self.0 = to_json(value, SHOWN_CONTENT_BYTES_MAX).0;
    }
}

/// The answer about one run.
#[derive(Serialize)]
pub(super) struct Run {
    #[serde(flatten)]
    details: RunDetails,
    #[serde(skip_serializing_if = "Option::is_none")]
    input: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    input_error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    result: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    result_error: Option<String>,
}

impl Run {
    /// Adds the input and the result, or why they are not shown. This runs the user's code.
    pub(super) fn new(monitor: &Monitor, details: RunDetails, shown: Option<&Shown>) -> Self {
        let value = |name: &str, decode: Option<DecodeOfRun>| {
            let Some(decode) = decode else {
                let remedy = "pass `Show::all()` or `and_messages()` to `show_state`";
                return (None, Some(format!("cannot show the {name}: this type hides its messages; {remedy}")));
            };
            let mut content = Content(String::new());
            match decode(monitor, &details, &mut content) {
                Ok(()) => (RawValue::from_string(content.0).ok(), None),
                Err(why) => (None, Some(why.to_string())),
            }
        };

        let decode = shown.and_then(|shown| shown.decode);
        let (input, input_error) = value("input", decode.map(|decode| decode.input));
        let (result, result_error) =
            if details.has_result() { value("result", decode.map(|decode| decode.result)) } else { (None, None) };
        Self { details, input, input_error, result, result_error }
    }
}

/// The answer about one entity.
#[derive(Serialize)]
pub(super) struct Entity {
    #[serde(flatten)]
    report: EntityReport,
    fields: Vec<Field>,
    error: Option<String>,
    changes: AuditList,
}

#[derive(Serialize)]
struct Field {
    name: String,
    bytes: Option<usize>,
    is_shown: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
}

/// Collects the fields of an actor, with the JSON of those that are shown.
struct Values<'a> {
    shown: &'a BTreeSet<&'static str>,
    fields: Vec<(&'static str, Option<String>)>,
    is_cut: bool,
}

impl ShowFields for Values<'_> {
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) {
        let json = self.shown.contains(name).then(|| to_json(value, SHOWN_BYTES_MAX / self.shown.len()));
        self.is_cut |= json.as_ref().is_some_and(|(_, is_cut)| *is_cut);
        self.fields.push((name, json.map(|(json, _)| json)));
    }
}

impl Entity {
    /// Adds the values that are shown. Without them, the fields are the stored ones. This runs the user's code, and can take a while.
    pub(super) fn new(report: EntityReport, changes: AuditList, shown: Option<&Shown>) -> Self {
        let field = |name: &str, json: Option<String>| {
            let bytes = report.fields.iter().find(|stored| stored.name == name).and_then(|stored| stored.bytes);
            let value = json.and_then(|json| RawValue::from_string(json).ok());
            Field { name: name.to_owned(), bytes, is_shown: value.is_some(), value }
        };
        let (mut fields, mut error): (Vec<_>, _) =
            (report.fields.iter().map(|stored| field(&stored.name, None)).collect(), None);
        if let Some(Shown { fields: shown, rebuild, .. }) = shown {
            let mut values = Values { shown, fields: Vec::new(), is_cut: false };
            match rebuild(&report, &mut values) {
                Ok(()) if values.fields.is_empty() && !fields.is_empty() => {
                    error = Some("cannot show the values: only `#[persistent]` lists the fields of a state".to_owned());
                }
                Ok(()) => {
                    fields = values.fields.into_iter().map(|(name, json)| field(name, json)).collect();
                    error = values
                        .is_cut
                        .then(|| "cannot show all values: `…` marks the parts that are left out".to_owned());
                }
                Err(why) => error = Some(why.to_string()),
            }
        }
        Self { report, fields, error, changes }
    }
}
