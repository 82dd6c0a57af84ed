//! The state of a mirror, as operators see it.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::orders::unavailable;
use super::views::{ViewNotice, WRONG_VIEWS_GRACE};
use super::{Feed, MirrorError, Mirroring};
use crate::base::{GroupId, label, line};
use crate::entity::table::mirrors::MIRRORS_MAX;
use crate::node::ops::report::words::{form, span};
use crate::node::ops::report::{Finding, FindingKind, Status};

/// A mirror that is further behind, or has failed for longer, degrades the status.
const MIRROR_LAG_MAX: Duration = Duration::from_secs(60);

const COPY_BEGINS: &str = "begins when all nodes run the same mirror";

/// A mirror of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct MirrorReport {
    /// Its name.
    pub name: String,
    /// The worst state among its groups.
    pub state: MirrorState,
    /// Why it waits, fails or has stopped, or which of its views give wrong results.
    pub cause: Option<String>,
    /// The sink has all changes that are older than this, except for refused rows and those that a copy has not reached.
    pub lag_ms: u64,
    /// The number of changed rows that wait for the sink.
    pub waiting: u64,
    /// The number of [refused](super::Mirror::refused) rows.
    pub refused: u64,
    /// Whether the sink lacks nothing but the waiting and the refused rows.
    pub is_complete: bool,
    /// The number of rows that the last copy has read so far.
    pub copied: u64,
}

/// The state of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum MirrorState {
    /// The copy is complete, and the sink gets each change.
    Following,
    /// A copy runs.
    Copying,
    /// A group has no leader that runs the mirror, or a copy waits for the end of a deploy.
    Waiting,
    /// The last call to the sink has failed. casty keeps trying.
    Failing,
    /// It needs an operator.
    Stopped,
    /// An operator has ended it.
    Retired,
}

/// Why a group sends nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the sink fails: {}", line(.0))]
    Sink(String),
    #[error("the sink refuses to delete outdated rows: {}", line(.0))]
    Unswept(String),
    #[error("a leader cannot read its rows: {}", line(.0))]
    Table(String),
    #[error("several leaders in a row have ended during a batch")]
    Crashes,
    #[error("the sink has gone back in time, or has writes that a group has lost")]
    UnknownPosition,
    #[error("the cluster is restored or new, and the sink may have writes that it lacks")]
    OtherHistory,
    #[error("the sink belongs to the cluster `{}`", label(.0))]
    OtherCluster(String),
    #[error("`hold_reminders` also holds mirrors")]
    Held,
    #[error("the cluster already has {MIRRORS_MAX} other mirrors")]
    NoSlot,
    #[error("an operator has retired it")]
    Retired,
    #[error("the cluster has not reached the level of casty 0.1.3")]
    Level,
    #[error("the program of a leader does not run it")]
    NoProgram,
    #[error("a group has no leader that answers")]
    NoLeader,
}

/// The part of a feeder's memory that the status needs.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The sink has all changes before this time. It is `None` while the feeder waits for the next one.
    pub(super) since_ms: Option<u64>,
    pub(super) obstacle: Option<(Obstacle, Instant)>,
    /// Since when the copy has been complete, and a view wrong.
    wrong_views_since: Option<Instant>,
}

/// The figures of a mirror in one group, or their sum for several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(super) lag_ms: u64,
    pub(super) waiting: u64,
    pub(super) refused: u64,
    copied: u64,
    is_incomplete: bool,
    /// Whether the marks have used up their space.
    has_gap: bool,
    /// Whether a copy waits for a deploy.
    awaits_copy: bool,
    /// Whether the mirror is not retired.
    is_active: bool,
    obstacle: Option<Obstacle>,
    /// For how long there has been an obstacle.
    blocked_ms: u64,
    /// This travels in the notices of a node, because the other fields have the format of level 3.
    #[serde(skip)]
    pub(crate) views: ViewNotice,
}

/// The figures of the groups that a node leads, for each mirror that it knows.
pub(crate) type NodeMirrors = BTreeMap<String, BTreeMap<GroupId, Figures>>;

impl Obstacle {
    fn state(&self) -> MirrorState {
        match self {
            Self::Sink(_) | Self::Table(_) | Self::Unswept(_) | Self::Crashes => MirrorState::Failing,
            Self::Level | Self::NoProgram | Self::NoLeader => MirrorState::Waiting,
            Self::UnknownPosition | Self::OtherHistory | Self::OtherCluster(_) | Self::Held | Self::NoSlot => {
                MirrorState::Stopped
            }
            Self::Retired => MirrorState::Retired,
        }
    }

    pub(super) fn is_failure(&self) -> bool {
        self.state() == MirrorState::Failing
    }

    pub(super) fn needs_operator(&self) -> bool {
        self.state() >= MirrorState::Stopped || matches!(self, Self::Unswept(_))
    }

    pub(super) fn remedy(&self, mirror: &str) -> String {
        match self {
            Self::Sink(_) => "Check the sink. No write waits for it, and the mirror continues by itself.".to_owned(),
            Self::Unswept(_) => {
                "Remove the constraint or the trigger that keeps them. Other changes still arrive.".to_owned()
            }
            Self::Table(_) | Self::NoLeader => "Check the nodes. The mirror continues by itself.".to_owned(),
            Self::Crashes => format!(
                "It continues within ten minutes. If its rows or its sink crash the nodes, run `casty mirror retire {mirror}`."
            ),
            Self::UnknownPosition | Self::OtherHistory => {
                format!("Save what only the sink has. Then run `casty mirror copy {mirror}`, which overwrites it.")
            }
            Self::OtherCluster(_) => {
                format!("Give this cluster a sink of its own, or run `casty mirror retire {mirror}`.")
            }
            Self::Held => "Restart the nodes without that setting.".to_owned(),
            Self::NoSlot => "End one of them with `casty mirror retire`.".to_owned(),
            Self::Retired => format!("Remove it from the program, or begin again with `casty mirror copy {mirror}`."),
            Self::Level => "Finish the upgrade of all nodes.".to_owned(),
            Self::NoProgram => format!("Start it on all nodes, or end it with `casty mirror retire {mirror}`."),
        }
    }

    pub(super) fn error(&self, mirror: &str) -> MirrorError {
        if self.needs_operator() {
            MirrorError::Stopped { mirror: mirror.to_owned(), cause: self.to_string(), remedy: self.remedy(mirror) }
        } else {
            unavailable(mirror, &self.to_string())
        }
    }
}

impl Figures {
    /// Returns the figures of a group about which nothing else is known.
    pub(crate) fn blocked(obstacle: Obstacle) -> Self {
        Self { is_incomplete: true, obstacle: Some(obstacle), ..Self::default() }
    }

    fn of(name: &str, feed: &Feed, now_ms: u64) -> Self {
        let view = feed.led.table.mirror(name);
        if view.is_retired {
            return Self::blocked(Obstacle::Retired);
        }
        let head = view.head.unwrap_or_default();
        let mut progress = feed.progress.lock();
        let (obstacle, since) = progress.obstacle.clone().unzip();

        let views = feed.program.as_ref().map(|program| program.source.outdated_views.get()).unwrap_or_default();
        let is_due = !views.wrong.is_empty() && head.is_complete();
        progress.wrong_views_since = is_due.then(|| progress.wrong_views_since.unwrap_or_else(Instant::now));
        let is_overdue = progress.wrong_views_since.is_some_and(|since| since.elapsed() > WRONG_VIEWS_GRACE);

        Self {
            lag_ms: if head.is_behind() { now_ms.saturating_sub(progress.since_ms.unwrap_or(now_ms)) } else { 0 },
            waiting: head.waiting.rows(),
            refused: head.refused.rows(),
            copied: if head.awaits_copy() { 0 } else { head.copied },
            is_incomplete: !head.is_complete() || obstacle.as_ref().is_some_and(Obstacle::needs_operator),
            has_gap: head.has_gap,
            awaits_copy: head.awaits_copy() && head.has_room_for_refusals(),
            is_active: true,
            obstacle,
            blocked_ms: since.map_or(0, |since| since.elapsed().as_millis() as u64),
            views: ViewNotice { views, is_overdue },
        }
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.lag_ms = self.lag_ms.max(other.lag_ms);
        self.waiting = self.waiting.saturating_add(other.waiting);
        self.refused = self.refused.saturating_add(other.refused);
        self.copied = self.copied.saturating_add(other.copied);
        self.is_incomplete |= other.is_incomplete;
        self.has_gap |= other.has_gap;
        self.awaits_copy |= other.awaits_copy;
        self.is_active |= other.is_active;
        self.views.add(&other.views);
        let rank = |figures: &Self| (figures.obstacle.as_ref().map(Obstacle::state), figures.blocked_ms);
        if rank(other) > rank(self) {
            self.obstacle.clone_from(&other.obstacle);
            self.blocked_ms = other.blocked_ms;
        }
    }

    pub(crate) fn report(&self, name: &str) -> MirrorReport {
        let (state, cause) = match &self.obstacle {
            Some(obstacle) => (obstacle.state(), Some(obstacle.to_string())),
            None if self.awaits_copy => (MirrorState::Waiting, Some(format!("a new copy {COPY_BEGINS}"))),
            None if self.is_incomplete => (MirrorState::Copying, None),
            None => (MirrorState::Following, None),
        };
        MirrorReport {
            name: name.to_owned(),
            state,
            cause: cause.or_else(|| self.views.cause(name)),
            lag_ms: self.lag_ms,
            waiting: self.waiting,
            refused: self.refused,
            is_complete: !self.is_incomplete,
            copied: self.copied,
        }
    }

    pub(crate) fn findings(&self, name: &str) -> Vec<Finding> {
        let name = label(&name).to_string();
        let mut findings = Vec::new();
        let mut add = |kind, is_bad, text: &str, remedy: &str| {
            let status = if is_bad { Status::Degraded } else { Status::Ok };
            findings.push(Finding::new(kind, status, format!("The mirror `{name}` {text}."), remedy));
        };

        let is_long = |ms| Duration::from_millis(ms) > MIRROR_LAG_MAX;
        let behind = format!("is {} behind", span(self.lag_ms / 1_000));
        match &self.obstacle {
            Some(Obstacle::Retired) if self.is_active => add(
                FindingKind::MirrorRetired,
                true,
                "is retired in only some groups",
                &format!("Run `casty mirror retire {name}` or `casty mirror copy {name}` again."),
            ),
            // The setting has a finding of its own.
            Some(Obstacle::Held) => add(FindingKind::MirrorStopped, false, "is held", &Obstacle::Held.remedy(&name)),
            Some(Obstacle::Retired) => {
                add(FindingKind::MirrorRetired, false, "is retired", &Obstacle::Retired.remedy(&name))
            }
            Some(obstacle) if obstacle.needs_operator() => {
                add(FindingKind::MirrorStopped, true, &format!("has stopped: {obstacle}"), &obstacle.remedy(&name));
            }
            Some(obstacle) if is_long(self.lag_ms) => {
                add(FindingKind::MirrorBehind, true, &format!("{behind}: {obstacle}"), &obstacle.remedy(&name))
            }
            Some(obstacle) => {
                let is_bad = (obstacle.is_failure() || self.is_incomplete && *obstacle == Obstacle::NoProgram)
                    && is_long(self.blocked_ms);
                add(FindingKind::MirrorWaiting, is_bad, &format!("waits: {obstacle}"), &obstacle.remedy(&name));
            }
            None if self.has_gap => add(
                FindingKind::MirrorBehind,
                is_long(self.lag_ms),
                &format!("{behind}, and copies all rows again, because its backlog was full"),
                "Wait. If the copy never completes, the sink is too slow: make it faster, or raise `backlog_max`.",
            ),
            None if is_long(self.lag_ms) => {
                add(FindingKind::MirrorBehind, true, &behind, "Check the load of the sink, or mirror fewer types.")
            }
            None if self.awaits_copy => {
                add(FindingKind::MirrorCopying, false, "needs a new copy", &format!("It {COPY_BEGINS}."))
            }
            None if self.is_incomplete => {
                add(
                    FindingKind::MirrorCopying,
                    false,
                    "is not complete yet",
                    &format!("Wait for its copy with `casty mirror wait {name}`."),
                );
            }
            None => {}
        }

        if self.refused > 0 {
            add(
                FindingKind::MirrorRefusedRows,
                true,
                &format!("lacks {} refused {}", self.refused, form(self.refused as usize, "row", "rows")),
                &format!("Run `casty mirror refused {name}`, mend the cause, and run `casty mirror wait {name}`."),
            );
        }
        findings.extend(self.views.findings(&name));
        findings
    }
}

impl Mirroring {
    /// Returns the outdated views of the mirrors for which this node leads a group.
    pub(crate) fn view_notices(&self) -> BTreeMap<String, ViewNotice> {
        let mut notices = BTreeMap::<_, ViewNotice>::new();
        for (name, groups) in self.figures() {
            for figures in groups.values().filter(|figures| figures.views != ViewNotice::default()) {
                notices.entry(name.clone()).or_default().add(&figures.views);
            }
        }
        notices
    }

    pub(crate) fn figures(&self) -> NodeMirrors {
        let mut mirrors: NodeMirrors =
            self.programs.lock().keys().map(|name| (name.clone(), BTreeMap::new())).collect();
        let feeds = self.feeds.lock().clone();
        for ((name, group), feed) in feeds {
            let figures = Figures::of(&name, &feed, self.now_ms());
            mirrors.entry(name).or_default().insert(group, figures);
        }
        mirrors
    }
}
