//! Reads the members of one line of an import, without their types. Its errors are for the operator who has written the line.

use std::borrow::Cow;
use std::fmt;

use serde::de::{self, DeserializeOwned, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use super::error::LineError;
use super::values::PLACEHOLDER;
use super::{JsonLines, digits};
use crate::base::EntityId;
use crate::ledger::EFFECT_BYTES_MAX;
use crate::state::json;

/// The most members of an object that belongs to the line itself, and the most paths into one value.
pub(super) const LINE_MEMBERS_MAX: usize = 1_024;

/// A line whose form is right.
pub(super) struct Line<'a> {
    pub(super) number: u64,
    /// Whether its large integers need no comparison with the stored ones.
    pub(super) is_exact: bool,
    pub(super) body: Body<'a>,
}

pub(super) enum Body<'a> {
    /// All fields and maps of an entity.
    Whole(Whole<'a>),
    /// Some of its values.
    Edits(Edits<'a>),
    Entry(Entry<'a>),
}

pub(super) struct Whole<'a> {
    pub(super) version: u32,
    pub(super) members: Vec<Member<'a>>,
}

/// A field or a map in the line of an entity.
pub(super) struct Member<'a> {
    pub(super) name: String,
    pub(super) place: Place,
    pub(super) json: Cow<'a, str>,
}

/// The member of the line that has a field or a map.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Fields,
    Maps,
    Hidden,
}

/// Paths with their JSON.
pub(super) struct Edits<'a> {
    pub(super) set: Vec<(String, &'a str)>,
    pub(super) remove: Vec<String>,
    pub(super) conditions: Vec<(String, &'a str)>,
}

pub(super) struct Entry<'a> {
    /// The version of its entity's line, if the lines of that entity take several calls.
    pub(super) version: Option<u32>,
    pub(super) map: String,
    pub(super) key: Cow<'a, str>,
    pub(super) value: Cow<'a, str>,
    /// Whether the value was exported without its hidden parts.
    pub(super) is_masked: bool,
}

impl Place {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Fields => "fields",
            Self::Maps => "maps",
            Self::Hidden => "hidden",
        }
    }
}

impl Member<'_> {
    pub(super) fn is_null(&self) -> bool {
        self.json == "null"
    }

    /// Returns whether the line has no part of the value.
    pub(super) fn is_kept(&self) -> bool {
        self.place == Place::Hidden && (self.is_null() || self.json == PLACEHOLDER)
    }
}

/// The members of a JSON object that have not been taken yet.
#[derive(Default)]
pub(super) struct Object<'a>(Vec<(String, &'a str)>);

impl<'de> Deserialize<'de> for Object<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;

        impl<'de> Visitor<'de> for Members {
            type Value = Object<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<M: MapAccess<'de>>(self, mut map: M) -> Result<Self::Value, M::Error> {
                let mut members = Vec::new();
                while let Some((name, json)) = map.next_entry::<String, &RawValue>()? {
                    if members.len() == LINE_MEMBERS_MAX {
                        return Err(de::Error::custom(format_args!("it has more than {LINE_MEMBERS_MAX} members")));
                    }
                    members.push((name, json.get()));
                }
                Ok(Object(members))
            }
        }

        deserializer.deserialize_map(Members)
    }
}

impl<'a> Object<'a> {
    pub(super) fn parse(json: &'a str) -> Result<Self, LineError> {
        serde_json::from_str(json).map_err(LineError::NoObject)
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(member, json)| member == name && *json != "null")
    }

    /// Takes the JSON of a member. A tool for tables gives all lines the same members, so `null` counts as missing.
    pub(super) fn take(&mut self, name: &'static str) -> Result<Option<&'a str>, LineError> {
        let mut found = self.0.extract_if(.., |(member, json)| member == name && *json != "null");
        match (found.next(), found.next()) {
            (_, Some(_)) => Err(LineError::Twice(name.to_owned())),
            (first, None) => Ok(first.map(|(_, json)| json)),
        }
    }

    /// Takes the JSON of a member for which `null` is a value.
    fn need_value(&mut self, name: &'static str) -> Result<&'a str, LineError> {
        let is_null = self.0.iter().any(|(member, _)| member == name);
        self.take(name)?.or(is_null.then_some("null")).ok_or(LineError::Missing(name))
    }

    /// Takes and decodes a member, if the line has it.
    pub(super) fn decode<T: DeserializeOwned>(
        &mut self,
        name: &'static str,
        bytes_max: usize,
    ) -> Result<Option<T>, LineError> {
        let decoded = self.take(name)?.map(|json| json::read(json, false, bytes_max));
        decoded.transpose().map_err(|why| LineError::InMember(name, Box::new(why.into())))
    }

    /// Takes and decodes a member that the line must have.
    fn need<T: DeserializeOwned>(&mut self, name: &'static str) -> Result<T, LineError> {
        self.decode(name, EFFECT_BYTES_MAX)?.ok_or(LineError::Missing(name))
    }

    /// Takes the members of a member that is an object. A missing one has none.
    fn members(&mut self, name: &'static str) -> Result<Vec<(String, &'a str)>, LineError> {
        let Some(json) = self.take(name)? else { return Ok(Vec::new()) };
        Ok(Self::parse(json).map_err(|why| LineError::InMember(name, Box::new(why)))?.0)
    }

    /// Fails if a member is left. `place` names the object, and `allowed` its members.
    pub(super) fn end(&self, place: &'static str, allowed: &'static str) -> Result<(), LineError> {
        match self.0.iter().find(|(_, json)| *json != "null") {
            Some((name, _)) => Err(LineError::UnknownMember { place, name: name.clone(), allowed }),
            None => Ok(()),
        }
    }
}

impl<'a> Line<'a> {
    /// Returns the position of the line's type among `types`, its id, and the rest. Returns `None` if the line is empty.
    pub(super) fn read(
        types: &[JsonLines],
        number: u64,
        text: &'a [u8],
    ) -> Result<Option<(usize, EntityId, Self)>, LineError> {
        let text = str::from_utf8(text).ok().filter(|text| !text.contains('\0'));
        // Files that were joined may have a byte-order mark in any line.
        let text = text.ok_or(LineError::NotUtf8)?.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(None);
        }
        let mut line: Object<'_> = serde_json::from_str(text).map_err(LineError::NotOneObject)?;

        let name: String = line.need("type")?;
        let has_id = line.has("id");
        let id = line.need::<String>("id").map_err(|why| match has_id {
            // The id `007` has become the number 7.
            true => LineError::ConvertedId(Box::new(why)),
            false => why,
        })?;
        let Some(entity_type) = types.iter().position(|lines| lines.entity_type == name) else {
            return Err(LineError::UnknownType(name));
        };

        let lines = &types[entity_type];
        let has_digits = line.take("exact")?.map(digits::check_exact).transpose()?.unwrap_or(false);
        // The author of a condition has typed the stored number too.
        let is_exact = has_digits || line.has("if") || !digits::has_large_integer(text);
        let body = if line.has("map") {
            Body::Entry(Entry::of(lines, line)?)
        } else if line.has("set") || line.has("remove") {
            Body::Edits(Edits::of(lines, line)?)
        } else {
            Body::Whole(Whole::of(lines, line)?)
        };
        Ok(Some((entity_type, id.into(), Self { number, is_exact, body })))
    }
}

const MEMBERS_OF_ENTITY: &str =
    "`type`, `id`, `version`, and either `fields`, `maps` and `hidden`, or `set`, `remove` and `if`";

fn check_version(lines: &JsonLines, version: u32) -> Result<u32, LineError> {
    let own = lines.layout.version;
    if version == 0 || version > own {
        return Err(LineError::UnknownVersion { version, own });
    }
    Ok(version)
}

impl<'a> Whole<'a> {
    fn of(lines: &JsonLines, mut line: Object<'a>) -> Result<Self, LineError> {
        let version = line.need("version");
        let mut members: Vec<Member<'a>> = Vec::new();
        for place in [Place::Fields, Place::Maps, Place::Hidden] {
            for (name, json) in line.members(place.name())? {
                let member = Member { name, place, json: json.into() };
                let Some(earlier) = members.iter_mut().find(|earlier| earlier.name == member.name) else {
                    members.push(member);
                    continue;
                };

                if earlier.place == place {
                    return Err(LineError::Twice(member.name));
                }
                if !earlier.is_null() && !member.is_null() {
                    return Err(LineError::InTwoPlaces(member.name, earlier.place, place));
                }
                // In a table, a field is `null` in the places where other lines have it.
                let is_shown = lines.shown.contains(lines.layout.name_today(&member.name));
                if earlier.is_null() && (!member.is_null() || place == Place::Hidden && !is_shown) {
                    *earlier = member;
                }
            }
        }
        line.end("the line", MEMBERS_OF_ENTITY)?;
        Ok(Self { version: check_version(lines, version?)?, members })
    }
}

impl<'a> Edits<'a> {
    fn of(lines: &JsonLines, mut line: Object<'a>) -> Result<Self, LineError> {
        let version = line.need::<u32>("version");
        let set = line.members("set")?;
        let remove = line.decode("remove", LINE_MEMBERS_MAX)?.unwrap_or_default();
        let conditions = line.members("if")?;
        line.end("the line", MEMBERS_OF_ENTITY)?;
        let version = version?;
        let own = lines.layout.version;
        // A migration needs the whole state.
        if version != own {
            return Err(LineError::EditOfOtherVersion { version, own });
        }
        Ok(Self { set, remove, conditions })
    }
}

impl<'a> Entry<'a> {
    fn of(lines: &JsonLines, mut line: Object<'a>) -> Result<Self, LineError> {
        let map = line.need("map")?;
        let version = line.decode("version", EFFECT_BYTES_MAX)?.map(|it| check_version(lines, it)).transpose()?;
        let key = line.need_value("key");
        let has_value = line.0.iter().any(|(member, _)| member == "value");
        let is_masked = line.has("hidden") || !has_value && line.0.iter().any(|(member, _)| member == "hidden");
        // Release 0.1.2 writes `null` if the value has hidden parts and no JSON.
        let value = if is_masked { Ok(line.take("hidden")?.unwrap_or(PLACEHOLDER)) } else { line.need_value("value") };
        line.end("the line", "`type`, `id`, `map`, `key`, and either `value` or `hidden`")?;
        Ok(Self { version, map, key: key?.into(), value: value?.into(), is_masked })
    }
}
