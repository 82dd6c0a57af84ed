//! The error of casty's serializers.

use std::fmt::{self, Display};

use super::TOO_DEEP;

/// Why a value cannot be serialized. It is boxed to keep the result of every call small.
#[derive(Debug)]
#[expect(clippy::box_collection, reason = "a thin pointer")]
pub(super) struct WriteError(Box<String>);

impl WriteError {
    #[cold]
    pub(super) fn too_deep() -> Self {
        serde::ser::Error::custom(TOO_DEEP)
    }

    pub(super) fn is_too_deep(&self) -> bool {
        *self.0 == TOO_DEEP
    }

    /// Returns whether the value contains a variant with `skip` or `skip_serializing`. serde reports that only as text.
    pub(super) fn is_skipped_variant(&self) -> bool {
        self.0.starts_with("the enum variant ") && self.0.ends_with(" cannot be serialized")
    }
}

impl Display for WriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for WriteError {}

impl serde::ser::Error for WriteError {
    #[cold]
    fn custom<T: Display>(why: T) -> Self {
        Self(Box::new(why.to_string()))
    }
}
