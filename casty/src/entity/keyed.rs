//! Keys, with which a caller can repeat a write safely.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use super::handle::EntityPath;
use crate::actor::registration::Outbound;
use crate::actor::stored::{InvocationId, KEYED, KeyGuard};
use crate::actor::{Access, ByteTarget, Env, Rejected};
use crate::base::stable_hash;
use crate::codec::{decode, encode};

/// How long a key is kept by default.
const KEEP: Duration = Duration::from_secs(24 * 3_600);

/// The key of a write, for [`Entities::keyed`](super::Entities::keyed). A text or an [`InvocationId`] converts into one.
///
/// Each entity has its own keys. A key has at most 256 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    key: String,
    fingerprint: u64,
    keep: Duration,
}

impl Key {
    /// Creates a key that is kept for 24 hours.
    pub fn new(key: impl Into<String>) -> Self {
        Self { key: key.into(), fingerprint: 0, keep: KEEP }
    }

    /// Sets bytes that all repetitions have in common, such as the body of an HTTP request. A request with the same key and other bytes gets
    /// [`KeyReused`](crate::AskError::KeyReused). Without this, only the wire name of the message is compared.
    pub fn fingerprint(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self.fingerprint = stable_hash(bytes.as_ref());
        self
    }

    /// Sets how long the key and the reply are kept after the first request, on each replica. A time above 30 days is refused.
    pub fn keep(mut self, time: Duration) -> Self {
        self.keep = time;
        self
    }
}

impl From<&str> for Key {
    fn from(key: &str) -> Self {
        Self::new(key)
    }
}

impl From<String> for Key {
    fn from(key: String) -> Self {
        Self::new(key)
    }
}

impl From<InvocationId> for Key {
    fn from(id: InvocationId) -> Self {
        Self::new(id.to_string())
    }
}

/// The route to an entity that adds a key to each write.
pub(super) struct Keyed {
    path: EntityPath,
    key: Key,
}

impl Keyed {
    pub(super) fn route(path: EntityPath, key: Key) -> Arc<dyn ByteTarget> {
        Arc::new(Self { path, key })
    }

    fn wrap(&self, message: Outbound) -> Outbound {
        if message.access == Access::Read {
            return message;
        }
        let Key { key, fingerprint, keep } = self.key.clone();
        let keep = u64::try_from(keep.as_millis()).unwrap_or(u64::MAX);
        let body = encode(&KeyGuard { key, fingerprint, keep, tag: message.tag, message: message.body.into() })
            .unwrap_or_default();
        Outbound { tag: KEYED, body, ..message }
    }
}

/// Gives a sender its message back as it was.
fn unwrap(rejected: Rejected<Outbound>) -> Rejected<Outbound> {
    let unwrap = |message: Outbound| match decode::<KeyGuard>(&message.body).ok().filter(|_| message.tag == KEYED) {
        Some(guard) => Outbound { tag: guard.tag, body: guard.message.into(), ..message },
        None => message,
    };
    match rejected {
        Rejected::Full(message) => Rejected::Full(unwrap(message)),
        Rejected::Closed(message) => Rejected::Closed(message.map(unwrap)),
        Rejected::Unavailable { message, reason } => Rejected::Unavailable { message: message.map(unwrap), reason },
    }
}

impl ByteTarget for Keyed {
    fn poll_submit(
        &self,
        cx: &mut Context<'_>,
        message: &mut Option<Outbound>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        self.path.poll_submit(cx, &mut message.take().map(|message| self.wrap(message)), ticket).map_err(unwrap)
    }

    fn try_submit(&self, message: Outbound) -> Result<(), Rejected<Outbound>> {
        self.path.try_submit(self.wrap(message)).map_err(unwrap)
    }

    fn cancel(&self, ticket: u64) -> bool {
        self.path.cancel(ticket)
    }

    fn env(&self) -> &Env {
        self.path.env()
    }

    fn name(&self) -> Option<&str> {
        self.path.name()
    }

    fn ask_timeout(&self) -> Duration {
        self.path.ask_timeout()
    }

    fn entity_type(&self) -> Option<u32> {
        self.path.entity_type()
    }
}
