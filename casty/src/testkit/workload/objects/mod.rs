//! The entities that the workload calls. Each request has a number, and its reply returns the same number.

mod account;
pub(super) mod agent;
pub(super) mod basket;
mod clerk;
mod counter;
mod courier;
pub(super) mod diary;
pub(super) mod guide;
mod list;
pub(super) mod locker;
mod party;
mod register;
pub(super) mod shelf;
pub(super) mod teller;

use std::sync::Arc;

pub(super) use account::{Account, Balance, Deposit, Overdrawn, Withdraw};
pub use account::{AccountInput, AccountModel, AccountOutput};
pub(super) use clerk::{CLERK_IDS, CLERKS, Clerk, STOCK_IDS, STOCKS, Stock, Way, Work};
pub(super) use counter::{Add, Counter, Total};
pub(super) use courier::Kind;
use courier::{COURIERS, Courier};
pub(super) use list::{Append, List, Tokens};
pub(super) use party::{PARTIES, Party};
pub(super) use register::{CompareAndSet, Read, Register, Write};

use crate::actor::{FromId, Registered};
use crate::client::{Client, FindError};
use crate::entity::{Acknowledge, Entities, EntityTypeError};
use crate::node::Node;
use crate::state::Persistent;

/// Handles to the entity types of the workload.
#[derive(Clone, Debug)]
pub struct Objects {
    pub(super) registers: Entities<Register>,
    pub(super) counters: Entities<Counter>,
    lists: Entities<List>,
    /// Lists with [`Acknowledge::Leader`]. Their ids begin with [`EARLY`](Self::EARLY).
    early_lists: Entities<List>,
    pub(super) accounts: Entities<Account>,
    /// They are answered early, which must not concern their posts and reminders. A database cannot keep them.
    pub(super) couriers: Entities<Courier>,
}

impl Objects {
    /// The prefixes of the object ids, one for each type.
    pub(super) const KINDS: [&str; 5] = ["register", "counter", "list", Self::EARLY, "account"];

    /// The prefix of the lists that are answered before a majority has the change.
    pub(in crate::testkit) const EARLY: &str = "early";

    /// Returns the type of a list.
    pub(super) fn lists_of(&self, id: &str) -> &Entities<List> {
        if id.starts_with(Self::EARLY) { &self.early_lists } else { &self.lists }
    }

    /// Looks up the entity types as an external client. A node must have started them.
    pub async fn find(client: &Client) -> Result<Arc<Self>, FindError> {
        Ok(Arc::new(Self {
            registers: client.entities("registers").await?,
            counters: client.entities("counters").await?,
            lists: client.entities("lists").await?,
            early_lists: client.entities("early-lists").await?,
            accounts: client.entities("accounts").await?,
            couriers: client.entities(COURIERS).await?,
        }))
    }

    /// Starts the entity types on a node.
    pub async fn start(node: &Node) -> Result<Arc<Self>, EntityTypeError> {
        Self::start_in(node, None).await
    }

    /// Starts the entity types on a node. The entities are stored in the external store with the name `store`, or in the cluster
    /// if `store` is `None`.
    pub async fn start_in(node: &Node, store: Option<&str>) -> Result<Arc<Self>, EntityTypeError> {
        Ok(Arc::new(Self {
            registers: start_type(node, "registers", store).await?,
            counters: start_type(node, "counters", store).await?,
            lists: start_type(node, "lists", store).await?,
            early_lists: node.entities("early-lists").shards(8).acknowledge(Acknowledge::Leader).start().await?,
            accounts: start_type(node, "accounts", store).await?,
            couriers: node.entities(COURIERS).shards(8).acknowledge(Acknowledge::Leader).start().await?,
        }))
    }
}

async fn start_type<A>(node: &Node, name: &str, store: Option<&str>) -> Result<Entities<A>, EntityTypeError>
where
    A: Registered + Persistent + FromId,
{
    let start = node.entities(name).shards(8);
    match store {
        Some(store) => start.stored_in(store).start().await,
        None => start.start().await,
    }
}
