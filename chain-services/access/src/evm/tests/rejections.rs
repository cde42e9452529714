//! The planner's answers to rejected broadcasts and failed estimates.

use std::sync::{Arc, OnceLock};

use quorate_policy::{amount::Amount, chain::Asset};
use serde_json::json;

use super::driver::{USDC, account, attempted, driver, growing, job, plan_after, problems, signed};
use crate::{
    driver::{AttemptRecord, Job, Plan, Problem},
    evm::{FACTORY, fees::Fees, transaction::UnsignedTransaction},
    rpc::ErrorClass,
    scripted_chain::{MINUTE_MS, rejection},
    tracker::ChainTracker,
};

/// Returns a job whose attempt, with a tip of 100 and a maximum fee of 300, is rejected.
fn rejected(nonce: u16, class: ErrorClass) -> Job {
    let mut job = attempted(Asset::Native, nonce, signed());
    let record = Arc::make_mut(&mut job.attempts[0]);
    let mut transaction = UnsignedTransaction::decode(&record.transaction).expect("a transaction");
    transaction.fees = Fees { max: 300, tip: Some(100) };
    (record.id, record.transaction) = (job.id, transaction.encode(1));
    record.rejection = Some(rejection(class));
    job
}

fn drafts<T>(plan: &Plan, field: impl Fn(UnsignedTransaction) -> T) -> Vec<T> {
    let drafts = plan.drafts.iter().filter_map(|it| UnsignedTransaction::decode(&it.transaction));
    drafts.map(field).collect()
}

fn tips(plan: &Plan) -> Vec<(u64, Option<u128>)> {
    drafts(plan, |it| (it.nonce, it.fees.tip))
}

fn capped(mut job: Job, price: u64) -> Job {
    job.fee_cap = Amount::from_u64(price.saturating_mul(21_000));
    Arc::make_mut(&mut job.payment).fee_cap = Some(job.fee_cap);
    job
}

#[tokio::test]
async fn a_burst_of_rejections_doubles_the_tip_once_and_the_lowest_nonce_goes_first() {
    let mut driver = driver(|_, _| None).await;
    let mut jobs = [0, 1, 2].map(|nonce| rejected(nonce, ErrorClass::Underpriced));
    let plan = plan_after(&mut *driver, &jobs, 0).await;
    assert_eq!(tips(&plan), [(0, Some(200))]);
    assert_eq!(plan.skipped_broadcasts, jobs.each_ref().map(|job| job.id));

    let accepted = AttemptRecord {
        transaction: plan.drafts[0].transaction.clone(),
        is_accepted: true,
        rejection: None,
        ..(*jobs[0].attempts[0]).clone()
    };
    jobs[0].attempts.push(Arc::new(accepted));
    assert_eq!(tips(&plan_after(&mut *driver, &jobs, 0).await), [(1, Some(200)), (2, Some(200))]);

    let new = [capped(job(Asset::Native, 8), 4), job(Asset::Native, 9)];
    let plan = plan_after(&mut *driver, &new, 0).await;
    assert_eq!((tips(&plan), problems(&plan)), (vec![(0, Some(200))], vec![Problem::FeeAboveCap]));
}

#[tokio::test]
async fn a_rejected_tip_rises_only_within_the_cap() {
    for (cap, expected, blocked) in [
        (151, vec![(0, Some(150))], vec![]),
        (105, vec![], vec![Problem::FeeAboveCap, Problem::Queued]),
    ] {
        let jobs = [
            capped(rejected(0, ErrorClass::Underpriced), cap),
            attempted(Asset::Native, 1, signed()),
        ];
        let plan = plan_after(&mut *driver(|_, _| None).await, &jobs, 0).await;
        assert_eq!((tips(&plan), problems(&plan)), (expected, blocked));
    }
}

#[tokio::test]
async fn a_rejection_of_another_account_during_a_step_is_not_blamed_on_the_cap() {
    let tracker = Arc::new(OnceLock::<Arc<ChainTracker>>::new());
    let shared = Arc::clone(&tracker);
    let account = account(move |method, _| {
        if method == "eth_estimateGas" {
            shared.get()?.note_underpriced(100);
        }
        None
    })
    .await;
    tracker.get_or_init(|| Arc::clone(&account.tracker));
    let mut driver = (FACTORY.create)(account).expect("a driver");
    let jobs = [capped(job(Asset::Native, 0), 1_000)];
    for tip in [1, 200] {
        let plan = plan_after(&mut *driver, &jobs, 0).await;
        assert_eq!((tips(&plan), problems(&plan)), (vec![(0, Some(tip))], vec![]));
    }
}

#[tokio::test]
async fn other_rejections_set_no_minimum_tip() {
    for class in [ErrorClass::ReplacementUnderpriced, ErrorClass::PoolLimit] {
        let jobs = [rejected(0, class), job(Asset::Native, 1)];
        let plan = plan_after(&mut *driver(|_, _| None).await, &jobs, 0).await;
        assert_eq!(tips(&plan), [(1, Some(1))], "{class:?}");
    }
}

#[tokio::test]
async fn a_chain_that_rejects_the_transaction_type_gets_legacy_transactions() {
    let jobs = [rejected(0, ErrorClass::Unsupported), job(Asset::Native, 1)];
    let plan = plan_after(&mut *driver(|_, _| None).await, &jobs, 0).await;
    assert_eq!(tips(&plan), [(0, None), (1, None)]);
}

#[tokio::test]
async fn each_replacement_estimates_its_gas() {
    let (waiting, short) =
        (attempted(Asset::Native, 0, signed()), rejected(0, ErrorClass::GasTooLow));
    let reverts = json!({"code": 3, "message": "execution reverted"});
    for (job, estimate, at_once, later) in [
        (&short, json!("0x186a0"), vec![120_000], vec![120_000]),
        (&short, json!("0x5208"), vec![], vec![25_201]),
        (&waiting, json!("0x186a0"), vec![], vec![120_000]),
        (&waiting, reverts, vec![], vec![21_000]),
    ] {
        let grow = growing();
        let mut driver = driver(move |method, params| {
            grow(method, params).or_else(|| (method == "eth_estimateGas").then(|| estimate.clone()))
        })
        .await;
        for (elapsed_ms, expected) in [(0, at_once), (MINUTE_MS, later)] {
            let plan = plan_after(&mut *driver, std::slice::from_ref(job), elapsed_ms).await;
            assert_eq!(drafts(&plan, |it| it.gas), expected);
        }
    }
}

#[tokio::test]
async fn only_an_execution_error_is_a_revert_and_no_error_blocks_another_transfer() {
    for (message, problem) in [
        ("execution reverted", Problem::WouldRevert),
        ("header not found", Problem::RpcUnavailable),
    ] {
        let mut driver = driver(move |method, params| match method {
            "eth_estimateGas" if params[0]["data"] == "0x" => {
                Some(json!({"code": -32000, "message": message}))
            }
            "eth_call" => Some(json!(format!("0x{:064x}", 10_000))),
            _ => None,
        })
        .await;
        let plan = plan_after(&mut *driver, &[job(Asset::Native, 0), job(USDC, 1)], 0).await;
        assert_eq!(problems(&plan), [problem]);
        // The token's margin covers a new storage slot.
        assert_eq!(drafts(&plan, |it| it.gas > 21_000 + 97_920), [true]);
    }
}

#[tokio::test]
async fn an_unreadable_token_balance_blocks_no_other_asset() {
    let mut driver = driver(|method, params| {
        (method == "eth_call" && params[0]["to"] == json!(super::TOKEN))
            .then(|| json!({"code": -32000, "message": "an unrecognised error"}))
    })
    .await;
    let plan = plan_after(&mut *driver, &[job(USDC, 0), job(Asset::Native, 1)], 0).await;
    assert_eq!((plan.drafts.len(), problems(&plan)), (1, vec![Problem::RpcUnavailable]));
}
