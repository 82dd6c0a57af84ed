//! Opens an archive on this machine, without a cluster.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::Arc;
use std::{env, fs};

use casty::archive::{Archive, TimelineId};
use casty::config::parse;
use clap::Args;

use crate::live::Progress;
use crate::output::{Exit, Failure};

/// How to read an archive. S3 takes its keys from the variables that begin with `AWS_`.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Archive")]
pub(crate) struct Reading {
    /// Read this timeline, if the archive has several
    #[arg(long, value_name = "ID")]
    pub(crate) timeline: Option<TimelineId>,
    /// The key file for an encrypted archive [env: CASTY_ARCHIVE_KEYS_FILE, or CASTY_ARCHIVE_KEYS for the keys
    /// themselves]
    #[arg(long, value_name = "FILE")]
    keys_file: Option<PathBuf>,
}

impl Reading {
    /// Returns the archive. It prints its progress until it is dropped.
    pub(crate) fn open(&self, address: &OsStr) -> Result<Archive, Failure> {
        let variable = |name| env::var_os(name).filter(|value| !value.is_empty());
        // The error does not show the path, which may be a key by mistake.
        let read = |file| {
            fs::read(file)
                .map_err(|error| Exit::Usage.because(format_args!("cannot read the file with the keys: {error}")))
        };
        let text = match (self.keys_file.clone(), variable("CASTY_ARCHIVE_KEYS")) {
            (None, Some(keys)) => Some(keys.into_encoded_bytes()),
            (file, _) => {
                file.or_else(|| variable("CASTY_ARCHIVE_KEYS_FILE").map(PathBuf::from)).map(read).transpose()?
            }
        };
        let keys = text
            .map(|text| parse::archive_keys(&text))
            .transpose()
            .map_err(|error| Exit::Usage.because(format_args!("{error:?}")))?;
        let uses_role =
            variable("CASTY_ARCHIVE_MACHINE_ROLE").and_then(|value| parse::switch(&value.to_string_lossy()));
        let progress = Arc::new(Progress::start("listing the archive".to_owned()));
        let trouble = progress.clone();
        let archive = Archive::new(address)
            .keys(keys.unwrap_or_default())
            .machine_role(uses_role == Some(true))
            .on_retry(move |error| trouble.set_trouble(format!("trying again after: {error}")))
            .on_progress(move |done, all| progress.set(format!("read {done} of {all} objects")));
        Ok(self.timeline.into_iter().fold(archive, Archive::timeline))
    }
}
