//! Values that come from files, and change with them.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use casty::config::parse::ParseError;
use casty::text::line;
use parking_lot::Mutex;
use tokio::time::Instant;

/// The largest file with tokens, certificates or a key, in bytes.
const SECRETS_BYTES_MAX: u64 = 1 << 20;

/// How long a value is used before its files are read again.
pub(crate) const READ_PERIOD: Duration = Duration::from_secs(1);

/// The watched files of this process. It reads all of them again at its next start.
static IN_USE: Mutex<Vec<Weak<Check>>> = Mutex::new(Vec::new());

/// Reads and parses the files of one value.
type Check = dyn Fn() -> Result<(), FileError> + Send + Sync;

/// Checks that all watched files of this process are valid now. This blocks.
pub(crate) fn check_all() -> Result<(), FileError> {
    let checks: Vec<_> = IN_USE.lock().iter().filter_map(Weak::upgrade).collect();
    checks.iter().try_for_each(|check| check())
}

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
    _check: Arc<Check>,
}

struct Last<T, const N: usize> {
    value: T,
    read_at: Instant,
    /// Contents are compared, because the time of a file can be too coarse, or be copied with it.
    contents: Result<[Vec<u8>; N], FileError>,
}

impl<T: Clone + 'static, const N: usize> Watched<T, N> {
    pub(crate) fn open(paths: [PathBuf; N], parse: Parse<T, N>) -> Result<Self, FileError> {
        let contents = read(&paths)?;
        let last = Last { value: parse(&paths, &contents)?, read_at: Instant::now(), contents: Ok(contents.clone()) };
        let check = Self::register(paths.clone(), parse, contents);
        Ok(Self { paths, parse, last: Mutex::new(last), _check: check })
    }

    /// Adds the files to those that [`check_all`] reads, until the result is dropped. Only changed contents are parsed.
    fn register(paths: [PathBuf; N], parse: Parse<T, N>, valid: [Vec<u8>; N]) -> Arc<Check> {
        let valid = Mutex::new(valid);
        let check: Arc<Check> = Arc::new(move || {
            let contents = read(&paths)?;
            if contents != *valid.lock() {
                parse(&paths, &contents)?;
                *valid.lock() = contents;
            }
            Ok(())
        });
        let mut in_use = IN_USE.lock();
        in_use.retain(|check| check.strong_count() > 0);
        in_use.push(Arc::downgrade(&check));
        check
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
                        tracing::info!(
                            target: "casty_http::watched",
                            files = %line(&format_args!("{:?}", self.paths)),
                            "read changed files"
                        );
                    }
                    Err(error) => {
                        tracing::error!(
                            target: "casty_http::watched",
                            error = %line(&error),
                            "ignored a changed file; its earlier content stays in use"
                        )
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
