//! The calls that tracking needs, and its results after reorgs and without old state.

use std::assert_matches;
use std::sync::Arc;

use alloy_primitives::{B256, U64};
use parking_lot::Mutex;
use quorate_policy::{amount::Amount, chain::Asset};
use serde_json::{Value, json};

use super::{
    PAYEE, SENDER,
    driver::{HASH, account, attempted, driver, job, plan_after, problems, signed},
};
use crate::{
    driver::{
        Account, AttemptRecord, AttemptState, Job, Problem, Progress, SignedTransaction, Workload,
    },
    evm::{
        FACTORY,
        shared::{BlockOutcome, SharedChain},
    },
    rpc::scripted,
    scripted_chain::{self, MINUTE_MS},
};

/// A chain on which nonce 0 is mined in block 90, and nonces up to 3 are in the mempool.
#[derive(Default)]
struct Model {
    final_height: u64,
    /// The first block that a reorg has replaced.
    fork: Option<u64>,
    calls: Vec<String>,
}

fn receipt(hash: &Value) -> Value {
    json!({
        "transactionHash": hash, "blockHash": HASH, "blockNumber": "0x5a", "status": "0x1",
        "gasUsed": "0x1", "logs": [],
    })
}

async fn modelled() -> (Account, Arc<Mutex<Model>>) {
    let model = Arc::new(Mutex::new(Model::default()));
    let served = Arc::clone(&model);
    let account = account(move |method, params| {
        let mut model = served.lock();
        model.calls.push(method.to_owned());
        match method {
            "eth_getTransactionCount" if params[1] == "pending" => Some(json!("0x4")),
            "eth_getTransactionCount" => Some(json!("0x1")),
            "eth_getTransactionReceipt" => Some(receipt(&params[0])),
            "eth_getBlockByNumber" => {
                let height = serde_json::from_value::<U64>(params[0].clone());
                let height = height.map_or(model.final_height, |it| it.to());
                let hash =
                    if model.fork.is_some_and(|it| height >= it) { B256::ZERO } else { HASH };
                Some(json!({"hash": hash, "number": U64::from(height), "baseFeePerGas": "0x1"}))
            }
            _ => None,
        }
    });
    (account.await, model)
}

/// Returns the number of calls whose method starts with `prefix`, and forgets all calls.
fn take_calls(model: &Mutex<Model>, prefix: &str) -> usize {
    model.lock().calls.drain(..).filter(|it| it.starts_with(prefix)).count()
}

#[tokio::test]
async fn a_mined_transfer_makes_no_calls_and_is_final_only_in_its_own_block() {
    for fork in [None, Some(90)] {
        let (account, model) = modelled().await;
        let mut driver = (FACTORY.create)(account).unwrap();
        let jobs = [attempted(Asset::Native, 0, signed())];
        for calls in [2, 0, 0] {
            assert_matches!(driver.inspect(&jobs).await.as_deref(), Ok([Progress::Included(_)]));
            plan_after(&mut *driver, &jobs, 0).await;
            assert_eq!(take_calls(&model, "eth_getTransaction"), calls);
        }
        *model.lock() = Model { final_height: 95, fork, calls: Vec::new() };
        let progress = driver.inspect(&jobs).await.unwrap();
        assert_eq!(matches!(progress[0], Progress::Final(_)), fork.is_none());
    }
}

#[tokio::test]
async fn the_newest_block_stands_for_all_and_a_later_one_hides_no_reorg() {
    let (account, model) = modelled().await;
    let chain = SharedChain::of(&account);
    let blocks = [90, 91, 92, 93].map(|height| SharedChain::of(&account).track(height, HASH));
    // The head, finality, and the blocks.
    for calls in [6, 3] {
        chain.check_blocks().await.unwrap();
        assert_eq!(take_calls(&model, ""), calls);
    }
    model.lock().fork = Some(92);
    let later = chain.track(94, B256::ZERO);
    chain.check_blocks().await.unwrap();
    let replaced = Some(BlockOutcome::Replaced);
    assert_eq!(blocks.map(|it| it.outcome()), [None, None, replaced, replaced]);
    assert_eq!(later.outcome(), None);
}

#[tokio::test]
async fn waiting_transfers_are_neither_simulated_nor_broadcast_in_each_poll() {
    let (account, model) = modelled().await;
    let mut driver = (FACTORY.create)(account).unwrap();
    let mut jobs = Vec::from_iter((1..=4).map(|nonce| attempted(Asset::Native, nonce, signed())));
    for job in &mut jobs {
        let record = Arc::make_mut(&mut job.attempts[0]);
        (record.id, record.is_accepted) = (job.id, true);
    }
    jobs.push(Job { fee_cap: Amount::from_u64(1), ..job(Asset::Native, 9) });
    for (minutes, estimates) in [(0, 1), (1, 0), (6, 1)] {
        let plan = plan_after(&mut *driver, &jobs, minutes * MINUTE_MS).await;
        assert_eq!(problems(&plan), [Problem::FeeAboveCap]);
        assert_eq!(plan.skipped_broadcasts, [jobs[1].id, jobs[2].id]);
        assert_eq!(take_calls(&model, "eth_estimateGas"), estimates);
    }
}

#[tokio::test]
async fn a_cancellation_is_found_without_old_state_and_a_false_hint_proves_nothing() {
    let hash = B256::repeat_byte(0xcc).to_string();
    for (nonce, is_unpaid) in [("0x0", true), ("0x7", false)] {
        let mined = json!({"hash": hash, "from": SENDER, "to": SENDER, "nonce": nonce});
        let mut driver = driver(move |method, params| match method {
            "eth_getTransactionCount" if params[1] == "0x64" => Some(json!("0x8")),
            "eth_getTransactionCount" => {
                Some(json!({"code": -32000, "message": "missing trie node"}))
            }
            "eth_getTransactionByHash" => Some(mined.clone()),
            "eth_getTransactionReceipt" if params[0] == mined["hash"] => Some(receipt(&params[0])),
            _ => None,
        })
        .await;
        let job = attempted(Asset::Native, 0, signed());
        let hinted = Job { reported_hash: Some(hash.clone()), ..job.clone() };
        assert_eq!(driver.observe(&hinted).await == Ok(Some(90)), is_unpaid);

        let state =
            AttemptState::Signed(SignedTransaction { bytes: Vec::new(), hash: hash.clone() });
        let record = AttemptRecord { claims: Vec::new(), state, ..(*job.attempts[0]).clone() };
        let work = Workload {
            cancellations: vec![Arc::new(record)],
            ..scripted_chain::workload(vec![job])
        };
        driver.plan(&work).await.unwrap();
        let progress = driver.inspect(&work.jobs).await.unwrap();
        assert_eq!(matches!(progress[0], Progress::Unpaid(Problem::Cancelled, _)), is_unpaid);
    }
}

#[tokio::test]
async fn only_a_transaction_that_does_nothing_is_reported_as_a_cancellation() {
    let hash = B256::repeat_byte(0xcc);
    for (value, expected) in [("0x0", Problem::Cancelled), ("0x1", Problem::ConflictKeyUsed)] {
        let mined = json!({
            "hash": hash, "from": SENDER, "to": SENDER, "nonce": "0x0", "value": value, "input": "0x",
        });
        let mut driver = driver(move |method, params| match method {
            "eth_getTransactionCount" if params[1] == "0x64" => Some(json!("0x1")),
            "eth_getBlockByNumber" if params[1] == true => Some(json!({"transactions": [mined]})),
            "eth_getTransactionReceipt" if params[0] == mined["hash"] => Some(receipt(&params[0])),
            _ => None,
        })
        .await;

        let progress = driver.inspect(&[attempted(Asset::Native, 0, signed())]).await.unwrap();
        let Progress::Unpaid(problem, inclusion) = &progress[0] else { panic!("{progress:?}") };
        assert_eq!((*problem, inclusion.hash.clone()), (expected, hash.to_string()));
    }
}

#[tokio::test]
async fn a_legacy_receipt_without_a_price_has_that_of_its_attempt() {
    let mut job = attempted(Asset::Native, 0, signed());
    let record = Arc::make_mut(&mut job.attempts[0]);
    let mut transaction = super::UnsignedTransaction::decode(&record.transaction).unwrap();
    transaction.fees.tip = None;
    record.transaction = transaction.encode(1);
    let progress = (FACTORY.create)(modelled().await.0).unwrap().inspect(&[job]).await.unwrap();
    assert_matches!(&progress[0], Progress::Included(it) if it.fee == Amount::from_u64(3));
}

#[tokio::test]
async fn a_failed_receipt_call_is_repeated_without_a_new_block() {
    // The query and both of its immediate repeats fail.
    let failures = Mutex::new(vec![json!({"code": -32000, "message": "internal error"}); 3]);
    let mut driver = driver(move |method, params| match method {
        "eth_getTransactionCount" => Some(json!("0x1")),
        "eth_getTransactionReceipt" => failures.lock().pop().or_else(|| Some(receipt(&params[0]))),
        _ => None,
    })
    .await;
    let jobs = [attempted(Asset::Native, 0, signed())];
    assert_eq!(driver.inspect(&jobs).await, Ok(vec![Progress::Used]));
    assert_matches!(driver.inspect(&jobs).await.as_deref(), Ok([Progress::Final(_)]));
}

#[tokio::test]
async fn a_signature_that_arrives_after_the_search_is_found_without_a_new_block() {
    // The endpoint omits the amount, so the transaction may be any payment to the recipient.
    let mined = json!({"hash": HASH, "from": SENDER, "to": PAYEE, "nonce": "0x0"});
    let mut driver = driver(move |method, params| match method {
        "eth_getTransactionCount" => Some(json!("0x1")),
        "eth_getTransactionReceipt" => Some(receipt(&params[0])),
        "eth_getBlockByNumber" if params[1] == true => {
            Some(json!({"hash": HASH, "number": params[0], "transactions": [mined]}))
        }
        _ => None,
    })
    .await;

    let fetching = [attempted(Asset::Native, 0, AttemptState::Signing)];
    assert_eq!(driver.inspect(&fetching).await, Ok(vec![Progress::Used]));
    let plan = plan_after(&mut *driver, &fetching, 0).await;
    assert_eq!(problems(&plan), [Problem::ConflictKeyUsed]);

    let fetched = [attempted(Asset::Native, 0, signed())];
    assert_matches!(driver.inspect(&fetched).await.as_deref(), Ok([Progress::Final(_)]));
}

/// Returns a rollup whose first endpoint denies the L1 data fee, and whose second lacks block 1.
async fn rollup() -> SharedChain {
    let (_, endpoints) = scripted::chain("ethereum:10", &[1_000; 3], |index, method, params| {
        let result = match (method, index) {
            ("eth_call", 0) => json!("0x"),
            ("eth_call", 1) if params[1] == "0x1" => Value::Null,
            ("eth_call", _) => json!(B256::with_last_byte(5)),
            ("eth_maxPriorityFeePerGas", _) => json!("0x1"),
            _ => json!({"hash": HASH, "number": "0x1", "baseFeePerGas": "0x1"}),
        };
        scripted::reply(200, json!({"result": result}).to_string())
    });
    SharedChain::of(&Account { endpoints, ..account(|_, _| None).await })
}

#[tokio::test(start_paused = true)]
async fn one_endpoint_cannot_switch_off_the_data_fee() {
    let chain = rollup().await;
    chain.prices(1).await.unwrap();
    assert!(chain.prices(2).await.unwrap().1.is_some());
}

#[tokio::test(start_paused = true)]
async fn the_fallback_to_legacy_transactions_ends_after_an_hour() {
    let chain = rollup().await;
    chain.note_legacy_only();
    for base_fee in [None, None, Some(1)] {
        assert_eq!(chain.prices(2).await.unwrap().0.base_fee, base_fee);
        tokio::time::advance(std::time::Duration::from_secs(1_800)).await;
    }
}
