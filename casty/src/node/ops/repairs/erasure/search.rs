//! Searches the tables of all groups, each on its leader.

use std::time::Duration;

use super::tasks::Done;
use super::{Erasure, Task};
use crate::base::{label, line};
use crate::entity::table::{Hits, Subject};
use crate::node::ops::report::MonitorError;

/// How often a search asks for the groups whose leaders have changed, and the pause before it does.
const ROUNDS: usize = 20;
const PAUSE: Duration = Duration::from_millis(500);

impl Erasure {
    /// Returns the remains of the subject. Fails unless each group was searched.
    pub(crate) async fn search(&self, subject: &Subject) -> Result<Hits, MonitorError> {
        let mut all = Done::default();
        let mut why = String::new();
        for _ in 0..ROUNDS {
            let task = Task::Search { subject: subject.clone(), except: all.searched.keys().copied().collect() };
            let mut nodes = self.nodes();
            nodes.retain(|(key, _)| self.core.reaches(*key));
            let mut failure = None;
            for (node, outcome) in self.ask(nodes, &task).await {
                match outcome {
                    Ok(done) => {
                        all.searched.extend(done.searched);
                        for (holder, (rows, until)) in done.hits.0 {
                            all.hits.add(subject, holder, rows, until);
                        }
                    }
                    Err(why) => failure = Some(format!("cannot search on {}: {}", label(&node), line(&why))),
                }
            }
            let stopped = || MonitorError::Unavailable("cannot search: this node is in no cluster".to_owned());
            let topology = self.core.topology().ok_or_else(stopped)?;
            let mut groups: Vec<_> = topology.placements().keys().copied().collect();
            groups.retain(|group| group.is_data(topology.families()));
            // The topology may lack the child of a group that has just split.
            groups.extend(all.searched.iter().filter_map(|(group, end)| group.at(*end)));
            groups.retain(|group| !all.searched.contains_key(group));
            let Some(group) = groups.first() else { return Ok(all.hits) };
            if let Some(failure) = failure {
                return Err(MonitorError::Unavailable(failure));
            }
            why = format!("cannot search group {group}: it has no leader; try again when it has one");
            tokio::time::sleep(PAUSE).await;
        }
        Err(MonitorError::Unavailable(why))
    }
}
