//! Values that come from files, and change with them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use casty::config::parse::ParseError;
use casty::text::line;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The largest file with tokens, certificates or a key, in bytes.
const SECRETS_BYTES_MAX: u64 = 1 << 20;

/// How long a value is used before its files are read again.
const READ_PERIOD: Duration = Duration::from_secs(1);

/// Why a file with tokens, certificates or a key cannot be used. The text has the path and the line, and never a secret.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {}{}: {cause}", line(&.path.display()), .line_number.map(|number| format!(":{number}")).unwrap_or_default())]
pub struct FileError {
    path: PathBuf,
    line_number: Option<usize>,
    cause: String,
}

impl FileError {
    /// Creates an error. `cause` ends with the remedy.
    pub(crate) fn new(path: &Path, line_number: Option<usize>, cause: impl Into<String>) -> Self {
        Self { path: path.to_owned(), line_number, cause: cause.into() }
    }

    pub(crate) fn unreadable(path: &Path, error: &ParseError) -> Self {
        Self::new(path, error.line(), error.to_string())
    }
}

impl std::fmt::Debug for FileError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

type Parse<T, const N: usize> = fn(&[PathBuf; N], &[Vec<u8>; N]) -> Result<T, FileError>;

/// A value that is parsed from `N` files. While they are missing or invalid, the last valid value stays, and the log has an error.
pub(crate) struct Watched<T, const N: usize> {
    paths: [PathBuf; N],
    parse: Parse<T, N>,
    last: Mutex<Last<T, N>>,
}

struct Last<T, const N: usize> {
    value: T,
    read_at: Instant,
    /// Contents are compared, because the time of a file can be too coarse, or be copied with it.
    contents: Result<[Vec<u8>; N], FileError>,
}

impl<T: Clone, const N: usize> Watched<T, N> {
    pub(crate) fn open(paths: [PathBuf; N], parse: Parse<T, N>) -> Result<Self, FileError> {
        let contents = read(&paths)?;
        let last = Last { value: parse(&paths, &contents)?, read_at: Instant::now(), contents: Ok(contents) };
        Ok(Self { paths, parse, last: Mutex::new(last) })
    }

    /// Returns the value. The caller reads the small files itself, so that the first request after a long pause sees a change too.
    pub(crate) fn get(&self) -> T {
        let mut last = self.last.lock();
        if last.read_at.elapsed() >= READ_PERIOD {
            last.read_at = Instant::now();
            let contents = read(&self.paths);
            if contents != last.contents {
                match contents.as_ref().map_err(Clone::clone).and_then(|contents| (self.parse)(&self.paths, contents)) {
                    Ok(value) => {
                        last.value = value;
                        tracing::info!(files = %line(&format_args!("{:?}", self.paths)), "read changed files");
                    }
                    Err(error) => {
                        tracing::error!(error = %line(&error), "ignored a changed file; its earlier content stays in use")
                    }
                }
                last.contents = contents;
            }
        }
        last.value.clone()
    }
}

fn read<const N: usize>(paths: &[PathBuf; N]) -> Result<[Vec<u8>; N], FileError> {
    let mut contents = [const { Vec::new() }; N];
    for (path, content) in paths.iter().zip(&mut contents) {
        let unreadable =
            |error: io::Error| FileError::new(path, None, format!("{error}; check the path and the permissions"));
        let size = File::open(path).and_then(|file| file.take(SECRETS_BYTES_MAX + 1).read_to_end(content));
        if size.map_err(unreadable)? as u64 > SECRETS_BYTES_MAX {
            return Err(FileError::new(
                path,
                None,
                format!("it has more than {SECRETS_BYTES_MAX} bytes; check the path"),
            ));
        }
    }
    Ok(contents)
}
