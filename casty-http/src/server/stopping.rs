//! Tells the routes of a server that it stops.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

/// Tells a stream or a WebSocket of your own that its [`Server`](crate::Server) stops. Each request has it as an extension.
///
/// The server ends the stream or the socket a second later in any case. Use that time for a last event, or for a close frame.
///
/// ```
/// use axum::Extension;
/// use casty_http::Stopping;
///
/// async fn wait_for_news(Extension(stopping): Extension<Stopping>) -> &'static str {
///     tokio::select! {
///         () = stopping.begun() => "ask another node",
///         news = next_news() => news,
///     }
/// }
/// # async fn next_news() -> &'static str { "" }
/// ```
#[derive(Clone, Debug)]
pub struct Stopping(pub(crate) Arc<CancellationToken>);

impl Stopping {
    /// Completes when the server has begun to stop.
    pub async fn begun(&self) {
        self.0.cancelled().await;
    }
}
