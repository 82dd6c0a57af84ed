//! The caller's side of an index that entities are left out of.

use super::listing::{Part, ScanError, Scanner};
use crate::entity::scan::{Found, Wanted};

impl Scanner {
    /// Returns the pages of a part, if its `answers` refuse a look-up only because entities are left out. Fails instead, and names them,
    /// unless the look-up is partial.
    pub(super) async fn partial_pages(
        &self,
        part: Part,
        wanted: &Wanted,
        answers: &[(Part, Found)],
    ) -> Result<Option<Vec<(Part, Found)>>, ScanError> {
        let Wanted::Index(range) = wanted else { return Ok(None) };
        if !answers.iter().any(|(_, found)| matches!(found, Found::Building(build) if build.has_failed)) {
            return Ok(None);
        }
        let mut pages = Vec::new();
        for (part, found) in self.ask_all(part, Wanted::PartialIndex(range.clone())).await {
            // The build has failed for another reason, or the leader runs 0.1.2. The first answer has the cause.
            let Found::PartialIndex(page, ids) = found else { return Ok(None) };
            if !ids.is_empty() && !self.is_partial {
                return Err(ScanError::Incomplete { entity_type: self.name.to_string(), ids });
            }
            pages.push((part, Found::Index(page)));
        }
        Ok(Some(pages))
    }
}
