//! Enough of S3 for an archive, with the troubles that a test chooses.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;

use parking_lot::Mutex;

pub(crate) enum Reply {
    Usual,
    /// An error with this status and this code.
    Refuse(u16, &'static str),
    Close,
    /// No answer, until the client gives up.
    Hang,
    /// The same after the head of an answer.
    Stall,
}

pub(crate) struct Bucket {
    pub(crate) url: String,
    shared: Arc<Shared>,
}

type Rule = Box<dyn Fn(&str) -> Reply + Send + Sync>;

struct Shared {
    objects: Mutex<BTreeMap<String, Vec<u8>>>,
    /// The head of each request.
    requests: Mutex<Vec<String>>,
    rule: Mutex<Arc<Rule>>,
    has_versions: bool,
}

impl Bucket {
    pub(crate) fn start(has_versions: bool) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let rule: Rule = Box::new(|_| Reply::Usual);
        let shared = Arc::new(Shared {
            objects: Mutex::default(),
            requests: Mutex::default(),
            rule: Mutex::new(Arc::new(rule)),
            has_versions,
        });
        let serving = shared.clone();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let serving = serving.clone();
                thread::spawn(move || serving.serve(&stream?));
            }
        });
        Self { url, shared }
    }

    /// Lets a function decide about each further request, by its head.
    pub(crate) fn follow(&self, rule: impl Fn(&str) -> Reply + Send + Sync + 'static) {
        *self.shared.rule.lock() = Arc::new(Box::new(rule));
    }

    /// Returns the heads of the requests since the last call.
    pub(crate) fn take_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.shared.requests.lock())
    }

    /// Returns the variables that lead to this bucket. Even a request for keys would reach only it.
    pub(crate) fn variables(&self) -> [(&str, &str); 4] {
        let url = self.url.as_str();
        [
            ("AWS_ENDPOINT_URL", url),
            ("AWS_METADATA_ENDPOINT", url),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ]
    }
}

impl Shared {
    fn serve(&self, mut stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let mut head = String::new();
        while reader.read_line(&mut head)? > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        reader.read_exact(&mut body)?;
        self.requests.lock().push(head.clone());

        let rule = self.rule.lock().clone();
        let (status, body) = match rule(&head) {
            Reply::Usual => self.answer(&head, body),
            Reply::Refuse(status, code) => (status, format!("<Error><Code>{code}</Code></Error>").into()),
            Reply::Close => return Ok(()),
            Reply::Stall => {
                stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n")?;
                return reader.read_to_end(&mut Vec::new()).map(drop);
            }
            Reply::Hang => return reader.read_to_end(&mut Vec::new()).map(drop),
        };
        let version = if self.has_versions { "x-amz-version-id: 1\r\n" } else { "" };
        let headers =
            format!("connection: close\r\netag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n{version}");
        write!(stream, "HTTP/1.1 {status} X\r\n{headers}content-length: {}\r\n\r\n", body.len())?;
        stream.write_all(&body)
    }

    fn answer(&self, head: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
        let mut words = head.split(' ');
        let method = words.next().unwrap();
        let target = words.next().unwrap().replace("%2F", "/");
        let key = target.trim_start_matches("/backups/");
        let argument = |name| target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name)).unwrap_or_default();

        let mut objects = self.objects.lock();
        match (method, objects.get(key)) {
            ("PUT", _) => (200, objects.insert(key.to_owned(), body).map(|_| Vec::new()).unwrap_or_default()),
            ("DELETE", _) => (204, objects.remove(key).map(|_| Vec::new()).unwrap_or_default()),
            (_, Some(object)) => (200, object.clone()),
            _ if target.contains("list-type") => {
                let keys = objects
                    .keys()
                    .filter(|key| key.starts_with(argument("prefix=")) && key.as_str() > argument("start-after="));
                let rest = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
                let entries: String = keys.map(|key| format!("<Contents><Key>{key}</Key>{rest}</Contents>")).collect();
                (200, format!("<ListBucketResult>{entries}</ListBucketResult>").into())
            }
            _ => (404, "<Error><Code>NoSuchKey</Code></Error>".into()),
        }
    }
}
