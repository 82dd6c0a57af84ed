//! Finds out whether an encoded value has a variant that an earlier form of its type lacks.
//!
//! Decoding the value would not tell: an enum with `#[serde(other)]` takes each unknown variant for that one.

use super::compare::{pairs_of, share_a_name};
use super::{Kind, Schema, Slot};
use crate::codec::added::tail::{self, FieldRecord, Records};
use crate::codec::plain::Cursor;

/// A walk gives up after this many parts for each byte. Only a long list of parts without bytes has more.
const PARTS_PER_BYTE: usize = 1_024;

/// The variants that a type has gained.
#[derive(Debug)]
pub(crate) struct NewVariants {
    /// The type without them.
    known: Schema,
    /// Each as `Status::Held`.
    pub(crate) names: Vec<String>,
    /// The names and aliases of those inside self-describing values, as CBOR.
    described: Vec<Vec<u8>>,
    /// Whether some belong to an enum with `tag`. Their names are unknown, so only a program with the known type can find them.
    pub(crate) has_tagged: bool,
}

impl NewVariants {
    /// Returns the variants that the schema `written` has and `known` lacks, if there are any. The schemas must fit otherwise.
    pub(crate) fn between(known: &str, written: &str) -> Option<Self> {
        if known == written {
            return None;
        }
        let known = Schema::parse(known)?;
        let written = Schema::parse(written)?;
        let mut names = Vec::new();
        let mut described = Vec::new();
        let mut has_tagged = false;
        for (ours, theirs, is_described) in pairs_of(&known, &written) {
            let (ours, theirs) = (&known.nodes[ours], &written.nodes[theirs]);
            if ours.kind != Kind::Enum && ours.tags.is_none() {
                continue;
            }
            if ours.tags.is_some() && ours.tags < theirs.tags {
                has_tagged = true;
                names.push("_ of an enum with tag".to_owned());
            }
            for (position, variant) in theirs.parts.iter().enumerate() {
                let is_known = match is_described {
                    true => ours.parts.iter().any(|own| share_a_name(own, variant)),
                    false => position < ours.parts.len(),
                };
                if is_known {
                    continue;
                }
                names.push(format!("{}::{}", theirs.name, variant.names.join("|")));
                if is_described {
                    described.extend(variant.names.iter().map(|name| end_of_text(name)));
                }
            }
        }
        (!names.is_empty()).then_some(Self { known, names, described, has_tagged })
    }

    /// Returns whether the schema has all parts of the type. Otherwise [`occur_in`](Self::occur_in) cannot pass some values.
    pub(crate) fn can_be_found(&self) -> bool {
        let slots = self.known.walk(|node| node.kind != Kind::Described);
        slots.into_iter().all(|slot| self.known.nodes[slot].kind != Kind::Unknown)
    }

    /// Returns whether a value has one of the variants, except those of an enum with `tag`. In doubt, it has.
    pub(crate) fn occur_in(&self, value: &[u8]) -> bool {
        self.pass_whole(value).is_none()
    }

    /// Passes over a value of the known type, and over those of its added fields that the type has.
    fn pass_whole(&self, value: &[u8]) -> Option<()> {
        let (body, records) = tail::split(value).unwrap_or((value, Records::default()));
        let mut bytes = Cursor(value);
        let mut fields = self.pass(0, &mut bytes, records)?;
        if bytes.0.is_empty() {
            // The value has no tail, even if its last bytes look like one.
            return Some(());
        }
        (body.len() + bytes.0.len() == value.len()).then_some(())?;

        while let Some((slot, record)) = fields.pop() {
            let mut bytes = Cursor(record.body);
            fields.extend(self.pass(slot, &mut bytes, record.records)?);
            bytes.0.is_empty().then_some(())?;
        }
        Some(())
    }

    /// Passes over a body, and returns the records of its known added fields, each with the slot of its type. It does not recurse,
    /// because stored values may be nested to any depth.
    fn pass<'a>(
        &self,
        slot: Slot,
        bytes: &mut Cursor<'_>,
        records: Records<'a>,
    ) -> Option<Vec<(Slot, FieldRecord<'a>)>> {
        let mut parts_left = (bytes.0.len() + 1).saturating_mul(PARTS_PER_BYTE);
        let mut open = vec![Step::Value(slot)];
        let mut records = records.peekable();
        let mut fields = Vec::new();
        let mut structs = 0;
        while let Some(step) = open.pop() {
            parts_left = parts_left.checked_sub(1)?;
            match step {
                Step::Value(slot) => {
                    if matches!(self.known.nodes[slot].kind, Kind::Struct | Kind::UnitStruct) {
                        open.push(Step::EndOfStruct(slot));
                    }
                    open.extend(self.pass_head(slot, bytes)?);
                }
                Step::Parts { times: 0, .. } => {}
                Step::Parts { of, times } => {
                    open.push(Step::Parts { of, times: times - 1 });
                    open.extend(self.known.nodes[of].parts.iter().rev().map(|part| Step::Value(part.slot)));
                }
                Step::EndOfStruct(slot) => {
                    while let Some(record) = records.next_if(|record| record.place.0 == structs) {
                        fields.extend(self.added_type(slot, record.place.1).map(|slot| (slot, record)));
                    }
                    structs += 1;
                }
            }
        }
        Some(fields)
    }

    /// Returns the type of a struct's added field at this position, if the known type has that field.
    fn added_type(&self, owner: Slot, position: u32) -> Option<Slot> {
        let fields = self.known.nodes[owner].parts.iter().map(|part| &self.known.nodes[part.slot]);
        let added = fields.filter(|field| field.kind == Kind::Added).nth(position as usize)?;
        Some(added.parts.first()?.slot)
    }

    /// Passes over the bytes that a value has before its parts. Returns the step for these, if it has any.
    fn pass_head(&self, slot: Slot, bytes: &mut Cursor<'_>) -> Option<Option<Step>> {
        let node = &self.known.nodes[slot];
        let parts = |times| Some(Some(Step::Parts { of: slot, times }));
        let length = match node.kind {
            Kind::Unknown | Kind::Any => return None,
            Kind::Enum => return Some(Some(Step::Value(node.parts.get(bytes.number::<usize>()?)?.slot))),
            Kind::Option | Kind::Seq | Kind::Map => return parts(bytes.number()?),
            Kind::Tuple | Kind::TupleStruct | Kind::Newtype | Kind::Struct => return parts(1),
            Kind::Unit | Kind::UnitStruct | Kind::Added => 0,
            Kind::Bool | Kind::U8 | Kind::I8 => 1,
            Kind::F32 => 4,
            Kind::F64 => 8,
            Kind::Char => bytes.0.first()?.leading_ones().max(1) as usize,
            Kind::Text | Kind::Bytes | Kind::Described => bytes.number()?,
            Kind::U16 | Kind::U32 | Kind::U64 | Kind::U128 | Kind::I16 | Kind::I32 | Kind::I64 | Kind::I128 => {
                match bytes.array()? {
                    [..=250] => 0,
                    [width] => 2 << (width - 251),
                }
            }
        };
        let content = bytes.0.split_off(..length)?;
        // CBOR has a variant as its name. So a text that equals such a name counts too.
        let has_name = |name: &Vec<u8>| content.windows(name.len()).any(|window| window == name);
        if node.kind == Kind::Described && self.described.iter().any(has_name) { None } else { Some(None) }
    }
}

/// The next thing that a walk passes over.
enum Step {
    Value(Slot),
    /// All parts of a node, so many times.
    Parts {
        of: Slot,
        times: u64,
    },
    EndOfStruct(Slot),
}

/// Returns a text as CBOR, from the last byte of its length on.
fn end_of_text(text: &str) -> Vec<u8> {
    /// The first byte of the empty text. It also has the length of a text with up to 23 bytes.
    const EMPTY: u8 = 0x60;
    let length = if text.len() < 24 { EMPTY + text.len() as u8 } else { text.len() as u8 };
    [&[length], text.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;
    use serde::{Deserialize, Serialize};

    use super::*;
    use crate::codec::described::SelfDescribing;
    use crate::codec::{Fit, encode};

    #[derive(Serialize, Deserialize)]
    #[serde(rename = "Status")]
    enum Earlier {
        Paid(i128),
        #[serde(other)]
        Other,
    }

    #[derive(Clone, Copy, Debug, Serialize, Deserialize)]
    enum Status {
        Paid(i128),
        Other,
        Held,
        HeldUntilTheBankHasAnswered { days: u8 },
    }

    type Leaves = (bool, (i8, u16, i32, u64), f32, f64, char, String, (), [u8; 2]);
    type Nest<S> = (Vec<(Leaves, Option<S>)>, BTreeMap<u32, S>, SelfDescribing<Vec<S>>);

    fn status() -> impl Strategy<Value = Status> {
        prop_oneof![
            8 => any::<(i128, u8)>().prop_map(|(cents, shift)| Status::Paid(cents >> (shift / 2))),
            4 => Just(Status::Other),
            1 => Just(Status::Held),
            1 => Just(Status::HeldUntilTheBankHasAnswered { days: 2 }),
        ]
    }

    proptest! {
        #[test]
        fn a_new_variant_is_found_wherever_it_is(
            list in prop::collection::vec((any::<Leaves>(), prop::option::of(status())), 0..3),
            map in prop::collection::btree_map(any::<u32>(), status(), 0..3),
            described in prop::collection::vec(status(), 0..3),
        ) {
            let [earlier, later] = [Schema::of::<Nest<Earlier>>(), Schema::of::<Nest<Status>>()].map(|it| it.to_string());
            let variants = NewVariants::between(&earlier, &later).unwrap();
            let mut all = list.iter().filter_map(|(_, status)| status.as_ref()).chain(map.values()).chain(&described);
            let is_used = all.any(|status| !matches!(status, Status::Paid(_) | Status::Other));
            let value: Nest<Status> = (list, map, SelfDescribing(described));
            prop_assert_eq!(variants.occur_in(&encode(&value).unwrap()), is_used);
        }
    }

    #[test]
    fn only_a_variant_at_the_end_lets_a_type_grow() {
        let fits =
            |later| [Fit::Same, Fit::Grows, Fit::Reads, Fit::Exchanges].map(|fit| fit.holds("S[A,B(u8)]", later));
        assert_eq!(fits("S[A,B(u8),C]"), [false, true, true, false]);
        for later in ["S[A]", "S[A,C,B(u8)]", "S[A,B(u8,u8),C]", "S[X,B(u8),C]"] {
            assert_eq!(fits(later), [false; 4], "{later}");
        }
        assert!(!Fit::Grows.holds("described<A{s:S[X],..}>", "described<A{s:S[X,Y],b?:u8,..}>"), "it would drop `b`");
    }

    #[test]
    fn a_value_that_cannot_be_passed_counts_as_new() {
        let variants = |rest| NewVariants::between(&format!("(S[A],{rest})"), &format!("(S[A,B],{rest})")).unwrap();
        assert!(!variants("?").can_be_found() && variants("?").occur_in(&[0, 0]));
        assert!(variants("Endless(Endless)").occur_in(&[0]));
        assert!(variants("seq<unit>").occur_in(&encode(&(0_u8, u64::MAX)).unwrap()));
    }
}
