//! The route of a reference that is decoded in the [sandbox](crate::codec::sandbox). Such a reference is only encoded again.

use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use super::Address;
use crate::actor::registration::Outbound;
use crate::actor::system::provided::Provided;
use crate::actor::{ByteTarget, Env, Rejected};

/// Has the address of an actor, or none for an entity.
pub(super) struct StandIn(pub(super) Option<Address>);

impl ByteTarget for StandIn {
    fn poll_submit(
        &self,
        _: &mut Context<'_>,
        message: &mut Option<Outbound>,
        _: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        Poll::Ready(Err(Rejected::Closed(message.take())))
    }

    fn try_submit(&self, message: Outbound) -> Result<(), Rejected<Outbound>> {
        Err(Rejected::Closed(Some(message)))
    }

    fn cancel(&self, _: u64) -> bool {
        true
    }

    fn env(&self) -> &Env {
        static ENV: LazyLock<Arc<Env>> =
            LazyLock::new(|| Env::new("sandbox".into(), Duration::ZERO, false, false, Provided::default()));
        &ENV
    }

    fn name(&self) -> Option<&str> {
        None
    }

    fn address(&self) -> Option<Address> {
        self.0.clone()
    }
}
