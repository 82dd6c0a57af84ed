//! casty's features and dependencies do no harm to the program that uses it.

use std::collections::BTreeSet;

use toml::{Table, Value};

/// With two providers, `rustls::ClientConfig::builder()` panics in the user's own code.
#[test]
fn ring_is_the_only_provider_of_rustls() {
    assert!(!include_str!("../../../Cargo.lock").contains("aws-lc"));
}

#[test]
fn the_check_of_the_newest_dependencies_enables_all_features() {
    let parse = |manifest: &str| manifest.parse::<Table>().unwrap();
    let casty = parse(include_str!("../../../casty/Cargo.toml"));
    let http = parse(include_str!("../../../casty-http/Cargo.toml"));
    let outside = parse(include_str!("../../outside/Cargo.toml"));
    let features = casty["features"].as_table().unwrap();

    let mut missing: BTreeSet<_> = features.keys().map(String::as_str).filter(|name| *name != "default").collect();
    let mut lists = vec![&features["default"]];
    lists.extend([&outside, &http].map(|user| &user["dependencies"]["casty"]["features"]));
    while let Some(list) = lists.pop() {
        for name in list.as_array().unwrap().iter().filter_map(Value::as_str) {
            if missing.remove(name) {
                lists.push(&features[name]);
            }
        }
    }

    assert!(missing.is_empty(), "add these features to tests/outside/Cargo.toml: {missing:?}");
}
