//! Carries out the orders of the harness.

use std::sync::{Arc, OnceLock};

use casty::base::{BoxError, GroupId};
use casty::prelude::*;
use casty::testkit::workload::MapsAndFlows;
use tokio::task::AbortHandle;

use super::broken::fail_syncs;
use super::load::Load;
use super::logbook::{LOGBOOK, Logbook};
use super::payments::Payments;
use super::probe::Probe;
use super::{Answer, Options, Order, ReplicaProgress, Status};
use crate::bank::{Account, Deposit, GetBalance};

/// With this variable in its environment, a node does not start the entity types of the workload.
const NO_WORKLOAD: &str = "CASTY_NO_WORKLOAD";

/// Carries out orders.
pub(super) struct OrderHandler {
    node: Node,
    probe: Arc<Probe>,
    echoes: AbortHandle,
    options: Options,
    maps_and_flows: MapsAndFlows,
    types: OnceLock<Types>,
}

/// The entity types and the clients, which exist once the node is ready.
struct Types {
    accounts: Entities<Account>,
    /// `None` if [`NO_WORKLOAD`] is set, or the node keeps logbooks.
    load: Option<Load>,
    /// `None` unless the node has the option `--outside`.
    payments: Option<Payments>,
}

impl OrderHandler {
    pub(super) async fn open(
        options: &Options,
        node: Node,
        maps_and_flows: MapsAndFlows,
    ) -> Result<Arc<Self>, BoxError> {
        let probe = Probe::bind(&options.address).await?;
        let server = probe.clone();
        let echoes = tokio::spawn(async move {
            if let Err(error) = server.serve().await {
                tracing::error!(%error, "the node no longer answers pings");
            }
        });
        Ok(Arc::new(Self {
            node,
            probe,
            echoes: echoes.abort_handle(),
            options: options.clone(),
            maps_and_flows,
            types: OnceLock::new(),
        }))
    }

    /// Starts the entity types.
    pub(super) async fn declare(&self) -> Result<(), BoxError> {
        let accounts = self.node.entities::<Account>("account").start().await?;
        if self.options.logbooks {
            self.node.entities::<Logbook>(LOGBOOK).start().await?;
        }
        let has_workload = std::env::var_os(NO_WORKLOAD).is_none() && !self.options.logbooks;
        let load = if has_workload {
            Some(Load::prepare(&self.options, &self.node, &self.maps_and_flows).await?)
        } else {
            None
        };
        let payments = match &self.options.outside {
            Some(folder) => Some(Payments::start(&self.node, folder).await?),
            None => None,
        };
        // This is called only once.
        let _ = self.types.set(Types { accounts, load, payments });
        Ok(())
    }

    fn load(&self) -> Result<&Load, BoxError> {
        Ok(self.types()?.load.as_ref().ok_or("the node has no workload")?)
    }

    /// Carries out an order, and returns the answer.
    pub(super) async fn handle(&self, order: Order) -> Result<Answer, BoxError> {
        Ok(match order {
            Order::Status => Answer::Status(self.status()),
            Order::Replicas => Answer::Replicas(self.replicas()),
            Order::Caller(_) => return Err("a node is no caller".into()),
            Order::Deposit { account, amount } => {
                Answer::Balance(self.types()?.accounts.entity(account).deposit(Deposit { amount }).await?)
            }
            Order::Balance { account } => {
                Answer::Balance(self.types()?.accounts.entity(account).balance(GetBalance).await?)
            }
            Order::Ping { to } => Answer::Echo { us: self.probe.ping(to).await?.map(|took| took.as_micros() as u64) },
            Order::Heard { from } => Answer::Heard(self.probe.received(from)),
            Order::Begin { clients } => {
                self.load()?.begin(clients).await;
                Answer::Done
            }
            Order::Finish => Answer::Finished(self.load()?.finish().await),
            Order::LastLook => Answer::Silent(self.load()?.last_look().await),
            Order::CheckCouriers => Answer::Checked(self.load()?.check_couriers().await),
            Order::CheckMapsAndFlows => Answer::Transfers(self.load()?.check_maps_and_flows().await),
            Order::Payments(order) => {
                // If the order fails or hangs, the end of the log names it.
                tracing::info!(?order, "carrying out an order");
                self.types()?.payments.as_ref().ok_or("the node makes no payments")?.handle(order).await?
            }
            Order::FailSyncs => {
                fail_syncs()?;
                Answer::Done
            }
            Order::Split { choice } => {
                let (family, first) = (choice / 128 % 3, (choice % 128) as u8);
                // Of the groups of the family, only the one that has the bucket splits.
                let groups = self.node.leaders().into_iter().map(|(group, _)| group);
                let chosen = groups.filter(|group| group.0 == family + 1 || group.0 >> 7 == 0x100 | family);
                chosen.for_each(|group| self.node.split_group(group, first));
                Answer::Done
            }
            Order::Leave => {
                self.node.leave().await?;
                Answer::Done
            }
            Order::Stop => Answer::Done,
        })
    }

    fn types(&self) -> Result<&Types, BoxError> {
        self.types.get().ok_or_else(|| "the node is not ready; wait for `Ready`".into())
    }

    fn replicas(&self) -> Vec<ReplicaProgress> {
        let mut leaders = self.node.leaders();
        leaders.push((GroupId::META, self.node.leader_id()));

        let mut replicas = Vec::new();
        for (group, status) in self.node.groups() {
            replicas.push(ReplicaProgress {
                group: group.0,
                term: status.leader.map_or(0, |leader| leader.term),
                applied: status.applied.unwrap_or(0),
                is_leader: leaders.contains(&(group, Some(self.node.id()))),
            });
        }
        replicas
    }

    fn status(&self) -> Status {
        let name = |id: casty::NodeId| id.as_str().to_owned();
        let data = self.node.leaders().into_iter().map(|(_, leader)| leader);
        let leaders = [self.node.leader_id()].into_iter().chain(data).map(|leader| leader.map(name)).collect();
        let members = self.node.members().into_iter().map(|member| name(member.id)).collect();
        let placements = self.node.placements();
        let data = placements.iter().filter(|at| at.group != GroupId::META);
        Status {
            members,
            leaders,
            replicas: self.node.groups().len(),
            settled: !placements.is_empty() && placements.iter().all(|at| at.settled),
            fewest: data.map(|at| at.replicas.len()).min().unwrap_or(0),
        }
    }
}

impl Drop for OrderHandler {
    fn drop(&mut self) {
        self.echoes.abort();
    }
}
