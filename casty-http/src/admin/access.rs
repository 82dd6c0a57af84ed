//! Finds out who an operator is.

use std::sync::Arc;

use casty::text::label;
use futures_util::future::BoxFuture;
use http::request::Parts;

use crate::problem::{Kind, Problem};
use crate::tokens::{Holder, Role, TokenHash, Tokens, bearer};

/// A person or a program that uses [`Admin`](crate::Admin).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operator(pub(super) Holder<Role>);

impl Operator {
    /// Creates an operator. The log has the name with each use of a role above `view`.
    pub fn new(name: impl Into<String>, role: Role) -> Self {
        Self(Holder { name: name.into().into(), role })
    }
}

/// The token and role that a route requires.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Needs {
    NoToken,
    /// This role or a higher one.
    AtLeast(Role),
    /// The role `view` if the program protects its metrics, and otherwise no token.
    MetricsRole,
    /// At least the role `export`, or the role `export-only`.
    AnyExportRole,
}

impl Needs {
    pub(super) fn role(self, metrics_need_token: bool) -> Option<Role> {
        match self {
            Self::NoToken => None,
            Self::AtLeast(role) => Some(role),
            Self::MetricsRole => metrics_need_token.then_some(Role::View),
            Self::AnyExportRole => Some(Role::Export),
        }
    }
}

pub(super) type Login = dyn Fn(Parts) -> BoxFuture<'static, Option<Operator>> + Send + Sync;

/// The ways in which operators prove who they are. Any one of them is enough.
#[derive(Clone, Default)]
pub(super) struct Access {
    pub(super) tokens: Option<Arc<Tokens<Role>>>,
    /// The token of the link that `run` prints.
    pub(super) link: Option<TokenHash>,
    pub(super) login: Option<Arc<Login>>,
}

impl Access {
    /// Returns the sender of a request, if it has this role or a higher one. An export also admits the role that has only this right.
    pub(super) async fn admit(&self, head: &Parts, needed: Role, is_export: bool) -> Result<Holder<Role>, Problem> {
        let holder = self.identify(head).await.map_err(|problem| problem.with_challenge(&head.headers))?;
        let is_admitted = holder.role >= needed || is_export && holder.role == Role::ExportOnly;
        if !is_admitted {
            let (name, role) = (label(&holder.name), holder.role);
            let detail =
                format!("cannot do this: `{name}` has the role `{role}`; use a token with the role `{needed}`");
            return Err(Problem::new(Kind::Forbidden, detail).with_challenge(&head.headers));
        }
        Ok(holder)
    }

    async fn identify(&self, head: &Parts) -> Result<Holder<Role>, Problem> {
        let token = bearer(&head.headers);
        if token.is_some_and(|token| self.link == Some(TokenHash::of(token))) {
            return Ok(Holder { name: "terminal".into(), role: Role::Inspect });
        }
        let refuse = |cause| Err(Problem::new(Kind::Unauthorized, format!("cannot identify the caller: {cause}")));
        let listed = self.tokens.as_ref().map(|tokens| tokens.authenticate(&head.headers));
        match (listed, &self.login) {
            (Some(Ok(holder)), _) => Ok(holder),
            (_, Some(login)) => login(head.clone())
                .await
                .map_or_else(|| refuse("the program does not know it; log in first"), |it| Ok(it.0)),
            (Some(Err(problem)), None) => Err(problem),
            (None, None) if self.link.is_some() => {
                refuse("the token is wrong or missing; open the link that the node has printed")
            }
            (None, None) => refuse("the node has no tokens; list some in the file that `http.tokens_file` names"),
        }
    }
}
