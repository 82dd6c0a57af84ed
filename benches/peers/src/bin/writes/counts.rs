//! Counts the system calls of the servers with `perf`.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};

use crate::Failure;

/// The name of each count, and its tracepoints.
const EVENTS: [(&str, &[&str]); 4] = [
    ("syncs", &["syscalls:sys_enter_fdatasync", "syscalls:sys_enter_fsync"]),
    ("file writes", &["syscalls:sys_enter_pwrite64"]),
    ("sends", &["syscalls:sys_enter_sendto", "syscalls:sys_enter_writev"]),
    ("system calls", &["raw_syscalls:sys_enter"]),
];

/// A running count.
pub struct Counter(Child);

impl Counter {
    /// Begins to count in all processes that this one has started, and in their children.
    pub fn start() -> Result<Self, Failure> {
        let events: Vec<_> = EVENTS.iter().flat_map(|(_, events)| events.iter().copied()).collect();
        let mut command = Command::new("perf");
        command.args(["stat", "-x,", "-e", &events.join(","), "-p", &descendants("self").join(",")]);
        // perf counts as long as `cat` runs. Its echo shows that the count has begun.
        command.args(["--", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut perf = command.spawn().map_err(|error| format!("cannot start perf: {error}"))?;
        if let (Some(input), Some(output)) = (&mut perf.stdin, &mut perf.stdout) {
            // If perf has failed, `end` reports its words.
            let _ = input.write_all(b"\n").and_then(|()| BufReader::new(output).read_line(&mut String::new()));
        }
        Ok(Self(perf))
    }

    /// Returns the counts for one of these calls.
    pub fn end(mut self, calls: usize) -> Result<String, Failure> {
        let mut report = String::new();
        drop(self.0.stdin.take());
        self.0.stderr.take().ok_or("perf has no output")?.read_to_string(&mut report)?;
        self.0.wait()?;
        let count_of = |event: &&str| {
            // A line has the count, a unit and the event. Others are warnings.
            let count = report.lines().find(|line| line.split(',').nth(2) == Some(event))?.split(',').next()?;
            // A thread that has not run is "not counted".
            if count == "<not counted>" { Some(0.0) } else { count.parse::<f64>().ok() }
        };
        let mut counts = Vec::new();
        for (name, events) in EVENTS {
            let count: Option<f64> = events.iter().map(count_of).sum();
            let count = count.ok_or_else(|| format!("perf has not counted the {name}: {report}"))?;
            counts.push(format!("{:.2} {name}", count / calls as f64));
        }
        Ok(counts.join(", "))
    }
}

fn descendants(process: &str) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten().flatten();
    let children: String =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok()).collect();
    children.split_whitespace().flat_map(|child| descendants(child).into_iter().chain([child.to_owned()])).collect()
}
