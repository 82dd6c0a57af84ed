//! Encoded sample values of a schema. They show what is wrong with a type before a program has a value of it.

use super::encoder::Encoder;
use crate::codec::schema::{Kind, Node, Sample, Schema};
use crate::codec::stack::Floor;

/// The most samples of one type.
const SAMPLES_MAX: usize = 256;

/// The most nodes in one sample. A sample that has more contains itself, or is not worth the time.
const NODES_MAX: usize = 256;

/// Returns samples with each variant. Half of them have empty collections, zeros and empty texts, where the type accepts these.
pub(super) fn of(schema: &Schema) -> impl Iterator<Item = Vec<u8>> {
    let variants: usize = schema.nodes.iter().filter(|node| node.kind == Kind::Enum).map(|node| node.parts.len()).sum();
    [true, false].into_iter().flat_map(move |is_full| {
        let mut turns = vec![0; schema.nodes.len()];
        (0..variants.clamp(1, SAMPLES_MAX / 2)).filter_map(move |_| {
            let encoder = Encoder::new(Vec::new(), Floor::near(), &[]);
            let mut writer = Writer { nodes: &schema.nodes, encoder, turns: &mut turns, is_full, left: NODES_MAX };
            writer.node(0, true).map(|()| writer.encoder.out)
        })
    })
}

struct Writer<'a> {
    nodes: &'a [Node],
    encoder: Encoder,
    /// How many values each enum has had.
    turns: &'a mut [usize],
    is_full: bool,
    left: usize,
}

impl Writer<'_> {
    /// Writes a value. Returns `None` if the node has no sample. Outside of all structs and enums, collections always have an element.
    fn node(&mut self, slot: usize, is_outermost: bool) -> Option<()> {
        self.left = self.left.checked_sub(1)?;
        let node = &self.nodes[slot];
        let is_outermost = is_outermost && node.name.is_empty();
        match node.kind {
            Kind::Unknown | Kind::Any | Kind::Described => None,
            // The field has its default.
            Kind::Added => Some(()),
            Kind::Option | Kind::Seq | Kind::Map => {
                let begin = self.encoder.out.len();
                self.encoder.out.push(1);
                let has_element = is_outermost || self.is_full && self.left > NODES_MAX / 2;
                if !has_element || node.parts.iter().try_for_each(|part| self.node(part.slot, is_outermost)).is_none() {
                    self.encoder.out.truncate(begin);
                    self.encoder.out.push(0);
                }
                Some(())
            }
            Kind::Enum => {
                let variant = self.turns[slot].checked_rem(node.parts.len())?;
                self.turns[slot] += 1;
                self.encoder.write(&variant).ok()?;
                self.node(node.parts[variant].slot, false)
            }
            Kind::UnitStruct | Kind::Newtype | Kind::Tuple | Kind::TupleStruct | Kind::Struct => {
                node.parts.iter().try_for_each(|part| self.node(part.slot, is_outermost))
            }
            kind => self.leaf(kind, node.accepts?),
        }
    }

    fn leaf(&mut self, kind: Kind, accepts: usize) -> Option<()> {
        let full = Sample::of(kind, 1).filter(|_| accepts == 0 && self.is_full);
        let (Sample { number, text, bytes, .. }, encoder) = (full.or(Sample::of(kind, accepts))?, &mut self.encoder);
        let written = match kind {
            Kind::Unit => Ok(()),
            Kind::Char => encoder.write(&'a'),
            Kind::Text => encoder.write(text),
            Kind::Bytes => encoder.write(bytes),
            Kind::F32 => encoder.write(&f32::from(number)),
            Kind::F64 => encoder.write(&f64::from(number)),
            Kind::I16 | Kind::I32 | Kind::I64 | Kind::I128 => encoder.write(&i16::from(number)),
            _ => encoder.write(&number),
        };
        written.ok()
    }
}
