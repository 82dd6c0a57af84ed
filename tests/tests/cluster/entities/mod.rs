//! Tests of entities in a cluster, also when nodes and links fail.

mod basics;
mod blocking;
mod bulk;
mod cutoff;
mod cycles;
mod deadlines;
mod deadly;
mod large;
mod linearizability;
mod loss;
mod needs;
mod observer;
mod order;
mod panics;
mod passivation;
mod references;
mod replication;
mod replies;
mod retries;
mod sends;
mod slow;
mod timers;
mod windows;
