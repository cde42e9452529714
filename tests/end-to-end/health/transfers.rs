//! The health of a cluster that pays transfers.

use quorate_client::{RequestId, TransferState};
use quorate_demo::{demo::chain::ChainCluster, local::anvil::find_anvil};
use quorate_testkit::skip;
use serde_json::json;
use tempfile::TempDir;
use tokio::time::{Duration, sleep};

use super::Checks;
use crate::{
    verbs::json_of,
    world::{QUORATE, poll, shrink_pools, stopped_cluster},
};

async fn start() -> Option<(ChainCluster, Checks, TempDir)> {
    let Some(anvil) = find_anvil() else {
        skip::report("anvil", "install Foundry, or set QUORATE_ANVIL");
        return None;
    };
    let (cluster, dir) = stopped_cluster();
    shrink_pools(&cluster);
    let checks = Checks::enable(&cluster);
    let chain = ChainCluster::start_with(QUORATE.as_ref(), &anvil, cluster, |policy| policy).await;
    Some((chain.expect("a cluster"), checks, dir))
}

async fn send(chain: &ChainCluster, key: &str, state: TransferState) -> RequestId {
    let id = chain.send(&ChainCluster::withdrawal("0.1 ETH", 1, key)).await.expect("accepted");
    chain.wait_for(id, state).await.expect("the state is reached");
    id
}

async fn until_stalled(checks: &Checks, wallets: &[&str]) {
    let status = async || checks.run("cluster status");
    poll(status, |status| status["stalled_wallets"] == json!(wallets)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn strict_transfers_count_only_against_the_spare_nodes() {
    let Some((mut chain, checks, _dir)) = start().await else { return };
    send(&chain, "before", TransferState::Final).await;
    assert_eq!(checks.run("cluster status")["spare"], 0);

    chain.cluster.crash_node(3).expect("the process was running");
    chain.cluster.connected(2).await.expect("the node is missed");
    let waiting = send(&chain, "meanwhile", TransferState::Waiting).await;

    let status = checks.run("cluster status");
    assert_eq!((&status["ready"], &status["spare"]), (&json!(true), &json!(-1)));
    assert_eq!(checks.http_status("/v1/health"), 200);

    chain.cluster.start_node(3).expect("it starts");
    chain.wait_for(waiting, TransferState::Final).await.expect("it continues");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wallet_without_gas_is_blocked_and_the_cluster_stays_healthy() {
    let Some((chain, checks, _dir)) = start().await else { return };
    let address = checks.run("key address --wallet eth-hot")["main_address"].clone();
    let address = address.as_str().expect("an address");
    let status = async || checks.run("cluster status");
    let series = r#"quorate_wallet_blocked{wallet="eth-hot",reason="no_gas"}"#;

    chain.anvil.set_coins(address, 0).await.expect("anvil");
    let id = chain.send(&ChainCluster::withdrawal("1 USDC", 1, "dry")).await.expect("accepted");
    let blocked = poll(status, |status| status["blocked_wallets"][0]["reason"] == "no_gas").await;
    assert_eq!(blocked["blocked_wallets"][0]["wallet"], "eth-hot");
    assert_eq!(blocked["ready"], true);
    assert_eq!(checks.http_status("/v1/health"), 200);
    poll(async || checks.is_positive(series).await, |is_set| *is_set).await;
    let problems = json_of(&checks.root, "cluster status --nagios", 2)["problems"].to_string();
    assert!(problems.contains("wallet eth-hot is blocked"), "{problems}");

    chain.anvil.set_coins(address, 10_u128.pow(18)).await.expect("anvil");
    chain.wait_for(id, TransferState::Final).await.expect("it continues");
    poll(status, |status| status["blocked_wallets"] == json!([])).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wallet_is_stalled_until_its_oldest_transfer_is_mined() {
    let Some((mut chain, checks, _dir)) = start().await else { return };
    chain.relayer.crash().expect("the process was running");
    let first = send(&chain, "first", TransferState::Approved).await;
    until_stalled(&checks, &[]).await;

    // Ten minutes pass without a relayer.
    chain.cluster.crash_coordinator().expect("the process was running");
    rusqlite::Connection::open(checks.root.join("coordinator/coordinator.db"))
        .expect("a store")
        .execute("UPDATE transfer SET state_since_ms = state_since_ms - 600000", [])
        .expect("updated");
    chain.cluster.start_coordinator().expect("it starts");
    chain.cluster.connected(3).await.expect("all nodes reconnect");
    until_stalled(&checks, &["eth-hot"]).await;

    // Neither a cancellation nor a broadcast is a payment.
    let second = send(&chain, "second", TransferState::Approved).await;
    checks.run(&format!(
        "transfer cancel {first} --initiator backend --initiator-key client/initiator.key"
    ));
    chain.anvil.call("evm_setIntervalMining", json!([0])).await.expect("mining stops");
    chain.relayer.start().expect("it starts");
    chain.wait_for(second, TransferState::Sent).await.expect("broadcast");
    sleep(Duration::from_secs(3)).await;
    let problems = json_of(&checks.root, "cluster status --nagios", 1)["problems"].to_string();
    assert!(problems.contains("wallet eth-hot is not being mined"), "{problems}");

    // The queue advances, although its next transfer cannot be paid.
    let mut capped = ChainCluster::withdrawal("0.1 ETH", 1, "capped");
    "1000".clone_into(&mut capped.fee_cap);
    let capped = chain.send(&capped).await.expect("accepted");
    chain.wait_for(capped, TransferState::Approved).await.expect("approved");
    chain.anvil.call("evm_setIntervalMining", json!([1])).await.expect("mining resumes");
    until_stalled(&checks, &[]).await;
    let series = r#"quorate_wallet_stall_seconds{wallet="eth-hot",chain="ethereum:31337"}"#;
    assert!(checks.is_positive(series).await);
}
