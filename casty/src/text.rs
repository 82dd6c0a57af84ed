//! Shows text from users in logs and errors: on one line, and with a limited length.
//!
//! Control characters are escaped, so the text cannot forge a log line. [`label`] keeps 128 bytes, and [`line()`] keeps 2,048.
//!
//! ```
//! let id = "alice\nERROR";
//! assert_eq!(casty::text::label(&id).to_string(), r"alice\nERROR");
//! ```

pub use crate::base::{Plain, label, line};
