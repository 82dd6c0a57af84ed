//! The shared part of both versions of the program. It runs a node, or writes its contract with the arguments `contract FILE`.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use casty::contract::Contract;
use casty::durable::When;
use casty::machine::StateMachine;
use casty::mirror::PostgresSink;
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Show};
use schemars::JsonSchema;

use crate::Account;

/// While the working directory has this file, no receipt can be sent.
const MAIL_IS_DOWN: &str = "mail-is-down";

/// While the working directory has this file, each deposit panics.
const DEPOSITS_PANIC: &str = "deposits-panic";

/// If the working directory has this file, the program starts the state machine `rates`.
const WITH_RATES: &str = "with-rates";

#[actor(name = "shop.Account", messages = "shop")]
impl Account {
    fn new(_id: EntityId) -> Self {
        Self::default()
    }

    #[message(derive(JsonSchema))]
    fn deposit(&mut self, cents: u32) {
        assert!(!Path::new(DEPOSITS_PANIC).exists(), "this release has a bug");
        self.cents += u64::from(cents);
    }

    #[message(derive(JsonSchema))]
    fn balance(&self) -> u64 {
        self.cents
    }

    /// Takes so long that a few dozen callers overload the entity.
    #[message(derive(JsonSchema))]
    async fn print_statement(&mut self) {
        tokio::time::sleep(Duration::from_millis(250)).await;
    }

    #[message(derive(JsonSchema))]
    fn order_receipt(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("receipt", When::now(), SendReceipt);
    }

    #[message(retry_on_err)]
    fn send_receipt(&mut self) -> Result<(), String> {
        if Path::new(MAIL_IS_DOWN).exists() {
            return Err("the mail server does not answer".to_owned());
        }
        Ok(())
    }

    #[message(derive(JsonSchema))]
    fn close(&mut self) {
        self.is_closed = true;
    }

    #[message(derive(JsonSchema))]
    fn pay(&mut self, to: String, cents: u64, ctx: &mut Ctx<Self>) -> Result<(), String> {
        self.cents = self.cents.checked_sub(cents).ok_or("too little money")?;
        ctx.post(&ctx.entity::<Self>("account", to), Credit { cents });
        Ok(())
    }

    #[message(retry_on_err)]
    fn credit(&mut self, cents: u64) -> Result<(), String> {
        if self.is_closed {
            return Err("the account is closed".to_owned());
        }
        self.cents += cents;
        Ok(())
    }
}

/// A state machine that exists only to be retired.
struct Rates;

impl StateMachine for Rates {
    type Command = ();
    type Output = ();

    fn apply(&mut self, (): ()) {}

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(Vec::new())
    }

    fn restore(&mut self, _snapshot: &[u8]) -> Result<(), BoxError> {
        Ok(())
    }
}

#[tokio::main]
pub(crate) async fn main() -> Result<ExitCode, BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if let [command, file] = arguments.as_slice()
        && command == "contract"
    {
        std::fs::write(file, Contract::of_this_program()?.to_string())?;
        return Ok(ExitCode::SUCCESS);
    }
    let running = casty_http::run(NodeConfig::new("127.0.0.1:8001"), async |app| {
        if Path::new(WITH_RATES).exists() {
            app.node().replicate("rates", Rates).await?;
        }
        let accounts = app.node().entities::<Account>("account").start().await?;
        app.admin().show_state(&accounts, Show::all())?.allow_repair(&accounts);
        if let Ok(database) = std::env::var("SHOP_MIRROR") {
            let sink = PostgresSink::connect(&database).await?;
            app.node().mirror("reports", sink).add(JsonLines::of::<Account>("account")).start().await?;
        }
        let routes = Routes::new(&accounts)
            .post::<Deposit>("deposit")
            .get::<Balance>("balance")
            .post::<PrintStatement>("print-statement")
            .post::<OrderReceipt>("order-receipt")
            .post::<Close>("close")
            .post::<Pay>("pay");
        app.serve(Api::new(Auth::none()).add(routes));
        Ok(())
    });
    Ok(running.await)
}
