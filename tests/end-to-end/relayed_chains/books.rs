//! The books on Bitcoin and Solana: their rows equal the test's record, and their balances the
//! chain's.

mod bitcoin;
mod solana;

use quorate_demo::local::{LocalCluster, relayer::LocalRelayer};

use super::{Backend, TestWallet};
use crate::watched::Watched;

/// Installs a policy with one wallet, and creates its relayer and watcher.
async fn create_services(
    cluster: &LocalCluster,
    wallet: &TestWallet<'_>,
    tables: &str,
) -> (Backend, LocalRelayer, Watched) {
    let watched = Watched::create(cluster).await;
    let policy = watched.guardian() + &wallet.policy(cluster).await;
    let relayer_keys = format!("wallets = {:?}", [wallet.id]);
    let (backend, relayer) = Backend::with_relayer(cluster, &relayer_keys, &policy).await;
    relayer.configure(tables).expect("a configuration");
    (backend, relayer, watched)
}
