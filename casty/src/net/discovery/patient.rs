//! Asks a discovery so that a slow answer still counts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::time::{sleep, timeout};

use super::Discovery;
use crate::base::BoxError;

/// How long an answer that has missed its limit is still awaited. Behind a dead name server, a lookup takes five seconds or more.
const LATE_ANSWER_MAX: Duration = Duration::from_secs(60);

type Answer = Result<Vec<String>, BoxError>;

/// A discovery, and its request that has missed its limit.
pub(in crate::net) struct PatientDiscovery {
    discovery: Arc<dyn Discovery>,
    late: Option<BoxFuture<'static, Answer>>,
}

impl PatientDiscovery {
    pub(in crate::net) fn new(discovery: Arc<dyn Discovery>) -> Self {
        Self { discovery, late: None }
    }

    /// Returns the answer to a new request or to an earlier one, or an error after `max`.
    pub(in crate::net) async fn addresses(&mut self, max: Duration) -> Answer {
        let discovery = self.discovery.clone();
        let mut request = async move { timeout(LATE_ANSWER_MAX, discovery.addresses()).await? }.boxed();

        // The earlier answer comes first, or each retry would start another slow request.
        let mut late = OptionFuture::from(self.late.as_mut());
        tokio::select! {
            biased;
            Some(answer) = &mut late => {
                self.late = None;
                answer
            }
            answer = &mut request => {
                self.late = None;
                answer
            }
            () = sleep(max) => {
                self.late.get_or_insert(request);
                Err(format!("{:?} did not answer within {max:?}", self.discovery).into())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct Slow;

    impl Discovery for Slow {
        fn addresses(&self) -> BoxFuture<'_, Answer> {
            sleep(Duration::from_secs(5)).map(|()| Ok(vec!["a:1".to_owned()])).boxed()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_that_misses_its_limit_serves_the_next_request() {
        let mut discovery = PatientDiscovery::new(Arc::new(Slow));
        assert!(discovery.addresses(Duration::from_secs(3)).await.is_err());
        assert_eq!(discovery.addresses(Duration::from_secs(3)).await.unwrap(), ["a:1"]);
    }
}
