//! The parts that a node reports from level 5 on.
//!
//! Each part travels as a tagged section. A reader skips those that it does not know, so a new part needs only a new tag,
//! and neither a question nor a capability. Never change the format of a released section, or reuse its tag.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::NodeKey;
use crate::codec::{decode, encode};

const DAMAGE: u16 = 1;

/// The sections in a frame, each with its tag. Empty ones are left out.
pub(crate) type TaggedSections = Vec<(u16, Bytes)>;

/// The sections that this release knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sections {
    /// The node itself if its file is damaged, and the damaged nodes that have asked it at their start.
    pub(crate) damage: Vec<DamagedNode>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DamagedNode {
    pub(crate) node: NodeKey,
    pub(crate) why: String,
    /// Why it does not repair itself now.
    pub(crate) obstacle: Option<String>,
}

impl Sections {
    pub(crate) fn to_tagged(&self) -> TaggedSections {
        let mut tagged = Vec::new();
        if !self.damage.is_empty() {
            tagged.push((DAMAGE, encode(&self.damage).unwrap_or_default().into()));
        }
        tagged
    }

    /// Reads the sections of another node. One that cannot be read must not hide the rest of its answer.
    pub(crate) fn from_tagged(tagged: &TaggedSections) -> Self {
        let section = |wanted| tagged.iter().find(|(tag, _)| *tag == wanted).map(|(_, bytes)| bytes);
        Self { damage: section(DAMAGE).and_then(|bytes| decode(bytes).ok()).unwrap_or_default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_skips_the_sections_of_a_later_release() {
        let sections = Sections { damage: vec![DamagedNode { node: NodeKey(7), why: "w".to_owned(), obstacle: None }] };
        let mut tagged = sections.to_tagged();
        tagged.insert(0, (999, Bytes::from_static(b"later")));
        assert_eq!(Sections::from_tagged(&tagged), sections);
        assert_eq!(Sections::from_tagged(&tagged[..1].to_vec()), Sections::default());
    }
}
