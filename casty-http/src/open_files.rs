//! The limit of open files. Connections share it with the links of the node and with its data.

#[cfg(unix)]
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit to which [`run`](crate::run) raises a lower one, as far as the system allows.
#[cfg(unix)]
const WANTED: u64 = 65_536;

/// Returns the limit of this process, if it has one.
pub(crate) fn limit() -> Option<usize> {
    #[cfg(unix)]
    return getrlimit(Resource::Nofile).current?.try_into().ok();
    #[cfg(not(unix))]
    None
}

/// Returns how many files a server may use by default. A program usually has two servers, and its node needs the other
/// half for its links and its data.
pub(crate) fn share_of_server() -> usize {
    limit().map_or(usize::MAX, |files| files / 4)
}

/// Raises the soft limit. The usual 1,024 only protect programs that call `select`.
pub(crate) fn raise_limit() {
    #[cfg(unix)]
    {
        let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
        let wanted = WANTED.min(maximum.unwrap_or(WANTED));
        if current.is_some_and(|current| current < wanted) {
            // If this fails, the servers take fewer connections, and say so.
            _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
        }
    }
}
