use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Show};
use schemars::JsonSchema;

#[message]
#[derive(Debug, PartialEq, JsonSchema, thiserror::Error)]
enum Refused {
    #[error("the account has too little money")]
    TooLittle,
}

#[persistent]
struct Account {
    cents: i64,
}

#[actor("account", derive(JsonSchema))]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 0 }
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

    fn book(&mut self, cents: i64) -> Result<i64, Refused> {
        if self.cents + cents < 0 {
            return Err(Refused::TooLittle);
        }
        self.cents += cents;
        Ok(self.cents)
    }
}

#[tokio::main]
async fn main() -> std::process::ExitCode {
    casty_http::run(NodeConfig::new("127.0.0.1:8001"), async |app| {
        let accounts = app.node().entities::<Account>(Account::NAME).start().await?;
        app.admin().show_state(&accounts, Show::all())?;

        let routes = Routes::new(&accounts).post::<Deposit>("deposit").post::<Withdraw>("withdraw");
        let routes = routes.get::<Balance>("balance");
        app.serve(Api::new(Auth::none()).add(routes));
        Ok(())
    })
    .await
}
