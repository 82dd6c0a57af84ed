//! Remembers the addresses of names, so that no reconnect waits for a name server.
//!
//! Each connection attempt dials the last known addresses at once, and starts a lookup in the background. If that finds other addresses
//! while the attempt lasts, it dials them too. A lookup that outlasts the attempt serves the next one.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::sockets::STAGGER;
use super::{Listener, Net, Stream};
use crate::base::{LogThrottle, SmallMap, label, spawn_boxed};

/// The most names whose addresses are remembered. The one that was dialled longest ago is forgotten first.
const CACHED_NAMES_MAX: usize = 2_048;

/// A lookup that takes this long is reported.
const SLOW_LOOKUP: Duration = Duration::from_secs(2);

/// How long the status shows a slow lookup.
const SLOW_LOOKUP_SHOWN: Duration = Duration::from_secs(60);

/// A network that remembers the results of its lookups.
pub(super) struct NameCache {
    net: Arc<dyn Net>,
    names: Mutex<SmallMap<String, KnownName>>,
    slow: Arc<Mutex<SlowLookups>>,
}

struct KnownName {
    answers: watch::Sender<LookupAnswer>,
    lookup: Option<AbortOnDropHandle<()>>,
    dialled_at: Instant,
}

#[derive(Clone, Default)]
struct LookupAnswer {
    /// The result of the last lookup that has succeeded.
    addresses: Vec<String>,
    /// Why the last lookup has failed.
    error: Option<String>,
    /// Since when a lookup is running.
    running_since: Option<Instant>,
}

#[derive(Default)]
struct SlowLookups {
    /// When the last one has ended, and how long it took.
    last: Option<(Instant, Duration)>,
    log: LogThrottle,
}

impl NameCache {
    pub(super) fn new(net: Arc<dyn Net>) -> Arc<Self> {
        Arc::new(Self { net, names: Mutex::default(), slow: Arc::default() })
    }

    /// Returns how long a recent lookup took, if it was slow.
    pub(super) fn slow_lookup(&self) -> Option<Duration> {
        let (ended_at, took) = self.slow.lock().last?;
        (ended_at.elapsed() < SLOW_LOOKUP_SHOWN).then_some(took)
    }

    /// Starts a lookup unless one is running. Returns `None` if the address needs none.
    fn refresh(&self, addr: &str) -> Option<watch::Receiver<LookupAnswer>> {
        let lookup = self.net.addresses_of(addr)?;
        let mut names = self.names.lock();
        if names.len() >= CACHED_NAMES_MAX && !names.contains_key(addr) {
            let oldest = names.iter().min_by_key(|(_, name)| name.dialled_at).map(|(addr, _)| addr.clone());
            names.remove(&oldest?);
        }

        let now = Instant::now();
        let new = || KnownName { answers: watch::Sender::default(), lookup: None, dialled_at: now };
        let name = names.entry(addr.to_owned()).or_insert_with(new);
        name.dialled_at = now;
        if name.answers.borrow().running_since.is_none() {
            name.answers.send_modify(|answer| answer.running_since = Some(now));
            let task = run_lookup(addr.to_owned(), lookup, name.answers.clone(), self.slow.clone());
            name.lookup = Some(AbortOnDropHandle::new(spawn_boxed(task)));
        }
        Some(name.answers.subscribe())
    }

    /// Dials the known addresses of a name, and those of its running lookup. An address that never answers doesn't block the next one.
    async fn connect_known(&self, mut answers: watch::Receiver<LookupAnswer>) -> io::Result<Box<dyn Stream>> {
        let LookupAnswer { addresses: mut known, running_since, error } = answers.borrow_and_update().clone();
        let mut awaits_lookup = running_since.is_some();
        let mut failure = io::Error::other(error.unwrap_or_else(|| "the name has no address".to_owned()));
        let mut untried = VecDeque::from(known.clone());
        let mut attempts = FuturesUnordered::new();

        loop {
            attempts.extend(untried.pop_front().map(async |addr| self.net.connect(&addr).await));
            if attempts.is_empty() && !awaits_lookup {
                return Err(failure);
            }

            // If all known addresses have refused, only a quick lookup is worth the wait.
            let has_tried_all = attempts.is_empty() && !known.is_empty();
            tokio::select! {
                biased;
                Some(attempt) = attempts.next() => match attempt {
                    Ok(stream) => return Ok(stream),
                    Err(error) => failure = error,
                },
                _ = answers.changed(), if awaits_lookup => {
                    awaits_lookup = false;
                    let LookupAnswer { mut addresses, error, .. } = answers.borrow().clone();
                    if let Some(error) = error.filter(|_| known.is_empty()) {
                        failure = io::Error::other(error);
                    }
                    addresses.retain(|addr| !known.contains(addr));
                    known.extend(addresses.iter().cloned());
                    untried = addresses.into_iter().chain(untried).collect();
                }
                () = sleep(STAGGER), if has_tried_all || !untried.is_empty() => {
                    if has_tried_all {
                        return Err(failure);
                    }
                }
            }
        }
    }
}

async fn run_lookup(
    addr: String,
    lookup: BoxFuture<'static, io::Result<Vec<String>>>,
    answers: watch::Sender<LookupAnswer>,
    slow: Arc<Mutex<SlowLookups>>,
) {
    let began = Instant::now();
    let found = lookup.await;
    let took = began.elapsed();
    answers.send_modify(|answer| {
        answer.running_since = None;
        answer.error = found.as_ref().err().map(io::Error::to_string);
        if let Ok(addresses) = found {
            answer.addresses = addresses;
        }
    });

    if took >= SLOW_LOOKUP {
        let mut slow = slow.lock();
        slow.last = Some((Instant::now(), took));
        if slow.log.admit_each(SLOW_LOOKUP_SHOWN, 1).is_some() {
            tracing::warn!(
                target: "casty::net::names",
                addr = %label(&addr),
                after = ?took,
                "a name lookup was slow, so changed addresses are found late; check the name servers of this machine"
            );
        }
    }
}

impl Net for NameCache {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.net.bind(addr)
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        match self.refresh(addr) {
            Some(answers) => self.connect_known(answers).boxed(),
            None => self.net.connect(addr),
        }
    }

    /// Tells how the lookup of the last attempt has ended, without waiting for it.
    fn look_up<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        let answer = self.names.lock().get(addr).map(|name| name.answers.borrow().clone());
        let result = match answer {
            None => return self.net.look_up(addr),
            Some(LookupAnswer { error: Some(error), .. }) => Err(io::Error::other(error)),
            Some(answer) if answer.addresses.is_empty() => Err(io::ErrorKind::TimedOut.into()),
            Some(_) => Ok(()),
        };
        std::future::ready(result).boxed()
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::duplex;
    use tokio::time::timeout;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(3);

    /// A network in which only the address `open` accepts connections, and `silent` never answers.
    struct Resolver {
        /// The result of each lookup, and how long it takes.
        answer: Mutex<(Option<&'static str>, Duration)>,
        open: Mutex<&'static str>,
    }

    impl Net for Resolver {
        fn bind<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
            std::future::pending().boxed()
        }

        fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
            match addr {
                addr if addr == *self.open.lock() => async { Ok(Box::new(duplex(1).0) as _) }.boxed(),
                "silent" => std::future::pending().boxed(),
                _ => async { Err(io::ErrorKind::ConnectionRefused.into()) }.boxed(),
            }
        }

        fn addresses_of(&self, _: &str) -> Option<BoxFuture<'static, io::Result<Vec<String>>>> {
            let (found, takes) = *self.answer.lock();
            let found = found.map(|addr| vec![addr.to_owned()]).ok_or_else(|| io::Error::other("no name server"));
            Some(sleep(takes).map(|()| found).boxed())
        }
    }

    fn cache(addr: &'static str, takes: Duration) -> (Arc<Resolver>, Arc<NameCache>) {
        let resolver = Arc::new(Resolver { answer: Mutex::new((Some(addr), takes)), open: Mutex::new(addr) });
        (resolver.clone(), NameCache::new(resolver))
    }

    /// Returns how long a connection takes, or `None` if there is none within the limit.
    async fn time_to_connect(cache: &NameCache) -> Option<Duration> {
        let began = Instant::now();
        timeout(LIMIT, cache.connect("name")).await.ok()?.ok().map(|_| began.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_serves_the_next_attempts_even_when_lookups_fail() {
        let (resolver, cache) = cache("first", Duration::from_secs(5));
        assert_eq!(time_to_connect(&cache).await, None);
        assert!(cache.look_up("name").await.is_err());
        assert_eq!(time_to_connect(&cache).await, Some(Duration::from_secs(2)));
        assert_eq!(cache.slow_lookup(), Some(Duration::from_secs(5)));

        *resolver.answer.lock() = (None, Duration::ZERO);
        for _ in 0..3 {
            assert_eq!(time_to_connect(&cache).await, Some(Duration::ZERO));
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_attempt_finds_a_changed_address_whether_the_old_one_refuses_or_is_silent() {
        const LOOKUP: Duration = Duration::from_millis(20);
        for old in ["refusing", "silent"] {
            let (resolver, cache) = cache(old, LOOKUP);
            assert_eq!(time_to_connect(&cache).await, Some(LOOKUP));

            *resolver.answer.lock() = (Some("new"), LOOKUP);
            *resolver.open.lock() = "new";
            assert_eq!(time_to_connect(&cache).await, Some(LOOKUP), "{old}");
        }
    }
}
