//! The calls that one endpoint receives. They grow with blocks and with transfers, never with
//! transfers times seconds. `docs/reference/relayer.md` has the figures that these tests print.

use std::time::Duration;

use quorate_client::TransferState;
use quorate_testkit::size::quick_or_full;
use serde_json::json;

use super::{
    chain::{ETHEREUM, LOCAL, TRON},
    deployment::{Deployment, sweep_count},
    workload::{AMOUNT, Workload, transfer},
};
use crate::relayer::proxy::{CallCounts, Profile};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
/// The watcher's bounds are without reconciliation, which has a budget of its own.
const NO_RECONCILIATION: &str = "[books]\ncalls_per_day = 0\n";

/// Returns the most calls that do not depend on the number of transfers: the tracker's two per poll
/// interval, chain checks, and reports of two balances of two wallets.
fn fixed_calls(calls: &CallCounts) -> u64 {
    2 * calls.ticks(POLL_INTERVAL) + calls.ticks(MINUTE) + 4 * calls.ticks(15 * POLL_INTERVAL)
}

/// Counts a watcher's calls during a number of blocks, and checks their daily rate. Empty blocks
/// take fewer calls, so each gets a token transfer.
async fn watcher_stays_within(
    deployment: &Deployment,
    daily: u64,
    blocks: u64,
    block_seconds: u64,
) {
    let proxy = &deployment.providers[0].watcher;
    let customer = deployment.customers.address(0).expect("an address");
    deployment.wait_for_watcher().await;
    proxy.take_calls();
    for _ in 0..blocks {
        deployment.chain.pay(&customer, 1).await;
        deployment.wait_for_blocks(1).await;
    }
    deployment.wait_for_watcher().await;
    let calls = proxy.take_calls();
    eprintln!("watcher, {blocks} blocks: {calls}");
    // The period can also begin with the calls for the block before it.
    let seconds = (calls.ticks(Duration::from_secs(block_seconds)) + 1) * block_seconds;
    assert!(calls.total() * 86_400 <= daily * seconds);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: a thousand sweeps"]
async fn a_transfer_takes_15_calls_however_late_finality_is() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    deployment.sweeps = sweep_count(quick_or_full(20, 1_000));
    deployment.start("poll_interval = \"1s\"\nreplace_after = \"1h\"", "").await;
    let (proxy, chain) = (&deployment.providers[0].relayer, &deployment.chain);
    proxy.set(Profile::FinalizedAt(0));
    let workload = Workload::deposit(&deployment).await.submit(&deployment).await;
    workload.reaches(&deployment, TransferState::Included).await;
    // The tracker checks each new block once.
    deployment.wait_for_blocks(5).await;
    let sending = proxy.take_calls();
    // Anvil's blocks are final after two more.
    deployment.wait_for_blocks(20).await;
    let waiting = proxy.take_calls();
    proxy.set(Profile::Honest);
    workload.is_paid_once(&deployment).await;
    let settling = proxy.take_calls();

    let main = deployment.address("deposits").await;
    let top_ups = chain.call("eth_getTransactionCount", json!([main, "latest"])).await;
    let top_ups = u64::from_str_radix(&top_ups.as_str().expect("a nonce")[2..], 16);
    let transfers =
        (workload.sweeps.len() + workload.withdrawals.len()) as u64 + top_ups.expect("a nonce");
    eprintln!(
        "{transfers} transfers\nsending: {sending}\nwaiting: {waiting}\nsettling: {settling}"
    );
    assert!(waiting.total() <= fixed_calls(&waiting));
    assert!(sending.of("head") <= 2 * sending.ticks(POLL_INTERVAL));
    let allowed = 15 * transfers + fixed_calls(&sending) + fixed_calls(&settling);
    assert!(sending.total() + settling.total() <= allowed);
    workload.is_watched(&deployment).await;
    deployment.reported_only(&[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: runs at Ethereum's pace"]
async fn on_ethereum_a_watcher_takes_30000_calls_a_day_and_a_stuck_account_10_a_minute() {
    const ACCOUNTS: u64 = 9;
    let Some(mut deployment) = Deployment::create(ETHEREUM, 1).await else { return };
    // A third lacks tokens, a third has too low a fee cap, and a third is never mined.
    let (main, mut sweeps) = (deployment.address("deposits").await, Vec::new());
    for index in 0..ACCOUNTS {
        let wallet = format!("deposits/{index}");
        let mut sweep = transfer(&wallet, &main, &format!("sweep-{index}"));
        deployment.chain.fund(&deployment.address(&wallet).await, 2, index % 3 * AMOUNT).await;
        if index % 3 == 1 {
            "1000".clone_into(&mut sweep.fee_cap);
        }
        sweeps.push(deployment.send(sweep).await);
    }
    deployment.wait_for_blocks(1).await;
    deployment.chain.call("evm_setIntervalMining", json!([12])).await;
    deployment.providers[0].relayer.set(Profile::DroppingBroadcasts);
    NO_RECONCILIATION.clone_into(&mut deployment.watcher_tables);
    deployment.start("start_block = 1", "").await;
    for group in sweeps.chunks(3) {
        deployment.has_problem(group[0], "no_funds").await;
        deployment.has_problem(group[1], "fee_above_cap").await;
        deployment.until(group[2], |status| status.state == TransferState::Sent).await;
    }
    let stuck = async {
        // The polls of a stuck account slow down during its first minute.
        deployment.wait_for_blocks(5).await;
        deployment.providers[0].relayer.take_calls();
        deployment.wait_for_blocks(10).await;
        let calls = deployment.providers[0].relayer.take_calls();
        eprintln!("{ACCOUNTS} stuck accounts: {calls}");
        assert!(calls.total() - calls.of("head") <= ACCOUNTS * calls.ticks(MINUTE / 10));
    };
    tokio::join!(stuck, watcher_stays_within(&deployment, 30_000, 15, 12));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: runs at Tron's pace"]
async fn on_tron_a_watcher_takes_65000_calls_a_day() {
    let Some(mut deployment) = Deployment::create(TRON, 1).await else { return };
    NO_RECONCILIATION.clone_into(&mut deployment.watcher_tables);
    deployment.start("", "").await;
    watcher_stays_within(&deployment, 65_000, 30, 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_without_reconciliation_exports_no_time_that_would_alert() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    NO_RECONCILIATION.clone_into(&mut deployment.watcher_tables);
    deployment.start("poll_interval = \"1s\"", "").await;

    let watcher = &deployment.watcher;
    watcher.until("books are reported", async || watcher.metric("booked_time").await >= 0.0).await;
    assert!(!watcher.scrape().await.contains("quorate_watcher_reconciled_time_seconds"));
}
