//! Programs that use all features of the macros.

// The programs are written like those of users, so they have fewer lints than the workspace. Only `lints` has more.
#![allow(clippy::expect_used, clippy::unwrap_used, missing_docs, unreachable_pub)]

pub mod actor {
    mod account;
    mod conditional;
    mod derives;
    mod first_release;
    mod generic;
    mod getters;
    pub mod lints;
    mod local;
    mod parameter;
    mod privacy;
    mod references_in_messages;
    mod renamed_crate;
    mod short_forms;
    mod spellings;
    mod supervision;
}

mod message {
    mod arguments;
    mod format;
    mod shapes;
}

mod persistent {
    mod events;
    mod shapes;
}
