//! Notices when a file no longer has the secret that the running node has read from it. The next start would read the new one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file::read_bytes;
use super::parse;

use crate::net::Secret;
use crate::node::{NodeConfig, RestartCheck};
use crate::storage::archive::ArchiveKey;

const OTHER_SECRET: &str = "the file in `secret_file` has another secret than the running node, so the other nodes would refuse it; \
                            put the old secret back, or first give the new one to all nodes as `second_secret_file`";

const OTHER_KEYS: &str =
    "the file in `archive_keys_file` lacks the key with which the archive is encrypted; put that key back";

/// Returns the secret in the content of a file.
pub(super) fn without_line_break(content: &[u8]) -> &[u8] {
    let secret = content.strip_suffix(b"\n").unwrap_or(content);
    secret.strip_suffix(b"\r").unwrap_or(secret)
}

/// Returns the check of the files from which a node with these settings has its secret and the keys of its archive.
pub(super) fn restart_check(
    config: &NodeConfig,
    secret_file: Option<PathBuf>,
    keys_file: Option<PathBuf>,
) -> Option<RestartCheck> {
    if secret_file.is_none() && keys_file.is_none() {
        return None;
    }

    // During a rotation, the two secrets change places.
    let accepted: Vec<_> = config.secret.iter().chain(&config.second_secret).cloned().collect();
    let key_id = config.archive.as_ref().and_then(|archive| archive.keys.first()).map(ArchiveKey::id);
    Some(Arc::new(move || {
        if let Some(content) = secret_file.as_deref().and_then(read_again) {
            let secret = Secret::new(without_line_break(&content));
            if !accepted.iter().any(|known| known.is_same(&secret)) {
                return Some(OTHER_SECRET);
            }
        }

        let key_id = key_id?;
        let keys = parse::archive_keys(&read_again(keys_file.as_deref()?)?).unwrap_or_default();
        keys.iter().all(|key| key.id() != key_id).then_some(OTHER_KEYS)
    }))
}

/// Reads a regular file. A pipe has its content only once, and some programs remove their secrets after the start.
fn read_again(path: &Path) -> Option<Vec<u8>> {
    if path.is_file() { read_bytes(path).ok() } else { None }
}
