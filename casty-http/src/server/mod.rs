//! An HTTP server with limits and an orderly end.

mod activity;
mod connection;
mod listener;
mod refusals;
mod requests;
mod stopping;
mod streams;
mod tls;

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use casty::BoxError;
use casty::monitor::Monitor;
use casty::text::label;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select};
use http::{Method, Request, Response};
use socket2::SockRef;
use tokio::net::TcpListener;
use tower_service::Service;

use self::listener::Connections;
pub use self::stopping::Stopping;
use crate::api::PREFER;
use crate::body::Body;
use crate::open_files;
use crate::watched::{FileError, Watched};

/// The most connections of a server, by default.
const HTTP_CONNECTIONS_MAX: usize = 16_384;

/// The most connections that wait to be accepted. When a node stops, all its browsers reconnect to the others at once.
const HTTP_BACKLOG_MAX: i32 = 4_096;

/// A service whose type is erased.
type Handler = Arc<dyn Fn(Request<Body>) -> BoxFuture<'static, axum::response::Response> + Send + Sync>;

/// Serves HTTP/1.1, HTTP/2 and WebSockets, with limits on connections, headers and the time that a client may take.
///
/// It takes any `tower` service: an [`Api`](crate::Api), or an axum router.
///
/// ```no_run
/// # async fn example(api: casty_http::Api) -> Result<(), casty::BoxError> {
/// let server = casty_http::Server::bind("0.0.0.0:8443").await?.tls("cert.pem", "key.pem")?;
/// server.serve(api, async { drop(tokio::signal::ctrl_c().await) }).await;
/// # Ok(()) }
/// ```
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
    tls: Option<tls::Certificate>,
    monitor: Option<Monitor>,
    connections_max: Option<usize>,
}

/// The most connections of the server, as an extension of each request that may open a stream or wait for a run.
#[derive(Clone, Copy)]
pub(crate) struct ConnectionLimit(pub(crate) usize);

/// Why a [`Server`] cannot listen.
#[derive(thiserror::Error)]
#[error("cannot listen on `{}`: {cause}; name a free port of this machine, such as `0.0.0.0:8080`", label(.address))]
pub struct BindError {
    address: String,
    cause: io::Error,
}

impl Server {
    /// Listens on an address such as `0.0.0.0:8080`. Clients wait until [`serve`](Self::serve) runs.
    ///
    /// # Errors
    ///
    /// Fails if the address is invalid or in use.
    pub fn bind(address: impl Into<String>) -> impl Future<Output = Result<Self, BindError>> + Send {
        Self::bind_boxed(address.into())
    }

    fn bind_boxed(address: String) -> BoxFuture<'static, Result<Self, BindError>> {
        async move {
            let bound = TcpListener::bind(&address).await.and_then(|listener| Ok((listener.local_addr()?, listener)));
            let (address, listener) = bound.map_err(|cause| BindError { address, cause })?;
            // A system that cannot change the backlog keeps the first one.
            _ = SockRef::from(&listener).listen(HTTP_BACKLOG_MAX);
            Ok(Self { listener, address, tls: None, monitor: None, connections_max: None })
        }
        .boxed()
    }

    /// Uses TLS 1.2 or 1.3, with a chain of certificates and its key from PEM files. New connections use renewed files within a second.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be read, or if the key does not belong to the first certificate.
    pub fn tls(self, cert_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> Result<Self, FileError> {
        let certificate = Watched::open([cert_file.into(), key_file.into()], tls::certified)?;
        Ok(Self { tls: Some(Arc::new(certificate)), ..self })
    }

    /// Has the health and the metrics of a node [warn](Monitor::set_https_certificate) before the certificate of this server expires.
    /// The health also says when a limit turns callers away. [`run`](crate::run) does that for its servers.
    pub fn report_to(self, monitor: Monitor) -> Self {
        Self { monitor: Some(monitor), ..self }
    }

    /// Sets the most open connections. Default: 16,384, or a quarter of the process's limit of open files if that is
    /// less.
    ///
    /// At the limit, a new connection replaces the one that has been idle for longest. If none has been idle for a second, the new client
    /// gets 503. `/livez` and `/readyz` are answered nevertheless. Streams of events and WebSockets get at most seven eighths of the connections.
    pub fn connections_max(self, connections: usize) -> Self {
        Self { connections_max: Some(connections), ..self }
    }

    /// Returns the address on which the server listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Serves requests until `stop` completes, and then finishes them.
    ///
    /// After `stop`, the server accepts the connections that already wait, and closes its port. It ends streams of events and
    /// WebSockets, which [learn of that](Stopping), and answers each request with `Connection: close`. An idle connection has one more second
    /// to begin a request.
    /// The future completes when all connections are closed, or after 30 seconds.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future closes all connections at once.
    pub fn serve<S, B>(
        self,
        service: S,
        stop: impl Future<Output = ()> + Send + 'static,
    ) -> impl Future<Output = ()> + Send
    where
        S: Service<Request<Body>, Response = Response<B>, Error = Infallible, Future: Send>
            + Clone
            + Send
            + Sync
            + 'static,
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |request| {
            let mut service = service.clone();
            Box::pin(async move {
                let Ok(()) = poll_fn(|cx| service.poll_ready(cx)).await;
                let Ok(response) = service.call(request).await;
                response.map(axum::body::Body::new)
            })
        });
        self.serve_boxed(handler, stop.boxed())
    }

    fn serve_boxed(self, handler: Handler, stop: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
        let Self { listener, address, tls, monitor, connections_max } = self;
        if tls.is_none() && !address.ip().to_canonical().is_loopback() {
            tracing::warn!(
                target: "casty_http::server",
                %address,
                "serving HTTP without TLS; set a certificate, unless a proxy encrypts the traffic"
            );
        }
        let share = open_files::share_of_server();
        match connections_max {
            None if share < HTTP_CONNECTIONS_MAX => {
                tracing::info!(
                    target: "casty_http::server",
                    %address,
                    connections = share,
                    "the limit of open files lowers the limit of HTTP connections"
                );
            }
            Some(connections) if open_files::limit().is_some_and(|files| connections >= files) => {
                tracing::warn!(
                    target: "casty_http::server",
                    %address,
                    connections,
                    "HTTP connections can use up the open files that the node needs; raise the limit of open files"
                );
            }
            _ => {}
        }
        let connections_max = connections_max.unwrap_or(share.min(HTTP_CONNECTIONS_MAX));

        let handler: Handler = Arc::new(move |mut request| {
            if request.method() == Method::GET || request.headers().contains_key(PREFER) {
                request.extensions_mut().insert(ConnectionLimit(connections_max));
            }
            handler(request)
        });
        let serving = Connections::new(address, tls.clone(), connections_max, handler, monitor.clone())
            .run(listener, stop)
            .boxed();
        let Some((certificate, monitor)) = tls.zip(monitor) else { return serving };
        let reporting = tls::Reporter { certificate, monitor, port: address.port() }.run().boxed();
        select(serving, reporting).map(drop).boxed()
    }
}

impl fmt::Debug for Server {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Server")
            .field("address", &self.address)
            .field("has_tls", &self.tls.is_some())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for BindError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
