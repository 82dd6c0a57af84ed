//! The settings of casty, and its calls.

use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;

use crate::entities::*;
use crate::round::{Call, Caller, ORDERS_EACH, Work, check};
use crate::site;

/// A time that no call reaches. A slow call then shows in the figures, and does not end the run.
const PATIENCE: Duration = Duration::from_secs(120);

/// A node with little memory keeps one entity live for this many bytes of it.
const MEMORY_FOR_EACH_LIVE: u64 = 100_000;

/// Returns the settings of the node with this place among the addresses.
pub fn config(folder: &str, number: usize, addresses: &str) -> Result<NodeConfig, BoxError> {
    let addresses: Vec<&str> = addresses.split(',').collect();
    let own = *addresses.get(number).ok_or("the node's number has no address")?;
    Ok(NodeConfig::new(site::listen_address(own))
        .advertise(own)
        .node_id(format!("node-{number}"))
        .expected_size(addresses.len())
        .seeds(addresses.into_iter().filter(|address| *address != own))
        .data_dir(folder)
        .tls(site::casty_tls())
        .ask_timeout(PATIENCE))
}

/// Fits the settings to a process that may use this many bytes.
pub fn within(config: NodeConfig, memory: u64) -> NodeConfig {
    // The rest is for live entities, requests, the allocator and the page cache.
    config.memory_budget(memory / 4).live_entities_max((memory / MEMORY_FOR_EACH_LIVE) as usize)
}

/// Connects a client to the nodes.
pub async fn connect(addresses: &str) -> Result<Client, BoxError> {
    let config = ClientConfig::new(addresses.split(',')).tls(site::casty_tls());
    Ok(Client::connect(config.connect_timeout(PATIENCE).ask_timeout(PATIENCE)).await?)
}

/// Returns the number of a node's data groups, of those that it leads, and of all its log entries, as JSON.
pub fn describe_groups(node: &Node) -> String {
    let groups = node.groups();
    let entries: u64 = groups.iter().filter_map(|(_, status)| status.last_index).sum();
    let is_led = |(group, leader): &(GroupId, _)| *group != GroupId::META && *leader == Some(node.id());
    let led = node.leaders().into_iter().filter(is_led).count();
    // One of them is the meta group.
    format!(r#"{{"groups":{},"led":{led},"entries":{entries}}}"#, groups.len() - 1)
}

/// The entity types, as a node or a client sees them.
#[derive(Clone, Debug)]
pub struct Handles {
    accounts: Entities<Account>,
    documents: Entities<Document>,
    jobs: Entities<Job>,
    orders: Entities<Order>,
}

impl Handles {
    /// Starts the types on a node.
    pub async fn of_node(node: &Node) -> Result<Self, BoxError> {
        Ok(Self {
            accounts: node.entities("account").start().await?,
            documents: node.entities("document").start().await?,
            jobs: node.entities("job").start().await?,
            orders: node.entities("order").start().await?,
        })
    }

    /// Waits until the cluster runs the types.
    pub async fn of_client(client: &Client) -> Result<Self, BoxError> {
        Ok(Self {
            accounts: client.entities("account").within(PATIENCE).await?,
            documents: client.entities("document").within(PATIENCE).await?,
            jobs: client.entities("job").within(PATIENCE).await?,
            orders: client.entities("order").within(PATIENCE).await?,
        })
    }
}

impl Caller for Handles {
    async fn call(&self, Call { work, id, target, targets }: Call) -> Result<(), BoxError> {
        match work {
            // The peers begin a workflow only once for each id. The key makes the same promise.
            Work::Steps(count) => {
                let run = self.jobs.keyed(entity_id(id), "begin").steps(count).await?;
                check(self.jobs.outcome(entity_id(id), run).await?, Ok(Ok(count * (count + 1) / 2)))?;
            }
            Work::Transfer => {
                let to = entity_id((target + 1) % targets);
                let run = self.jobs.keyed(entity_id(id), "begin").transfer(entity_id(target), to).await?;
                check(self.jobs.outcome(entity_id(id), run).await?, Ok(()))?;
            }
            Work::Write => {
                self.accounts.entity(entity_id(target)).add(1).await?;
            }
            Work::Read => {
                self.accounts.entity(entity_id(target)).cents().await?;
            }
            Work::Order => {
                for order in 0..ORDERS_EACH {
                    self.orders.entity(entity_id(order * targets + target)).place(target).await?;
                }
            }
            Work::LookUp => {
                let found = self.orders.index(Order::BY_CUSTOMER).at(Some(target)).all().await?;
                check(found.len() as u64, ORDERS_EACH)?;
            }
            Work::Put(bytes) => self.documents.entity(entity_id(target)).put(random_text(id, bytes)).await?,
            Work::Get(bytes) => check(self.documents.entity(entity_id(target)).text().await?.len(), bytes)?,
        }
        Ok(())
    }
}

fn entity_id(number: u64) -> EntityId {
    format!("{number:07}").into()
}

/// Returns ASCII without repetitions, so that neither LZ4 nor a patch makes it smaller.
fn random_text(seed: u64, bytes: usize) -> String {
    let mut state = seed;
    let mut text = String::with_capacity(bytes);
    for _ in 0..bytes {
        // The highest seven bits of a linear congruential generator.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        text.push(char::from((state >> 57) as u8));
    }
    text
}
