//! Says which of the admitted callers may call one route.

use std::fmt;
use std::sync::Arc;

use super::Call;

/// The callers that may call a route, for [`Routes::allow`](super::Routes::allow) and [`Endpoint::allow`](super::Endpoint::allow).
///
/// [`Auth`](super::Auth) names the caller first. **As soon as one route of an `Api` has callers, a route without any refuses everyone.** So a
/// route that is added later is never open by mistake.
#[derive(Clone)]
pub struct Callers(Arc<Includes>);

type Includes = dyn Fn(&str, &Call) -> bool + Send + Sync;

impl Callers {
    /// Returns all callers that `Auth` admits.
    pub fn all() -> Self {
        Self::when(|_, _| true)
    }

    /// Returns the callers with these names.
    pub fn named<S: Into<String>>(names: impl IntoIterator<Item = S>) -> Self {
        let names: Vec<String> = names.into_iter().map(Into::into).collect();
        Self::when(move |caller, _| names.iter().any(|name| name == caller))
    }

    /// Returns the caller whose name is the id in the path.
    pub fn owner() -> Self {
        Self::when(|caller, call| caller == call.id())
    }

    /// Lets a function decide. It gets the name of the caller, and the request.
    pub fn when(includes: impl Fn(&str, &Call) -> bool + Send + Sync + 'static) -> Self {
        Self(Arc::new(includes))
    }

    pub(super) fn include(&self, caller: &str, call: &Call) -> bool {
        (self.0)(caller, call)
    }
}

impl fmt::Debug for Callers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Callers").finish_non_exhaustive()
    }
}
