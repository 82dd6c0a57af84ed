//! Tells the page which nodes of the demo run, and where their consoles are.

use std::net::SocketAddr;

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE, HOST, X_CONTENT_TYPE_OPTIONS};
use axum::http::{HeaderMap, StatusCode};
use axum::routing::{MethodRouter, get};
use casty::cluster::Client;
use serde_json::{Value, json};
use tokio::sync::watch;

/// One node, as the page shows it.
#[derive(Clone)]
pub(super) struct ShownNode {
    pub(super) name: String,
    /// The link to its console, with the token.
    pub(super) console: String,
    /// Whether its process runs.
    pub(super) runs: watch::Receiver<bool>,
}

impl ShownNode {
    fn describe(&self, client: &Client) -> Value {
        let state = if !*self.runs.borrow() {
            "dead"
        } else if client.members().iter().any(|member| member.id.as_str() == self.name) {
            "up"
        } else {
            "unreachable"
        };
        json!({ "name": self.name, "state": state, "console": self.console })
    }
}

/// Returns the route that lists the nodes, for the page at `site`.
pub(super) fn route(nodes: Vec<ShownNode>, client: Client, site: SocketAddr) -> MethodRouter {
    let hosts = [site.ip().to_string(), "localhost".to_owned()];
    get(move |request: HeaderMap| async move {
        // Another web site could point its own name at this machine, and then read the token.
        let host = request.get(HOST).and_then(|host| host.to_str().ok()?.split(':').next());
        if !hosts.iter().any(|own| Some(own.as_str()) == host) {
            return Err(StatusCode::FORBIDDEN);
        }
        let list: Value = nodes.iter().map(|node| node.describe(&client)).collect();
        let headers =
            [(CONTENT_TYPE, "application/json"), (X_CONTENT_TYPE_OPTIONS, "nosniff"), (CACHE_CONTROL, "no-store")];
        Ok((headers, list.to_string()))
    })
}
