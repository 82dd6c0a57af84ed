//! The newest backup and the newest failure. Each node passes them to each new peer, so they outlast a rolling restart.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::protocol::BackupMessage;
use super::{BackupReport, Backups};
use crate::base::{NodeId, NodeKey, line};
use crate::ledger::millis;
use crate::node::ops::restore::offline::manifest::ClusterBackup;
use crate::node::peers::Capability;

/// The results of backups of which a node has heard. The order in which it hears of them does not matter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BackupNews {
    pub(crate) last: Option<BackupReport>,
    /// Always later than `last`.
    pub(crate) failure: Option<BackupFailure>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct BackupFailure {
    /// The first field, so that the latest failure is the greatest.
    pub(crate) time_ms: u64,
    pub(crate) node: NodeId,
    pub(crate) cause: String,
}

impl BackupNews {
    fn last_ms(&self) -> Option<u64> {
        self.last.as_ref().map(|last| last.time_ms)
    }

    fn merge(&mut self, other: Self) {
        if other.last_ms() > self.last_ms() {
            self.last = other.last;
        }
        let latest = self.failure.take().max(other.failure);
        self.failure = latest.filter(|failure| Some(failure.time_ms) > self.last_ms());
    }
}

impl Backups {
    pub(crate) fn last(&self) -> Option<BackupReport> {
        self.news.lock().last.clone()
    }

    /// Returns the newest failure, unless a later backup has succeeded.
    pub(crate) fn failure(&self) -> Option<BackupFailure> {
        self.news.lock().failure.clone()
    }

    pub(crate) fn hear(&self, news: BackupNews) {
        self.news.lock().merge(news);
    }

    /// Remembers a backup of which a peer knows, if it is the newest one.
    pub(crate) fn note(&self, last: Option<BackupReport>) {
        self.hear(BackupNews { last, failure: None });
    }

    /// Notifies all nodes of a backup that this node has written into `folder`.
    pub(crate) fn note_own(self: &Arc<Self>, folder: &Path, backup: &ClusterBackup) {
        let name = folder.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let report =
            BackupReport { node: self.core.id().clone(), name, time_ms: millis(backup.time), bytes: backup.bytes };
        self.spread(BackupNews { last: Some(report), failure: None });
    }

    /// Notifies all nodes of a failure.
    pub(crate) fn note_own_failure(self: &Arc<Self>, time: SystemTime, cause: &dyn Display) {
        let failure =
            BackupFailure { time_ms: millis(time), node: self.core.id().clone(), cause: line(&cause).to_string() };
        self.spread(BackupNews { last: None, failure: Some(failure) });
    }

    pub(crate) fn spread(self: &Arc<Self>, news: BackupNews) {
        self.hear(news);
        for member in self.core.links().members() {
            self.greet(member.key);
        }
    }

    /// Sends a peer all that this node knows.
    pub(crate) fn greet(self: &Arc<Self>, peer: NodeKey) {
        let news = self.news.lock().clone();
        if news != BackupNews::default() && self.core.links().supports(peer, Capability::Troubles) {
            self.send(peer, &BackupMessage::News(news));
        }
    }
}
