//! One node of the shop, as it would run in production.

use std::path::PathBuf;
use std::process::ExitCode;

use casty::prelude::*;
use casty_http::{Auth, Show};

use super::web;
use crate::Shop;
use crate::provider::Provider;

/// The section `shop` of the settings.
#[derive(serde::Deserialize)]
struct Settings {
    /// The tokens of the programs that may call the shop. Without it, all who reach its port may.
    tokens_file: Option<PathBuf>,
}

/// Returns the settings of the PostgreSQL database for reports, if the shop has one.
pub(super) fn reports_database() -> Option<String> {
    let settings = std::env::var_os("SHOP_MIRROR")?;
    (!settings.is_empty()).then(|| settings.to_string_lossy().into_owned())
}

pub(super) async fn run() -> ExitCode {
    let provider =
        std::env::var_os("SHOP_PROVIDER_DIR").map_or_else(Provider::generous, |dir| Provider::in_folder(dir.into()));
    casty_http::run(NodeConfig::new("127.0.0.1:8001").cluster_name("shop").provide(provider), async |app| {
        let Settings { tokens_file } = app.settings().section("shop")?;
        let shop = Shop::start(app.node()).await?;
        if let Some(database) = reports_database() {
            start_reports(app.node(), &database).await?;
        }
        app.admin()
            .show_state(&shop.customers, Show::all())?
            .show_state(&shop.emails, Show::all())?
            .show_state(&shop.orders, Show::all())?
            .show_state(&shop.shows, Show::all())?
            .show_state(&shop.theatres, Show::all())?
            .allow_repair(&shop.customers)
            .allow_repair(&shop.orders);
        let auth = tokens_file.map_or(Ok(Auth::none()), Auth::token_file)?;
        app.serve(web::api(&shop, auth));
        Ok(())
    })
    .await
}

#[cfg(feature = "postgres")]
async fn start_reports(node: &Node, database: &str) -> Result<(), BoxError> {
    let sink = casty::mirror::PostgresSink::connect(database).await.map_err(|error| format!("SHOP_MIRROR: {error}"))?;
    Shop::mirror(node, sink).await?;
    Ok(())
}

#[cfg(not(feature = "postgres"))]
async fn start_reports(_: &Node, _: &str) -> Result<(), BoxError> {
    Err("SHOP_MIRROR needs the feature `postgres`; use `cargo run --profile quick --package shop`".into())
}
