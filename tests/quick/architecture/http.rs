//! casty-http uses no hidden module of casty, so a third party could write such a crate.

use std::fs;

use super::{imports, root, sources_in};

#[test]
fn casty_http_names_no_hidden_module() {
    let front = fs::read_to_string(root().join("lib.rs")).unwrap();
    let is_hidden = |module: &str| front.contains(&format!("#[doc(hidden)]\npub mod {module};"));
    assert!(is_hidden("base"), "the test no longer finds the hidden modules");
    let mut wrong = Vec::new();
    for (file, _) in sources_in(root().join("../../casty-http/src")) {
        // `imports` finds the modules behind `crate::`.
        let source = fs::read_to_string(&file).unwrap().replace("crate::", "own::").replace("casty::", "crate::");
        for (line, module) in imports(&source) {
            if is_hidden(&module) {
                wrong.push(format!("{}:{line}: `casty::{module}`", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "casty-http names hidden modules:\n{}", wrong.join("\n"));
}
