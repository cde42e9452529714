//! The relayer and the watcher behind each provider profile. Every transfer is paid once, every
//! deposit is confirmed once, and no wait is given a false reason.

mod call_counts;
pub(crate) mod chain;
pub(crate) mod deployment;
mod workload;

use std::{fs, process::Output};

use quorate_client::{Transfer, TransferState, TransferStatus};
use quorate_demo::{local::relayer::LocalRelayer, transactions::erc20_approve_all};
use quorate_founding::sample::INITIATOR;
use quorate_testkit::edit::EditText as _;
use serde_json::json;

use self::{
    chain::{LOCAL, TRON},
    deployment::{Deployment, KeyOrigin, sweep_count},
    workload::Workload,
};
use crate::chain_services::RelayedCluster;
use crate::{
    relayer::proxy::{BOMB_BYTES, Profile},
    verbs::{ok, run_json},
};

/// The chain's settings; anvil mines a block every second.
const FAST: &str = "poll_interval = \"1s\"";

/// Runs the workload behind the only provider. The relayer may report these problems.
async fn run_behind(deployment: &mut Deployment, profile: Profile, problems: &[&str]) -> Workload {
    deployment.providers[0].set(profile);
    deployment.start(FAST, "").await;
    let workload = Workload::deposit(deployment).await.submit(deployment).await;
    finish(deployment, &workload, problems).await;
    workload
}

async fn finish(deployment: &Deployment, workload: &Workload, problems: &[&str]) {
    workload.is_paid_once(deployment).await;
    eprintln!("relayer: {}", deployment.providers[0].relayer.take_calls());
    workload.is_watched(deployment).await;
    deployment.reported_only(problems);
}

/// Runs the workload while one of three providers misbehaves, and then lets that one recover.
async fn run_with_faulty_minority(deployment: &mut Deployment, profile: Profile) {
    deployment.start(FAST, "").await;
    let faulty = &deployment.providers[2];
    faulty.set(profile);
    let workload = Workload::deposit(deployment).await.submit(deployment).await;
    workload.is_paid_once(deployment).await;
    assert!(faulty.relayer.altered() > 0 && faulty.watcher.altered() > 0);
    faulty.set(Profile::Honest);
    finish(deployment, &workload, &[]).await;
}

/// Runs the workload with a `ceiling` above the provider's `limit`, so that the services have to
/// find their rate. Then the provider answers every call with `refusal`, until both report it.
async fn run_rate_limited(
    deployment: &mut Deployment,
    ceiling: u32,
    limit: Profile,
    refusal: Profile,
) {
    deployment.providers[0].set(limit);
    deployment.start(FAST, &format!("calls_per_second = {ceiling}")).await;
    let mut workload = Workload::deposit(deployment).await.submit(deployment).await;
    workload.is_paid_once(deployment).await;
    eprintln!("{limit:?} refused {} calls", deployment.providers[0].relayer.altered());

    deployment.providers[0].set(refusal);
    deployment.has_problem(workload.withdraw(deployment).await, "rate_limited").await;
    watcher_reports(deployment, "watcher-stalled").await;
    deployment.providers[0].set(limit);
    watcher_reports(deployment, "watcher-recovered").await;
    finish(deployment, &workload, &["rate_limited"]).await;
}

async fn watcher_reports(RelayedCluster { watcher, .. }: &RelayedCluster, event: &str) {
    let is_latest =
        async || watcher.events("watcher-").last().is_some_and(|it| it["event"] == event);
    watcher.until(event, is_latest).await;
}

/// Grants an allowance of the hot wallet between two runs of empty blocks. Returns a height that
/// precedes it.
async fn grant_old_allowance(deployment: &Deployment) -> u64 {
    let chain = &deployment.chain;
    chain.call("anvil_mine", json!([50])).await;
    let height = chain.height().await;
    chain.call_token(&deployment.address("hot").await, &erc20_approve_all([0x66; 20])).await;
    chain.call("anvil_mine", json!([150])).await;
    height
}

fn list_allowances(deployment: &Deployment, from_block: u64) -> Output {
    let url = &deployment.providers[0].watcher.url;
    let line = format!("wallet allowance list --wallet hot --rpc {url} --from-block {from_block}");
    run_json(deployment.cluster.layout().root(), &line)
}

fn finds_the_allowance(deployment: &Deployment, from_block: u64) {
    let list = ok(&list_allowances(deployment, from_block));
    assert_eq!(list["wallets"][0]["allowances"].as_array().map(Vec::len), Some(1), "{list}");
}

fn peak_memory(service: &LocalRelayer) -> u64 {
    let path = format!("/proc/{}/status", service.process_id().expect("a process"));
    let status = fs::read_to_string(path).expect("its status");
    let kibibytes = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
    kibibytes.expect("a running process").parse::<u64>().expect("a number") << 10
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits out rate limits"]
async fn a_credit_quota_only_delays() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    run_rate_limited(&mut deployment, 60, Profile::CreditQuota, Profile::QuotaSpent).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits out suspensions"]
async fn a_trongrid_ban_only_delays() {
    let Some(mut deployment) = Deployment::create(TRON, 1).await else { return };
    run_rate_limited(&mut deployment, 24, Profile::Ban, Profile::Suspended).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn a_log_range_cap_hides_no_allowance() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    grant_old_allowance(&deployment).await;
    run_behind(&mut deployment, Profile::LogRangeCap(20), &[]).await;
    finds_the_allowance(&deployment, 0);
    assert!(deployment.providers[0].watcher.altered() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn pruned_history_stops_only_the_allowance_search() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    let first = grant_old_allowance(&deployment).await;
    run_behind(&mut deployment, Profile::PrunedHistory(first), &[]).await;
    let refused = list_allowances(&deployment, 0);
    let text = String::from_utf8_lossy(&[refused.stdout, refused.stderr].concat()).into_owned();
    assert!(!refused.status.success() && text.contains("allowances_from_block"), "{text}");
    finds_the_allowance(&deployment, first);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn a_stall_and_an_outage_of_more_than_128_states_only_delay() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    deployment.sweeps = sweep_count(80);
    deployment.providers[0].set(Profile::RecentStates);
    deployment.start(FAST, "").await;
    let workload = Workload::deposit(&deployment).await;
    deployment.chain.call("evm_setIntervalMining", json!([0])).await;
    let workload = workload.submit(&deployment).await;
    deployment.has_problem(workload.withdrawals[0], "chain_stalled").await;
    let is_bounded = async || {
        let mut active = 0;
        for id in &workload.sweeps {
            let status = deployment.client.transfer(*id).await.expect("a status");
            let detail = status.problem_detail.unwrap_or_default();
            active += u32::from(!detail.contains("deposit addresses are sending"));
        }
        active == deployment.sweeps.min(64)
    };
    deployment.watcher.until("further sweeps are queued", is_bounded).await;

    deployment.relayer.crash().expect("SIGKILL");
    deployment.watcher.process.crash().expect("SIGKILL");
    deployment.chain.call("anvil_mine", json!([150])).await;
    deployment.chain.call("evm_setIntervalMining", json!([1])).await;
    deployment.start(FAST, "").await;
    finish(&deployment, &workload, &["chain_stalled"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn a_lagging_balancer_only_delays() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    run_behind(&mut deployment, Profile::LaggingBalancer, &["rpc_unavailable"]).await;
    assert!(deployment.providers[0].relayer.altered() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn empty_logs_hide_no_deposit() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    run_behind(&mut deployment, Profile::EmptyLogs, &[]).await;
    assert!(deployment.providers[0].watcher.altered() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn a_minimum_tip_is_learnt() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    deployment.raise_fee_caps();
    let mut workload = run_behind(&mut deployment, Profile::MinimumTip, &["rejected"]).await;
    let next = workload.withdraw(&deployment).await;
    let paid = deployment.until(next, |status| status.state == TransferState::Final).await;
    // Finding the tip again would take six attempts. A slow machine may add a replacement.
    assert!(paid.attempts.len() <= 2, "{paid:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn rising_gas_is_estimated_again() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    deployment.raise_fee_caps();
    run_behind(&mut deployment, Profile::RisingGas, &["rejected"]).await;
    assert!(deployment.providers[0].relayer.altered() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn sweeps_and_top_ups_pay_for_new_accounts() {
    // Without cancellations, a top-up's cap is ten times as high.
    let edit = |policy: String| {
        policy.edit("[[relayer]]", "[[relayer]]\ncancellations = { count = 9, window = '1d' }")
    };
    let created = Deployment::create_with(LOCAL, 1, KeyOrigin::Generated, edit).await;
    let Some(mut deployment) = created else { return };
    let main = deployment.address("deposits").await;
    deployment.chain.fund(&main, 0, 0).await;
    deployment.chain.fund(&deployment.address("deposits/0").await, 10, 0).await;
    deployment.chain.fund(&deployment.address("deposits/1").await, 0, workload::AMOUNT).await;
    deployment.providers[0].set(Profile::NewAccountGas);
    deployment.start(FAST, "").await;

    let max_fee = deployment.chain.max_fee();
    let coins = format!("{} base units of native", 5 * max_fee);
    let has_outcome = |status: &TransferStatus| {
        status.state == TransferState::Final
            || matches!(status.problem.as_deref(), Some("fee_above_cap" | "top_up_failed"))
    };
    for sweep in [
        Transfer::new("deposits/0", coins, &main, "coins", INITIATOR),
        workload::transfer("deposits/1", &main, "tokens"),
    ] {
        let status = deployment.until(deployment.send(sweep).await, has_outcome).await;
        assert_eq!(status.state, TransferState::Final, "{status:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn a_chain_with_legacy_gas_gets_legacy_attempts_and_replacements() {
    let Some(mut deployment) = Deployment::create(LOCAL, 1).await else { return };
    let mut workload = run_behind(&mut deployment, Profile::LegacyGas, &[]).await;
    deployment.start(&format!("{FAST}\nreplace_after = \"2s\""), "").await;
    let chain = &deployment.chain;
    chain.call("evm_setIntervalMining", json!([0])).await;
    let unmined = workload.withdraw(&deployment).await;
    deployment.until(unmined, |status| status.state == TransferState::Sent).await;
    chain.call("anvil_setNextBlockBaseFeePerGas", json!([50_000_000_000_u64])).await;
    chain.call("evm_mine", json!([])).await;
    deployment.until(unmined, |status| status.attempts.len() > 1).await;
    chain.call("evm_setIntervalMining", json!([1])).await;
    let paid = deployment.until(unmined, |status| status.state == TransferState::Final).await;
    let mined = chain.call("eth_getTransactionByHash", json!([paid.transaction_hash])).await;
    assert_eq!(mined["type"], "0x0");
    finish(&deployment, &workload, &["rejected", "chain_stalled"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn a_lying_endpoint_is_outvoted() {
    let Some(mut deployment) = Deployment::create(LOCAL, 3).await else { return };
    run_with_faulty_minority(&mut deployment, Profile::Lying).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: many transfers"]
async fn oversized_gzip_takes_bounded_memory() {
    let Some(mut deployment) = Deployment::create(LOCAL, 3).await else { return };
    run_with_faulty_minority(&mut deployment, Profile::OversizedGzip).await;
    let peaks = [&deployment.relayer, &deployment.watcher.process].map(peak_memory);
    eprintln!("peak memory of relayer and watcher: {peaks:?}");
    assert!(peaks.iter().all(|peak| *peak < BOMB_BYTES));
}
