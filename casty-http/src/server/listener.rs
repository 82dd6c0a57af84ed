//! Accepts connections, and makes room for new ones at the limit.

use std::collections::{HashMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use casty::monitor::Monitor;
use casty::text::line;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, Id, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::Handler;
use super::activity::{Activity, Shared};
use super::connection;
use super::requests::Requests;
use super::tls::Certificate;
use crate::meters::ServerMeters;

/// The most connections that get a refusal at one time. A further one replaces the oldest.
const REFUSALS_MAX: usize = 128;

/// A connection may be closed for a new one after it has been idle for this time. Its client has then had time to send a request.
const IDLE_MIN: Duration = Duration::from_secs(1);

/// How long a connection beyond the limit may take to fetch its refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a server that stops waits for its requests.
const FINISH_TIMEOUT: Duration = Duration::from_secs(30);

/// The pause after a failure to accept, which usually means that the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// How often a server repeats a warning.
const WARNING_PERIOD: Duration = Duration::from_secs(10);

/// The connections of a server that runs.
pub(super) struct Connections {
    address: SocketAddr,
    tls: Option<Certificate>,
    connections_max: usize,
    requests: Arc<Requests>,
    /// Answers the requests on connections beyond the limit.
    refusals: Arc<Requests>,
    meters: Arc<ServerMeters>,
    tasks: JoinSet<()>,
    served: HashMap<Id, (AbortHandle, Shared)>,
    /// The oldest first.
    refused: VecDeque<AbortHandle>,
    stopping: CancellationToken,
    warned_at: Option<Instant>,
}

impl Connections {
    pub(super) fn new(
        address: SocketAddr,
        tls: Option<Certificate>,
        connections_max: usize,
        handler: Handler,
        monitor: Option<Monitor>,
    ) -> Self {
        let meters = Arc::new(ServerMeters::new(address.port(), monitor));
        Self {
            address,
            tls,
            connections_max,
            requests: Requests::served(handler.clone(), meters.clone(), connections_max),
            refusals: Requests::refused(handler, meters.clone(), connections_max),
            meters,
            tasks: JoinSet::new(),
            served: HashMap::new(),
            refused: VecDeque::new(),
            stopping: CancellationToken::new(),
            warned_at: None,
        }
    }

    pub(super) async fn run(mut self, listener: TcpListener, mut stop: BoxFuture<'static, ()>) {
        loop {
            let accepted = tokio::select! {
                biased;
                () = &mut stop => break,
                Some(ended) = self.tasks.join_next_with_id() => {
                    self.forget(ended.map_or_else(|error| error.id(), |(id, ())| id));
                    continue;
                }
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
        let finish = async { while self.tasks.join_next().await.is_some() {} };
        if timeout(FINISH_TIMEOUT, finish).await.is_err() {
            tracing::warn!(
                target: "casty_http::server::listener",
                address = %self.address,
                connections = self.tasks.len(),
                "closed HTTP connections with unfinished requests"
            );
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
        let tls = self.tls.as_ref().map(|certificate| certificate.get().acceptor);
        // With a token of its own, a connection does not compete with the others for a lock.
        let stopping = self.stopping.child_token();
        let activity = Activity::new();
        if self.served.len() < self.connections_max || self.close_idlest() {
            let task =
                self.tasks.spawn(connection::serve(socket, tls, activity.clone(), self.requests.clone(), stopping));
            self.served.insert(task.id(), (task, activity));
            self.meters.connections.set(self.served.len() as f64);
            return;
        }
        let limit = self.connections_max;
        self.warn(format_args!("the server has its limit of {limit} connections"));
        self.meters.refused.increment(1);
        // The new client may be a probe. Refusals take open files too, so a small limit allows fewer.
        if self.refused.len() >= (limit / 4).clamp(16, REFUSALS_MAX)
            && let Some(oldest) = self.refused.pop_front()
        {
            oldest.abort();
        }
        let refusal = connection::serve(socket, tls, activity, self.refusals.clone(), stopping);
        self.refused.push_back(self.tasks.spawn(timeout(REFUSAL_TIMEOUT, refusal).map(drop)));
    }

    /// Closes the connection whose client has done nothing for longest. Returns `false` if all are in use.
    fn close_idlest(&mut self) -> bool {
        let idle = self.served.iter().filter_map(|(id, (_, activity))| Some((*id, activity.lock().idle_since()?)));
        let idlest = idle.min_by_key(|(_, since)| *since).filter(|(_, since)| since.elapsed() >= IDLE_MIN);
        let Some((task, _)) = idlest.and_then(|(id, _)| self.served.remove(&id)) else { return false };
        task.abort();
        self.meters.closed_idle.increment(1);
        true
    }

    fn forget(&mut self, task: Id) {
        if self.served.remove(&task).is_none() {
            self.refused.retain(|refused| refused.id() != task);
        }
        self.meters.connections.set(self.served.len() as f64);
    }

    fn warn(&mut self, cause: fmt::Arguments<'_>) {
        if self.warned_at.is_none_or(|warned_at| warned_at.elapsed() >= WARNING_PERIOD) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(
                target: "casty_http::server::listener",
                address = %self.address,
                cause = %line(&cause),
                "cannot accept HTTP connections"
            );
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

impl Drop for Connections {
    fn drop(&mut self) {
        self.meters.connections.set(0.0);
    }
}
