//! Finds the entities of a table that use [new variants](Variants).

use std::collections::BTreeMap;
use std::io::ErrorKind;

use serde::{Deserialize, Serialize};

use super::{IdRange, SharedState};
use crate::base::{BoxError, Direction, Page, label};
use crate::state::Variants;

/// How many of these entities the status names.
pub(crate) const NAMED_USERS: usize = 5;

/// The entities that use new variants, by the version that they need.
pub(crate) type VariantUsers = BTreeMap<u32, Users>;

/// The entities that need one version.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Users {
    pub(crate) count: u64,
    /// The first ids. Long ones are shortened.
    pub(crate) ids: Vec<String>,
}

impl Users {
    pub(crate) fn add(&mut self, id: &str) {
        self.count += 1;
        if self.ids.len() < NAMED_USERS {
            self.ids.push(label(&id).to_string());
        }
    }
}

impl SharedState {
    /// Looks at one page of a type's entities, whose ids begin at `from`. Returns where the next page begins.
    pub(crate) fn add_variant_users(
        &self,
        entity_type: u32,
        variants: &Variants,
        from: Vec<u8>,
        users: &mut VariantUsers,
    ) -> Result<Option<Vec<u8>>, BoxError> {
        let page = self.ids(entity_type, &IdRange { prefix: String::new(), from, limit: usize::MAX })?;
        for id in &page.ids {
            let row = match self.row(entity_type, id) {
                // No program runs a damaged entity, and it must not hide the others.
                Err(error) if error.kind() == ErrorKind::InvalidData => continue,
                row => row?.unwrap_or_default(),
            };
            let Some(state) = &row.state else { continue };
            let read = |map, span| {
                let page = self.entries(entity_type, id, map, &span, Direction::Down)?;
                Ok(Page { rows: page.entries, rest: page.rest })
            };
            if let Some(version) = variants.needed_with_maps(state, &row.events, &read)? {
                users.entry(version).or_default().add(id);
            }
        }
        Ok(page.next)
    }
}
