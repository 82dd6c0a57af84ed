//! The messages between the harness and the node program: one JSON value per line.

use std::net::SocketAddr;

use casty::archive::Point;
use casty::testkit::workload::Notes;
use serde::{Deserialize, Serialize};

use super::{CallerOrder, PaymentOrder};

/// An order of the harness to a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Order {
    /// Asks for the node's view of the cluster. The answer is [`Answer::Status`].
    Status,
    /// Asks for the progress of the node's replicas. The answer is [`Answer::Replicas`].
    Replicas,
    /// Makes a call. Only a caller carries this out.
    Caller(CallerOrder),
    /// Deposits money into an account. The answer is [`Answer::Balance`].
    Deposit {
        /// The account.
        account: String,
        /// The amount.
        amount: u64,
    },
    /// Asks for the balance of an account. The answer is [`Answer::Balance`].
    Balance {
        /// The account.
        account: String,
    },
    /// Pings another node with a datagram, without casty. The answer is [`Answer::Echo`].
    Ping {
        /// The address of the other node.
        to: SocketAddr,
    },
    /// Asks how many pings arrived from another node. The answer is [`Answer::Heard`].
    Heard {
        /// The address of the other node.
        from: SocketAddr,
    },
    /// Starts clients, which record a history.
    Begin {
        /// The number of clients.
        clients: u64,
    },
    /// Stops the clients. The answer is [`Answer::Finished`].
    Finish,
    /// Reads every object of the workload, and records this in the history. The answer is [`Answer::Silent`].
    LastLook,
    /// Waits for the last posts and reminders of the workload. The answer is [`Answer::Checked`].
    CheckCouriers,
    /// Waits for the last flows, and checks them, the maps and the indexes. The answer is [`Answer::Transfers`].
    CheckMapsAndFlows,
    /// Makes or checks payments.
    Payments(PaymentOrder),
    /// Makes every sync of a file fail from now on, as with a broken disk.
    FailSyncs,
    /// Asks a group to split, without waiting for it.
    Split {
        /// Chooses the group and the bucket.
        choice: u16,
    },
    /// Makes the node leave the cluster. The process runs until it is stopped.
    Leave,
    /// Shuts the node down gracefully, and ends the process.
    Stop,
}

/// The answer to an order.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Answer {
    /// The order is carried out.
    Done,
    /// The node's view of the cluster.
    Status(Status),
    /// The progress of each replica of a node.
    Replicas(Vec<ReplicaProgress>),
    /// The numbers in a logbook.
    Numbers(Vec<u64>),
    /// The balance of an account.
    Balance(u64),
    /// The time until the echo of a ping arrived.
    Echo {
        /// The time in microseconds, or `None` if no echo arrived.
        us: Option<u64>,
    },
    /// The number of pings that arrived.
    Heard(u64),
    /// The notes of the clients, which have finished.
    Finished(Notes),
    /// The ids of the objects that did not answer.
    Silent(Vec<String>),
    /// The guarantees that posts and reminders have broken.
    Checked(Result<(), String>),
    /// The number of transfers that flows have made or undone, or the guarantee that maps, indexes or flows have broken.
    Transfers(Result<usize, String>),
    /// A restore point.
    Point(Point),
    /// The differences that a comparison has found.
    Differences(Vec<String>),
    /// The order could not be carried out.
    Failed {
        /// The reason.
        why: String,
    },
}

/// The node's view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The ids of the members.
    pub members: Vec<String>,
    /// The leaders of all groups, beginning with the meta group.
    pub leaders: Vec<Option<String>>,
    /// The number of groups of which the node holds a replica.
    pub replicas: usize,
    /// Whether no replica is being moved or rebuilt, as far as the node knows.
    pub settled: bool,
    /// The smallest number of replicas of any data group, or 0 if the node knows of no data groups.
    pub fewest: usize,
}

/// The progress of one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaProgress {
    /// The number of its group.
    pub group: u16,
    /// The term of the leader that it knows, or 0.
    pub term: u64,
    /// The index of the last entry that it has applied, or 0.
    pub applied: u64,
    /// Whether it leads the group.
    pub is_leader: bool,
}

/// A numbered order, or the answer to the order with this number.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Numbered<T> {
    /// The number.
    pub number: u64,
    /// The order or the answer.
    pub what: T,
}

/// A message of a node to the harness.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Said {
    /// The node is ready.
    Ready,
    /// The answer to an order.
    Answer(Numbered<Answer>),
}
