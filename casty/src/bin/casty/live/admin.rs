//! The client of the admin service.

use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, thread};

use casty::config::parse::{self, TokenForm};
use clap::Args;
use rustls::crypto::ring;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use ureq::http::{Response, Uri};
use ureq::tls::{Certificate, TlsConfig};
use ureq::{Agent, Body, RequestBuilder};

use super::addresses::{Addresses, Fitness};
use super::progress::Progress;
use crate::output::{self, Exit, Failure, Text, print};
use crate::times;

/// The library panics at a URL of 64 KiB. The admin service refuses much shorter ones.
const URL_PATH_BYTES_MAX: usize = 60_000;

/// The largest answer of a node that the commands read.
const ANSWER_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The largest file with a token or with certificates that the commands read.
const CREDENTIAL_BYTES_MAX: u64 = 1024 * 1024;

/// How long a request may take without `--timeout`.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(15);

/// A longer timeout would overflow the clock.
const LONGEST_TIMEOUT: Duration = Duration::from_secs(u32::MAX as u64);

/// The time between two requests of a command that waits.
pub(super) const POLL_EVERY: Duration = Duration::from_millis(500);

/// How to reach the cluster, and how to print its answers.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Connection and output")]
pub(super) struct Access {
    /// The admin address of any node, such as http://127.0.0.1:9001. If you give several (repeated or comma-separated),
    /// the first that responds is used
    /// [env: CASTY_URL]
    #[arg(long, global = true)]
    url: Vec<String>,
    /// A file that contains the token [env: CASTY_TOKEN_FILE, or CASTY_TOKEN for the token itself]
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// The CA certificate to trust for HTTPS, instead of the public CAs [env: CASTY_CA_FILE]
    #[arg(long, alias = "ca", global = true, value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// How long one request may take [default: 15s]
    #[arg(long, global = true, value_name = "DURATION", value_parser = times::duration)]
    pub(super) timeout: Option<Duration>,
    /// Print JSON
    #[arg(long, global = true)]
    pub(super) json: bool,
}

pub(super) struct Admin {
    agent: Agent,
    addresses: Addresses,
    token: String,
    pub(super) prints_json: bool,
}

/// An answer, and the JSON from which it was read.
pub(super) struct Answer<T> {
    pub(super) value: T,
    pub(super) json: String,
}

impl Access {
    pub(super) fn has_url(&self) -> bool {
        !self.url.is_empty() || std::env::var_os("CASTY_URL").is_some_and(|url| !url.is_empty())
    }

    pub(super) fn admin(&self) -> Result<Admin, Failure> {
        let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
        let list = if self.url.is_empty() { variable("CASTY_URL").unwrap_or_default() } else { self.url.join(",") };
        let urls = list.split(',').filter(|url| !url.trim().is_empty()).map(base_url).collect::<Result<Vec<_>, _>>()?;
        if urls.is_empty() {
            let why = "cannot find the cluster: set `--url` or `CASTY_URL` to the admin address of a node";
            return Err(Exit::Usage.because(why));
        }
        // An address without a scheme would send the token in plain text as soon as another node is down.
        let is_bare = |url: &str| !url.trim().is_empty() && !url.contains("://");
        if list.contains("https://") && list.split(',').any(is_bare) {
            return Err(Exit::Usage.because("cannot use the URLs: only some have a scheme; start each with `https://`"));
        }
        let token = match self.token_file.clone().or_else(|| variable("CASTY_TOKEN_FILE").map(PathBuf::from)) {
            Some(file) => read(&file, "token")?,
            None => variable("CASTY_TOKEN").map(String::into_bytes).ok_or_else(|| {
                Exit::Usage.because("cannot call the cluster without a token; set `--token-file` or `CASTY_TOKEN_FILE`")
            })?,
        };
        #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
        let mut tls = TlsConfig::builder().unversioned_rustls_crypto_provider(ring::default_provider().into());
        if let Some(file) = self.ca_file.clone().or_else(|| variable("CASTY_CA_FILE").map(PathBuf::from)) {
            if let Some(url) = urls.iter().find(|url| !url.starts_with("https://")) {
                return Err(
                    Exit::Usage.because(format_args!("cannot use a CA with {url}; start the URL with `https://`"))
                );
            }
            tls = tls.root_certs(certificates(&file)?.into());
        }
        // The token goes only to the host of the URL, so neither a proxy nor a redirect is used.
        let config = Agent::config_builder().proxy(None).max_redirects(0).http_status_as_error(false);
        let timeout = self.timeout.unwrap_or(DEFAULT_TIMEOUT).min(LONGEST_TIMEOUT);
        let agent = config.tls_config(tls.build()).timeout_global(Some(timeout)).build().new_agent();
        Ok(Admin { agent, addresses: Addresses::new(urls), token: token_in(&token)?, prints_json: self.json })
    }
}

/// Returns the exit code for the status of a problem.
pub(super) fn exit_of(status: u16) -> Exit {
    match status {
        403 | 404 | 409 => Exit::Refused,
        400..500 => Exit::Usage,
        503 => Exit::Unavailable,
        _ => Exit::Unknown,
    }
}

/// Returns the URL without its fragment, which has the token in a link to the console.
fn base_url(text: &str) -> Result<String, Failure> {
    let text = text.split('#').next().unwrap_or_default().trim().trim_end_matches('/');
    let url = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let is_usable = |uri: Uri| {
        let has_host = uri.authority().is_some_and(|host| !host.as_str().contains('@'));
        has_host && uri.query().is_none() && matches!(uri.scheme_str(), Some("http" | "https"))
    };
    let why = "cannot use the URL: expected `http://HOST:PORT` or `https://HOST:PORT`, without a password or a query";
    if url.parse().is_ok_and(is_usable) { Ok(url) } else { Err(Exit::Usage.because(why)) }
}

fn read(file: &Path, what: &str) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    // The error does not show the path, which may be the token by mistake.
    let read = File::open(file).and_then(|file| file.take(CREDENTIAL_BYTES_MAX).read_to_end(&mut bytes));
    read.map(|_| bytes)
        .map_err(|error| Exit::Usage.because(format_args!("cannot read the file with the {what}: {error}")))
}

/// Returns the token of a file, whose only line is the token or `NAME ROLE TOKEN`.
fn token_in(file: &[u8]) -> Result<String, Failure> {
    let why = match parse::tokens(file, TokenForm::Own).as_deref() {
        Ok([token]) => return Ok(token.secret.clone()),
        Ok([]) => "the file is empty".to_owned(),
        Ok(_) => "the file has several lines; use a file with only one token".to_owned(),
        Err(error) => format!("{error:?}"),
    };
    Err(Exit::Usage.because(format_args!("cannot read the token: {why}")))
}

fn certificates(file: &Path) -> Result<Vec<Certificate<'static>>, Failure> {
    let unusable = |error| Exit::Usage.because(format_args!("cannot use `{}`: {error}", file.display()));
    let all = parse::certificates(&read(file, "CA")?).map_err(unusable)?;
    Ok(all.iter().map(|der| Certificate::from_der(der).to_owned()).collect())
}

impl Admin {
    /// Starts the lines that a slow command prints.
    pub(super) fn progress(&self) -> Progress {
        Progress::start(format!("waiting for an answer from {}", self.addresses.all().join(" or ")))
    }

    /// Sends all further requests to one node, because only that node knows the operation.
    pub(super) fn stay(&self) -> Result<(), Failure> {
        self.choose()?;
        self.addresses.stay();
        Ok(())
    }

    /// Has the next request check first that its node still answers.
    pub(super) fn doubt(&self) {
        self.addresses.doubt();
    }

    fn choose(&self) -> Result<&str, Failure> {
        let agent = self.agent.clone();
        let token = self.token.clone();
        self.addresses.choose(move |url| probe(&agent, url, &token))
    }

    /// Returns the URL of a path on the chosen node. Fails if it would be too long with this query.
    fn url_of(&self, path: &str, query: &[(&str, &str)]) -> Result<String, Failure> {
        let texts = query.iter().flat_map(|(name, value)| [*name, *value, "&"]);
        let encoded_bytes = |byte: u8| if byte.is_ascii_alphanumeric() { 1 } else { 3 };
        if path.len() + texts.flat_map(str::bytes).map(encoded_bytes).sum::<usize>() > URL_PATH_BYTES_MAX {
            return Err(
                Exit::Usage.because("cannot make the request: an id or another argument is too long; shorten it")
            );
        }

        Ok(format!("{}/api/v1/{path}", self.choose()?))
    }

    /// Makes a request that changes nothing, and repeats it on other nodes if it gets no answer. A change is never repeated.
    fn reading<T>(&self, request: impl Fn() -> Result<T, Failure>) -> Result<T, Failure> {
        for _ in 1..self.addresses.all().len() {
            match request() {
                Err(Failure { exit: Exit::Unknown, .. }) if self.addresses.move_on() => {}
                result => return result,
            }
        }
        request()
    }

    /// Makes a request, and prints lines if it is slow.
    pub(super) fn with_progress<T>(&self, request: impl FnOnce() -> T) -> T {
        let _progress = self.progress();
        request()
    }

    pub(super) fn get<T: DeserializeOwned>(&self, path: &str, query: &[(&str, &str)]) -> Result<Answer<T>, Failure> {
        self.reading(|| self.get_once(path, query))
    }

    fn get_once<T: DeserializeOwned>(&self, path: &str, query: &[(&str, &str)]) -> Result<Answer<T>, Failure> {
        let request = self.agent.get(self.url_of(path, query)?).query_pairs(query.iter().copied());
        let response = request.header("authorization", format!("Bearer {}", self.token)).call();
        // Each admin service has these paths, unless a key is asked for. Exit code 1 would say that the cluster is degraded.
        let must_exist = matches!(path, "cluster" | "stuck") && query.iter().all(|(name, _)| *name != "key");
        match response {
            Ok(response) if must_exist && response.status() == 404 => {
                Err(self.strange(format_args!("its status is {}", response.status())))
            }
            response => self.answer(response),
        }
    }

    pub(super) fn post<T: DeserializeOwned>(&self, path: &str, body: &serde_json::Value) -> Result<Answer<T>, Failure> {
        let request = self.agent.post(self.url_of(path, &[])?).content_type("application/json");
        self.answer(request.header("authorization", format!("Bearer {}", self.token)).send(body.to_string()))
    }

    /// Posts JSON lines.
    pub(super) fn post_lines<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
        lines: &[u8],
    ) -> Result<Answer<T>, Failure> {
        let request = self.agent.post(self.url_of(path, query)?).query_pairs(query.iter().copied());
        let request = request.content_type("application/x-ndjson");
        self.answer(request.header("authorization", format!("Bearer {}", self.token)).send(lines))
    }

    /// Makes a request whose answer may be of any size, and may take `wait`. Without a query, it is a POST.
    pub(super) fn download(
        &self,
        path: &str,
        query: Option<&[(&str, &str)]>,
        wait: Duration,
    ) -> Result<impl BufRead + use<>, Failure> {
        let url = self.url_of(path, query.unwrap_or_default())?;
        let token = format!("Bearer {}", self.token);
        let response = match query {
            Some(query) => {
                let request = self.agent.get(url).query_pairs(query.iter().copied()).header("authorization", token);
                self.waiting(request, wait).call()
            }
            None => {
                let request = self.agent.post(url).content_type("application/json").header("authorization", token);
                self.waiting(request, wait).send("{}")
            }
        };
        self.reader(response)
    }

    /// Sends a GET request, and may wait this long for the answer.
    pub(super) fn get_slow<T: DeserializeOwned>(
        &self,
        path: &str,
        query: &[(&str, &str)],
        wait: Duration,
    ) -> Result<Answer<T>, Failure> {
        let request = self.agent.get(self.url_of(path, query)?).query_pairs(query.iter().copied());
        let request = self.waiting(request.header("authorization", format!("Bearer {}", self.token)), wait);
        self.with_progress(|| self.answer(request.call()))
    }

    /// Posts JSON, and may wait this long for the answer.
    pub(super) fn post_slow<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &serde_json::Value,
        wait: Duration,
    ) -> Result<Answer<T>, Failure> {
        let request = self.agent.post(self.url_of(path, &[])?).content_type("application/json");
        let request = self.waiting(request.header("authorization", format!("Bearer {}", self.token)), wait);
        self.with_progress(|| self.answer(request.send(body.to_string())))
    }

    /// Posts JSON lines, and returns the answer like [`download`](Self::download).
    pub(super) fn exchange(
        &self,
        path: &str,
        query: &[(&str, &str)],
        lines: &str,
        wait: Duration,
    ) -> Result<impl BufRead + use<>, Failure> {
        let request = self.agent.post(self.url_of(path, query)?).query_pairs(query.iter().copied());
        let request =
            request.content_type("application/x-ndjson").header("authorization", format!("Bearer {}", self.token));
        self.reader(self.waiting(request, wait).send(lines))
    }

    /// Reads the next line of an answer that ends with `end` or `error`.
    pub(super) fn next_line<T: DeserializeOwned>(&self, answer: &mut dyn BufRead) -> Result<Answer<T>, Failure> {
        #[derive(Deserialize)]
        #[serde(rename_all = "lowercase")]
        enum Last {
            Error { status: u16, detail: Text },
        }

        let mut json = String::new();
        if answer.take(ANSWER_BYTES_MAX).read_line(&mut json).is_err() || json.pop() != Some('\n') {
            return Err(Exit::Unknown.because(
                "cannot read the rest of the answer: the node has stopped or is too slow; repeat the command",
            ));
        }
        if let Ok(Last::Error { status, detail }) = serde_json::from_str(&json) {
            return Err(exit_of(status).because(detail));
        }
        Ok(Answer { value: serde_json::from_str(&json).map_err(|error| self.strange(error))?, json })
    }

    fn reader(&self, response: Result<Response<Body>, ureq::Error>) -> Result<impl BufRead + use<>, Failure> {
        match response {
            Ok(response) if response.status() == 200 => {
                Ok(BufReader::with_capacity(256 << 10, response.into_body().into_reader()))
            }
            other => {
                Err(self.answer::<IgnoredAny>(other).map_or_else(|failure| failure, |_| self.strange("it has no data")))
            }
        }
    }

    /// Lets only the connection have the usual timeout.
    fn waiting<B>(&self, request: RequestBuilder<B>, wait: Duration) -> RequestBuilder<B> {
        let timeout = self.agent.config().timeouts().global;
        request.config().timeout_connect(timeout).timeout_global(Some(wait.min(LONGEST_TIMEOUT))).build()
    }

    /// Returns the failure for an answer that no node would give.
    pub(super) fn strange(&self, why: impl Display) -> Failure {
        let url = self.addresses.current();
        Exit::Unknown.because(format_args!(
            "cannot use the answer of {url}: {why}; check that the URL is the admin address of a node"
        ))
    }

    /// Sends a GET request repeatedly. `judge` ends the wait, or says what the command waits for. Missing answers do not end the wait,
    /// because a node may restart. Returns the last answer, or the last failure.
    pub(super) fn watch<T: DeserializeOwned>(
        &self,
        progress: &Progress,
        (path, query): (&str, &[(&str, &str)]),
        wait: Duration,
        mut judge: impl FnMut(&T) -> ControlFlow<(), String>,
    ) -> Result<Answer<T>, Failure> {
        let started = Instant::now();
        loop {
            let last = self.get(path, query);
            match last.as_ref().map(|answer| judge(&answer.value)) {
                _ if started.elapsed() >= wait => return last,
                Ok(ControlFlow::Continue(text)) => progress.set(text),
                Err(Failure { exit: Exit::Unknown | Exit::Unavailable, text }) => progress.set(text.clone()),
                Ok(ControlFlow::Break(())) | Err(_) => return last,
            }
            thread::sleep(POLL_EVERY.min(wait.saturating_sub(started.elapsed())));
            // The node may have been paused or cut off meanwhile.
            self.doubt();
        }
    }

    /// Prints `json` if the user asked for JSON, and otherwise `text`.
    pub(super) fn print(&self, json: &str, text: String) -> Result<(), Failure> {
        print(if self.prints_json { output::json(json, false) + "\n" } else { text }).map(drop)
    }

    fn answer<T: DeserializeOwned>(&self, response: Result<Response<Body>, ureq::Error>) -> Result<Answer<T>, Failure> {
        #[derive(Deserialize)]
        struct Problem {
            detail: Text,
        }

        let url = self.addresses.current();
        let mut response = response.map_err(|error| no_answer(url, &error))?;
        let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).lossy_utf8(true).read_to_string();
        let status = response.status();
        let json = body.map_err(|error| no_answer(url, &error))?;
        if status.is_success() {
            return match serde_json::from_str(&json) {
                Ok(value) => Ok(Answer { value, json }),
                Err(error) => Err(self.strange(error)),
            };
        }
        if status.is_redirection() {
            let target = response.headers().get("location").and_then(|target| target.to_str().ok()).unwrap_or_default();
            return Err(Exit::Unknown.because(format_args!(
                "cannot use the answer of {url}: it is a redirect to `{target}`; if you trust that address, use it as the URL"
            )));
        }
        let Ok(Problem { detail }) = serde_json::from_str(&json) else {
            return Err(self.strange(format_args!("its status is {status}")));
        };
        Err(exit_of(status.as_u16()).because(detail))
    }
}

/// Asks a node whether it can serve a command.
fn probe(agent: &Agent, url: &str, token: &str) -> Result<Fitness, Failure> {
    let request = agent.get(format!("{url}/api/v1/cluster")).header("authorization", format!("Bearer {token}"));
    let mut response = request.call().map_err(|error| no_answer(url, &error))?;
    // The node knows the token, whose role may only export.
    if response.status() == 403 {
        return Ok(Fitness::Fit);
    }
    let body = response.body_mut().with_config().limit(ANSWER_BYTES_MAX).read_to_vec();
    let body = body.map_err(|error| no_answer(url, &error))?;
    let report: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    Ok(match report["health"]["status"].as_str() {
        Some("unknown") => Fitness::Alone,
        Some(_) => Fitness::Fit,
        None => Fitness::Refuses,
    })
}

fn no_answer(url: &str, error: &ureq::Error) -> Failure {
    let tls_error = match error {
        ureq::Error::Io(error) => error.get_ref().and_then(|inner| inner.downcast_ref()),
        ureq::Error::Rustls(error) => Some(error),
        _ => None,
    };
    let why = match (error, tls_error) {
        (_, Some(error @ rustls::Error::InvalidCertificate(_))) => {
            format!("{error}; check the host in the URL, and name the CA with `--ca-file`")
        }
        (_, Some(error)) => format!("{error}; check that the node serves HTTPS"),
        (ureq::Error::Timeout(_), _) => "it took too long; try another node, or a longer `--timeout`".to_owned(),
        (ureq::Error::Protocol(_), _) => {
            "it is not HTTP; check the port, and whether the node needs `https://`".to_owned()
        }
        (ureq::Error::Io(error), _) => {
            format!("{error}; check the URL and that the node runs, or try another node")
        }
        (error, _) => error.to_string(),
    };
    Exit::Unknown.because(format_args!("cannot get an answer from {url}: {why}"))
}
