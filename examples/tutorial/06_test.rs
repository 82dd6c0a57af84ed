use std::time::Duration;

use casty::data::{Map, SortKey};
use casty::durable::{Run, When};
use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Show};
use schemars::JsonSchema;

#[message]
#[derive(Debug, PartialEq, JsonSchema, thiserror::Error)]
enum Refused {
    #[error("the account has too little money")]
    TooLittle,
    #[error("the account is frozen")]
    Frozen,
    #[error("nobody has approved the transfer")]
    NotApproved,
}

#[message]
#[derive(JsonSchema)]
struct Line {
    cents: i64,
    balance: i64,
}

#[message]
#[derive(Default, PartialEq, SortKey, JsonSchema)]
enum Status {
    #[default]
    Open,
    Frozen,
}

#[persistent(maps(lines), index(status))]
#[derive(Default)]
struct Account {
    cents: i64,
    lines: Map<u64, Line>,
    status: Status,
}

#[actor("account", derive(JsonSchema))]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn deposit(&mut self, cents: u32) -> Result<i64, Refused> {
        self.book(i64::from(cents))
    }

    #[message]
    fn withdraw(&mut self, cents: u32) -> Result<i64, Refused> {
        self.book(-i64::from(cents))
    }

    #[message]
    fn balance(&self) -> i64 {
        self.cents
    }

    #[message]
    fn set_status(&mut self, status: Status) {
        self.status = status;
    }

    fn book(&mut self, cents: i64) -> Result<i64, Refused> {
        if self.status == Status::Frozen {
            return Err(Refused::Frozen);
        }
        if self.cents + cents < 0 {
            return Err(Refused::TooLittle);
        }
        Ok(self.record(cents))
    }

    fn record(&mut self, cents: i64) -> i64 {
        self.cents += cents;
        self.lines.push(Line { cents, balance: self.cents });
        self.cents
    }

    /// Returns three lines with their numbers, the latest first.
    #[message]
    fn statement(&self, before: Option<u64>) -> Vec<(u64, Line)> {
        self.lines.range(..before.unwrap_or(u64::MAX)).rev().take(3).collect()
    }

    #[message]
    fn refund(&mut self, cents: u32) {
        self.record(i64::from(cents));
    }
}

const DAY: Duration = Duration::from_secs(86_400);

#[persistent]
struct Transfer {
    is_approved: bool,
}

#[actor("transfer", derive(JsonSchema))]
impl Transfer {
    fn new(_id: EntityId) -> Self {
        Self { is_approved: false }
    }

    #[flow]
    async fn execute(flow: &mut Run<'_, Self>, from: String, to: String, cents: u32) -> Result<(), Refused> {
        let from = flow.entity::<Account>(Account::NAME, from);
        let to = flow.entity::<Account>(Account::NAME, to);

        flow.call(&from, Withdraw { cents }).undo(Refund { cents }).await?;
        if cents >= 1_000 {
            if !flow.until("approval", When::after(DAY), |transfer| transfer.is_approved).await {
                return Err(Refused::NotApproved);
            }
            // An approval counts for one run.
            flow.with("use approval", |transfer, _ctx| transfer.is_approved = false).undo_nothing().await;
        }
        flow.call(&to, Deposit { cents }).await?;
        Ok(())
    }

    #[message]
    fn approve(&mut self) {
        self.is_approved = true;
    }
}

#[tokio::main]
async fn main() -> std::process::ExitCode {
    casty_http::run(NodeConfig::new("127.0.0.1:8001"), async |app| {
        let accounts = app.node().entities::<Account>(Account::NAME).start().await?;
        app.admin().show_state(&accounts, Show::all())?;

        let routes = Routes::new(&accounts).post::<Deposit>("deposit").post::<Withdraw>("withdraw");
        let routes = routes.get::<Balance>("balance");
        let routes = routes.get::<Statement>("statement");
        let routes = routes.post::<SetStatus>("status");
        let routes = routes.find::<Balance>("with-status", Account::BY_STATUS);

        let transfers = app.node().entities::<Transfer>(Transfer::NAME).start().await?;
        let transfer_routes = Routes::new(&transfers).flow::<Execute>("execute").require_key();
        let transfer_routes = transfer_routes.post::<Approve>("approve");
        app.serve(Api::new(Auth::none()).add(routes).add(transfer_routes));
        Ok(())
    })
    .await
}

#[cfg(test)]
mod tests {
    use casty::testkit::TestCluster;

    use super::*;

    #[tokio::test]
    async fn a_transfer_without_approval_is_refunded_after_a_day() -> Result<(), BoxError> {
        let cluster = TestCluster::start().await;
        let accounts = cluster.entities::<Account>(Account::NAME).await;
        let transfers = cluster.entities::<Transfer>(Transfer::NAME).await;
        let ann = accounts.entity("ann");
        ann.deposit(5_000).await?;

        let run = transfers.entity("car").execute("ann".into(), "bob".into(), 4_000).await?;
        cluster.advance(DAY / 2).await;
        cluster.restart().await;
        assert_eq!(ann.balance().await?, 1_000);

        cluster.advance(DAY).await;
        assert_eq!(ann.balance().await?, 5_000);
        assert_eq!(transfers.outcome("car", run).await?, Ok(Err(Refused::NotApproved)));
        Ok(())
    }

    #[tokio::test]
    async fn the_index_follows_the_status() -> Result<(), BoxError> {
        let cluster = TestCluster::start().await;
        let accounts = cluster.entities::<Account>(Account::NAME).await;
        accounts.entity("ann").set_status(Status::Frozen).await?;
        accounts.entity("bob").set_status(Status::Frozen).await?;
        accounts.entity("ann").set_status(Status::Open).await?;

        let frozen = accounts.index(Account::BY_STATUS).at(Status::Frozen).all().await?;
        let ids: Vec<&str> = frozen.iter().map(|entry| entry.id.as_str()).collect();
        assert_eq!(ids, ["bob"]);
        Ok(())
    }

    #[test]
    fn the_contract_is_current() {
        casty::contract::check("v1.contract").unwrap();
    }
}
