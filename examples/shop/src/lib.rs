//! A ticket shop. Customers charge their cards to fill their wallets, hold a seat for a while, and pay for it from their wallet.
//!
//! Each change that moves money is a flow, which continues after any crash:
//!
//! | Flow | Steps |
//! | --- | --- |
//! | `Customer::charge` | charges the card, and books the money |
//! | `Order::checkout` | holds a seat, waits for the customer, debits the wallet, and sells the seat or releases it |
//! | `Order::cancel` | cancels the checkout, or returns the seat and refunds its price |
//! | `Show::call_off` | cancels all orders of the show, through a fan-out |
//! | `Order::erase` | waits until no money is under way, and deletes the order |
//! | `Customer::close_account` | erases the orders through a fan-out, refunds the wallet, frees the address, and deletes the customer |
#![expect(missing_docs, reason = "the fields of small types explain themselves")]

pub mod customer;
pub mod email;
pub mod order;
pub mod program;
pub mod provider;
pub mod show;
pub mod theatre;

use casty::cluster::Client;
use casty::data::SortKey;
use casty::durable::Key;
use casty::mirror::{Mirror, MirrorError, Sink};
use casty::monitor::JsonLines;
use casty::prelude::*;
use schemars::JsonSchema;

use crate::customer::{Customer, GetProfile, Profile};
use crate::email::Email;
use crate::order::{GetStatus, Order, Status};
use crate::provider::Provider;
use crate::show::Show;
use crate::theatre::Theatre;

/// The names of the entity types.
const CUSTOMERS: &str = "customer";
const EMAILS: &str = "email";
const ORDERS: &str = "order";
const SHOWS: &str = "show";
const THEATRES: &str = "theatre";

#[message]
#[derive(Clone, Debug, PartialEq, Eq, SortKey, JsonSchema, thiserror::Error)]
pub enum Refused {
    #[error("not found")]
    NotFound,
    #[error("this id is taken, is too long, or has a `/`")]
    BadId,
    #[error("the address belongs to another customer")]
    EmailTaken,
    #[error("the seat is taken, or does not exist")]
    SeatTaken,
    #[error("no seat is held for the order")]
    NotHeld,
    #[error("the hold has expired")]
    Expired,
    #[error("the wallet has too little money")]
    NoMoney,
    #[error("a card payment is running")]
    Busy,
    #[error("the order is cancelled")]
    Cancelled,
    #[error("the show has too many seats")]
    TooLarge,
}

/// The entities of the shop, on a node or a client.
#[derive(Clone, Debug)]
pub struct Shop {
    pub customers: Entities<Customer>,
    pub emails: Entities<Email>,
    pub orders: Entities<Order>,
    pub shows: Entities<Show>,
    pub theatres: Entities<Theatre>,
}

impl Shop {
    /// Starts the shop on a node that [provides](NodeConfig::provide) a [`Provider`].
    pub async fn start(node: &Node) -> Result<Self, BoxError> {
        Ok(Self {
            emails: node.entities(EMAILS).start().await?,
            orders: node.entities(ORDERS).start().await?,
            shows: node.entities(SHOWS).start().await?,
            theatres: node.entities(THEATRES).start().await?,
            customers: node.entities(CUSTOMERS).needs::<Provider>().start().await?,
        })
    }

    /// Starts the mirror `reports` on a node that has started the shop. It lacks the type `email`, whose ids are the hidden addresses.
    pub async fn mirror(node: &Node, sink: impl Sink) -> Result<Mirror, MirrorError> {
        node.mirror("reports", sink)
            .add(JsonLines::of::<Customer>(CUSTOMERS))
            .add(JsonLines::of::<Order>(ORDERS))
            .add(JsonLines::of::<Show>(SHOWS))
            .add(JsonLines::of::<Theatre>(THEATRES))
            .start()
            .await
    }

    pub async fn find(client: &Client) -> Result<Self, BoxError> {
        Ok(Self {
            customers: client.entities(CUSTOMERS).await?,
            emails: client.entities(EMAILS).await?,
            orders: client.entities(ORDERS).await?,
            shows: client.entities(SHOWS).await?,
            theatres: client.entities(THEATRES).await?,
        })
    }

    /// Registers a customer under a new id, and waits until the address is theirs. It is safe to repeat this with the same `key`.
    pub async fn register(&self, key: &str, customer: &str, email: &str) -> Result<Profile, AskError<Refused>> {
        self.customers.keyed(customer, Key::new(key).fingerprint(email)).register(email.to_lowercase()).await?;
        let mut profiles = self.customers.subscribe(customer, GetProfile);
        loop {
            match profiles.next().await.ok_or(AskError::Stopped)? {
                Ok(profile) if !profile.is_active => {}
                Err(AskError::Handler(Refused::NotFound)) => return Err(AskError::Handler(Refused::EmailTaken)),
                decided => return decided,
            }
        }
    }

    /// Waits until an order is held, paid, refused or refunded.
    pub async fn outcome(&self, order: &str) -> Result<Status, AskError> {
        let mut statuses = self.orders.subscribe(order, GetStatus);
        loop {
            match statuses.next().await.ok_or(AskError::Stopped)?? {
                Status::Placing | Status::Paying | Status::Refunding => {}
                status => return Ok(status),
            }
        }
    }

    /// Lists the orders of a customer.
    pub async fn orders_of(&self, customer: &str) -> Result<Vec<EntityId>, BoxError> {
        let found = self.orders.index(Order::BY_CUSTOMER).at(customer).all().await?;
        Ok(found.into_iter().map(|entry| entry.id).collect())
    }

    /// Counts the orders that have a status.
    pub async fn count_orders(&self, status: Status) -> Result<usize, BoxError> {
        Ok(self.orders.index(Order::BY_STATUS).at(status).count().await?)
    }
}
