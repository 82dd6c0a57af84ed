//! Reads a refusal back from its sentence.
//!
//! The sentence is the only form in which a refusal travels between nodes, and in which a row keeps the cause of a failure. All releases
//! send and read that form, and a region does not know the release of a client. So the sentences that [`Refusal::from_sentence`] knows
//! must never change. `released.txt` pins them.

use super::{MissingHandler, Payload, Refusal, Rule};
use crate::codec::tag;

impl Refusal {
    /// Returns the refusal that has this sentence, if callers or routers treat it differently from [`Refusal::Other`].
    pub(crate) fn from_sentence(sentence: &str) -> Self {
        let parts = Parts::of(sentence);
        // A candidate fits if it writes the same sentence. So no wording stands here a second time.
        let fitting = candidates(sentence, &parts).find(|candidate| candidate.to_string() == sentence);
        fitting.or_else(|| of_earlier_release(sentence, &parts)).unwrap_or_else(|| Self::Other(sentence.to_owned()))
    }

    /// If a stored cause says that a run waits for an answer, returns its length without the advice.
    pub(crate) fn length_of_wait(cause: &str) -> Option<usize> {
        let start = cause.find("it waits for the answer to ")?;
        Some(start + cause[start..].find("; ")?)
    }
}

/// The parts of a sentence that may be the fields of a refusal. A missing one is empty or 0.
struct Parts<'a> {
    /// The first two names in backticks.
    names: [&'a str; 2],
    /// The first two numbers.
    numbers: [u64; 2],
    last_number: u32,
}

impl<'a> Parts<'a> {
    fn of(sentence: &'a str) -> Self {
        let mut names = sentence.split('`').skip(1).step_by(2);
        let digits = || sentence.split(|letter: char| !letter.is_ascii_digit()).filter(|digits| !digits.is_empty());
        let mut numbers = digits().map(|digits| digits.parse().unwrap_or(0));
        Self {
            names: std::array::from_fn(|_| names.next().unwrap_or_default()),
            numbers: std::array::from_fn(|_| numbers.next().unwrap_or(0)),
            last_number: digits().next_back().and_then(|digits| digits.parse().ok()).unwrap_or(0),
        }
    }

    fn resharded(&self) -> Refusal {
        Refusal::Resharded { entity_type: self.names[0].into(), shards: self.last_number }
    }

    fn no_handler(&self) -> Refusal {
        let [actor, message] = self.names.map(str::to_owned);
        Refusal::NoHandler(Box::new(MissingHandler { actor, message, version: self.last_number }))
    }
}

/// Iterates over the refusals that can have a sentence with these parts. Those of an overload come first, because they come in masses.
fn candidates(sentence: &str, parts: &Parts<'_>) -> impl Iterator<Item = Refusal> {
    let [first, second] = parts.numbers;
    let cause = sentence.split_once(": ").map_or("", |(_, cause)| cause);
    let refusals = [
        Refusal::TooMuchWork,
        Refusal::GivenUp,
        Refusal::KeyReused,
        Refusal::NotDue,
        Refusal::LeaderWithoutKeys,
        Refusal::Unsupported(cause.to_owned()),
        Refusal::Cycle(cause.to_owned()),
        parts.resharded(),
        parts.no_handler(),
    ];
    let rules = [
        Rule::Posts { max: first },
        Rule::Period { millis: first, min_seconds: second },
        Rule::CronHasEnded,
        Rule::DiscardOfRun,
        Rule::Keep { max_days: first },
        Rule::CompleteLaterWithoutFiring,
        Rule::CompleteLaterTwice,
        Rule::OpenFiringChanged,
        Rule::OwnerInDatabase,
        Rule::TargetInDatabase { entity_type: parts.names[0].into() },
        Rule::OnlyForNodes,
        Rule::TransientChange,
        Rule::TransientEffect,
    ];
    let of_payload = move |what| [Refusal::TooLarge { what, bytes: first, max: second }, Refusal::TooDeep { what }];
    refusals.into_iter().chain(rules.map(Refusal::Invalid)).chain(Payload::ALL.into_iter().flat_map(of_payload))
}

/// Returns the refusal that only an earlier release has written with this sentence.
fn of_earlier_release(sentence: &str, parts: &Parts<'_>) -> Option<Refusal> {
    if sentence.ends_with(" shards; look it up again") {
        // The first release begins the sentence with the name.
        Some(parts.resharded())
    } else if sentence.ends_with("; keep the handler until no stored message needs it") {
        Some(parts.no_handler())
    } else if sentence.contains(&format!("handles no message with wire tag {:#010x}", tag("casty.keyed"))) {
        // Release 0.1.0 takes a request with a key for a message that the entity does not know.
        Some(Refusal::LeaderWithoutKeys)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the lines of a section of `released.txt`: a sentence, and the value that it stands for.
    fn pinned(section: &str) -> Vec<(&'static str, &'static str)> {
        let mut sections = include_str!("released.txt").split("\n# ");
        let section = sections.find(|it| it.starts_with(section)).unwrap();
        let lines: Vec<_> = section.lines().filter_map(|line| line.split_once(" => ")).collect();
        assert!(!lines.is_empty());
        lines
    }

    #[test]
    fn the_sentences_of_released_peers_are_read_and_written_unchanged() {
        for (sentence, value) in pinned("Read and written") {
            let refusal = Refusal::from_sentence(sentence);
            assert_eq!(format!("{refusal:?}"), value);
            assert_eq!(refusal.to_string(), sentence);
        }
    }

    #[test]
    fn the_wordings_of_earlier_releases_are_read() {
        for (sentence, value) in pinned("Only read") {
            let sentence = sentence.replace("KEYED", &format!("{:#010x}", tag("casty.keyed")));
            assert_eq!(format!("{:?}", Refusal::from_sentence(&sentence)), value);
        }
    }

    #[test]
    fn each_size_and_depth_reads_back() {
        for what in Payload::ALL {
            for refusal in [Refusal::TooDeep { what }, Refusal::TooLarge { what, bytes: u64::MAX, max: 0 }] {
                assert_eq!(Refusal::from_sentence(&refusal.to_string()), refusal);
            }
        }
    }

    #[test]
    fn a_name_with_digits_reads_back() {
        let refusals = [
            Refusal::no_handler("v2.A", "m3::B\n", 7),
            Refusal::resharded("7up", 9),
            Rule::target_in_database("a1").into(),
        ];
        for refusal in refusals {
            assert_eq!(Refusal::from_sentence(&refusal.to_string()), refusal);
        }
    }

    #[test]
    fn a_sentence_that_only_resembles_or_quotes_a_refusal_stays_text() {
        for sentence in [
            "",
            "no leader",
            "the message",
            "the message takes 1 bytes, and x are allowed",
            "the message takes 99999999999999999999 bytes, and 1 are allowed",
            "on_start failed: the key belongs to another request",
        ] {
            assert_eq!(Refusal::from_sentence(sentence), Refusal::other(sentence));
        }
    }

    #[test]
    fn each_wait_for_an_answer_is_recognised() {
        use super::super::flows::FlowFault::{AwaitsAnswer, AwaitsTarget, AwaitsUndo, NoEntity};

        let step = || "`Pay`".to_owned();
        for wait in [AwaitsAnswer { step: step() }, AwaitsTarget { step: step() }, AwaitsUndo { step: step() }] {
            let cause = wait.to_string();
            assert!(cause[..Refusal::length_of_wait(&cause).unwrap()].ends_with("`Pay`"), "{cause}");
        }
        assert_eq!(Refusal::length_of_wait(&NoEntity.to_string()), None);
    }
}
