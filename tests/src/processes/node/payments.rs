//! Runs the [payments](crate::payments) in a node program, together with an archive and a mirror.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

use casty::archive::{Archive, Point};
use casty::mirror::Mirror;
use casty::monitor::JsonLines;
use casty::prelude::*;
use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use tokio::time::interval;

use super::Answer;
use crate::payments::payer::{PAYER, Payer, UNKEYED};
use crate::payments::{FileSink, Provider};
use crate::readers::{disagreements, text_of};

/// The archive's folder, inside the folder of the run.
pub(crate) const ARCHIVE: &str = "archive";

/// The size above which a table splits.
const TABLE_BYTES: usize = 1 << 20;

/// The number of entities that together fill a table.
const LARGE_ENTITIES: usize = 16;

/// The id of the entity whose histories are unsolvable, and the request key of its run.
const GAMBLER: &str = "gambler";

/// An order to a node with the option `--outside`. Purchases have request keys, so they can be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum PaymentOrder {
    /// Sends the purchase with this number, without waiting for the cluster.
    Send(u32),
    /// Begins these purchases and the run with the unsolvable histories, and keeps them open by pausing a flow.
    Hold(Range<u32>),
    /// Ends that pause.
    Release,
    /// Begins these purchases, and waits for their ends.
    Complete(Range<u32>),
    /// Completes the unsolvable histories with this payee.
    Gamble(u32),
    /// Fills a table, and waits until its group splits by itself.
    Overfill,
    /// Makes a restore point. The answer is [`Answer::Point`].
    Point,
    /// Compares the readers of the second point with this restored cluster. The answer is [`Answer::Differences`].
    CheckReaders(Point, Point),
    /// Resumes these entity types, and copies the mirror again, as an operator does after a restore.
    Resume(Vec<String>),
    /// Compares the mirror with the cluster. The answer is [`Answer::Differences`].
    CheckMirror,
}

pub(super) struct Payments {
    node: Node,
    payers: Entities<Payer>,
    mirror: Mirror,
    sink: FileSink,
}

impl Payments {
    pub(super) fn configure(config: NodeConfig, outside: &Path) -> NodeConfig {
        let archive = Archive::new(outside.join(ARCHIVE)).every(Duration::from_secs(1));
        config.archive(archive).provide(Provider::in_folder(outside)).split_above(TABLE_BYTES as u64)
    }

    pub(super) async fn start(node: &Node, outside: &Path) -> Result<Self, BoxError> {
        let payers = node.entities(PAYER).start().await?;
        let sink = FileSink::in_folder(outside);
        let mirror = node.mirror("payers", sink.clone()).add(lines()).start().await?;
        Ok(Self { node: node.clone(), payers, mirror, sink })
    }

    pub(super) async fn handle(&self, order: PaymentOrder) -> Result<Answer, BoxError> {
        let monitor = self.node.monitor();
        match order {
            PaymentOrder::Send(number) => {
                let buyer = self.buyer(number);
                // If a fault loses the request, `Complete` repeats it.
                tokio::spawn(async move { drop(buyer.purchase(number).await) });
            }
            PaymentOrder::Hold(numbers) => {
                monitor.pause(PAYER, Some("pay")).await?;
                for number in numbers {
                    self.buyer(number).purchase(number).await?;
                }
                self.payers.keyed(GAMBLER, GAMBLER).gamble().await?;
            }
            PaymentOrder::Release => drop(monitor.resume(PAYER, Some("pay")).await?),
            PaymentOrder::Complete(numbers) => drop(try_join_all(numbers.map(|number| self.complete(number))).await?),
            PaymentOrder::Gamble(payee) => self.gamble(payee).await?,
            PaymentOrder::Overfill => self.overfill().await?,
            PaymentOrder::Point => return Ok(Answer::Point(monitor.archive()?.point().await?)),
            PaymentOrder::CheckReaders(earlier, point) => {
                return Ok(Answer::Differences(disagreements(&self.node, PAYER, &lines(), earlier, point).await?));
            }
            PaymentOrder::Resume(types) => {
                self.mirror.copy().await?;
                for name in types {
                    monitor.resume(&name, None).await?;
                }
            }
            PaymentOrder::CheckMirror => {
                self.mirror.caught_up().await?;
                return Ok(Answer::Differences(self.sink.differences(&text_of(monitor.export(lines())).await?)?));
            }
        }
        Ok(Answer::Done)
    }

    fn buyer(&self, number: u32) -> EntityRef<Payer> {
        self.payers.keyed(number.to_string(), "purchase")
    }

    async fn complete(&self, number: u32) -> Result<(), BoxError> {
        let run = self.buyer(number).purchase(number).await?;
        // The provider's records show whether the run has done its work.
        let _ = self.payers.outcome(number.to_string(), run).await?;
        Ok(())
    }

    async fn gamble(&self, payee: u32) -> Result<(), BoxError> {
        let gambler = self.payers.entity(GAMBLER);
        gambler.set_payee(payee).await?;
        let waiting = self.payers.keyed(GAMBLER, GAMBLER).gamble().await?;
        let unkeyed = gambler.pay(UNKEYED).await?;
        let _ = self.payers.outcome(GAMBLER, waiting).await?;
        let _ = self.payers.outcome(GAMBLER, unkeyed).await?;
        Ok(())
    }

    async fn overfill(&self) -> Result<(), BoxError> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for id in (0..1_000).map(|number| format!("large-{number}")) {
            groups.entry(self.payers.group_of(&id)).or_default().push(id);
        }
        // Earlier splits may have left groups with a single bucket, which cannot split again.
        let (group, ids) = groups.into_iter().max_by_key(|(_, ids)| ids.len()).ok_or("there is no group")?;
        for id in ids.iter().take(LARGE_ENTITIES) {
            self.payers.entity(id.as_str()).grow(TABLE_BYTES / LARGE_ENTITIES).await?;
        }

        let mut looks = interval(Duration::from_millis(50));
        while ids.iter().all(|id| self.payers.group_of(id) == group) {
            looks.tick().await;
        }
        Ok(())
    }
}

fn lines() -> JsonLines {
    JsonLines::of::<Payer>(PAYER)
}
