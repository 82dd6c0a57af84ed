//! Encodes the values of one message type.

use std::sync::OnceLock;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{EncodeError, Format, Shape, Use};

/// The checks of one message type in this process. Generated code has one for each type, which saves the search for them.
#[derive(Debug, Default)]
pub struct FormatCheck {
    format: OnceLock<&'static Format>,
}

impl FormatCheck {
    /// Creates the state before the first message.
    pub const fn new() -> Self {
        Self { format: OnceLock::new() }
    }

    /// Appends `message` to `out`, unless the receiver could not decode it.
    #[inline]
    pub fn encode<M: Serialize + DeserializeOwned>(&self, message: &M, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        self.format(Shape::of_written::<M>).encode(message, Use::Message, out)
    }

    fn format(&self, shape: fn() -> Shape) -> &'static Format {
        self.format.get_or_init(|| Format::of(shape))
    }
}
