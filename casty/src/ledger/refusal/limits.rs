//! Recognises the causes of failures that name a limit.
//!
//! A row keeps only the sentence of its last failure, and that may quote a refusal within other words.

use std::sync::LazyLock;

use super::{FlowFault, Payload, Refusal, Rule, StepFault};

impl Refusal {
    /// Returns whether a stored cause says that a handler or a step has exceeded a limit.
    pub(crate) fn names_limit(cause: &str) -> bool {
        static SENTENCES: LazyLock<Vec<String>> = LazyLock::new(sentences_of_limits);
        let cause = without_digits(cause);
        SENTENCES.iter().any(|sentence| cause.contains(sentence))
    }
}

/// Returns the sentence of each limit, without its figures. A full outbox or queue is left out, because its work only
/// waits for other work.
fn sentences_of_limits() -> Vec<String> {
    let mut sentences = vec![
        Rule::Posts { max: 0 }.to_string(),
        Rule::Period { millis: 0, min_seconds: 0 }.to_string(),
        Refusal::TooManyReminders { max: 0 }.to_string(),
        Refusal::TooManyIndexedValues { max: 0 }.to_string(),
        StepFault::TooManySteps { max: 0 }.to_string(),
        StepFault::RunTooLarge { max: 0 }.to_string(),
        StepFault::NameTooLong { max: 0 }.to_string(),
        StepFault::ValueTooLarge { bytes: 0, max: 0 }.to_string(),
        StepFault::TooManyItems { items: 0, max: 0 }.to_string(),
        StepFault::ItemsTooLarge { bytes: 0, max: 0 }.to_string(),
        StepFault::UndosTooLarge { bytes: 0, max: 0 }.to_string(),
    ];
    for what in Payload::ALL {
        sentences.push(Refusal::too_large(what, 0, 0).to_string());
        sentences.push(Refusal::TooDeep { what }.to_string());
    }

    // The name of the step differs from run to run, so only the words before it count.
    let replies = FlowFault::RepliesTooLarge { step: "\n".to_owned() }.to_string();
    sentences.extend(replies.lines().next().map(str::to_owned));

    sentences.iter().map(|sentence| without_digits(sentence)).collect()
}

fn without_digits(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_digit(), "")
}
