//! Keys, with which a caller can repeat a write safely.

use std::collections::HashMap;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use twox_hash::XxHash3_128;

use super::handle::EntityPath;
use crate::actor::registration::Outbound;
use crate::actor::{Access, AskFailure, ByteTarget, Env, Rejected};
use crate::base::{EntityId, Level, stable_hash, stable_hash_parts};
use crate::ledger::{InvocationId, KEYED, KeyGuard};

/// How long a key is kept by default.
const KEEP: Duration = Duration::from_secs(24 * 3_600);

/// The key of a write, for [`Entities::keyed`](crate::entity::Entities::keyed). A text or an [`InvocationId`] converts into one.
///
/// Each entity has its own keys. A key has at most 256 bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    key: String,
    fingerprint: u64,
    scope: Option<u64>,
    keep: Duration,
    sent: Option<SentMessages>,
}

/// A hash of the first message that a key, its clones and its parts have sent to each entity.
///
/// A panic cannot leave the map half changed, so a [`Key`] stays unwind safe.
#[derive(Clone, Default)]
struct SentMessages(Arc<AssertUnwindSafe<Mutex<HashMap<KeyOfEntity, u64>>>>);

/// A key, and the type and the id of an entity.
type KeyOfEntity = (String, u32, EntityId);

/// Keys are equal whatever they have sent.
impl PartialEq for SentMessages {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for SentMessages {}

impl fmt::Debug for SentMessages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SentMessages").finish_non_exhaustive()
    }
}

impl Key {
    /// Creates a key that is kept for 24 hours.
    pub fn new(key: impl Into<String>) -> Self {
        Self { key: key.into(), fingerprint: 0, scope: None, keep: KEEP, sent: None }
    }

    /// Sets bytes that all repetitions have in common, such as the body of an HTTP request. A request with the same key and other bytes gets
    /// [`KeyReused`](crate::AskError::KeyReused). Without this, only the wire name of the message is compared.
    pub fn fingerprint(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self.fingerprint = stable_hash(bytes.as_ref());
        self
    }

    /// Sets the operation to which the key belongs, such as the path of an HTTP request. A request with the same key and another scope gets
    /// [`KeyReused`](crate::AskError::KeyReused).
    ///
    /// Unlike a fingerprint, a scope can be added while keys are in use. It is compared only if both requests have one, and it is no part of
    /// the [invocation id](crate::Ctx::invocation_id). It has no effect below [level](crate::cluster::Node::level) 3.
    pub fn scope(mut self, bytes: impl AsRef<[u8]>) -> Self {
        self.scope = Some(stable_hash(bytes.as_ref()));
        self
    }

    /// Lets this value and its clones send each entity only one message, however often. Another message gets
    /// [`KeyReused`](crate::AskError::KeyReused), and not the reply to the first one.
    ///
    /// The value remembers each entity to which it has written, until its last clone is dropped. So create it for one attempt at one request.
    pub fn for_one_message(mut self) -> Self {
        self.sent.get_or_insert_default();
        self
    }

    /// Returns the key for one of several writes, with the settings of this key. Each `part` gives another key, which is 33 bytes longer.
    pub fn part(&self, part: impl fmt::Display) -> Self {
        let hash = XxHash3_128::oneshot(part.to_string().as_bytes());
        Self { key: format!("{}/{hash:032x}", self.key), ..self.clone() }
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
pub(in crate::entity) struct Keyed {
    path: EntityPath,
    key: Key,
}

impl Keyed {
    pub(in crate::entity) fn route(path: EntityPath, key: Key) -> Arc<dyn ByteTarget> {
        Arc::new(Self { path, key })
    }

    fn wrap(&self, message: Outbound) -> Result<Outbound, Rejected<Outbound>> {
        if message.access == Access::Read {
            return Ok(message);
        }
        if !self.is_first_message(&message) {
            tracing::warn!(
                target: "casty::entity::api::keyed",
                "refused a write, because its key has sent the entity another message; give each write its own key with `Key::part` or \
                 `Admitted::key_for`"
            );
            return Err(Rejected::Refused { message: Some(message), failure: Box::new(AskFailure::KeyReused) });
        }
        // A leader of an earlier release could not decode a guard with a scope.
        let scope = match self.key.scope {
            Some(scope) if self.path.router.level() >= Level::KEY_SCOPES => Some(scope),
            _ => None,
        };
        let guard = KeyGuard {
            key: self.key.key.clone(),
            fingerprint: self.key.fingerprint,
            keep: u64::try_from(self.key.keep.as_millis()).unwrap_or(u64::MAX),
            tag: message.tag,
            message: message.body.into(),
            scope,
        };
        Ok(Outbound { tag: KEYED, body: guard.encode(), ..message })
    }

    /// Returns `false` if the key is [for one message](Key::for_one_message), and has sent this entity another one.
    fn is_first_message(&self, message: &Outbound) -> bool {
        let Some(SentMessages(sent)) = &self.key.sent else { return true };
        let hash = stable_hash_parts(&[&message.tag.to_le_bytes(), &message.body]);
        let target = (self.key.key.clone(), self.path.entity_type, self.path.id.clone());
        *sent.lock().entry(target).or_insert(hash) == hash
    }
}

/// Gives a sender its message back as it was.
fn unwrap(rejected: Rejected<Outbound>) -> Rejected<Outbound> {
    let unwrap = |message: Outbound| {
        if message.tag != KEYED {
            return message;
        }
        match KeyGuard::decode(&message.body) {
            Ok(guard) => Outbound { tag: guard.tag, body: guard.message.into(), ..message },
            Err(_) => message,
        }
    };
    match rejected {
        Rejected::Full(message) => Rejected::Full(unwrap(message)),
        Rejected::Closed(message) => Rejected::Closed(message.map(unwrap)),
        Rejected::Unavailable { message, reason } => Rejected::Unavailable { message: message.map(unwrap), reason },
        Rejected::Refused { message, failure } => Rejected::Refused { message: message.map(unwrap), failure },
    }
}

impl ByteTarget for Keyed {
    fn poll_submit(
        &self,
        cx: &mut Context<'_>,
        message: &mut Option<Outbound>,
        ticket: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        let mut wrapped = message.take().map(|message| self.wrap(message)).transpose()?;
        self.path.poll_submit(cx, &mut wrapped, ticket).map_err(unwrap)
    }

    fn try_submit(&self, message: Outbound) -> Result<(), Rejected<Outbound>> {
        self.path.try_submit(self.wrap(message)?).map_err(unwrap)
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
