//! Keeps what the program says about itself through its monitor, and passes it an operator's request to leave.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::base::{SmallMap, line};
use crate::net::CertificateState;
use crate::node::ops::monitor::protocol::vitals::HttpLimit;

/// How long the status remembers that a caller was turned away.
const HTTP_LIMIT_MEMORY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct Signals {
    first_monitor: OnceLock<()>,
    start_fault: Mutex<Option<String>>,
    /// The certificates that the program serves, by port.
    https_chains: Mutex<SmallMap<u16, Vec<Vec<u8>>>>,
    /// The last limit of an HTTP server that has turned a caller away, and when it did.
    http_limit: Mutex<Option<(HttpLimit, Instant)>>,
    /// Its receivers wait for a request to leave.
    leave: watch::Sender<()>,
    will_stop: AtomicBool,
    will_leave: AtomicBool,
}

impl Signals {
    /// Notes that the program has asked for a monitor. `prepare` runs only the first time.
    pub(crate) fn note_monitor(&self, prepare: impl FnOnce()) {
        self.first_monitor.get_or_init(prepare);
    }

    pub(crate) fn has_monitor(&self) -> bool {
        self.first_monitor.get().is_some()
    }

    pub(crate) fn announce_stop(&self) {
        self.will_stop.store(true, Ordering::Release);
    }

    pub(crate) fn will_stop(&self) -> bool {
        self.will_stop.load(Ordering::Acquire)
    }

    pub(crate) fn set_start_fault(&self, fault: Option<&str>) {
        *self.start_fault.lock() = fault.map(|fault| line(&fault).to_string());
    }

    pub(crate) fn start_fault(&self) -> Option<String> {
        self.start_fault.lock().clone()
    }

    pub(crate) fn set_https_chain(&self, port: u16, chain: &[Vec<u8>]) {
        let mut chains = self.https_chains.lock();
        if chain.is_empty() {
            chains.remove(&port);
        } else {
            chains.insert(port, chain.to_vec());
        }
    }

    /// Returns the served certificate that needs renewal first.
    pub(crate) fn https_certificate(&self) -> Option<CertificateState> {
        let chains = self.https_chains.lock();
        let certificates = chains.values().flatten().filter_map(|der| CertificateState::of(der));
        certificates.min_by_key(|certificate| (!certificate.is_due, certificate.expires))
    }

    pub(crate) fn note_http_limit(&self, name: &str, remedy: &str) {
        let limit = HttpLimit { name: line(&name).to_string(), remedy: line(&remedy).to_string() };
        *self.http_limit.lock() = Some((limit, Instant::now()));
    }

    pub(crate) fn http_limit(&self) -> Option<HttpLimit> {
        let (limit, time) = self.http_limit.lock().clone()?;
        (time.elapsed() < HTTP_LIMIT_MEMORY).then_some(limit)
    }

    /// Waits for a request to leave. The program counts as willing from this call on.
    pub(crate) fn asked_to_leave(&self) -> BoxFuture<'static, ()> {
        let mut requests = self.leave.subscribe();
        async move {
            if requests.changed().await.is_err() {
                // The node is gone, so no request will come.
                std::future::pending().await
            }
        }
        .boxed()
    }

    /// Asks the program to leave, unless the node `is_leaving` already. Returns whether it obeys.
    pub(crate) fn ask_to_leave(&self, is_leaving: bool) -> bool {
        let obeys = is_leaving || self.leave.send(()).is_ok();
        self.will_leave.fetch_or(obeys, Ordering::AcqRel);
        obeys
    }

    pub(crate) fn will_leave(&self) -> bool {
        self.will_leave.load(Ordering::Acquire)
    }
}
