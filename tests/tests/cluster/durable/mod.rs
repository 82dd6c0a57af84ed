//! Tests of `casty::durable` in a cluster: reminders, posts, keys, subscriptions and listings.

mod firings;
mod keys;
mod listing;
mod posts;
mod reminders;
mod subscriptions;
