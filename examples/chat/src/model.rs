//! A mock of a language model. Replace it with the client of your provider.

use std::io;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt};
use tokio::time::sleep;

const TIME_PER_TOKEN: Duration = Duration::from_millis(150);

const ANSWER: &str = "I am only a mock model, so I always say the same. These words reach you one by one, and none \
    of them is stored until I finish. Press Stop to keep what I have said so far. Or restart my node, and watch me \
    carry on to the end.";

/// Streams the answer to a question. A real provider would charge for each call, so this prints a line for each.
#[expect(clippy::print_stdout, reason = "an example shows what it does")]
pub fn complete(question: &str) -> BoxStream<'static, io::Result<String>> {
    println!("Process {} calls the model.", std::process::id());

    let quote = format!("You asked: “{question}” ");
    let words = ANSWER.split_inclusive(' ').map(str::to_owned);
    let tokens: Vec<_> = std::iter::once(quote).chain(words).collect();
    let delayed = stream::iter(tokens).then(|token| async move {
        sleep(TIME_PER_TOKEN).await;
        Ok(token)
    });
    delayed.boxed()
}
