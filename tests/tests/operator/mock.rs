//! A server with the interface of the admin service, which gives the answers that a test chooses.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::{Value, json};

use super::Folder;
use super::fixtures::{Fixture, answer, with};

pub(crate) const TOKEN: &str = "s3cret-t0ken-of-the-test";

/// A whole HTTP response. An empty one closes the connection.
pub(crate) fn response(status: u16, body: impl ToString) -> String {
    let body = body.to_string();
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}", body.len())
}

pub(crate) fn ok(body: impl ToString) -> String {
    response(200, body)
}

pub(crate) fn problem(status: u16, detail: &str) -> String {
    response(status, with(answer("entity.missing"), [("/status", json!(status)), ("/detail", json!(detail))]))
}

/// Returns the response in a fixture.
pub(crate) fn recorded(name: &str) -> String {
    edited(name, [])
}

/// Returns the response in a fixture, with other values at these JSON pointers.
pub(crate) fn edited<const N: usize>(name: &str, changes: [(&str, Value); N]) -> String {
    let Fixture { status, answer, .. } = Fixture::read(name);
    match with(answer, changes) {
        Value::Array(lines) => response(status, json_lines(&lines)),
        answer => response(status, answer),
    }
}

/// Returns the body of a streamed answer. A string stands for a line that is already JSON.
pub(crate) fn json_lines(lines: &[Value]) -> String {
    lines.iter().map(|line| line.as_str().map_or_else(|| line.to_string(), str::to_owned) + "\n").collect()
}

pub(crate) struct Mock {
    pub(crate) folder: Folder,
    pub(crate) url: String,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Gives these responses in turn, and then repeats the last one.
    pub(crate) fn new(responses: impl IntoIterator<Item = String>) -> Self {
        let responses: Vec<_> = responses.into_iter().collect();
        Self::start(false, move |number| responses[number.min(responses.len() - 1)].clone())
    }

    /// Calls `respond` with the number of each request that has the token.
    pub(crate) fn start<R: Into<Vec<u8>>>(has_tls: bool, mut respond: impl FnMut(usize) -> R + Send + 'static) -> Self {
        // Each mock listens until the process ends.
        crate::open_files::allow_more();

        let (folder, listener) = (Folder::new(), TcpListener::bind("127.0.0.1:0").unwrap());
        let url = format!("http{}://{}", if has_tls { "s" } else { "" }, listener.local_addr().unwrap());
        folder.write("token", format!("{TOKEN}\n"));
        let tls = has_tls.then(|| tls(&folder));
        let requests = Arc::new(Mutex::new(Vec::new()));
        let received = requests.clone();
        let mut respond = move |request: String, has_token: bool| {
            let number = received.lock().len();
            received.lock().push(request);
            if has_token { respond(number).into() } else { problem(401, "cannot accept the token").into() }
        };
        thread::spawn(move || {
            for stream in listener.incoming().map(Result::unwrap) {
                let _ = match &tls {
                    Some(tls) => {
                        serve(StreamOwned::new(ServerConnection::new(tls.clone()).unwrap(), stream), &mut respond)
                    }
                    None => serve(stream, &mut respond),
                };
            }
        });
        Self { folder, url, requests }
    }

    /// Returns the method, the target and the body of each request.
    pub(crate) fn requests(&self) -> Vec<String> {
        self.requests.lock().clone()
    }

    pub(crate) fn command(&self, arguments: &[&str]) -> Command {
        let mut program = self.folder.casty();
        program.args(arguments).env("CASTY_URL", &self.url).env("CASTY_TOKEN_FILE", "token");
        program
    }

    pub(crate) fn run(&self, arguments: &[&str]) -> Ran {
        self.command(arguments).output().unwrap().into()
    }

    /// Runs a command whose stdin is a terminal, at which a person types `answer`.
    #[cfg(target_os = "linux")]
    pub(crate) fn run_at_terminal(&self, arguments: &[&str], answer: &str) -> Ran {
        use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};

        let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
        let mut keyboard = std::fs::File::from(openpt(flags).unwrap());
        unlockpt(&keyboard).unwrap();
        let terminal = ioctl_tiocgptpeer(&keyboard, flags).unwrap();
        keyboard.write_all(answer.as_bytes()).unwrap();
        self.command(arguments).stdin(terminal).output().unwrap().into()
    }

    /// Runs a command whose arguments contain no spaces.
    pub(crate) fn run_line(&self, line: &str) -> Ran {
        self.run(&line.split(' ').collect::<Vec<_>>())
    }
}

fn tls(folder: &Folder) -> Arc<ServerConfig> {
    folder.create_certificates();
    let chain = vec![CertificateDer::from_pem_file(folder.path("localhost.pem")).unwrap()];
    let key = PrivateKeyDer::from_pem_file(folder.path("localhost.key")).unwrap();
    #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
    let config = ServerConfig::builder_with_provider(rustls::crypto::ring::default_provider().into());
    config
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .unwrap()
        .into()
}

fn serve(stream: impl Read + Write, respond: &mut impl FnMut(String, bool) -> Vec<u8>) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut head = String::new();
    while stream.read_line(&mut head)? > 2 {}
    let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    let mut body = String::new();
    (&mut stream)
        .take(header("content-length").map_or(0, |length| length.parse().unwrap()))
        .read_to_string(&mut body)?;
    assert!(body.is_empty() || matches!(header("content-type"), Some("application/json" | "application/x-ndjson")));
    let request = format!("{} {body}", head.split(" HTTP/").next().unwrap());
    let response = respond(request.trim_end().to_owned(), header("authorization") == Some(&format!("Bearer {TOKEN}")));
    stream.get_mut().write_all(&response)?;
    stream.get_mut().flush()
}

/// The result of a command.
#[derive(Debug)]
pub(crate) struct Ran {
    pub(crate) code: i32,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl From<Output> for Ran {
    /// Also checks that the output has neither the token nor a control character.
    fn from(output: Output) -> Self {
        let (out, err) = (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        let all = format!("{out}{err}");
        assert!(!all.contains(|char: char| char.is_control() && char != '\n' || char == '\u{202e}'), "{all:?}");
        assert!(!all.contains(TOKEN), "{all}");
        Self { code: output.status.code().unwrap(), out, err }
    }
}
