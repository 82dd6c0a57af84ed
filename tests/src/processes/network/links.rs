//! Makes the link of a node lossy or narrow, with filters and queues of the kernel. They end with the node's namespace.

use super::namespaces::DEVICE;
use super::{Kind, Network, no_such_fault};
use crate::processes::HarnessError;
use crate::processes::command::run;

/// The table of `nft` that drops packets.
const LOSS_TABLE: &str = "netdev loss";

impl Network {
    /// Drops this percentage of the packets that arrive at a node, at random. Zero ends the loss. Needs `nft`.
    pub fn lose(&mut self, node: usize, percent: u8) -> Result<(), HarnessError> {
        // Only a table that exists can be deleted.
        let mut rules = format!("add table {LOSS_TABLE}\ndelete table {LOSS_TABLE}\n");
        if percent > 0 {
            rules += &format!(
                "add table {LOSS_TABLE}\n\
                 add chain {LOSS_TABLE} arrivals {{ type filter hook ingress device {DEVICE} priority 0; }}\n\
                 add rule {LOSS_TABLE} arrivals numgen random mod 100 < {percent} counter drop\n"
            );
        }

        self.split_packets(node)?;
        self.run_at(node, "nft --file -", &rules).map(drop)
    }

    /// Returns how many packets the current [loss](Self::lose) of a node has dropped.
    pub fn packets_lost(&self, node: usize) -> Result<u64, HarnessError> {
        let command = format!("nft list table {LOSS_TABLE}");
        let table = self.run_at(node, &command, "")?;
        let count = table.split_whitespace().skip_while(|word| *word != "packets").nth(1);
        number_in(count.unwrap_or(&table), &command)
    }

    /// Limits each direction of a node's link. A packet that would wait for more than 50 ms is dropped. Needs `tc`.
    pub fn narrow(&mut self, node: usize, megabits: u64) -> Result<(), HarnessError> {
        let queue = format!("root tbf rate {megabits}mbit burst 16kb latency 50ms");
        self.split_packets(node)?;
        self.run_at(node, &format!("tc qdisc replace dev {DEVICE} {queue}"), "")?;

        // A queue only limits what a device sends, so the other direction needs one at the bridge.
        run("tc", &["-batch", "-"], &format!("qdisc replace dev {} {queue}\n", self.run.device(node))).map(drop)
    }

    /// Ends the [limit](Self::narrow) of a node's link.
    pub fn widen(&mut self, node: usize) -> Result<(), HarnessError> {
        self.run_at(node, &format!("tc qdisc delete dev {DEVICE} root"), "")?;
        run("tc", &["qdisc", "delete", "dev", &self.run.device(node), "root"], "").map(drop)
    }

    /// Returns how many bytes a node has sent, including the headers of Ethernet, IP and TCP.
    pub fn bytes_sent(&self, node: usize) -> Result<u64, HarnessError> {
        let command = format!("cat /sys/class/net/{DEVICE}/statistics/tx_bytes");
        number_in(&self.run_at(node, &command, "")?, &command)
    }

    /// Makes a link carry packets of the size that a cable has. Virtual devices otherwise pass on 64 KiB as one packet.
    fn split_packets(&self, node: usize) -> Result<(), HarnessError> {
        self.run_at(node, &format!("ip link set {DEVICE} gso_max_segs 1"), "").map(drop)
    }

    /// Runs a command in the namespace of a node. Its words are separated by spaces.
    fn run_at(&self, node: usize, command: &str, input: &str) -> Result<String, HarnessError> {
        if matches!(self.kind, Kind::Loopback) {
            return Err(no_such_fault("a loopback network", "change or measure a link", "Network::bridged"));
        }

        let namespace = self.run.namespace(node);
        let mut words = vec!["netns", "exec", &namespace];
        words.extend(command.split(' '));
        run("ip", &words, input)
    }
}

fn number_in(output: &str, command: &str) -> Result<u64, HarnessError> {
    let failed = |_| HarnessError::Failed { command: command.to_owned(), stderr: format!("no number in {output:?}") };
    output.trim().parse().map_err(failed)
}
