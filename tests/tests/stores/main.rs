//! Tests entities in external stores.

#![cfg(test)]
// The databases are reached through Unix sockets.
#![cfg(unix)]

/// Turns each of these functions, which take a store, into one test per available store.
macro_rules! on_each_store {
    ($($case:ident)*) => {
        on_each_store!(@ memory $($case)*);
        on_each_store!(@ sqlite $($case)*);
        on_each_store!(@ postgres $($case)*);
    };
    (@ $store:ident $($case:ident)*) => {
        mod $store {
            $(#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
            async fn $case() {
                if let Some((_place, store)) = crate::support::$store().await {
                    super::$case(store).await;
                }
            })*
        }
    };
}

mod clusters;
mod connections;
mod contract;
mod database;
mod faults;
mod first_release;
mod kept;
mod mirror;
mod owners;
mod pooler;
mod postgres;
mod restored;
mod simulated;
mod sqlite;
mod support;
mod tls;
mod wire;
