//! Records panics in a simulation. Panics of handlers only appear in the trace. Panics of casty itself are violations.

use std::cell::RefCell;
use std::panic::{self, PanicHookInfo};
use std::sync::{Arc, Once};

use super::trace::Trace;

thread_local! {
    static WATCHED: RefCell<Option<Watched>> = const { RefCell::new(None) };
}

struct Watched {
    trace: Arc<Trace>,
    internal: Option<String>,
}

/// Records the panics of this thread until the guard is dropped. Recorded panics are not printed.
pub(super) fn watch(trace: Arc<Trace>) -> Guard {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let before = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !record(info) {
                before(info);
            }
        }));
    });
    WATCHED.set(Some(Watched { trace, internal: None }));
    Guard
}

/// Returns the first panic of casty itself on this thread.
pub(super) fn first_internal() -> Option<String> {
    WATCHED.with_borrow(|watched| watched.as_ref()?.internal.clone())
}

pub(super) struct Guard;

impl Drop for Guard {
    fn drop(&mut self) {
        WATCHED.take();
    }
}

fn record(info: &PanicHookInfo<'_>) -> bool {
    let recorded = WATCHED.try_with(|watched| {
        let mut watched = watched.try_borrow_mut().ok()?;
        let watched = watched.as_mut()?;
        let text = info.to_string();
        watched.trace.record(text.clone());
        if info.location().is_some_and(|location| is_internal(location.file())) {
            watched.internal.get_or_insert(text);
        }
        Some(())
    });
    matches!(recorded, Ok(Some(())))
}

/// Whether a source file belongs to casty, but not to its test kit or tests. Actors in tests may panic, and a map ends its handler
/// in that way when the disk has failed.
fn is_internal(file: &str) -> bool {
    let source = file!().strip_suffix("testkit/sim/panics.rs").unwrap_or_default();
    let may_panic = |file: &str| file.starts_with("testkit/") || file.contains("/tests") || file == "state/map/fail.rs";
    file.strip_prefix(source).is_some_and(|file| !may_panic(file))
}
