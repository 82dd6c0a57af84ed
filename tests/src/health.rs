//! Waits for the findings of a cluster, and for their end.

use std::time::Duration;

use casty::cluster::Node;
use casty::monitor::{Finding, FindingKind, Health, Status};
use tokio::time::{Instant, MissedTickBehavior, interval};

use crate::cluster::DEADLINE;

/// How often a test asks for the health.
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// Waits until the health that a node reports fulfils a condition.
///
/// # Panics
///
/// Panics with the last health if that takes more than twice the [`DEADLINE`].
pub async fn health_with(node: &Node, condition: impl Fn(&Health) -> bool) -> Health {
    let started = Instant::now();
    let mut looks = interval(LOOK_PERIOD);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        looks.tick().await;
        let health = node.monitor().cluster().await.health.clone();
        if condition(&health) {
            return health;
        }
        assert!(started.elapsed() < 2 * DEADLINE, "{} still reports {health:#?}", node.id());
    }
}

/// Returns whether the health has a finding of this kind.
pub fn has(health: &Health, kind: FindingKind) -> bool {
    health.findings.iter().any(|finding| finding.kind == kind)
}

fn is_about(finding: &Finding, kind: FindingKind, details: &[&str]) -> bool {
    finding.kind == kind && details.iter().all(|detail| finding.text.contains(detail))
}

/// Asserts that a finding has this kind, and that its text mentions all these names, figures or causes.
#[track_caller]
pub fn assert_is_about(finding: &Finding, kind: FindingKind, details: &[&str]) {
    assert!(is_about(finding, kind, details), "{finding:?} is no {kind:?} about {details:?}");
}

/// Waits until a node reports a finding with this status and kind. The health must be at least as bad.
pub async fn finding(node: &Node, status: Status, kind: FindingKind) -> Finding {
    finding_about(node, status, kind, &[]).await
}

/// Works like [`finding`], for one whose text mentions all these names, figures or causes.
pub async fn finding_about(node: &Node, status: Status, kind: FindingKind, details: &[&str]) -> Finding {
    let fits = |finding: &&Finding| finding.status == status && is_about(finding, kind, details);
    let find = |health: &Health| health.findings.iter().find(fits).cloned();
    let health = health_with(node, |health| find(health).is_some()).await;
    assert!(health.status >= status, "{health:#?}");
    find(&health).expect("the finding")
}

/// Waits until a node reports `ok`, without any note. The disk of the machine that runs the test may be almost full.
pub async fn all_is_well(node: &Node) {
    let is_of_machine = |finding: &Finding| finding.kind == FindingKind::DiskAlmostFull;
    health_with(node, |health| health.status == Status::Ok && health.findings.iter().all(is_of_machine)).await;
}
