//! A test wallet signs nothing if its key serves the main network.

use quorate_proto::v1::{FailureCode, coordinator_frame::Body as Call};

use crate::engine::cluster::*;

#[tokio::test]
async fn a_test_wallet_in_force_gets_no_share_from_the_key_of_a_main_network() {
    let mut cluster = Cluster::new().await;
    cluster.generate("hot", "ed25519").await;
    let key_id = hex::encode(cluster.keys["hot"].key_id().as_bytes());
    let rules = format!(
        "[[wallet]]\nid = 'real'\nkey_id = '{key_id}'\nchain = 'solana:mainnet'\npath = 'm/1'\nkinds = ['transfer']\nmax_fee = '1'\n\
         [[rule]]\nid = 'pay'\neffect = 'allow'\nmatch = {{ wallet = 'hot' }}\n"
    );
    // Nodes do not check the networks of a first version.
    cluster.install(&cluster.document(&[&rules]), &["erin", "frank"]).await;

    let request = cluster.request(&[0, 1], &cluster.pay(SOL, 1), &[]).await;
    let failure = cluster.call(0, Call::Sign(request)).await.unwrap_err();

    assert_eq!(failure.code(), FailureCode::Denied);
    assert!(failure.message.starts_with("wallet hot on solana:devnet shares"), "{failure:?}");
}
