//! The messages with which a connection begins, as plain values without I/O: the identities of the two sides, their
//! proofs, and the reasons to refuse.
//!
//! ```text
//! dialler                                      acceptor
//!   preface ─────────────────────────────────────►      versions, features, and a fresh nonce of 32 bytes
//!          ◄───────────────────────────────────── preface
//!   both sides compare the two prefaces, and get the same terms or the same mismatch
//!   proof ‖ hello ───────────────────────────────►      identity and purpose; decoded once the proof is valid
//!          ◄─────────────────────── proof ‖ welcome    identity; or: proof ‖ refusal; or: unproven
//! ```
//!
//! The *dialler* is the side that opens the connection, and the *acceptor* is the other one.
//!
//! A preface has a fixed length and a format that never changes. So two nodes that share no version or codec can still
//! report the mismatch: each side computes it from both prefaces, without another message. Everything after the
//! prefaces may change with the version.
//!
//! A *proof* is an HMAC-SHA256 with the shared secret as its key. It covers the side that sends it, all earlier
//! messages of the connection, and the message that follows it. This has these effects:
//!
//! - The secret is never sent.
//! - A recorded message is useless on another connection, because the nonces differ.
//! - A message cannot be sent back to its own sender, because the proof covers the side.
//! - Nobody between the two nodes can change the terms or an identity.
//!
//! Inside TLS, the proof also covers bytes that only the two ends of the TLS connection know, so a message is bound to
//! that connection. Without a secret the key is empty. The proof then binds messages to the TLS connection, and in
//! plaintext it proves nothing.
//!
//! A node can have a secret for clients, and a second one of each kind while they are changed. It accepts a hello with the proof of any
//! of them, and continues with that secret. A dialler that has proved a secret of clients may only call.
//!
//! Neither side decodes a message before it has verified the proof. So a stranger cannot make a node believe that it
//! was replaced.

mod exchange;
mod messages;
mod preface;
mod secret;
mod terms;
#[cfg(test)]
mod tests;

pub(crate) use exchange::{Access, Channel, Exchange, Side};
pub(crate) use messages::{ASKING, Hello, Purpose, Reason};
pub(crate) use preface::{NONCE_BYTES, Nonce, PREFACE_FRAME_BYTES, Preface};
pub(crate) use secret::{SECRET_BYTES_MIN, Secret};
pub(crate) use terms::{Features, Terms, Versions};

/// The greatest size of a frame during the handshake.
pub(crate) const HANDSHAKE_BYTES_MAX: usize = 4 << 10;
