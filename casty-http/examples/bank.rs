//! A bank that programs in any language can call.
//!
//! ```sh
//! CASTY_HTTP_API=127.0.0.1:8080 cargo run -p casty-http --example bank
//! curl localhost:8080/account/ann/deposit --json '{"cents": 500}' -H 'Idempotency-Key: salary-2026-12'
//! curl localhost:8080/account/ann/withdraw --json '{"cents": 900}'
//! curl localhost:8080/account/ann/balance
//! curl -N localhost:8080/account/ann/balances
//! curl localhost:8080/openapi.json
//! ```

use std::process::ExitCode;

use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Show};
use schemars::JsonSchema;

#[persistent]
struct Account {
    cents: u64,
}

/// The account has too little money.
#[message]
#[derive(JsonSchema)]
struct Overdrawn {
    /// How many cents are missing.
    missing: u64,
}

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self { cents: 0 }
    }

    /// Adds money, and returns the new balance.
    #[message(derive(JsonSchema))]
    fn deposit(&mut self, cents: u32) -> u64 {
        self.cents += u64::from(cents);
        self.cents
    }

    /// Takes money out, and returns the new balance.
    #[message(derive(JsonSchema), undo_on_err)]
    fn withdraw(&mut self, cents: u64) -> Result<u64, Overdrawn> {
        self.cents = self.cents.checked_sub(cents).ok_or_else(|| Overdrawn { missing: cents - self.cents })?;
        Ok(self.cents)
    }

    /// Returns the balance in cents.
    #[message(derive(JsonSchema))]
    fn balance(&self) -> u64 {
        self.cents
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    // This is safe only on one machine. Elsewhere, nodes need a secret or certificates, and callers need `Auth::token_file`.
    let (config, auth) = (NodeConfig::new("127.0.0.1:8001").tls(Tls::insecure()), Auth::none());
    casty_http::run(config, async |app| {
        let accounts = app.node().entities::<Account>("account").start().await?;
        app.admin().show_state(&accounts, Show::all())?;
        let routes = Routes::new(&accounts)
            .post::<Deposit>("deposit")
            .post::<Withdraw>("withdraw")
            .get::<Balance>("balance")
            .subscribe::<Balance>("balances");
        app.serve(Api::new(auth).add(routes).info("Bank", "1"));
        Ok(())
    })
    .await
}
