//! A shell allows 256 open files on macOS, and often 1,024 on Linux. Tests that run side by side need more.

#[cfg(unix)]
pub(crate) fn allow_more() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    // macOS may refuse more than this, even without a hard limit.
    let wanted = maximum.unwrap_or(u64::MAX).min(10_240);
    if current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum }).expect("the limit of files is raised");
    }
}

#[cfg(not(unix))]
pub(crate) fn allow_more() {}
