//! Creates the instances of an actor that can restart.

use std::future::Future;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::actor::{Actor, Ctx};
use crate::base::BoxError;

pub(in crate::actor) enum Constructor<A: Actor> {
    /// The closure of `spawn_with`. The spawn calls it for the first instance.
    Plain(Box<dyn FnMut() -> A + Send>),
    /// The closure of `spawn_async`, which always runs in the actor's task.
    Async(Box<AsyncMake<A>>),
}

type AsyncMake<A> = dyn for<'a> FnMut(&'a mut Ctx<A>) -> Constructing<'a, A> + Send;

type Constructing<'a, A> = BoxFuture<'a, Result<A, BoxError>>;

impl<A: Actor> Constructor<A> {
    pub(in crate::actor) fn of_async(make: impl for<'a> SendConstructor<'a, A> + Clone + Send + 'static) -> Self {
        Self::Async(Box::new(move |ctx| make.clone().construct(ctx)))
    }
}

/// An async constructor whose future is `Send`, which `AsyncFnOnce` cannot express. All such closures and functions implement this.
#[diagnostic::on_unimplemented(
    message = "this constructor of `{A}` cannot move between threads",
    label = "something that is not `Send` is kept across an `.await`"
)]
pub trait SendConstructor<'a, A: Actor> {
    /// Calls the constructor.
    fn construct(self, ctx: &'a mut Ctx<A>) -> Constructing<'a, A>;
}

impl<'a, A: Actor, F, R> SendConstructor<'a, A> for F
where
    F: FnOnce(&'a mut Ctx<A>) -> R,
    R: Future<Output = Result<A, BoxError>> + Send + 'a,
{
    fn construct(self, ctx: &'a mut Ctx<A>) -> Constructing<'a, A> {
        self(ctx).boxed()
    }
}
