//! The registry of the program's actor types by wire name. It routes bytes from other nodes to the right type.

use std::any::TypeId;
use std::marker::PhantomData;
use std::sync::{Arc, LazyLock};

use super::message::ReplyCodec;
use super::remote::{self, Address, RemoteType, Sender, SpawnType};
use super::reply::{Port, ReplyForm, ReplySink, ReplySlot};
use super::{Access, Actor, FromId, Handles, WireMessage, WireReply};
use crate::base::SmallMap;
use crate::cell::{self, EntityType};
use crate::codec::{DecodeError, EncodeError, buffer, stack};
pub use crate::ledger::MessageOf;
use crate::state::{Persistent, ShowFields};

/// An actor that can be reached from other nodes. `#[actor]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not registered: it cannot be reached from other nodes",
    label = "not registered",
    note = "generic actors, and those with `#[actor(local)]`, work on their own node only"
)]
pub trait Registered: Actor {
    /// Every message that it handles.
    const MESSAGES: &'static [MessageOf];

    /// Encodes a message, and keeps the slot that waits for its reply.
    fn encode(msg: Self::Msg) -> Result<Outbound, EncodeError>;

    /// Decodes a message from `origin`.
    fn decode(tag: u32, bytes: &[u8], origin: Origin) -> Result<Self::Msg, DecodeError>;

    /// Decodes the message with this tag, and passes it to `show`. Returns whether it could.
    #[doc(hidden)]
    fn __show_message(_tag: u32, _bytes: &[u8], _show: &mut impl ShowFields) -> bool {
        false
    }

    /// Does the same for a value that the flow with this tag has returned.
    #[doc(hidden)]
    fn __show_result(_tag: u32, _bytes: &[u8], _show: &mut impl ShowFields) -> bool {
        false
    }
}

/// Where an encoded message comes from.
#[derive(Default)]
pub struct Origin {
    /// Receives the encoded reply. `None` for a send.
    pub(crate) sink: Option<Arc<dyn ReplySink>>,
    /// The sender, if it was named.
    pub(crate) sender: Option<Sender>,
}

impl Origin {
    /// Creates the origin of a message without a named sender, whose encoded reply goes to `sink`.
    pub fn answered_to(sink: Arc<dyn ReplySink>) -> Self {
        Self { sink: Some(sink), sender: None }
    }
}

/// An encoded message that is sent to another node.
pub struct Outbound {
    /// The wire tag of the message.
    pub tag: u32,
    /// Whether the handler may change the actor.
    pub access: Access,
    /// The encoded message.
    pub body: Vec<u8>,
    /// The slot that waits for the reply. `None` for a send.
    pub reply: Option<Arc<dyn ReplySlot>>,
    /// The address of the sender, if it was named and other nodes can call it.
    pub sender: Option<Address>,
}

impl Outbound {
    /// A placeholder for the message in an error. It is used if the sender has kept the message, so the error need not
    /// return it.
    pub(super) const EMPTY: Self = Self { tag: 0, access: Access::Write, body: Vec::new(), reply: None, sender: None };
}

/// Implements [`Registered::encode`] for one message. Generated code calls it.
pub fn encode_message<A, M>(msg: M, port: Port<A::Reply>) -> Result<Outbound, EncodeError>
where
    A: Handles<M>,
    M: WireMessage,
    A::Reply: WireReply,
{
    let mut body = buffer();
    let encoded = msg.encode(&mut body);
    stack::discard(msg);
    encoded?;
    let (port, sender) = port.split_sender();
    let sender = sender.and_then(|sender| sender.address());
    let reply = port.into_slot_with(const { ReplyCodec::to::<M>().decode });
    Ok(Outbound { tag: M::TAG, access: A::ACCESS, body, reply, sender })
}

/// Implements [`Registered::decode`] for one message. Generated code calls it.
pub fn decode_message<A, M>(bytes: &[u8], origin: Origin) -> Result<A::Msg, DecodeError>
where
    A: Handles<M>,
    M: WireMessage,
    A::Reply: WireReply,
{
    let msg = M::decode(bytes)?;
    let form = const {
        let is_result = size_of::<Result<(), A::Error>>() > 0;
        ReplyForm { has_value: size_of::<A::Ok>() > 0, begins_with_variant: is_result && !M::HAS_SELF_DESCRIBING_REPLY }
    };
    let port = origin
        .sink
        .map_or(Port::none(), |sink| Port::into_sink_with(sink, const { ReplyCodec::to::<M>().encode }, form));
    Ok(A::wrap(msg, port.with_sender(origin.sender)))
}

/// Describes the message `M` of the actor `A`. Generated code calls it.
pub const fn message_of<A, M>() -> MessageOf
where
    A: Handles<M>,
    M: WireMessage,
    A::Reply: WireReply,
{
    MessageOf {
        tag: M::TAG,
        name: M::NAME,
        rust_name: <A as Handles<M>>::message_type,
        version: M::VERSION,
        shape: M::shape,
        reply: ReplyCodec::<A::Reply>::to::<M>().shape,
    }
}

/// One actor type of the program.
pub struct Registration {
    /// The wire name.
    pub name: &'static str,
    /// Returns the name of the Rust type, for error messages.
    pub rust_name: fn() -> &'static str,
    /// The file and the line of the `#[actor]`, for error messages.
    pub location: &'static str,
    /// Returns the id of the Rust type.
    pub type_id: fn() -> TypeId,
    /// All messages that the actor handles.
    pub messages: &'static [MessageOf],
    /// Runs the actor as an entity. `None` if the actor has no persistent state or no `new(EntityId)`.
    pub entity: Option<&'static dyn EntityType>,
    /// Runs the actor as a singleton without state. `None` if the actor has no `new(EntityId)`.
    pub stateless: Option<&'static dyn EntityType>,
    /// Makes the actor available to other nodes.
    pub remote: Option<&'static dyn RemoteType>,
    /// Creates the actor on this node for another node. `None` if the actor has no `new` that can be called from there.
    pub spawn: Option<&'static dyn SpawnType>,
}

inventory::collect!(Registration);

/// Checks at compile time whether an actor can be an entity. If the bounds of the inherent constants hold, the compiler uses
/// them. Otherwise it uses the constants of [`NotAnEntity`].
pub struct Probe<A>(PhantomData<A>);

impl<A: Registered> Probe<A> {
    /// The wire name of `A`.
    pub const NAME: &'static str = A::NAME;
    /// The messages of `A`.
    pub const MESSAGES: &'static [MessageOf] = A::MESSAGES;
    /// Makes an `A` available to other nodes.
    pub const REMOTE: Option<&'static dyn RemoteType> = Some(&remote::Of::<A>::NEW);
}

impl<A: Registered + Persistent + FromId> Probe<A> {
    /// Runs `A` as an entity.
    pub const ENTITY: Option<&'static dyn EntityType> = Some(&cell::Of::<A, cell::Fields>::NEW);
}

impl<A: Registered + FromId> Probe<A> {
    /// Runs `A` as a singleton without state.
    pub const STATELESS: Option<&'static dyn EntityType> = Some(&cell::Of::<A, cell::Nothing>::NEW);
}

/// The fallback values for [`Probe`].
pub trait NotAnEntity {
    /// Used only if `A` does not compile.
    const NAME: &'static str = "";
    /// Used only if `A` does not compile.
    const MESSAGES: &'static [MessageOf] = &[];
    /// Used only if `A` does not compile.
    const REMOTE: Option<&'static dyn RemoteType> = None;
    /// `A` cannot be an entity.
    const ENTITY: Option<&'static dyn EntityType> = None;
    /// `A` cannot be created from an id.
    const STATELESS: Option<&'static dyn EntityType> = None;
}

impl<A> NotAnEntity for Probe<A> {}

/// The actor types of the program by wire name.
///
/// Types with the same name cannot be told apart by other nodes, so none of them is in the registry. They still work on their own node.
pub(crate) struct Registry {
    types: SmallMap<&'static str, &'static Registration>,
    conflicts: SmallMap<&'static str, RegistryError>,
}

impl Registry {
    /// Returns the types that the macros registered.
    pub(crate) fn get_or_load() -> &'static Self {
        static REGISTRY: LazyLock<Registry> = LazyLock::new(|| Registry::new(inventory::iter::<Registration>));
        &REGISTRY
    }

    fn new(all: impl IntoIterator<Item = &'static Registration>) -> Self {
        let mut types = SmallMap::new();
        let mut conflicts = SmallMap::new();
        for one in all {
            let found = match types.insert(one.name, one) {
                Some(other) => Some(RegistryError::same_name(other, one)),
                None => RegistryError::same_tag(one),
            };
            if let Some(conflict) = found {
                conflicts.entry(one.name).or_insert(conflict);
            }
        }
        types.retain(|name, _| !conflicts.contains_key(name));
        Self { types, conflicts }
    }

    /// Returns all types that other nodes can use.
    pub(crate) fn all(&self) -> impl Iterator<Item = &'static Registration> {
        self.types.values().copied()
    }

    /// Returns the type with this wire name, if the program has it and other nodes can use it.
    pub(crate) fn get(&self, name: &str) -> Option<&'static Registration> {
        self.types.get(name).copied()
    }

    /// Returns the reason why other nodes cannot use the type with this wire name, although the program has it.
    pub(crate) fn conflict(&self, name: &str) -> Option<&RegistryError> {
        self.conflicts.get(name)
    }

    /// Returns the conflicts of the program. The test kit has two versions of some actors on purpose.
    pub(crate) fn conflicts(&self) -> impl Iterator<Item = &RegistryError> {
        self.conflicts.iter().filter(|(name, _)| !name.starts_with("casty.testkit.")).map(|(_, conflict)| conflict)
    }
}

/// Two actor types of the program, or two messages of one type, cannot be told apart by other nodes. These types work only on their own node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegistryError {
    /// Two actor types have the same wire name.
    #[error(
        "`{first}` and `{second}` both have the wire name `{name}`: give one of them another name with `#[actor(name = \"…\")]`"
    )]
    SameName {
        /// The name.
        name: &'static str,
        /// One Rust type, and where it is.
        first: &'static str,
        /// The other.
        second: &'static str,
    },
    /// Two messages of one actor have the same tag.
    #[error("the messages `{first}` and `{second}` of `{actor}` share the wire tag {tag:#010x}: rename one of them")]
    SameTag {
        /// The wire name of the actor.
        actor: &'static str,
        /// The tag.
        tag: u32,
        /// One message.
        first: &'static str,
        /// The other.
        second: &'static str,
    },
}

impl RegistryError {
    fn same_name(first: &Registration, second: &Registration) -> Self {
        // The registry is loaded once, so this memory does not grow.
        let describe = |one: &Registration| &*format!("{} in {}", (one.rust_name)(), one.location).leak();
        Self::SameName { name: first.name, first: describe(first), second: describe(second) }
    }

    /// Returns the error for the first two messages of an actor that have the same tag.
    fn same_tag(actor: &Registration) -> Option<Self> {
        let mut tags = SmallMap::new();
        actor.messages.iter().find_map(|&MessageOf { tag, name, .. }| {
            let first = tags.insert(tag, name)?;
            Some(Self::SameTag { actor: actor.name, tag, first, second: name })
        })
    }
}
