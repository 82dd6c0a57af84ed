//! The files and folders that a command creates.

use std::path::PathBuf;

use casty::config::parse;
use clap::builder::{PathBufValueParser, TypedValueParser};

/// Reads the path of a folder. An address would become a local folder that is named like its scheme.
pub(crate) fn folder() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(checked)
}

/// Reads the path of a file, or `-` for stdout.
pub(crate) fn file_or_stdout() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| if path.as_os_str() == "-" { Ok(path) } else { checked(path) })
}

fn checked(path: PathBuf) -> Result<PathBuf, &'static str> {
    parse::mistake_in_place(&path).map_or(Ok(path), Err)
}
