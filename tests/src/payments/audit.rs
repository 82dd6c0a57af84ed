//! Compares the provider's records with the payments that were owed.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

use serde::Serialize;

use super::payer::OWED;
use super::provider::{Cause, History, Payment, Request};

/// The payments of the provider. Each map counts payments by their cause.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Audit {
    /// The number of payments that the purchases owe.
    pub owed: usize,
    /// The number of requests that the provider recognised as repetitions.
    pub repeated: usize,
    /// The payments that were made again with a new key.
    pub paid_twice: BTreeMap<String, usize>,
    /// The payments that came with the key of another payment.
    pub shared_keys: BTreeMap<String, usize>,
    /// The payments that were never made.
    pub unpaid: BTreeMap<String, usize>,
    /// The wrong payments that no derivation of keys can prevent. They are not violations.
    pub unsolvable: BTreeMap<String, usize>,
}

impl Audit {
    /// Checks the purchases `0..purchases`. Those in `in_new_period` were lost, and repeated after their period ended.
    pub(crate) fn of(requests: &[Request], purchases: u32, in_new_period: Range<u32>) -> Self {
        let mut audit = Self::default();
        let mut paid = audit.replay(requests);

        for number in 0..purchases {
            for (cause, owed) in OWED {
                let times = paid.remove(&Payment { number, cause }).unwrap_or(0);
                audit.owed += owed;
                count(&mut audit.unpaid, cause, owed.saturating_sub(times));
                if in_new_period.contains(&number) {
                    count(&mut audit.unsolvable, History::EndedPeriod, times.saturating_sub(owed));
                } else {
                    count(&mut audit.paid_twice, cause, times.saturating_sub(owed));
                }
            }
        }

        for (payment, times) in paid {
            match payment.cause {
                Cause::Unsolvable(history @ (History::NewValue | History::PlainAsk)) if times <= 2 => {
                    count(&mut audit.unsolvable, history, times - 1);
                }
                cause => count(&mut audit.paid_twice, cause, times - 1),
            }
        }
        audit
    }

    /// Counts the requests whose keys were used before, and returns how often each payment has moved money.
    fn replay(&mut self, requests: &[Request]) -> BTreeMap<Payment, usize> {
        let mut paid = BTreeMap::new();
        let mut keys = BTreeMap::new();
        let mut voided = BTreeSet::new();
        for request in requests {
            let (key, payment) = match request {
                Request::Pay { key, payment } => (key, *payment),
                Request::Void { key } => {
                    voided.insert(key);
                    continue;
                }
            };
            match (keys.get(key), payment.cause) {
                (None, _) => {
                    keys.insert(key, payment);
                    *paid.entry(payment).or_default() += 1;
                }
                (Some(first), _) if *first == payment && !voided.contains(key) => self.repeated += 1,
                (Some(first), Cause::Unsolvable(history)) if first.cause == payment.cause => {
                    count(&mut self.unsolvable, history, 1);
                }
                (Some(_), cause) => count(&mut self.shared_keys, cause, 1),
            }
        }
        paid
    }

    /// Returns the broken guarantees.
    pub(crate) fn violations(&self) -> Vec<String> {
        let promises = [
            ("nothing is paid twice", &self.paid_twice),
            ("no two payments share a key", &self.shared_keys),
            ("each payment is made", &self.unpaid),
        ];
        let broken = promises.into_iter().filter(|(_, counts)| !counts.is_empty());
        broken.map(|(promise, counts)| format!("{promise}: {counts:?}")).collect()
    }
}

fn count(counts: &mut BTreeMap<String, usize>, cause: impl fmt::Debug, more: usize) {
    if more > 0 {
        *counts.entry(format!("{cause:?}")).or_default() += more;
    }
}

impl fmt::Display for Audit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { owed, repeated, unsolvable, .. } = self;
        write!(f, "{owed} payments, {repeated} repeated with their keys, unsolvable: {unsolvable:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the requests of a purchase, whose keys begin with `prefix`.
    fn purchase(number: u32, prefix: &str) -> Vec<Request> {
        let causes = OWED.into_iter().flat_map(|(cause, times)| vec![cause; times]);
        let request = |(n, cause)| Request::Pay { key: format!("{prefix}{n}"), payment: Payment { number, cause } };
        causes.enumerate().map(request).collect()
    }

    #[test]
    fn a_new_key_pays_twice_and_a_shared_key_pays_nothing() {
        let after_first = |number, prefix, in_new_period| {
            let mut requests = purchase(0, "a");
            requests.extend(purchase(number, prefix));
            let audit = Audit::of(&requests, number + 1, in_new_period);
            [audit.paid_twice, audit.shared_keys, audit.unpaid, audit.unsolvable].map(|it| it.values().sum::<usize>())
        };
        assert_eq!(after_first(0, "a", 0..0), [0, 0, 0, 0]);
        assert_eq!(after_first(0, "b", 0..0), [12, 0, 0, 0]);
        assert_eq!(after_first(1, "a", 0..0), [0, 12, 12, 0]);
        assert_eq!(after_first(0, "b", 0..1), [0, 0, 0, 12]);
    }
}
