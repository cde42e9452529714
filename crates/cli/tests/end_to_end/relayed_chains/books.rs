//! The books on Bitcoin and Solana: their rows equal the test's record, and their balances the
//! chain's.

mod bitcoin;
mod solana;

use std::path::Path;

use cli::{
    internal::{LocalRelayer, install_policy},
    local::LocalCluster,
    people,
};

use super::{Backend, TestWallet};
use crate::end_to_end::{watched::Watched, world::QUORATE};

/// Installs a policy with one wallet, and creates its relayer and watcher.
async fn create_services(
    cluster: &LocalCluster,
    wallet: &TestWallet<'_>,
    tables: &str,
) -> (Backend, LocalRelayer, Watched) {
    let relayer = LocalRelayer::create(Path::new(QUORATE), cluster, "relayer-1").expect("files");
    let watched = Watched::create(cluster).await;
    let policy = format!(
        "{}{}{}[[relayer]]\nid = \"relayer-1\"\nkey = \"{}\"\nwallets = [\"{}\"]\n",
        cluster.made().sample.render(),
        watched.guardian(),
        wallet.policy(cluster).await,
        relayer.public_key(),
        wallet.id
    );
    install_policy(cluster, &policy).await.expect("the policy");
    relayer.configure(tables).expect("a configuration");
    let key = people::read_key(&cluster.layout().initiator_key()).expect("the initiator");
    (Backend { client: watched.client.clone(), key, relayer_log: relayer.log() }, relayer, watched)
}
