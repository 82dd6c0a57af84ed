//! Keeps logbooks in etcd, through its JSON gateway.
//!
//! The gateway takes keys and values in Base64. Any text of letters and digits whose length is a multiple of four is valid Base64, and
//! such texts of digits keep their order. So nothing has to be encoded.

use std::time::Duration;

use casty::base::BoxError;
use rand::distr::{Alphanumeric, SampleString};
use serde_json::{Value, json};
use ureq::Agent;

use super::{LARGE_BYTES, ReplicaProgress};

/// The client ports of all members.
pub(super) struct EtcdGateway {
    agent: Agent,
    members: Vec<String>,
    /// The random value of a large write.
    letters: String,
}

impl EtcdGateway {
    pub(super) fn new(members: Vec<String>) -> Self {
        let agent = Agent::config_builder().proxy(None).build().new_agent();
        let letters = Alphanumeric.sample_string(&mut rand::rng(), encoded_length(LARGE_BYTES));
        Self { agent, members, letters }
    }

    /// Writes the key of a line unless it exists, which is etcd's way to repeat a write safely.
    pub(super) fn append(
        &self,
        member: usize,
        logbook: usize,
        number: u64,
        bytes: usize,
        limit: Duration,
    ) -> Result<(), BoxError> {
        let key = format!("{logbook:04}{number:08}");
        let value = &self.letters[..encoded_length(bytes)];

        // An unoptimised JSON encoder would add its time to that of a large write.
        let is_new = format!(r#"{{"key": "{key}", "target": "VERSION", "result": "EQUAL", "version": 0}}"#);
        let put = format!(r#"{{"request_put": {{"key": "{key}", "value": "{value}"}}}}"#);
        self.post(member, "kv/txn", &format!(r#"{{"compare": [{is_new}], "success": [{put}]}}"#), limit).map(drop)
    }

    /// Returns the numbers of a logbook, each as often as it was written.
    pub(super) fn list(&self, member: usize, logbook: usize, limit: Duration) -> Result<Vec<u64>, BoxError> {
        let end = format!("{:04}", logbook + 1);
        let range = json!({ "key": format!("{logbook:04}"), "range_end": end, "keys_only": true });
        let found = self.post(member, "kv/range", &range.to_string(), limit)?;

        let mut numbers = Vec::new();
        for pair in found["kvs"].as_array().into_iter().flatten() {
            let digits = pair["key"].as_str().and_then(|key| key.get(4..)).ok_or("a key has no number")?;
            for _ in 0..number_in(&pair["version"])? {
                numbers.push(digits.parse()?);
            }
        }
        Ok(numbers)
    }

    pub(super) fn progress(&self, member: usize, limit: Duration) -> Result<ReplicaProgress, BoxError> {
        let status = self.post(member, "maintenance/status", "{}", limit)?;
        Ok(ReplicaProgress {
            group: 0,
            term: number_in(&status["raftTerm"])?,
            applied: number_in(&status["raftAppliedIndex"])?,
            is_leader: status["leader"] == status["header"]["member_id"],
        })
    }

    fn post(&self, member: usize, path: &str, body: &str, limit: Duration) -> Result<Value, BoxError> {
        let url = format!("http://{}/v3/{path}", self.members[member]);
        let mut response = self.agent.post(url).config().timeout_global(Some(limit)).build().send(body)?;
        Ok(serde_json::from_str(&response.body_mut().read_to_string()?)?)
    }
}

fn encoded_length(bytes: usize) -> usize {
    bytes.div_ceil(3) * 4
}

/// The gateway writes numbers of 64 bits as strings.
fn number_in(value: &Value) -> Result<u64, BoxError> {
    Ok(value.as_str().ok_or("the answer lacks a number")?.parse()?)
}
