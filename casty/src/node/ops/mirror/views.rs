//! Tells operators about the views that a deploy has made outdated.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::label;
use crate::node::ops::report::words::form;
use crate::node::ops::report::{Finding, FindingKind, Status};
use crate::storage::mirror::OutdatedViews;

/// Wrong views degrade the status when the copy has been complete for this long. A deploy may wait for `ok` before it replaces them.
pub(super) const WRONG_VIEWS_GRACE: Duration = Duration::from_secs(600);

/// The outdated views that the leaders of a mirror's groups have found in its sink.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ViewNotice {
    pub(crate) views: OutdatedViews,
    /// Whether the [grace](WRONG_VIEWS_GRACE) is over.
    pub(crate) is_overdue: bool,
}

impl ViewNotice {
    pub(crate) fn add(&mut self, other: &Self) {
        self.views = self.views.join(&other.views);
        self.is_overdue |= other.is_overdue;
    }

    /// Returns the views that give wrong results, with the command that mends them.
    pub(super) fn cause(&self, mirror: &str) -> Option<String> {
        let wrong = &self.views.wrong;
        (!wrong.is_empty()).then(|| format!("it has {}; run {}", listed(wrong), command(mirror)))
    }

    pub(super) fn findings(&self, mirror: &str) -> Vec<Finding> {
        let OutdatedViews { wrong, lacking } = &self.views;
        let remedy = format!("When all nodes run the same program, run {}.", command(mirror));
        let of_wrong = if self.is_overdue { Status::Degraded } else { Status::Ok };

        let mut findings = Vec::new();
        for (names, status, effect) in [
            (wrong, of_wrong, "queries can get wrong results"),
            (lacking, Status::Ok, "queries may lack a column, or be slow"),
        ] {
            if !names.is_empty() {
                let text = format!("The mirror `{mirror}` has {}, so {effect}.", listed(names));
                findings.push(Finding::new(FindingKind::MirrorViewsOutdated, status, text, &remedy));
            }
        }
        findings
    }
}

fn listed(names: &BTreeSet<String>) -> String {
    let quoted: Vec<_> = names.iter().map(|name| format!("`{}`", label(name))).collect();
    format!("the outdated {} {}", form(names.len(), "view", "views"), quoted.join(", "))
}

fn command(mirror: &str) -> String {
    format!("`casty mirror views {mirror} | psql DATABASE`")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_wrong_view_degrades_the_status_and_only_after_the_grace() {
        let views = OutdatedViews { wrong: ["sale".to_owned()].into(), lacking: ["till".to_owned()].into() };
        let mut notice = ViewNotice { views, is_overdue: false };
        let statuses = |notice: &ViewNotice| notice.findings("reports").iter().map(|it| it.status).collect::<Vec<_>>();
        assert_eq!(statuses(&notice), [Status::Ok, Status::Ok]);

        notice.add(&ViewNotice { is_overdue: true, ..ViewNotice::default() });
        assert_eq!(statuses(&notice), [Status::Degraded, Status::Ok]);
    }
}
