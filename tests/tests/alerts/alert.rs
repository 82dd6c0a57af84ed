//! Turns a scrape before a fault and one after it into the series on which a rule must first be silent, and then fire.
//!
//! No test waits for the `for` of its rule. Instead each state lasts: gauges keep their scraped values, and counters grow in each
//! minute by as much as they have grown in that state.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::time::UNIX_EPOCH;

use crate::promtool;
use crate::scrape::{Scrape, name_of};

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/prometheus/alerts.yml");

/// The minutes before the fault.
const GOOD_MINUTES: u32 = 10;

/// The minutes that a rule may take beyond its `for`.
const SPARE_MINUTES: u32 = 5;

/// A shipped rule.
pub(crate) struct Rule {
    pub(crate) name: String,
    /// A file with only this rule. All rules would take long over a day of samples.
    pub(crate) file: String,
    expression: String,
    for_minutes: u32,
}

impl Rule {
    pub(crate) fn all() -> Vec<Self> {
        let parse = |text: &str| {
            let (name, rest) = text.split_once('\n')?;
            let (expression, rest) = rest.split_once(" for: ")?;
            let time = rest.lines().next()?;
            let for_minutes = match time.strip_suffix('h') {
                Some(hours) => 60 * hours.parse::<u32>().ok()?,
                None => time.strip_suffix('m')?.parse().ok()?,
            };
            // The text ends with the dash of the next rule.
            let file = format!("groups:\n  - name: casty\n    rules:\n      - alert: {}", text.trim_end_matches('-'));
            Some(Self { name: name.to_owned(), file, expression: expression.to_owned(), for_minutes })
        };
        let file = fs::read_to_string(RULES).unwrap();
        file.split(" alert: ")
            .skip(1)
            .map(|text| parse(text).unwrap_or_else(|| panic!("cannot parse the rule {text}")))
            .collect()
    }

    fn reads(&self, series: &str) -> bool {
        self.expression.split(|next: char| !next.is_alphanumeric() && next != '_').any(|word| word == name_of(series))
    }
}

/// The check of one rule.
#[must_use]
pub(crate) struct Alert {
    rule: Rule,
    delay_minutes: u32,
    has_trend: bool,
    has_restarted: bool,
}

impl Alert {
    pub(crate) fn named(name: &str) -> Self {
        let rule = Rule::all().into_iter().find(|rule| rule.name == name).expect("a shipped alert");
        Self { rule, delay_minutes: 0, has_trend: false, has_restarted: false }
    }

    /// Lets the fault last longer, for a rule about an age.
    pub(crate) fn after_hours(self, hours: u32) -> Self {
        Self { delay_minutes: 60 * hours, ..self }
    }

    /// Repeats the change of the gauges in each minute of the fault.
    pub(crate) fn with_trend(self) -> Self {
        Self { has_trend: true, ..self }
    }

    /// Says that the counters have begun at zero between the two scrapes.
    pub(crate) fn with_restart(self) -> Self {
        Self { has_restarted: true, ..self }
    }

    /// Checks that the alert is not even pending while the nodes are as in `good`, and fires while they are as in `bad`.
    pub(crate) fn fires_between(self, good: &Scrape, bad: &Scrape) {
        let bad_minutes = self.delay_minutes + self.rule.for_minutes + SPARE_MINUTES;
        let read: BTreeSet<_> = good.0.keys().chain(bad.0.keys()).filter(|series| self.rule.reads(series)).collect();
        let has_moved = read.iter().any(|series| good.0.get(*series) != bad.0.get(*series));
        assert!(
            has_moved || self.delay_minutes > 0 && !read.is_empty(),
            "{} reads no metric that has moved",
            self.rule.name
        );
        let mut input = BTreeMap::new();
        for series in read {
            let values = self.course(name_of(series), good.0.get(series), bad.0.get(series), bad_minutes);
            input.insert(series.as_str(), values);
        }
        promtool::check(&self.rule, &input, GOOD_MINUTES - 1, GOOD_MINUTES + bad_minutes - 1);
    }

    /// Returns the value of a series in each minute.
    fn course(&self, name: &str, good: Option<&f64>, bad: Option<&f64>, bad_minutes: u32) -> Vec<Option<f64>> {
        let is_counter = name.ends_with("_total") || name.ends_with("_bucket");
        // The clock of promtool begins at zero.
        let shift =
            if name.ends_with("_timestamp_seconds") { UNIX_EPOCH.elapsed().unwrap().as_secs_f64() } else { 0.0 };
        let mut values = Vec::new();
        for minute in (1..=GOOD_MINUTES).map(f64::from) {
            values.push(good.map(|good| if is_counter { good * minute } else { good - shift }));
        }
        let last = values.last().unwrap().unwrap_or(0.0);
        let before = if self.has_restarted { 0.0 } else { good.copied().unwrap_or(0.0) };
        for minute in (1..=bad_minutes).map(f64::from) {
            values.push(
                bad.map(|bad| if is_counter || self.has_trend { last + (bad - before) * minute } else { bad - shift }),
            );
        }
        values
    }
}
