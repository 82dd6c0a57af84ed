use casty::data::{Map, SortKey};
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
        app.serve(Api::new(Auth::none()).add(routes));
        Ok(())
    })
    .await
}
