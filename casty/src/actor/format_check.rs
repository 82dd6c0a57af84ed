//! Finds messages that the receiver could not decode, because of attributes of serde inside the types of their fields.
//!
//! A macro cannot see these attributes, and the encoder does not notice them. So the sender decodes a sample of its values.

use std::any::type_name;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::remote::Entered;
use crate::codec::{EncodeError, encode_into, mismatch};

/// The checks of one message type in this process. Generated code uses it.
#[derive(Debug, Default)]
pub struct FormatCheck {
    /// One bit for each length of an encoding that was checked, modulo 64. Other variants and skipped fields usually change
    /// the length.
    lengths: AtomicU64,
    /// Whether a value was refused. From then on, every value is checked.
    has_failed: AtomicBool,
}

impl FormatCheck {
    /// Creates the state before the first check.
    pub const fn new() -> Self {
        Self { lengths: AtomicU64::new(0), has_failed: AtomicBool::new(false) }
    }

    /// Appends `message` to `out`, and checks it if it belongs to the sample.
    #[inline]
    pub fn encode<M: Serialize + DeserializeOwned>(&self, message: &M, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let begin = out.len();
        encode_into(message, out)?;
        self.check(type_name::<M>(), &out[begin..], mismatch::<M>)
    }

    fn check(&self, of: &'static str, bytes: &[u8], mismatch: fn(&[u8]) -> Option<String>) -> Result<(), EncodeError> {
        let length = 1 << (bytes.len() % 64);
        if self.lengths.load(Ordering::Relaxed) & length != 0 && !self.has_failed.load(Ordering::Relaxed) {
            return Ok(());
        }
        // Outside a node, decoding a reference fails before it has any effect.
        let _outside = Entered::new(None);
        // The receiver reports a panic of the user's code.
        let Ok(Some(why)) = catch_unwind(AssertUnwindSafe(|| mismatch(bytes))) else {
            self.lengths.fetch_or(length, Ordering::Relaxed);
            return Ok(());
        };
        self.has_failed.store(true, Ordering::Relaxed);
        let advice =
            "remove serde's `tag`, `untagged`, `flatten` and `skip_serializing_if` from the types of its fields";
        Err(EncodeError { of, why: format!("the receiver could not decode it: {why}; {advice}"), is_unsupported: true })
    }
}
