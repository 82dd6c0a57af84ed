//! The metrics that Prometheus would read from some nodes at one time.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};

/// How often a test scrapes before it gives up.
const LOOKS: usize = 400;

/// The value of each series, by its text such as `up{job="casty",instance="node-1"}`.
#[derive(Debug, Default)]
pub(crate) struct Scrape(pub(crate) BTreeMap<String, f64>);

impl Scrape {
    /// Adds the answer of a node, with the labels and the series `up` that Prometheus adds.
    pub(crate) fn add(&mut self, instance: &str, answer: Option<&str>) {
        let target = format!(r#"job="casty",instance="{instance}""#);
        self.0.insert(format!("up{{{target}}}"), answer.is_some().into());
        for line in answer.unwrap_or_default().lines().filter(|line| line.starts_with("casty_")) {
            let (series, value) = line.rsplit_once(' ').unwrap();
            let series = match series.split_once('{') {
                Some((name, labels)) => format!("{name}{{{target},{labels}"),
                None => format!("{series}{{{target}}}"),
            };
            self.0.insert(series, value.parse().unwrap());
        }
    }

    /// Returns the values of the series that match a selector such as `casty_nodes{state="up"}`.
    pub(crate) fn values(&self, selector: &str) -> Vec<f64> {
        let labels = selector[name_of(selector).len()..].split(['{', ',', '}']);
        let matches =
            |series: &str| name_of(series) == name_of(selector) && labels.clone().all(|it| series.contains(it));
        self.0.iter().filter(|(series, _)| matches(series)).map(|(_, value)| *value).collect()
    }

    pub(crate) fn sum(&self, selector: &str) -> f64 {
        self.values(selector).iter().sum()
    }
}

/// Returns the name of the metric in a series or a selector.
pub(crate) fn name_of(series: &str) -> &str {
    series.split('{').next().unwrap()
}

/// The nodes of a test.
pub(crate) trait Targets {
    /// The time between two scrapes.
    const PERIOD: Duration;

    fn scrape(&self) -> Scrape;

    /// Returns the first scrape that fulfils a condition. If there is none, the panic shows the series of `metric`.
    async fn scrape_with(&self, metric: &str, condition: impl Fn(&Scrape) -> bool) -> Scrape {
        let mut looks = interval(Self::PERIOD);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        for _ in 0..LOOKS {
            looks.tick().await;
            let scrape = self.scrape();
            if condition(&scrape) {
                return scrape;
            }
        }
        let mut last = self.scrape();
        last.0.retain(|series, _| [metric, "up"].contains(&name_of(series)));
        panic!("{metric} does not get the expected values: {last:#?}");
    }

    /// Returns the first scrape in which a selector has exactly these values, in the order of the nodes.
    async fn showing(&self, selector: &str, values: &[u32]) -> Scrape {
        let expected: Vec<_> = values.iter().copied().map(f64::from).collect();
        self.scrape_with(name_of(selector), |scrape| scrape.values(selector) == expected).await
    }
}
