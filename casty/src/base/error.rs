//! Makes errors readable when `main` returns them.

/// Implements `Debug` as `Display`. Rust prints the `Debug` output of an error that `main` returns, and a derived one
/// would lack the remedy.
macro_rules! debug_as_display {
    ($error:ty) => {
        impl std::fmt::Debug for $error {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }
    };
}

pub(crate) use debug_as_display;
