//! The books under a seeded workload, behind each provider profile. Their rows equal the
//! generator's record, their balances equal the chain's, and backends credit each deposit once.

mod backend;
pub(crate) mod contracts;
mod exchange;
pub(crate) mod expected;
mod generator;
mod mirrored_coin;
mod policy_additions;
mod tron;
mod unreadable;

use quorate_client::books::RowKind;
use serde_json::{Value, json};

use self::{
    exchange::Exchange,
    expected::{COIN, ExpectedRow, VerifiedRows},
};
use crate::{
    providers::deployment::{Deployment, KeyOrigin},
    relayer::proxy::Profile,
    verbs::run_json,
};

/// Waits until the first provider refuses another call of the watcher.
async fn watcher_is_refused(deployment: &Deployment) {
    let proxy = &deployment.providers[0].watcher;
    let before = proxy.altered();
    deployment.watcher.until("a refusal", async || proxy.altered() > before).await;
}

/// Runs the workload behind the only provider.
async fn run_behind(seed: u64, profile: Profile) -> Option<Exchange> {
    let mut exchange = Exchange::create(seed, 1, KeyOrigin::Leaked).await?;
    if matches!(profile, Profile::MinimumTip | Profile::RisingGas) {
        exchange.deployment.raise_fee_caps();
    }
    exchange.set_for_good(profile);
    exchange.open_books("").await;
    exchange.run().await;
    Some(exchange)
}

/// Runs `watcher check`. Returns whether it passes, and its report of a capability.
fn check_capability(deployment: &Deployment, name: &str) -> (bool, Value) {
    let dir = deployment.watcher.process.dir();
    let output = run_json(dir, "watcher check --config relayer.toml");
    let report: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    let checks = report["checks"].as_array().expect("checks").iter();
    let mut capabilities = checks.filter_map(|it| it["capabilities"].as_array()).flatten();
    let capability = capabilities.find(|it| it["name"] == name).expect("the capability");
    (output.status.success(), capability.clone())
}

/// Runs the workload while one of three providers misbehaves.
async fn run_with_faulty_minority(seed: u64, profile: Profile) {
    let Some(mut exchange) = Exchange::create(seed, 3, KeyOrigin::Leaked).await else { return };
    exchange.open_books("").await;
    exchange.set(profile);
    exchange.run().await;
    assert!(exchange.deployment.providers[2].watcher.altered() > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_deposit_is_booked_once() {
    let Some(mut exchange) = Exchange::create(1, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.receive_all_kinds(&exchange.deployment).await;
    exchange.settle().await;
    exchange.webhooks_report_each_deposit().await;
    exchange.equals_the_chain().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_behind_an_honest_endpoint() {
    run_behind(2, Profile::Honest).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_without_traces() {
    run_behind(3, Profile::NoTraces).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_behind_the_newest_state() {
    run_behind(27, Profile::NewestState { has_traces: true, has_batches: true }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_behind_the_newest_state_without_traces() {
    run_behind(28, Profile::NewestState { has_traces: false, has_batches: true }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for reconciliations"]
async fn an_endpoint_that_ignores_the_block_fails_the_check_and_causes_no_false_row() {
    let Some(mut exchange) = Exchange::create(29, 1, KeyOrigin::Generated).await else { return };
    exchange.set_for_good(Profile::NewestState { has_traces: false, has_batches: false });
    exchange.open_books("").await;
    exchange.generator.pay_and_sweep_in_turns(&exchange.deployment).await;
    exchange.adds_up().await;

    // The record has only their sum, in which a false gain and its later loss would cancel out.
    let books = VerifiedRows::reconciled(&exchange.deployment.watcher, 0).await;
    assert_eq!(books.of_kind(RowKind::Unexplained), []);

    for (profile, is_supported) in [
        (Profile::NewestState { has_traces: false, has_batches: false }, false),
        (Profile::NewestState { has_traces: true, has_batches: true }, false),
        (Profile::Honest, true),
    ] {
        exchange.set(profile);
        let (passes, capability) = check_capability(&exchange.deployment, "balances at a block");
        assert_eq!(
            json!([passes, capability["supported"], capability["required"]]),
            json!([is_supported, is_supported, true]),
            "{profile:?}: {capability}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_validator_withdrawal_is_a_deposit_of_its_block() {
    let Some(mut exchange) = Exchange::create(30, 1, KeyOrigin::Generated).await else { return };
    exchange.set_for_good(Profile::NoTraces);
    exchange.open_books("").await;
    exchange.generator.receive_from_validator(&exchange.deployment).await;

    let watcher = &exchange.deployment.watcher;
    let books = exchange.generator.expected.are_booked(watcher).await;
    let row = books.rows.iter().find(|it| it.is_creditable()).expect("the deposit");
    assert!(row.transaction_hash.is_none() && row.block_hash.is_some(), "{row:?}");
    assert_eq!(watcher.event("deposit-confirmed", &Value::Null).await["movement"], row.id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_under_a_credit_quota() {
    let Some(mut exchange) = Exchange::create(4, 1, KeyOrigin::Leaked).await else { return };
    exchange.set(Profile::CreditQuota);
    exchange.open_books("calls_per_second = 60").await;
    exchange.survives_a_spent_quota().await;
    exchange.run().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_under_a_log_range_cap() {
    run_behind(5, Profile::LogRangeCap(20)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_with_pruned_history() {
    let Some(mut exchange) = Exchange::create(6, 1, KeyOrigin::Leaked).await else { return };
    let chain = &exchange.deployment.chain;
    exchange.set(Profile::PrunedHistory(chain.height().await));
    chain.call("anvil_mine", json!([8])).await;
    exchange.open_books("").await;
    exchange.run().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_with_128_states_and_report_a_deposit_before_them() {
    let Some(mut exchange) = run_behind(7, Profile::RecentStates).await else { return };
    exchange.reports_what_it_cannot_explain().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_behind_a_lagging_balancer() {
    run_behind(8, Profile::LaggingBalancer).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_despite_empty_logs() {
    run_behind(9, Profile::EmptyLogs).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_under_a_minimum_tip() {
    run_behind(10, Profile::MinimumTip).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_with_rising_gas() {
    run_behind(11, Profile::RisingGas).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_with_legacy_gas() {
    run_behind(12, Profile::LegacyGas).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_despite_a_lying_endpoint() {
    run_with_faulty_minority(13, Profile::Lying).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_despite_forged_balances_and_traces() {
    run_with_faulty_minority(14, Profile::ForgingBalances).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: the whole workload"]
async fn add_up_despite_oversized_gzip() {
    run_with_faulty_minority(15, Profile::OversizedGzip).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_balance_at_the_newest_block_alone_proves_no_deposit() {
    let Some(mut exchange) = Exchange::create(16, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.set(Profile::UnsettledHead);
    exchange.deployment.wait_for_blocks(6).await;
    exchange.set(Profile::Honest);
    assert!(exchange.deployment.providers[0].watcher.altered() > 0);
    exchange.adds_up().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn deposits_that_return_after_a_replaced_final_block_are_not_credited_again() {
    let Some(mut exchange) = Exchange::create(17, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.replace_final_block(&exchange.deployment).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_replaced_deposit_is_not_credited_again_within_a_far_larger_one() {
    let Some(mut exchange) = Exchange::create(18, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.return_within_larger_deposit(&exchange.deployment).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_deposit_that_was_replaced_with_its_sweep_is_not_credited_again() {
    let Some(mut exchange) = Exchange::create(19, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.replace_deposit_and_sweep(&exchange.deployment).await;
    exchange.searches_again_without_its_journal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn the_state_of_an_orphaned_final_block_proves_no_deposit() {
    let Some(mut exchange) = Exchange::create(20, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.insert_into_final_block(&exchange.deployment).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_replaced_deposit_that_returns_within_skipped_blocks_is_not_credited_again() {
    let Some(mut exchange) = Exchange::create(21, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.return_within_skipped_blocks(&mut exchange.deployment).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_sweep_within_skipped_blocks_marks_no_address() {
    let Some(mut exchange) = Exchange::create(22, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.sweep_within_skipped_blocks(&mut exchange.deployment).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_deposit_that_returns_within_skipped_blocks_is_noticed_without_a_loss() {
    let Some(mut exchange) = Exchange::create(23, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.generator.return_without_a_loss(&mut exchange.deployment).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_deposit_that_was_replaced_without_a_loss_is_not_credited_again_by_a_recovered_journal() {
    let Some(mut exchange) = Exchange::create(23, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    let (to, wei) = exchange.generator.replace_without_a_loss(&mut exchange.deployment).await;
    exchange.deployment.watcher.process.start().expect("a process");
    let height = exchange.deployment.chain.height().await;
    exchange.generator.expected.are_reconciled(&exchange.deployment.watcher, height + 5).await;
    exchange.searches_again_without_its_journal().await;
    exchange.generator.pay_again(&exchange.deployment, &to, wei).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_replaced_deposit_is_not_credited_again_behind_endpoints_without_its_block() {
    let Some(mut exchange) = Exchange::create(24, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    let (to, wei) = exchange.generator.replace_without_a_loss(&mut exchange.deployment).await;
    exchange.deployment.watcher.process.start().expect("a process");
    // Only the lost journal may have seen the breach.
    let height = exchange.deployment.chain.height().await;
    exchange.generator.expected.are_reconciled(&exchange.deployment.watcher, height + 5).await;
    exchange.searches_again_without_its_journal().await;
    exchange.generator.pay_again_without_history(&exchange.deployment, &to, wei).await;
    exchange.set(Profile::Honest);
    exchange.searches_again_without_its_journal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_withheld_deposit_is_credited_once_the_endpoints_have_the_earlier_block() {
    let Some(mut exchange) = Exchange::create(25, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    let (to, wei) = exchange.generator.pay_through_contract(&exchange.deployment).await;
    exchange.searches_again_without_its_journal().await;
    exchange.generator.pay_again_without_history(&exchange.deployment, &to, wei).await;
    exchange.set(Profile::Honest);
    exchange.generator.expected.reverse(RowKind::Unexplained);
    exchange.generator.expected.add(ExpectedRow::new(RowKind::Deposit, &to, COIN, wei));
    exchange.searches_again_without_its_journal().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for finality"]
async fn a_moved_deposit_is_not_credited_again_from_forked_books() {
    let Some(mut exchange) = Exchange::create(26, 1, KeyOrigin::Generated).await else { return };
    exchange.open_books("").await;
    exchange.survives_a_fork_with_a_moved_deposit().await;
}
