//! Collects the output of a process.

use std::io::{BufRead, BufReader, Read};
use std::thread;

use tokio::sync::watch;
use tokio::time::timeout;

use crate::TIMEOUT;

/// The lines of a stream. A thread reads them as they arrive, so the writer never blocks on a full pipe.
///
/// Each clone has its own position for [`next_line`](Self::next_line).
#[derive(Clone, Debug)]
pub struct Lines {
    lines: watch::Receiver<Vec<String>>,
    position: usize,
}

impl Lines {
    /// Collects the lines of a stream until it ends.
    pub fn of(stream: impl Read + Send + 'static) -> Self {
        Self::inspecting(stream, |_| {})
    }

    /// Collects the lines of a stream, and passes each one to `inspect` first.
    pub(crate) fn inspecting(stream: impl Read + Send + 'static, inspect: impl Fn(&str) + Send + 'static) -> Self {
        let (sender, lines) = watch::channel(Vec::new());
        thread::spawn(move || {
            for bytes in BufReader::new(stream).split(b'\n').map_while(Result::ok) {
                let line = String::from_utf8_lossy(&bytes).trim_end_matches('\r').to_owned();
                inspect(&line);
                sender.send_modify(|lines| lines.push(line));
            }
        });
        Self { lines, position: 0 }
    }

    /// Returns a stream that has ended without a line.
    pub(crate) fn empty() -> Self {
        let (_, lines) = watch::channel(Vec::new());
        Self { lines, position: 0 }
    }

    /// Returns all lines so far.
    pub fn all(&self) -> Vec<String> {
        self.lines.borrow().clone()
    }

    /// Waits for the next line, without a time limit. Returns `None` at the end of the stream.
    pub async fn next_line(&mut self) -> Option<String> {
        let lines = self.lines.wait_for(|lines| lines.len() > self.position).await.ok()?;
        let line = lines[self.position].clone();
        self.position += 1;
        Some(line)
    }

    /// Waits for the stream's first line that contains `text`, and returns the rest of that line.
    ///
    /// # Panics
    ///
    /// Panics with all lines if the stream ends, or a minute passes, without such a line.
    pub async fn after(&self, text: &str) -> String {
        let mut from_start = Self { lines: self.lines.clone(), position: 0 };
        let search = async {
            loop {
                let line = from_start.next_line().await?;
                if let Some((_, rest)) = line.split_once(text) {
                    return Some(rest.to_owned());
                }
            }
        };

        match timeout(TIMEOUT, search).await {
            Ok(Some(rest)) => rest,
            Ok(None) => panic!("the output ended without {text:?}:\n{}", self.all().join("\n")),
            Err(_) => panic!("the output still lacks {text:?} after {TIMEOUT:?}:\n{}", self.all().join("\n")),
        }
    }
}
