//! The metrics of this crate, and the recorder that [`run`](crate::run) installs.

use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use axum::response::Response;
use casty::monitor::Monitor;
use exporter::{Matcher, PrometheusBuilder, PrometheusHandle};
use metrics::{Counter, Gauge, Histogram};

use crate::problem::Limit;

const LAST_BACKUP: &str = "casty_backup_last_success_timestamp_seconds";
const REQUESTS: &str = "casty_http_requests_total";
const REQUEST_TIME: &str = "casty_http_request_seconds";
const CONNECTIONS: &str = "casty_http_connections";
const SHED: &str = "casty_http_connections_shed_total";
const STREAMS: &str = "casty_http_streams";

/// The buckets of all histograms but one. Without buckets, the exporter writes summaries, which cannot be added across nodes.
const SECONDS: [f64; 17] =
    [1e-5, 5e-5, 1e-4, 2.5e-4, 5e-4, 1e-3, 2.5e-3, 5e-3, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 5.0, 30.0];
const MESSAGES: [f64; 8] = [1.0, 2.0, 4.0, 16.0, 64.0, 256.0, 1_024.0, 16_384.0];

/// How often the recorder sorts new values into their buckets. It keeps each value until then.
const UPKEEP_PERIOD: Duration = Duration::from_secs(1);

/// Records the time of the newest backup.
pub(crate) fn backed_up(time: SystemTime) {
    metrics::describe_gauge!(LAST_BACKUP, "The time of the newest verified backup that this node has written, or 0.");
    metrics::gauge!(LAST_BACKUP).set(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64());
}

/// Returns the gauge of the open streams of events.
pub(crate) fn open_streams() -> Gauge {
    metrics::describe_gauge!(STREAMS, "Open streams of events.");
    metrics::gauge!(STREAMS)
}

/// The metrics of one server. They have the label `port`.
pub(crate) struct ServerMeters {
    port: String,
    /// Learns of the limits that turn callers away.
    monitor: Option<Monitor>,
    /// The counter of each status, once a response has had it.
    requests: Box<[OnceLock<Counter>]>,
    request_time: Histogram,
    pub(crate) connections: Gauge,
    pub(crate) closed_idle: Counter,
    pub(crate) refused: Counter,
}

impl ServerMeters {
    pub(crate) fn new(port: u16, monitor: Option<Monitor>) -> Self {
        metrics::describe_counter!(REQUESTS, "Answered HTTP requests, by status.");
        metrics::describe_histogram!(
            REQUEST_TIME,
            metrics::Unit::Seconds,
            "The time from the headers of a request to those of its response."
        );
        metrics::describe_gauge!(CONNECTIONS, "Open HTTP connections.");
        metrics::describe_counter!(SHED, "HTTP connections that were closed or refused because of the limit.");
        let port = port.to_string();
        Self {
            requests: (0..1_000).map(|_| OnceLock::new()).collect(),
            request_time: metrics::histogram!(REQUEST_TIME, "port" => port.clone()),
            connections: metrics::gauge!(CONNECTIONS, "port" => port.clone()),
            closed_idle: metrics::counter!(SHED, "port" => port.clone(), "reason" => "idle"),
            refused: metrics::counter!(SHED, "port" => port.clone(), "reason" => "refused"),
            port,
            monitor,
        }
    }

    pub(crate) fn answered(&self, response: &Response, took: Duration) {
        if let (Some(monitor), Some(limit)) = (&self.monitor, response.extensions().get::<Limit>()) {
            monitor.note_http_limit(&format!("{limit} on port {}", self.port), limit.remedy());
        }

        let status = response.status();
        self.request_time.record(took);
        if let Some(counter) = self.requests.get(usize::from(status.as_u16())) {
            let register =
                || metrics::counter!(REQUESTS, "port" => self.port.clone(), "status" => status.as_str().to_owned());
            counter.get_or_init(register).increment(1);
        }
    }
}

/// Installs a Prometheus recorder for the rest of the process, unless the program has a recorder.
pub(crate) fn install_recorder() -> Option<PrometheusHandle> {
    let builder = PrometheusBuilder::new().set_buckets(&SECONDS).ok()?;
    let builder = builder.set_buckets_for_metric(Matcher::Full("casty_mailbox_depth".to_owned()), &MESSAGES).ok()?;
    let handle = builder.install_recorder().ok()?;
    let upkeep = handle.clone();
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(UPKEEP_PERIOD).await;
            let upkeep = upkeep.clone();
            drop(tokio::task::spawn_blocking(move || upkeep.run_upkeep()).await);
        }
    });
    Some(handle)
}
