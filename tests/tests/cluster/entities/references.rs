//! References to entities in messages, in replies and in persistent state.

use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Client, Kind};
use casty::codec::{decode, encode};
use casty::prelude::*;
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE};
use tokio::time::sleep;

use crate::clients::support::settings_for;

/// Deposits into the account that it has stored.
#[persistent(account)]
struct Payer {
    id: EntityId,
    account: Option<EntityRef<Account>>,
}

#[actor(name = "references.Payer")]
impl Payer {
    fn new(id: EntityId) -> Self {
        Self { id, account: None }
    }

    /// Stores an account, and returns the one that was stored before.
    #[message]
    fn remember(&mut self, account: EntityRef<Account>) -> Option<EntityRef<Account>> {
        self.account.replace(account)
    }

    #[message]
    async fn pay(&mut self, amount: u64) -> Option<u64> {
        match &self.account {
            Some(account) => account.deposit(Deposit { amount }).await.ok(),
            None => None,
        }
    }

    /// Waits for an entity type, and passes one of its accounts on.
    #[message]
    async fn introduce(&self, entity_type: String, to: EntityRef<Payer>, ctx: &Ctx<Self>) -> bool {
        let accounts = ctx.entities::<Account>(&entity_type).await.unwrap();
        to.remember(accounts.entity("user")).await.is_ok()
    }

    #[message]
    fn who(&self) -> String {
        self.id.to_string()
    }

    /// Asks another payer for its id.
    #[message]
    async fn greet(&self, other: EntityRef<Payer>) -> Option<String> {
        other.who().await.ok()
    }
}

/// Deposits into an account from its own node.
struct Postman;

#[actor(name = "references.Postman")]
impl Postman {
    #[message]
    async fn carry(&mut self, account: EntityRef<Account>, amount: u64) -> (EntityRef<Account>, Option<u64>) {
        let balance = account.deposit(Deposit { amount }).await.ok();
        (account, balance)
    }
}

#[tokio::test(start_paused = true)]
async fn references_in_messages_and_replies_point_to_the_same_entity_on_every_node() {
    let cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    let payers = cluster.entities::<Payer>("payer").await;
    for number in 0..8_u64 {
        let account = accounts[0].entity(format!("user-{number}"));
        let postman = cluster.node(1).spawn(Postman).await.unwrap();
        let postman = cluster.node(2).import::<Postman>(&cluster.node(1).export(&postman).unwrap()).unwrap();
        let (again, balance) = postman.carry(account.clone(), 1 + number).await.unwrap();
        assert_eq!((balance, again.id()), (Some(1 + number), account.id()));
        assert_eq!(again.balance(GetBalance).await, Ok(1 + number));
        let (payer, other) = (payers[2].entity(format!("payer-{number}")), payers[0].entity("other"));
        assert!(payer.remember(again).await.unwrap().is_none());
        assert_eq!(payer.pay(1).await, Ok(Some(2 + number)));
        let before = payers[1].entity(format!("payer-{number}")).remember(account.clone()).await.unwrap().unwrap();
        assert_eq!(before.balance(GetBalance).await, Ok(2 + number));
        assert_eq!(payer.greet(other).await, Ok(Some("other".to_owned())));
    }
}

#[tokio::test(start_paused = true)]
async fn a_reference_in_persistent_state_survives_a_crash() {
    let mut cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    let payers = cluster.entities::<Payer>("payer").await;
    let (asker, leader) = (0, 1);
    let id = cluster.ids_led_by(leader, &payers[asker], "payer").next().unwrap();
    let payer = payers[asker].entity(id.as_str());
    payer.remember(accounts[asker].entity("user")).await.unwrap();
    assert_eq!(payer.pay(1).await, Ok(Some(1)));
    cluster.crash(leader);
    assert_eq!(payer.pay(1).timeout(DEADLINE).await, Ok(Some(2)), "another instance has loaded the reference");
    assert_eq!(accounts[2].entity("user").balance(GetBalance).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_reference_can_be_decoded_only_by_a_node() {
    let cluster = Cluster::start(2).await;
    let accounts = cluster.entities::<Account>("account").await;
    let written = encode(&accounts[0].entity("user")).unwrap();
    let error = decode::<EntityRef<Account>>(&written).unwrap_err().to_string();
    assert!(error.contains("only a running node can resolve it"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn references_to_a_type_that_was_just_started_work_on_a_node_that_lags() {
    let cluster = Cluster::start_paused(3, |config| config.election_timeout(Duration::from_secs(3))).await;
    let payers = cluster.entities::<Payer>("payer").await;
    let leader = cluster.leader_of(GroupId::META, 0).await;
    let lagging = cluster.other_than(&[leader]);
    let payer = |node, prefix| payers[leader].entity(cluster.ids_led_by(node, &payers[node], prefix).next().unwrap());
    let postman = cluster.node(lagging).spawn(Postman).await.unwrap();
    let postman = cluster.node(leader).import::<Postman>(&cluster.node(lagging).export(&postman).unwrap()).unwrap();
    let client = Client::connect(settings_for(&cluster, [cluster.node(leader).address()])).await.unwrap();

    let by_program = async {
        // The others already wait for the type.
        sleep(Duration::from_millis(100)).await;
        cluster.hold(leader, lagging, Kind::RAFT);
        let account = cluster.node(leader).entities::<Account>("account").start().await.unwrap().entity("user");
        let to = payer(lagging, "by-program");
        let (remembered, carried) = tokio::join!(to.remember(account.clone()), postman.carry(account, 1));
        assert!(remembered.is_ok() && carried.is_ok(), "{remembered:?}, {carried:?}");
    };
    let by_client = async {
        let account = client.entities::<Account>("account").await.unwrap().entity("user");
        payer(lagging, "by-client").remember(account).await.unwrap();
    };
    let by_handler = async {
        assert_eq!(
            payer(leader, "first").introduce("account".to_owned(), payer(lagging, "by-handler")).await,
            Ok(true)
        );
    };
    let catch_up = async {
        sleep(Duration::from_millis(600)).await;
        cluster.network.heal();
    };
    tokio::join!(by_program, by_client, by_handler, catch_up);
}
