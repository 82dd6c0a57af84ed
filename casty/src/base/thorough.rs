//! Decides how long the slowest unit tests run.

/// Returns `few`, or `all` if `CASTY_THOROUGH` is set, as `.ci/nightly thorough` does.
pub(crate) fn repetitions<T>(few: T, all: T) -> T {
    if std::env::var_os("CASTY_THOROUGH").is_some() { all } else { few }
}
