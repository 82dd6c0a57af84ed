//! Sends references to actors by other means than messages.

use super::Node;
use crate::actor::ActorRef;
use crate::actor::remote::Addressed;
use crate::codec::own::encode;
use crate::codec::{DecodeError, EncodeError, decode};

impl Node {
    /// Encodes the address of an actor as bytes, for other nodes of the cluster. [`import`](Self::import) turns the bytes into
    /// a reference.
    ///
    /// References in the fields of a message do not need this method. In both cases, other nodes can call the actor from then
    /// on, and the actor no longer stops when this node has no references to it. [`ActorRef`] explains the details.
    pub fn export<A: Addressed>(&self, actor: &ActorRef<A>) -> Result<Vec<u8>, EncodeError> {
        encode(actor)
    }

    /// Returns a reference to an actor that a node of this cluster has [exported](Self::export). It does not check whether the
    /// actor still runs. If the actor has stopped, an ask fails.
    pub fn import<A: Addressed>(&self, address: &[u8]) -> Result<ActorRef<A>, DecodeError> {
        let _inside = self.env().enter();
        decode(address)
    }
}
