//! An HTTP client that sends exactly the bytes that a test wants.

use std::net::SocketAddr;
use std::time::Duration;

use http::{HeaderMap, HeaderName};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub const JSON: &str = "content-type: application/json";

/// Fails the test if a future does not complete.
pub async fn in_time<F: IntoFuture>(future: F) -> F::Output {
    tokio::time::timeout(Duration::from_secs(60), future).await.expect("waited for a minute")
}

/// Repeats an attempt until it returns a value.
pub async fn eventually<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let mut attempts = tokio::time::interval(Duration::from_millis(20));
    in_time(async {
        loop {
            attempts.tick().await;
            if let Some(value) = attempt().await {
                return value;
            }
        }
    })
    .await
}

/// Returns the text of a request. `target` has the method and the path.
pub fn request(target: &str, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let host = if headers.contains("host:") { "" } else { "host: localhost\r\n" };
    format!("{target} HTTP/1.1\r\n{host}{headers}content-length: {}\r\n\r\n{body}", body.len())
}

/// Sends one request on a new connection.
pub async fn call(address: SocketAddr, target: &str, headers: &[&str], body: &str) -> Response {
    Connection::open(address).await.call(&request(target, headers, body)).await
}

#[derive(Debug)]
pub struct Response {
    pub status: u16,
    pub headers: HeaderMap,
    pub text: String,
}

impl Response {
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.text).unwrap_or_else(|_| panic!("{self:?}"))
    }

    /// Returns the body of a 200.
    #[track_caller]
    pub fn ok(&self) -> &str {
        assert_eq!(self.status, 200, "{self:?}");
        &self.text
    }

    /// Checks the form of a problem, and returns its status, its kind and `applied`: `404 not-found no`.
    #[track_caller]
    pub fn problem(&self) -> String {
        assert_eq!(self.headers["content-type"], "application/problem+json", "{self:?}");
        let problem = self.json();
        assert_eq!(problem["status"], self.status);
        assert!(self.detail().starts_with("cannot ") && self.detail().contains("; "), "{self:?}");
        let (_, kind) = problem["type"].as_str().unwrap().split_once('#').unwrap();
        assert!(include_str!("../../manual.md").contains(&format!("\n### {kind}\n")), "the manual lacks {kind}");
        format!("{} {kind} {}", self.status, problem["applied"].as_str().unwrap())
    }

    pub fn detail(&self) -> String {
        self.json()["detail"].as_str().unwrap().to_owned()
    }
}

pub struct Connection<Io = TcpStream>(pub BufReader<Io>);

impl Connection {
    pub async fn open(address: SocketAddr) -> Self {
        Self(BufReader::new(TcpStream::connect(address).await.unwrap()))
    }
}

impl<Io: AsyncRead + AsyncWrite + Unpin> Connection<Io> {
    pub async fn send(&mut self, text: &str) {
        in_time(self.0.write_all(text.as_bytes())).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub async fn call(&mut self, request: &str) -> Response {
        self.send(request).await;
        self.response().await
    }

    /// Reads a response. Of a stream, it reads only the headers.
    pub async fn response(&mut self) -> Response {
        let head = self.headers().await;
        let length = head.headers.get("content-length").map_or(0, |length| length.to_str().unwrap().parse().unwrap());
        Response { text: self.text(length).await, ..head }
    }

    /// Sends a request whose response has no body.
    pub async fn head(&mut self, request: &str) -> Response {
        self.send(request).await;
        self.headers().await
    }

    async fn headers(&mut self) -> Response {
        let status = self.line().await.split(' ').nth(1).expect("no response").parse().unwrap();
        let mut headers = HeaderMap::new();
        while let Some((name, value)) = self.line().await.split_once(": ") {
            headers.append(HeaderName::try_from(name).unwrap(), value.parse().unwrap());
        }
        Response { status, headers, text: String::new() }
    }

    /// Reads the next event of a stream, which the server sends as one chunk. Returns `None` at an orderly end.
    pub async fn event(&mut self) -> Option<String> {
        let length = usize::from_str_radix(&self.line().await, 16).expect("the stream broke");
        let event = self.text(length).await;
        self.line().await;
        (length > 0).then_some(event)
    }

    async fn line(&mut self) -> String {
        let mut line = String::new();
        in_time(self.0.read_line(&mut line)).await.unwrap();
        line.trim_end().to_owned()
    }

    async fn text(&mut self, length: usize) -> String {
        let mut text = vec![0; length];
        in_time(self.0.read_exact(&mut text)).await.unwrap();
        String::from_utf8(text).unwrap()
    }
}
