//! Devices against two replicas over HTTP, on SQLite and on PostgreSQL.
#![expect(
    clippy::arithmetic_side_effects,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::unwrap_used,
    reason = "in a test, a panic is a failure with a line number"
)]

/// Declares a test on each database for each `async fn(Cluster)`.
macro_rules! on_both_databases {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            use crate::cluster::{Cluster, TestDatabase};

            #[tokio::test]
            async fn sqlite() {
                let cluster = Cluster::new(TestDatabase::sqlite(), TestDatabase::sqlite());
                Box::pin(super::$test(cluster.await)).await;
            }

            #[tokio::test]
            async fn postgres() {
                let Some(database) = TestDatabase::postgres() else { return };
                let cluster = Cluster::new(database, TestDatabase::postgres().unwrap());
                Box::pin(super::$test(cluster.await)).await;
            }
        }
    )*};
}

macro_rules! assert_fails {
    ($result:expr, $pattern:pat) => {
        let error = $result.err();
        std::assert_matches!(error, Some($pattern));
    };
}

mod backup_folder;
mod bounds;
mod cluster;
mod compat;
mod copies;
mod device;
mod durability;
mod events;
mod fairness;
mod group_commit;
mod master_keys;
mod memory_store;
mod recovery;
mod requests;
mod retirement;
#[cfg(feature = "review")]
mod review;
mod revocation;
mod rollbacks;
mod runbook;
mod signing;
mod slow_link;
mod stores;
