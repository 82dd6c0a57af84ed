//! An HTTP server with limits and an orderly end.

mod activity;
mod connection;
mod tls;

use std::convert::Infallible;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use axum::response::IntoResponse;
use bytes::Bytes;
use casty::BoxError;
use casty::text::{label, line};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use http::header::CONNECTION;
use http::{Request, Response};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::CancellationToken;
use tower_service::Service;

use self::connection::Handler;
pub(crate) use self::connection::Stopping;
use crate::api::IDEMPOTENCY_KEY;
use crate::body::Body;
use crate::problem::{Kind, Problem};
use crate::watched::{FileError, Watched};

/// The most connections of a server, by default.
const HTTP_CONNECTIONS_MAX: usize = 1_024;

/// The most connections that get a refusal at one time. Further ones are closed without an answer.
const REFUSALS_MAX: usize = 128;

/// How long a connection beyond the limit may take to fetch its refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a server that stops waits for its requests.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failure to accept, which usually means that the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How often a server repeats a warning.
const WARNING_PERIOD: Duration = Duration::from_secs(10);

/// Serves HTTP/1.1, with limits on connections, headers and the time that a client may take.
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
    tls: Option<Watched<TlsAcceptor, 2>>,
    connections_max: usize,
}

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
            Ok(Self { listener, address, tls: None, connections_max: HTTP_CONNECTIONS_MAX })
        }
        .boxed()
    }

    /// Uses TLS 1.2 or 1.3, with a chain of certificates and its key from PEM files. New connections use renewed files within a second.
    ///
    /// # Errors
    ///
    /// Fails if a file cannot be read, or if the key does not belong to the first certificate.
    pub fn tls(self, cert_file: impl Into<PathBuf>, key_file: impl Into<PathBuf>) -> Result<Self, FileError> {
        Ok(Self { tls: Some(Watched::open([cert_file.into(), key_file.into()], tls::acceptor)?), ..self })
    }

    /// Sets the most open connections. Further clients get 503. Default: 1,024.
    pub fn connections_max(self, connections: usize) -> Self {
        Self { connections_max: connections, ..self }
    }

    /// Returns the address on which the server listens.
    pub fn local_addr(&self) -> SocketAddr {
        self.address
    }

    /// Serves requests until `stop` completes, and then finishes them.
    ///
    /// After `stop`, the server accepts the connections that already wait, and closes its port. It ends the streams of an
    /// [`Api`](crate::Api), and answers each request with `Connection: close`. An idle connection has one more second to begin a request.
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
        let Self { listener, address, tls, connections_max } = self;
        if tls.is_none() && !address.ip().to_canonical().is_loopback() {
            tracing::warn!(%address, "serving HTTP without TLS; set a certificate, unless a proxy encrypts the traffic");
        }
        let (served, refused, stopping) = Default::default();
        let connections =
            Connections { address, tls, connections_max, handler, served, refused, stopping, warned_at: None };
        connections.run(listener, stop).boxed()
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

/// The connections of a server that runs.
struct Connections {
    address: SocketAddr,
    tls: Option<Watched<TlsAcceptor, 2>>,
    connections_max: usize,
    handler: Handler,
    served: JoinSet<()>,
    refused: JoinSet<()>,
    stopping: CancellationToken,
    warned_at: Option<Instant>,
}

impl Connections {
    async fn run(mut self, listener: TcpListener, mut stop: BoxFuture<'static, ()>) {
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut stop => break,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((socket, _)) => self.admit(socket),
                Err(error) if is_of_one_client(&error) => {}
                Err(error) => {
                    self.warn(format_args!("{error}; check the limit of open files"));
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
        // The port closes first, so that clients whose connections end do not connect to it again.
        self.close(listener);
        self.stopping.cancel();
        let finish =
            async { while self.served.join_next().await.is_some() || self.refused.join_next().await.is_some() {} };
        if timeout(FINISH_TIMEOUT, finish).await.is_err() {
            tracing::warn!(address = %self.address, connections = self.served.len(), "closed HTTP connections with unfinished requests");
        }
    }

    /// Closes the port. That resets the connections in its backlog, whose clients may have sent a request, so they are accepted first.
    fn close(&mut self, listener: TcpListener) {
        // tokio would answer from its last poll of the socket, which may be out of date.
        let Ok(listener) = listener.into_std() else { return };
        let waiting = listener.incoming().take(self.connections_max.saturating_add(REFUSALS_MAX));
        let waiting: Vec<_> =
            waiting.filter(|accepted| !accepted.as_ref().is_err_and(is_of_one_client)).map_while(Result::ok).collect();
        drop(listener);
        for socket in waiting {
            if let Ok(socket) = socket.set_nonblocking(true).and_then(|()| TcpStream::from_std(socket)) {
                self.admit(socket);
            }
        }
    }

    fn admit(&mut self, socket: TcpStream) {
        while self.served.try_join_next().or_else(|| self.refused.try_join_next()).is_some() {}
        // With a token of its own, a connection does not compete with the others for a lock.
        let (tls, stopping) = (self.tls.as_ref().map(Watched::get), self.stopping.child_token());
        if self.served.len() < self.connections_max {
            self.served.spawn(connection::serve(socket, tls, self.handler.clone(), stopping));
            return;
        }
        let limit = self.connections_max;
        self.warn(format_args!("the server has its limit of {limit} connections"));
        if self.refused.len() < REFUSALS_MAX {
            let refusal = connection::serve(socket, tls, Arc::new(move |request| refuse(&request, limit)), stopping);
            self.refused.spawn(timeout(REFUSAL_TIMEOUT, refusal).map(drop));
        }
    }

    fn warn(&mut self, cause: fmt::Arguments<'_>) {
        if self.warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_PERIOD) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(address = %self.address, cause = %line(&cause), "cannot accept HTTP connections");
        }
    }
}

/// Returns whether an error of `accept` concerns only the connection that was next.
fn is_of_one_client(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::ConnectionAborted | io::ErrorKind::ConnectionReset | io::ErrorKind::Interrupted
    )
}

/// Answers a request on a connection beyond the limit.
fn refuse(request: &Request<Body>, limit: usize) -> BoxFuture<'static, axum::response::Response> {
    let detail = format!("cannot accept the connection: the server has its limit of {limit}; try again later");
    let problem =
        Problem::new(Kind::Unavailable, detail).or_not_applied(request.headers().contains_key(IDEMPOTENCY_KEY));
    ready(([(CONNECTION, "close")], problem).into_response()).boxed()
}
