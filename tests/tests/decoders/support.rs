//! Runs property tests for every decoder.

use casty::testkit::decoders::Decoder;
use casty_tests::cabinet::decoders;
use casty_tests::thorough::repetitions;
use proptest::strategy::Strategy;
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// The seed of all cases, so that each run tries the same ones.
const SEED: u64 = 1;

/// The decoders for which a part of a valid body may be another valid body. Their bodies are sequences, or end with a body of
/// another decoder, or have several forms.
const OPEN_ENDED: &[&str] = &[
    "rows",
    "frame",
    "handshake",
    "gossip",
    "to_region",
    "to_router",
    "log_entry",
    "call",
    "answer",
    "published",
    "client_word",
    "relayed",
    "schema",
    "import",
    "added_fields",
];

/// Returns whether no valid body of this decoder begins with another valid body.
pub(crate) fn is_closed(decoder: &Decoder) -> bool {
    !OPEN_ENDED.contains(&decoder.name)
}

/// Checks a property of every decoder with random values.
pub(crate) fn each<S: Strategy>(strategy: impl Fn(Decoder) -> S, check: impl Fn(&Decoder, S::Value)) {
    for decoder in decoders() {
        let cases = repetitions(300, 1_000);
        let config = Config { cases, failure_persistence: None, rng_seed: RngSeed::Fixed(SEED), ..Config::default() };
        let result = TestRunner::new(config).run(&strategy(decoder), |value| {
            check(&decoder, value);
            Ok(())
        });
        assert!(result.is_ok(), "{}: {}", decoder.name, result.unwrap_err());
    }
}

/// Chooses a sample of the decoder.
pub(crate) fn sample(decoder: Decoder) -> impl Strategy<Value = Vec<u8>> {
    proptest::sample::select((decoder.samples)())
}
