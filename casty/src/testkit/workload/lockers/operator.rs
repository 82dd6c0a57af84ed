//! The operator of the mirror, who waits for it, and orders a copy when it has stopped.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{sleep, timeout};

use super::{LOCKERS, Lockers, Started};
use crate::base::BoxError;
use crate::node::ops::mirror::{Mirror, MirrorError};
use crate::testkit::sim::Client;
use crate::testkit::workload::objects::locker::Open;
use crate::testkit::workload::progress::finished;

/// The pauses between two commands on one node, in milliseconds.
const PAUSE_MS: Range<u64> = 100..2_000;

/// After this time, the operator cancels a command.
const PATIENCE: Duration = Duration::from_millis(1_500);

impl Lockers {
    /// Gives commands through the node of the client, until the faults have ended.
    pub(in crate::testkit) async fn operate(self, mut client: Client) {
        let Some(started) = Started::of(&client).await else { return };
        loop {
            let next = client.now() + Duration::from_millis(client.random(PAUSE_MS));
            while client.goes_on() && client.now() < next {
                sleep(Duration::from_millis(PAUSE_MS.start)).await;
            }
            if !client.goes_on() {
                return;
            }
            // Each command may fail among the faults.
            match client.random(0..8) {
                0 if self.plan.operator_copies => self.copy(&started.mirror, &client, "without need").await,
                1 if self.plan.operator_retires => {
                    client.note("the operator retires the mirror");
                    self.server.lock().was_retired = true;
                    let _ = timeout(PATIENCE, started.mirror.retire()).await;
                }
                _ => _ = self.wait(&started.mirror, &client).await,
            }
        }
    }

    /// Ends the faults of the sink, and checks that it gets exactly what the lockers report.
    pub(in crate::testkit) async fn check_equal(self, client: Client) -> Result<(), String> {
        self.server.lock().heal();
        let started = Started::of(&client).await.ok_or("the node has stopped")?;
        let needs_operator = {
            let server = self.server.lock();
            server.may_stop(&self.journal()) || !server.refused.is_empty()
        };
        if !needs_operator {
            // `caught_up` would wake a feeder that has missed a mark.
            finished(&client, &started.types[0], || self.compare(&started)).await?;
        }
        finished(&client, &started.types[0], || async {
            self.wait(&started.mirror, &client).await?;
            self.compare(&started).await
        })
        .await
    }

    /// Checks that the replicas of the client's node lose all marks.
    pub(in crate::testkit) async fn check_marks(client: Client) -> Result<(), String> {
        let started = Started::of(&client).await.ok_or("the node has stopped")?;
        finished(&client, &started.types[0], || async {
            for (group, _) in client.node().groups() {
                let Some(table) = client.node().table(group) else { continue };
                let table = table.lock();
                let bytes = table.check_marks(&table.whole()?.1)?;
                if bytes > 0 {
                    return Err(format!("group {group} has {bytes} bytes of marks").into());
                }
            }
            Ok(())
        })
        .await
    }

    async fn compare(&self, started: &Started) -> Result<(), BoxError> {
        let asks: Vec<_> =
            (0..LOCKERS).map(|locker| started.lockers(locker).ask(locker.to_string(), Open).into_future()).collect();
        let mut lockers: BTreeMap<u64, _> = (0..).zip(try_join_all(asks).await?).collect();
        lockers.retain(|_, content| content.stamp != 0);
        Ok(self.server.lock().database.compare(&lockers, started.version, &self.plan)?)
    }

    /// Waits for the mirror, and checks the answer.
    async fn wait(&self, mirror: &Mirror, client: &Client) -> Result<(), BoxError> {
        let answered = self.journal().answered.clone();
        let removals = self.removals();
        let result = timeout(PATIENCE, mirror.caught_up()).await.map_err(|_| "the mirror has not caught up")?;
        self.note_losses(client);
        match &result {
            Ok(()) if self.removals() == removals && !client.may_miss_writes() => {
                client.note("the mirror has caught up");
                let server = self.server.lock();
                for (locker, stamp) in answered {
                    if let Err(how) = server.database.check_has(locker, stamp, &self.plan, &self.journal()) {
                        client.violates("after `caught_up`, the sink has each answered write", how);
                    }
                }
            }
            Err(MirrorError::Stopped { cause, .. }) => {
                if !self.server.lock().may_stop(&self.journal()) {
                    client.violates("a mirror stops only if something went back", cause);
                }
                self.copy(mirror, client, &format!("because {cause}")).await;
            }
            Err(error @ MirrorError::Refused { .. }) if self.server.lock().refused.is_empty() => {
                client.violates("each program can mirror each locker", error.to_string());
            }
            _ => {}
        }
        Ok(result?)
    }

    /// Counts the events by which the sink can lose a row that it had.
    fn removals(&self) -> u64 {
        let server = self.server.lock();
        server.setbacks + server.refused.len() as u64
    }

    async fn copy(&self, mirror: &Mirror, client: &Client, why: &str) {
        client.note(format!("the operator orders a copy {why}"));
        self.server.lock().was_copy_ordered = true;
        // The next wait shows whether the mirror still needs one.
        let _ = timeout(PATIENCE, mirror.copy()).await;
    }
}
