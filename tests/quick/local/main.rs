//! Tests actors in one process through the public API.

#![cfg(test)]

mod attached;
mod children;
mod constructors;
mod cycles;
mod deadlines;
mod dropped_errors;
mod ending;
mod exporters;
mod failing;
mod fairness;
mod generics;
mod hanging;
mod idle;
mod instruments;
mod lifecycle_rings;
mod lifetime;
mod losses;
mod namespaces;
mod node_instruments;
mod order;
mod over_limit;
mod overflow;
mod pools;
mod references;
mod registry;
mod reminders;
mod restarts;
mod rings;
mod silence;
mod starting;
mod strategies;
mod streams;
mod support;
mod test_cluster;
mod testkit;
mod timers;
mod trees;
mod watching;
