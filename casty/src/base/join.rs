//! Waits for many futures with little generic code.
//!
//! The functions of `futures_util` with the same names compile about 20 KB for each type of future. These call them with one type.

use futures_util::future::{self, BoxFuture};

/// Runs the futures concurrently, and returns their outputs in the same order.
pub(crate) fn join_all<'a, F>(futures: impl IntoIterator<Item = F>) -> BoxFuture<'a, Vec<F::Output>>
where
    F: Future<Output: Send> + Send + 'a,
{
    Box::pin(outputs_until_failure(futures.into_iter().collect(), |_| false))
}

/// Runs the futures concurrently, and returns their values in the same order. An error drops the futures that are still running.
pub(crate) fn try_join_all<'a, F, T, E>(futures: impl IntoIterator<Item = F>) -> BoxFuture<'a, Result<Vec<T>, E>>
where
    F: Future<Output = Result<T, E>> + Send + 'a,
    T: Send + 'a,
    E: Send + 'a,
{
    let outputs = outputs_until_failure(futures.into_iter().collect(), Result::is_err);
    Box::pin(async move {
        let mut values = Vec::new();
        for output in outputs.await {
            values.push(output?);
        }
        Ok(values)
    })
}

/// Returns the outputs of all futures, or after a failure, of those that have finished.
async fn outputs_until_failure<F>(futures: Vec<F>, is_failure: fn(&F::Output) -> bool) -> Vec<F::Output>
where
    F: Future<Output: Send> + Send,
{
    let mut slots = Vec::new();
    slots.resize_with(futures.len(), || None);

    let mut erased: Vec<BoxFuture<'_, Result<(), Failed>>> = Vec::new();
    for (future, slot) in futures.into_iter().zip(&mut slots) {
        erased.push(Box::pin(async move {
            let output = slot.insert(future.await);
            if is_failure(output) { Err(Failed) } else { Ok(()) }
        }));
    }
    // The failure itself is in its slot.
    let _ = future::try_join_all(erased).await;

    let mut outputs = Vec::new();
    for slot in slots {
        outputs.extend(slot);
    }
    outputs
}

struct Failed;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    async fn after<T>(seconds: u64, output: T) -> T {
        sleep(Duration::from_secs(seconds)).await;
        output
    }

    #[tokio::test(start_paused = true)]
    async fn futures_run_concurrently_and_their_outputs_keep_their_order() {
        // `futures_util` polls more than 30 futures in another way.
        for count in [0, 3, 100] {
            let started = Instant::now();
            let outputs = join_all((0..count).map(|number| after(count - number, number))).await;
            assert_eq!(outputs, Vec::from_iter(0..count));
            assert_eq!(started.elapsed(), Duration::from_secs(count));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_ends_the_wait() {
        assert_eq!(try_join_all([after(2, Ok::<_, ()>(1)), after(1, Ok(2))]).await, Ok(vec![1, 2]));

        let started = Instant::now();
        let failed = try_join_all([after(9, Err("late")), after(1, Ok(1)), after(2, Err("early"))]).await;
        assert_eq!(failed, Err("early"));
        assert_eq!(started.elapsed(), Duration::from_secs(2));
    }
}
