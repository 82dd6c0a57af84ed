//! Finds out whether one entry of a map has a variant that the reading program lacks.
//!
//! An entity with such an entry runs as usual. Only the code that reads the entry fails, before it can take the variant for another one.

use std::panic::resume_unwind;
use std::sync::Arc;

use super::Variants;
use crate::codec::ProtectedField;

/// The entries of one entity that a program with an older version may be unable to read.
#[derive(Clone, Debug)]
pub(crate) struct NewEntries {
    pub(crate) variants: Arc<Variants>,
    /// The version of the stored state.
    pub(crate) stored: u32,
    /// The version of the reading program.
    pub(crate) program: u32,
}

/// Those of one map.
#[derive(Debug)]
pub(crate) struct NewEntriesOfMap {
    all: NewEntries,
    name: String,
    /// The version in which the map came into its field.
    since: u32,
}

/// An entry or a persistent field that only a newer program can read or change. A map ends its handler with this value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NewerEntry {
    #[error(
        "cannot read an entry of the map `{map}`: it uses a variant that version {version} has added, and this program is older; deploy version {version}"
    )]
    Variant { map: Box<str>, version: u32 },
    #[error("cannot change an entry of a map: {field}")]
    Field { field: ProtectedField, version: u32 },
    #[error("cannot change the field `{name}`: {field}")]
    InState { name: &'static str, field: ProtectedField, version: u32 },
}

impl NewerEntry {
    /// Returns the version that a program needs for the entry.
    pub(crate) fn version(&self) -> u32 {
        let (Self::Variant { version, .. } | Self::Field { version, .. } | Self::InState { version, .. }) = self;
        *version
    }

    pub(super) fn end_handler(self) -> ! {
        // This is no fault of the program, so the panic hook is skipped.
        resume_unwind(Box::new(self))
    }
}

impl NewEntries {
    /// Returns `None` if the types of the map with this name have gained no variant.
    pub(crate) fn of_map(&self, name: &str, since: u32) -> Option<NewEntriesOfMap> {
        let may_have_some = self.variants.may_be_in_map(self.stored, name);
        may_have_some.then(|| NewEntriesOfMap { all: self.clone(), name: name.to_owned(), since })
    }
}

impl NewEntriesOfMap {
    /// Checks an entry, and its key unless the program has named that itself.
    pub(crate) fn find(&self, key: Option<&[u8]>, entry: &[u8]) -> Option<NewerEntry> {
        let NewEntries { variants, stored, program } = &self.all;
        let needed = variants.needed_by_entry(*stored, (&self.name, self.since), key, entry);
        needed
            .filter(|version| version > program)
            .map(|version| NewerEntry::Variant { map: self.name.as_str().into(), version })
    }

    /// Ends the code that is about to decode such an entry.
    #[cold]
    pub(super) fn check(&self, key: Option<&[u8]>, entry: &[u8]) {
        if let Some(entry) = self.find(key, entry) {
            entry.end_handler();
        }
    }
}
