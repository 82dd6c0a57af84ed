//! The wire format of connections: frames, the handshake that opens a link, and the identity that a node reports.

#[cfg_attr(not(feature = "lz4"), path = "uncompressed.rs")]
mod compress;
mod error;
mod frame;
mod handshake;
mod kind;
mod labels;
mod member;

pub(crate) use compress::{COMPRESSION, compress, decompress};
pub(crate) use error::{FrameError, HandshakeError, TooLarge};
pub(crate) use frame::{FRAME_BYTES_MAX, FrameReader, HEAD_BYTES, append, frame_bytes};
pub(crate) use handshake::{
    ASKING, Access, Channel, Exchange, Features, HANDSHAKE_BYTES_MAX, Hello, NONCE_BYTES, Nonce, PREFACE_FRAME_BYTES,
    Preface, Purpose, Reason, Side, Terms, Versions,
};
pub(crate) use handshake::{SECRET_BYTES_MIN, Secret};
pub use kind::Kind;
pub(crate) use labels::Labels;
pub(crate) use member::{AVOID_LEADING_KEY, ZONE_KEY};
pub use member::{Member, NAME_BYTES_MAX, Role};
