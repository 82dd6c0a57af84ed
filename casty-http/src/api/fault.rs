//! The mistakes in a route that show before its first request.

use std::fmt;

use super::path_value::PathValue;
use super::route::{Action, Route};

/// A route that cannot work as it is written. [`Api::check`](super::Api::check) returns it.
#[derive(Clone, thiserror::Error)]
#[error("cannot serve `{route}`: {fault}")]
pub struct RouteError {
    route: String,
    pub(super) fault: Fault,
    /// Whether the program starts all the same. Programs with such a route must still serve their other routes.
    pub(super) is_tolerated: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(
        "a look-up is refused, because a path cannot spell its value; use `find_prefix` or `find_prefix_text` for a tuple, or an `Endpoint`"
    )]
    Value,
    #[error("the field `{0}` of its message also chooses the page; rename the field")]
    Paging(&'static str),
    #[error("it requires a key, but entities in a database have none; remove `require_key`")]
    Key,
    #[error("a query cannot spell {0}; use `post`")]
    Query(String),
    #[error(
        "its handler returns an alias of `Result`, so an `Err` gets the status 200; write `Result<T, E>` in its signature"
    )]
    Alias,
}

impl RouteError {
    /// Returns the errors of a route.
    pub(super) fn all(route: &Route) -> Vec<Self> {
        let mut faults = Vec::new();
        let mut is_tolerated = true;
        if let Action::Find(find) = &route.action {
            is_tolerated = !find.is_strict;
            if matches!(find.value, PathValue::Impossible) {
                faults.push(Fault::Value);
            }
            faults.extend(find.shared.iter().copied().map(Fault::Paging));
        }
        if route.requires_key && route.is_in_database {
            faults.push(Fault::Key);
        }
        if route.schemas.hides_error() {
            faults.push(Fault::Alias);
        }
        faults.extend(route.beyond_query().map(Fault::Query));
        faults.into_iter().map(|fault| Self { route: format!("{route:?}"), fault, is_tolerated }).collect()
    }
}

impl fmt::Debug for RouteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
