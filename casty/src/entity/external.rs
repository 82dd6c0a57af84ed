//! Access to an external store. Failed calls are retried for a while, and the result of an uncertain save is looked
//! up.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use crate::base::{Backoff, ThreadRng, label};
use crate::entity::table::ExternalRow;
use crate::storage::{EntityKey, EntityStore, EntityStoreError};

/// How long a store that fails or does not answer is retried before the requests that need it fail.
const PATIENCE: Duration = Duration::from_secs(3);

/// The shortest time limit of an attempt. Without it, the last attempt could have no time for the store's answer, and a save that
/// the store refuses would end with an unknown outcome.
const ATTEMPT_MIN: Duration = Duration::from_millis(500);

/// The shortest and the longest delay between two attempts.
const RETRIES: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));

/// A store, and its name in the cluster.
#[derive(Clone, Debug)]
pub(crate) struct ExternalStore {
    pub(crate) name: Arc<str>,
    pub(crate) store: Arc<dyn EntityStore>,
}

/// A loaded entity: its revision, and its row.
pub(crate) type Loaded = (u64, ExternalRow);

/// Why a row was not saved.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SaveError {
    /// Another node has saved the entity.
    Conflict,
    /// The row was not saved, and will not be.
    Unavailable(String),
    /// The row may have been saved, or may still be.
    Unknown(String),
}

impl ExternalStore {
    /// Loads the row of an entity, and its revision. The error tells the user what to do.
    pub(crate) async fn load(&self, key: &EntityKey) -> Result<Loaded, String> {
        let mut attempts = Attempts::new();
        loop {
            let error = match timeout_at(attempts.deadline(), self.store.load(key)).await {
                Ok(Ok(None)) => return Ok((0, ExternalRow::default())),
                Ok(Ok(Some(stored))) => match ExternalRow::decode(&stored.row) {
                    Ok(row) => return Ok((stored.revision, row)),
                    Err(error) => {
                        let name = &self.name;
                        return Err(format!("cannot read the row of `{}` in the store `{name}`: {error}", label(&key)));
                    }
                },
                Ok(Err(error)) => Some(error),
                Err(_) => None,
            };
            attempts.retry(error).await.map_err(|why| self.failure(key, "load", "from", &why))?;
        }
    }

    /// Replaces the row of an entity, if the stored row still has this revision.
    pub(crate) async fn save(&self, key: &EntityKey, revision: u64, row: Bytes) -> Result<(), SaveError> {
        let mut attempts = Attempts::new();
        let mut certain = true;
        loop {
            let deadline = attempts.deadline();
            let error = match timeout_at(deadline, self.store.save(key, revision, row.clone())).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(EntityStoreError::Conflict)) if certain => return Err(SaveError::Conflict),
                // An earlier attempt may have raised the revision.
                Ok(Err(EntityStoreError::Conflict)) => match timeout_at(deadline, self.store.load(key)).await {
                    Ok(Ok(Some(stored))) if stored.revision == revision + 1 && stored.row == row => return Ok(()),
                    Ok(Ok(_)) => return Err(SaveError::Conflict),
                    Ok(Err(error)) => Some(error),
                    Err(_) => None,
                },
                Ok(Err(error)) => Some(error),
                Err(_) => None,
            };
            certain &= matches!(error, Some(EntityStoreError::Unavailable(_)));
            if let Err(why) = attempts.retry(error).await {
                let failure = self.failure(key, "save", "in", &why);
                return Err(if certain { SaveError::Unavailable(failure) } else { SaveError::Unknown(failure) });
            }
        }
    }

    fn failure(&self, key: &EntityKey, verb: &str, preposition: &str, why: &str) -> String {
        let (key, store) = (label(&key), &self.name);
        format!("cannot {verb} `{key}` {preposition} the store `{store}` within {PATIENCE:?}: {why}")
    }
}

/// The attempts of one load or save.
struct Attempts {
    /// No attempt is planned for this time or later.
    end: Instant,
    retries: Backoff,
    last_error: Option<EntityStoreError>,
}

impl Attempts {
    fn new() -> Self {
        Self { end: Instant::now() + PATIENCE, retries: RETRIES, last_error: None }
    }

    /// Returns the deadline of an attempt that begins now.
    fn deadline(&self) -> Instant {
        self.end.max(Instant::now() + ATTEMPT_MIN)
    }

    /// Waits for the next attempt, after one that failed with `error` or had no answer. If there is no time for another attempt,
    /// returns the cause of the failure.
    async fn retry(&mut self, error: Option<EntityStoreError>) -> Result<(), String> {
        const NO_ANSWER: &str = "the store does not answer; check that it runs and that this node can reach it";

        let delay = self.retries.next_delay(&mut ThreadRng);
        if Instant::now() + delay >= self.end {
            return Err(match (error, &self.last_error) {
                (Some(error), _) => error.to_string(),
                (None, Some(earlier)) => format!("{NO_ANSWER}; an earlier attempt failed: {earlier}"),
                (None, None) => NO_ANSWER.to_owned(),
            });
        }
        self.last_error = error;
        sleep(delay).await;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use futures_util::future::{BoxFuture, FutureExt, pending};
    use parking_lot::Mutex;

    use super::*;
    use crate::storage::StoredEntity;

    /// How a store answers one call.
    #[derive(Clone, Debug)]
    enum Answer {
        Saved(Result<(), fn() -> EntityStoreError>),
        Loaded(Option<StoredEntity>),
        Silence,
    }

    /// How long the store takes for each answer.
    const LATENCY: Duration = Duration::from_millis(200);

    /// A store that gives scripted answers, one for each call. It repeats the last answer.
    #[derive(Debug)]
    struct ScriptedStore(Mutex<VecDeque<Answer>>);

    impl ScriptedStore {
        async fn next(&self) -> Answer {
            sleep(LATENCY).await;
            let mut answers = self.0.lock();
            if answers.len() > 1 { answers.pop_front().unwrap() } else { answers[0].clone() }
        }
    }

    impl EntityStore for ScriptedStore {
        fn load<'a>(&'a self, _: &'a EntityKey) -> BoxFuture<'a, Result<Option<StoredEntity>, EntityStoreError>> {
            async {
                match self.next().await {
                    Answer::Loaded(stored) => Ok(stored),
                    Answer::Saved(result) => Err(result.unwrap_err()()),
                    Answer::Silence => pending().await,
                }
            }
            .boxed()
        }

        fn save<'a>(&'a self, _: &'a EntityKey, _: u64, _: Bytes) -> BoxFuture<'a, Result<(), EntityStoreError>> {
            async {
                match self.next().await {
                    Answer::Saved(result) => result.map_err(|error| error()),
                    Answer::Loaded(_) => unreachable!("the next answer is to a load"),
                    Answer::Silence => pending().await,
                }
            }
            .boxed()
        }
    }

    const ROW: Bytes = Bytes::from_static(b"row");
    const SAVED: Answer = Answer::Saved(Ok(()));
    const CONFLICT: Answer = Answer::Saved(Err(|| EntityStoreError::Conflict));
    const DOWN: Answer = Answer::Saved(Err(|| EntityStoreError::unavailable("down")));
    const LOST: Answer = Answer::Saved(Err(|| EntityStoreError::unknown("lost")));

    fn holds(revision: u64, row: &'static [u8]) -> Answer {
        Answer::Loaded(Some(StoredEntity { revision, row: Bytes::from_static(row) }))
    }

    /// Returns a store that gives these answers, and a key.
    fn scripted(answers: &[Answer]) -> (ExternalStore, EntityKey) {
        let scripted = ScriptedStore(Mutex::new(answers.iter().cloned().collect()));
        let store = ExternalStore { name: "ledger".into(), store: Arc::new(scripted) };
        (store, EntityKey { entity_type: "account".into(), id: "a".into() })
    }

    /// Saves a row over revision 4, in a store that gives these answers.
    async fn save(answers: &[Answer]) -> Result<(), SaveError> {
        let (store, key) = scripted(answers);
        store.save(&key, 4, ROW).await
    }

    /// Returns the error of a load from a store that gives these answers.
    async fn load_error(answers: &[Answer]) -> String {
        let (store, key) = scripted(answers);
        store.load(&key).await.map(drop).unwrap_err()
    }

    #[tokio::test(start_paused = true)]
    async fn a_conflict_with_an_earlier_attempt_of_the_same_save_is_a_success() {
        assert_eq!(save(&[SAVED]).await, Ok(()));
        assert_eq!(save(&[CONFLICT]).await, Err(SaveError::Conflict));
        assert_eq!(save(&[DOWN, CONFLICT]).await, Err(SaveError::Conflict), "the first attempt did nothing");
        assert_eq!(save(&[LOST, SAVED]).await, Ok(()));
        assert_eq!(save(&[LOST, CONFLICT, holds(5, b"row")]).await, Ok(()));
        assert_eq!(
            save(&[LOST, CONFLICT, DOWN, CONFLICT, holds(5, b"row")]).await,
            Ok(()),
            "the store is asked again whether the row is there"
        );
        for other in [holds(5, b"another"), holds(6, b"row"), Answer::Loaded(None)] {
            assert_eq!(save(&[LOST, CONFLICT, other.clone()]).await, Err(SaveError::Conflict), "{other:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_save_with_an_uncertain_result_is_not_reported_as_failed() {
        for (answers, certain) in [
            (&[DOWN][..], true),
            (&[LOST, DOWN], false),
            (&[DOWN, LOST, DOWN], false),
            (&[Answer::Silence], false),
            (&[LOST, CONFLICT, Answer::Silence], false),
        ] {
            let why = match save(answers).await {
                Err(SaveError::Unavailable(why)) if certain => why,
                Err(SaveError::Unknown(why)) if !certain => why,
                other => panic!("{answers:?}: {other:?}"),
            };
            assert!(why.contains("cannot save `account/a` in the store `ledger` within 3s"), "{why}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_last_attempt_has_time_for_the_answer_of_the_store() {
        // The seed determines how shortly before the end the last attempt begins.
        for seed in 0..32 {
            ThreadRng::seed(seed);
            let start = Instant::now();
            let saved = save(&[DOWN]).await;
            assert!(matches!(&saved, Err(SaveError::Unavailable(why)) if why.ends_with("down")), "{seed}: {saved:?}");
            assert!(start.elapsed() <= PATIENCE + LATENCY, "{seed}: {:?}", start.elapsed());
            let why = load_error(&[DOWN]).await;
            assert!(!why.contains("does not answer"), "{seed}: {why}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_error_of_a_store_that_stops_answering_has_the_earlier_failure() {
        let answers = [DOWN, Answer::Silence];
        let Err(SaveError::Unknown(saved)) = save(&answers).await else { panic!("the outcome is unknown") };
        for why in [saved, load_error(&answers).await] {
            assert!(why.contains("does not answer") && why.ends_with("down"), "{why}");
        }
    }
}
