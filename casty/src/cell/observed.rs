//! The span and the context in which a handler or a hook runs.

use futures_util::future::BoxFuture;

use super::Host;
use super::scope::CellScope;
use crate::actor::Env;
use crate::base::{Lineage, Work, may_log};
use crate::ledger::Owner;

/// Gives the handler or hook that `scope` has just begun its span and its context.
#[inline]
pub(super) fn observed<'a, T: 'a>(
    handler: BoxFuture<'a, T>,
    lineage: &Lineage,
    scope: &CellScope,
    host: &dyn Host,
    env: &Env,
) -> BoxFuture<'a, T> {
    if lineage.is_empty() && !may_log() {
        return handler;
    }
    let plain = Work::new("handle", scope.handler());
    let (span, context) = host.observe(scope.id(), lineage.stored().unwrap_or(&plain), lineage, &|| env.now());
    context.around(span, handler)
}
