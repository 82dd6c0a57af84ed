//! The states of a cell's [task](super::task), from the first `on_start` to its end.

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Entity,
    /// It runs without a request, and its state is stored at the start even if nothing changes it.
    Singleton,
}

/// How far the actor has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// `on_start` has not run, so there is nothing to stop. It runs before the next handler.
    New,
    Running,
}

/// When the first `on_start` of a cell runs.
#[derive(Clone, Copy)]
pub(super) enum Begin {
    AtOnce,
    /// The guard of the first request may not hold, or that request is a repair.
    WithFirstHandler,
    /// A singleton first takes the repair that waits for it, because its `on_start` may fail until then.
    AfterRepair,
}

/// The cause for which the next message has waited. It decides the refusal for a caller that has given up.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Pace {
    /// No handler has run since the entity was woken. So the message has waited for a thread.
    Idle,
    Busy,
    /// The last handler has taken long. The messages that have arrived meanwhile wait because of this entity.
    Behind,
}

/// The next step of the actor after a handler whose effects are reported.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Then {
    Continue,
    /// Only a new actor has the values from before the handler.
    Restart,
}

/// Why a cell ends without an error.
pub(super) enum End {
    /// The region stopped the cell.
    Stopped,
    /// The region asked the cell to end, and the cell has handled its messages.
    Passivated,
}
