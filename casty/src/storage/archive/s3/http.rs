//! Sends the requests of the library, and repeats them during short trouble. Its own client would need a global provider of cryptography.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};
use ureq::http::request::Parts;
use ureq::http::{Request, Response};
use ureq::tls::{Certificate, PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::{Agent, Error, Timeout};

use super::environment::variable;
use super::proxy::Proxies;
use crate::base::{Backoff, ThreadRng, line};
use crate::storage::archive::ArchiveError;
use crate::storage::archive::objects::{DELETED_OBJECTS_MAX, OnRetry};
use crate::storage::archive::seal::OBJECT_BYTES_MAX;
use crate::storage::archive::threads::Threads;
use crate::storage::trust;

/// How long a request is repeated.
pub(super) const S3_TROUBLE_MAX: Duration = Duration::from_secs(120);

/// The same for a server that has never accepted a connection, because its address is probably wrong.
const FIRST_CONTACT_WAIT: Duration = Duration::from_secs(5);

/// How long a request waits for a connection, and at first for each next piece of its answer.
const S3_ANSWER_WAIT: Duration = Duration::from_secs(10);

/// An upload may still be in the buffers of the network when that wait begins. So it gets a further second for this many bytes.
const SLOW_BYTES_PER_SECOND: usize = 64 << 10;

const RETRIES: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));

/// Shorter trouble is not reported. A connection that the server has closed while it was idle is usual.
const REPORT_AFTER: Duration = Duration::from_secs(1);

/// The time between two lines in the log.
const LOG_PERIOD: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(super) struct Http(Arc<Shared>);

struct Shared {
    agent: Agent,
    proxies: Proxies,
    threads: Threads,
    on_retry: OnRetry,
    has_answered: AtomicBool,
    logged_at: Mutex<Option<Instant>>,
}

#[derive(Debug, thiserror::Error)]
#[error("{server} does not answer{way}: {source}")]
struct NoAnswer {
    server: String,
    /// Names the proxy, if there is one.
    way: String,
    source: io::Error,
    kind: Silence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Silence {
    Unreachable,
    Slow,
    Broken,
    /// Another attempt would end in the same way.
    Lasting,
}

impl Http {
    /// Returns a client that gives each attempt this much time.
    pub(super) fn new(patience: Duration, on_retry: OnRetry) -> Result<Self, ArchiveError> {
        let tls = TlsConfig::builder().unversioned_rustls_crypto_provider(trust::provider()).root_certs(authorities()?);
        let config = Agent::config_builder()
            .max_redirects(0)
            .http_status_as_error(false)
            .max_idle_connections(DELETED_OBJECTS_MAX)
            .max_idle_connections_per_host(DELETED_OBJECTS_MAX)
            .tls_config(tls.build())
            .timeout_connect(Some(S3_ANSWER_WAIT))
            .timeout_global(Some(patience));
        Ok(Self(Arc::new(Shared {
            agent: config.build().new_agent(),
            proxies: Proxies::read(variable),
            threads: Threads::new(),
            on_retry,
            has_answered: AtomicBool::new(false),
            logged_at: Mutex::default(),
        })))
    }

    async fn attempt(&self, head: Parts, body: Bytes, wait: Duration) -> Result<Response<Vec<u8>>, NoAnswer> {
        let server = head.uri.authority().map(ToString::to_string).unwrap_or_default();
        let (name, proxy) = self.0.proxies.choose(&head.uri).cloned().unzip();
        let way = name.map(|name| format!(" through the proxy in `{name}`")).unwrap_or_default();

        let agent = self.0.agent.clone();
        let send = move || {
            let response = if matches!(head.method.as_str(), "PUT" | "POST") {
                let request = agent.configure_request(Request::from_parts(head, &body[..]));
                agent.run(request.proxy(proxy).timeout_per_read(Some(wait)).timeout_per_write(Some(wait)).build())?
            } else {
                let request = agent.configure_request(Request::from_parts(head, ()));
                agent.run(request.proxy(proxy).timeout_per_read(Some(wait)).timeout_per_write(Some(wait)).build())?
            };
            let (head, body) = response.into_parts();
            Ok(Response::from_parts(head, body.into_with_config().limit(OBJECT_BYTES_MAX as u64).read_to_vec()?))
        };
        let sent = self.0.threads.run(send).await.unwrap_or_else(|error| Err(Error::Io(error)));
        sent.map_err(|error| NoAnswer { server, way, kind: silence_of(&error), source: error.into_io() })
    }

    /// Returns why a request should be repeated, and for how long.
    fn trouble_in(&self, outcome: &Result<Response<Vec<u8>>, NoAnswer>) -> Option<(String, Duration)> {
        let has_answered = self.0.has_answered.fetch_or(outcome.is_ok(), Ordering::Relaxed);
        match outcome {
            Ok(response) => {
                is_passing(response).then(|| (format!("the store answers `{}`", response.status()), S3_TROUBLE_MAX))
            }
            Err(error) if error.kind == Silence::Lasting => None,
            Err(error) if error.kind == Silence::Unreachable && !has_answered => {
                Some((error.to_string(), FIRST_CONTACT_WAIT))
            }
            Err(error) => Some((error.to_string(), S3_TROUBLE_MAX)),
        }
    }

    fn report(&self, why: &str) {
        let error = ArchiveError::unavailable(why);
        (self.0.on_retry)(&error);

        let mut logged_at = self.0.logged_at.lock();
        if logged_at.is_none_or(|time| time.elapsed() >= LOG_PERIOD) {
            *logged_at = Some(Instant::now());
            tracing::warn!(
                target: "casty::storage::archive::s3::http",
                error = %line(&error),
                "a request to the archive has failed; it is repeated"
            );
        }
    }
}

fn silence_of(error: &Error) -> Silence {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};

    match error {
        Error::Timeout(Timeout::PerRead | Timeout::PerWrite) => Silence::Slow,
        Error::Timeout(Timeout::Connect | Timeout::Resolve)
        | Error::HostNotFound
        | Error::ConnectionFailed
        | Error::ConnectProxyFailed(_) => Silence::Unreachable,
        Error::Timeout(_) | Error::Protocol(_) => Silence::Broken,
        Error::Io(error) if let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref()) => match tls {
            rustls::Error::DecryptError => Silence::Broken,
            _ => Silence::Lasting,
        },
        Error::Io(error) if [BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof].contains(&error.kind()) => {
            Silence::Broken
        }
        Error::Io(_) => Silence::Unreachable,
        _ => Silence::Lasting,
    }
}

/// Returns whether an answer asks for another attempt. S3 has the status 400 for an upload that has stalled.
fn is_passing(response: &Response<Vec<u8>>) -> bool {
    match response.status().as_u16() {
        400 => String::from_utf8_lossy(response.body()).contains("<Code>RequestTimeout</Code>"),
        501 => false,
        status => matches!(status, 408 | 429 | 500..),
    }
}

/// Returns the CAs in the file that `AWS_CA_BUNDLE` names, or else those of this machine and the public ones.
fn authorities() -> Result<RootCerts, ArchiveError> {
    // Reading them blocks. A node does so when it checks its settings, and not later on a thread of its runtime.
    static USUAL: LazyLock<RootCerts> = LazyLock::new(|| {
        let of_machine = trust::system_authorities();
        let all = of_machine.iter().chain(webpki_root_certs::TLS_SERVER_ROOT_CERTS);
        all.map(|certificate| Certificate::from_der(certificate).to_owned()).into()
    });

    let Some(file) = std::env::var_os("AWS_CA_BUNDLE").filter(|file| !file.is_empty()) else {
        return Ok(USUAL.clone());
    };
    let pem = std::fs::read(file)
        .map_err(|error| ArchiveError::invalid(format_args!("cannot read `AWS_CA_BUNDLE`: {error}")))?;
    let certificate = |item| if let Ok(PemItem::Certificate(certificate)) = item { Some(certificate) } else { None };
    let certificates: Vec<_> = parse_pem(&pem).take_while(Result::is_ok).filter_map(certificate).collect();
    if certificates.is_empty() {
        return Err(ArchiveError::invalid("`AWS_CA_BUNDLE` has no certificate; name a PEM file"));
    }
    Ok(certificates.into())
}

impl HttpConnector for Http {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Http {
    /// Each request of an archive may be repeated, and its signature is valid for longer than that takes.
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let begun = Instant::now();
        let mut wait = S3_ANSWER_WAIT + Duration::from_secs((body.len() / SLOW_BYTES_PER_SECOND) as u64);
        let mut backoff = RETRIES;
        let mut is_first = true;
        loop {
            let outcome = self.attempt(head.clone(), body.clone(), wait).await;
            let trouble = self.trouble_in(&outcome);
            let Some((why, _)) = trouble.filter(|(_, patience)| is_first || begun.elapsed() < *patience) else {
                let response = outcome.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
                return Ok(response.map(Into::into));
            };
            is_first = false;

            if outcome.is_err_and(|error| error.kind == Silence::Slow) {
                // The store may always be this slow.
                wait *= 2;
            }
            if begun.elapsed() >= REPORT_AFTER {
                self.report(&why);
            }
            sleep(backoff.next_delay(&mut ThreadRng)).await;
        }
    }
}

impl std::fmt::Debug for Http {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Http").finish_non_exhaustive()
    }
}
