//! One node of the shop, as it would run in production.

use std::path::PathBuf;
use std::process::ExitCode;

use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Show};

use crate::Shop;
use crate::customer::{EraseAll, GetProfile, GetStatement, OrderSeat, Register, TopUp};
use crate::order::{GetStatus, Order, Pay};
use crate::provider::Provider;
use crate::show::{CountSeats, Create};

/// The section `shop` of the settings.
#[derive(serde::Deserialize)]
struct Settings {
    /// The tokens of the programs that may call the shop. Without it, all who reach its port may.
    tokens_file: Option<PathBuf>,
}

pub(super) async fn run() -> ExitCode {
    let provider =
        std::env::var_os("SHOP_PROVIDER_DIR").map_or_else(Provider::generous, |dir| Provider::in_folder(dir.into()));
    casty_http::run(NodeConfig::new("127.0.0.1:8001").cluster_name("shop").provide(provider), async |app| {
        let Settings { tokens_file } = app.settings().section("shop")?;
        let Shop { customers, orders, shows, .. } = Shop::start(app.node()).await?;
        app.admin()
            .show_state(&customers, Show::all())?
            .show_state(&orders, Show::all())?
            .show_state(&shows, Show::all())?;
        let customers = Routes::new(&customers)
            .post::<Register>("register")
            .get::<GetStatement>("statement")
            .post::<TopUp>("top-up")
            .require_key()
            .post::<OrderSeat>("order-seat")
            .post::<EraseAll>("erase")
            .get::<GetProfile>("profile");
        let orders = Routes::new(&orders)
            .post::<Pay>("pay")
            .get::<GetStatus>("status")
            .subscribe::<GetStatus>("statuses")
            .find::<GetStatus>("of-customer", Order::BY_CUSTOMER)
            .find::<GetStatus>("with-status", Order::BY_STATUS);
        let shows =
            Routes::new(&shows).post::<Create>("create").get::<CountSeats>("seats").subscribe::<CountSeats>("live");
        let auth = tokens_file.map_or(Ok(Auth::none()), Auth::token_file)?;
        app.serve(Api::new(auth).add(customers).add(orders).add(shows).info("Ticket shop", "1"));
        Ok(())
    })
    .await
}
