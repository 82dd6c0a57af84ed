//! Checks the errors of programs that the macros refuse.
//!
//! Each program in a `fail/` folder has one mistake. Its `.stderr` file has one error, which points to the user's code and says
//! what to do.

#[test]
fn actors_are_checked_at_compile_time() {
    cases("actor");
}

#[test]
fn messages_are_checked_at_compile_time() {
    cases("message");
}

#[test]
fn persistent_state_is_checked_at_compile_time() {
    cases("persistent");
}

#[cfg(feature = "cluster")]
#[test]
fn entities_and_names_are_checked_at_compile_time() {
    // With a program that passes, trybuild builds all programs instead of checking them. Errors in constants need a build.
    cases("cluster").pass("cluster/pass/*.rs");
}

/// Returns the refused programs of a folder. They are compiled when the value is dropped.
fn cases(folder: &str) -> trybuild::TestCases {
    let cases = trybuild::TestCases::new();
    cases.compile_fail(format!("{folder}/fail/*.rs"));
    cases
}
