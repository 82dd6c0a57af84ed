//! A proxy to a PostgreSQL server that can delay answers and break connections.

use std::path::{Path, PathBuf};

use casty_tests::postgres::settings;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{UnixListener, UnixStream};
use tokio::select;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// The file name of a server's socket.
pub(crate) const SOCKET: &str = ".s.PGSQL.5432";

/// A proxy to a server. Requests always arrive, but answers may be delayed or lost.
pub(crate) struct Wire {
    folder: TempDir,
    line: watch::Sender<Line>,
    task: JoinHandle<()>,
}

/// Both change in one step, so that no connection sees the end of the delay before the cut.
#[derive(Clone, Copy, Default)]
struct Line {
    /// Whether answers are delayed.
    is_held: bool,
    cuts: u32,
}

impl Wire {
    /// Starts a proxy to the server whose socket is in this folder.
    pub(crate) fn to(server: &Path) -> Self {
        let (folder, line) = (TempDir::new().unwrap(), watch::Sender::<Line>::default());
        let listener = UnixListener::bind(folder.path().join(SOCKET)).unwrap();
        let task = tokio::spawn(accept(listener, server.join(SOCKET), line.subscribe()));
        Self { folder, line, task }
    }

    /// Returns the connection settings for clients of the proxy.
    pub(crate) fn settings(&self) -> String {
        settings(self.folder.path())
    }

    /// Delays all answers from now on.
    pub(crate) fn hold(&self) {
        self.line.send_modify(|line| line.is_held = true);
    }

    /// Breaks all connections, which loses the delayed answers. New connections work normally.
    pub(crate) fn cut(&self) {
        self.line.send_modify(|line| *line = Line { is_held: false, cuts: line.cuts + 1 });
    }
}

impl Drop for Wire {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: UnixListener, server: PathBuf, line: watch::Receiver<Line>) {
    while let Ok((client, _)) = listener.accept().await {
        let server = UnixStream::connect(&server).await.unwrap();
        tokio::spawn(forward(client, server, line.clone()));
    }
}

async fn forward(client: UnixStream, server: UnixStream, mut line: watch::Receiver<Line>) {
    let (cuts, mut for_answers) = (line.borrow().cuts, line.clone());
    let cut = async { line.wait_for(|line| line.cuts != cuts).await.is_ok() };
    let ((mut from_client, mut to_client), (mut from_server, mut to_server)) =
        (client.into_split(), server.into_split());
    let answers = async {
        let mut bytes = [0; 4096];
        while let Ok(read @ 1..) = from_server.read(&mut bytes).await {
            let is_open = for_answers.wait_for(|line| !line.is_held).await.is_ok_and(|line| line.cuts == cuts);
            if !is_open || to_client.write_all(&bytes[..read]).await.is_err() {
                break;
            }
        }
    };
    select! {
        biased;
        _ = cut => {}
        () = answers => {}
        _ = copy(&mut from_client, &mut to_server) => {}
    }
}
