//! The driver against endpoints that are behind, lack history or run no calls.

mod blocks;

use std::assert_matches;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use super::{
    transaction::{Envelope, encode, id_of},
    *,
};
use crate::{
    driver::{AttemptState, Draft, Inclusion},
    scripted_chain::{MINUTE_MS, abandoned, account, job, workload},
    time::now_ms,
};

const CHAIN: &str = "tron:nile";
const SENDER: &str = "TXka46PPwttNPWfFDPtt3GUodbPThyufaV";
const TOKEN: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";

async fn driver(script: impl Fn(&str, &Value) -> Value + Send + Sync + 'static) -> TronDriver {
    let sender = Address::parse(SENDER).unwrap();
    TronDriver::new(account(CHAIN, (sender, &[2; 33]), script).await).unwrap()
}

fn block(timestamp_ms: u64) -> Value {
    let header = json!({"raw_data": {"number": 100_000, "timestamp": timestamp_ms}});
    json!({"blockID": "11".repeat(32), "block_header": header})
}

/// Returns whether an observer confirms that a transaction expired this many minutes ago. The node
/// is current and knows no transaction, unless `script` answers.
async fn is_observed(
    minutes: u64,
    script: impl Fn(&str, &Value) -> Option<Value> + Send + Sync + 'static,
) -> bool {
    let default =
        |path: &str| if path.ends_with("/getblock") { block(now_ms()) } else { json!({}) };
    let mut driver =
        driver(move |path, body| script(path, body).unwrap_or_else(|| default(path))).await;
    let job = expired_job(&driver, Asset::Native, minutes);
    matches!(driver.observe(&job).await, Ok(Some(_)))
}

fn expired_job(driver: &TronDriver, asset: Asset, minutes: u64) -> Job {
    let job = job(asset, Address::parse(TOKEN).unwrap(), MINUTE_MS);
    let expiration_ms = now_ms().saturating_sub(minutes.saturating_mul(MINUTE_MS));
    let envelope =
        Envelope { reference_block: [1; 32], timestamp_ms: 1, expiration_ms, fee_limit: 0 };
    let transaction = encode(driver.sender, &job.payment, envelope).unwrap();
    let draft = Draft { claims: vec![(job.id, id_of(&transaction))], transaction, number: 0 };
    abandoned(&job, &draft, AttemptState::Signing)
}

#[tokio::test]
async fn an_incomplete_receipt_proves_nothing() {
    let (address, topics) = ("22".repeat(20), ["33".repeat(32)]);
    for (receipt, is_unpaid) in [
        (json!({"blockNumber": 9, "result": "FAILED"}), true),
        (json!({"blockNumber": 9, "log": [{"address": address, "topics": topics}]}), true),
        (json!({"result": "FAILED"}), false),
        (json!({"blockNumber": 9, "result": "FAILED", "receipt": {"result": "SUCCESS"}}), false),
        (json!({"blockNumber": 9}), false),
        (json!({"blockNumber": 9, "log": null}), false),
        (json!({"blockNumber": 9, "log": [{"address": address}]}), false),
        (json!({"blockNumber": 9, "log": [{"topics": topics}]}), false),
    ] {
        let case = receipt.to_string();
        let script = move |path: &str, body: &Value| {
            let mut receipt = receipt.clone();
            receipt["id"] = body["value"].clone();
            if path.ends_with("/getblock") { block(now_ms()) } else { receipt }
        };
        let mut driver = driver(script).await;
        let job = expired_job(&driver, Asset::parse(&format!("trc20:{TOKEN}")).unwrap(), 11);
        let progress = driver.inspect(&[job]).await;
        assert_eq!(matches!(progress.as_deref(), Ok([Progress::Unpaid(..)])), is_unpaid, "{case}");
    }
}

#[tokio::test]
async fn an_expiry_needs_a_current_node_with_history() {
    assert!(is_observed(11, |_, _| None).await);
    assert!(!is_observed(5, |_, _| None).await);

    let without_old_blocks = |_: &str, body: &Value| body.get("id_or_num").map(|_| json!({}));
    assert!(!is_observed(11, without_old_blocks).await);
    let unnumbered = json!({"raw_data": {"timestamp": now_ms()}});
    for (method, answer) in [
        ("/getblock", json!({"blockID": "11".repeat(32), "block_header": unnumbered})),
        ("/gettransactionbyid", json!({"txID": "11"})),
        ("/gettransactioninfobyid", json!({"success": false, "error": "rate limit"})),
    ] {
        let script = move |path: &str, _: &Value| path.ends_with(method).then(|| answer.clone());
        assert!(!is_observed(11, script).await, "{method}");
    }

    // After some calls, a load balancer switches to a node that is an hour behind.
    for current_calls in [1, 2] {
        let calls = AtomicU64::new(0);
        let switching = move |path: &str, _: &Value| {
            let is_current = calls.fetch_add(1, Ordering::Relaxed) < current_calls;
            let time_ms = now_ms().saturating_sub(if is_current { 0 } else { 60 * MINUTE_MS });
            path.ends_with("/getblock").then(|| block(time_ms))
        };
        assert!(!is_observed(11, switching).await);
    }
}

#[tokio::test]
async fn a_load_balancer_cannot_make_a_paid_transaction_look_expired() {
    for is_lite in [false, true] {
        let calls = AtomicU64::new(0);
        let balancer = move |path: &str, body: &Value| {
            let is_block = path.ends_with("/getblock");
            // This rotation sends the first three lookups to the node that lacks the transaction.
            if ![2, 3, 5].contains(&(calls.fetch_add(1, Ordering::Relaxed) % 7)) {
                (!is_block).then(|| json!({"id": body["value"], "blockNumber": 9}))
            } else if is_lite {
                body.get("id_or_num").map(|_| json!({}))
            } else {
                is_block.then(|| block(now_ms().saturating_sub(60 * MINUTE_MS)))
            }
        };
        assert!(!is_observed(11, balancer).await, "lite: {is_lite}");
    }
}

#[tokio::test]
async fn a_node_that_runs_no_calls_reports_no_balance() {
    let message = hex::encode("this node does not support constant");
    let refusal = json!({"result": {"code": "CONTRACT_VALIDATE_ERROR", "message": message}});
    let script = move |path: &str, _: &Value| {
        if path.ends_with("/getblock") { block(now_ms()) } else { refusal.clone() }
    };
    let mut driver = driver(script).await;
    let error =
        driver.balance(&Asset::parse(&format!("trc20:{TOKEN}")).unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("vm.supportConstant"), "{error}");
}

/// Returns a driver on a current node, and its number of calls to a method that `answer` serves.
async fn counting_driver(
    method: &'static str,
    answer: impl Fn(u64, &Value) -> Value + Send + Sync + 'static,
) -> (TronDriver, Arc<AtomicU64>) {
    let calls = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&calls);
    let script = move |path: &str, body: &Value| match path.rsplit('/').next().unwrap() {
        "getblock" => block(now_ms()),
        "getchainparameters" => json!({"chainParameter": [{"key": "getEnergyFee", "value": 100}]}),
        name if name == method => answer(counter.fetch_add(1, Ordering::Relaxed), body),
        _ => json!({}),
    };
    (driver(script).await, calls)
}

#[tokio::test]
async fn a_receipt_is_read_only_if_it_can_have_changed() {
    let driver = counting_driver("gettransactioninfobyid", |_, _| json!({}));
    let (mut driver, calls) = driver.await;
    let job = expired_job(&driver, Asset::Native, 0);
    let included =
        |block| Progress::Included(Inclusion { hash: String::new(), block, fee: Amount::ZERO });
    for (progress, expected, total_calls) in [
        (included(100_001), included(100_001), 0),
        // The block is solidified, and a reorg has removed the transaction.
        (included(100_000), Progress::Pending, 1),
        (Progress::Pending, Progress::Pending, 1),
    ] {
        assert_eq!(driver.inspect(&[Job { progress, ..job.clone() }]).await.unwrap(), [expected]);
        assert_eq!(calls.load(Ordering::Relaxed), total_calls);
    }
}

#[tokio::test]
async fn a_failed_read_does_not_discard_the_others() {
    let driver = counting_driver("gettransactioninfobyid", |call, body| match call {
        0 => json!({"id": "another transaction"}),
        _ => json!({"id": body["value"], "blockNumber": 9}),
    });
    let (mut driver, _) = driver.await;
    let jobs = [0, 2, 4].map(|minutes| expired_job(&driver, Asset::Native, minutes));
    let progress = driver.inspect(&jobs).await.unwrap();
    assert_eq!(progress.iter().filter(|it| matches!(it, Progress::Final(_))).count(), 2);
    assert!(progress.contains(&Progress::Pending));
}

#[tokio::test]
async fn a_queue_of_token_transfers_without_gas_costs_few_calls() {
    let driver = counting_driver(
        "triggerconstantcontract",
        |_, _| json!({"result": {"result": true}, "energy_used": 100, "constant_result": ["11".repeat(32)]}),
    );
    let (mut driver, calls) = driver.await;
    let own = quorate_policy::address::of(CHAIN, "ecdsa", &[2; 33]).unwrap();
    driver.sender = TronAddress::of(Address::parse(&own).unwrap()).unwrap();
    driver.account.wallet.address = own;
    let token = Asset::parse(&format!("trc20:{TOKEN}")).unwrap();
    let job = job(token, Address::parse(SENDER).unwrap(), 0);
    let jobs = vec![Job { fee_cap: Amount::from_u64(9_000_000), ..job }; 100];
    let blocked = driver.plan(&workload(jobs)).await.unwrap().blocked;
    assert_eq!(Vec::from_iter(blocked.iter().map(|it| it.problem)), [Problem::NoGas; 100]);
    assert_eq!(calls.load(Ordering::Relaxed), 4);
}

#[tokio::test]
async fn a_failure_of_the_node_is_not_a_failed_simulation() {
    for (result, is_failed_call) in [
        (json!({"result": true, "message": hex::encode("REVERT opcode executed")}), true),
        (json!({"code": "CONTRACT_VALIDATE_ERROR"}), true),
        (json!({"code": "OTHER_ERROR"}), false),
        (Value::Null, false),
    ] {
        let driver = driver(move |_, _| json!({"result": result})).await;
        let outcome = driver.node.simulate(driver.sender, driver.sender, &[]).await;
        assert_eq!(outcome.is_ok(), is_failed_call, "{outcome:?}");
    }
}

#[tokio::test]
async fn an_expiry_that_cannot_be_proved_blocks_only_its_own_transfer() {
    let without_old_blocks = |path: &str, body: &Value| {
        let is_head = path.ends_with("/getblock") && body.get("id_or_num").is_none();
        if is_head { block(now_ms()) } else { json!({}) }
    };
    let mut driver = driver(without_old_blocks).await;
    let work = workload(vec![expired_job(&driver, Asset::Native, 11)]);
    assert_eq!(driver.inspect(&work.jobs).await, Ok(vec![Progress::Pending]));
    let plan = driver.plan(&work).await.unwrap();
    assert!(plan.drafts.is_empty());
    assert_eq!(plan.blocked[0].problem, Problem::RpcUnavailable);
}

#[tokio::test]
async fn a_failed_expiry_check_is_repeated_only_after_a_pause() {
    let driver = counting_driver("gettransactionbyid", |call, _| {
        if call == 0 { json!({"txID": "11"}) } else { json!({}) }
    });
    let (mut driver, calls) = driver.await;
    let jobs = [expired_job(&driver, Asset::Native, 11)];
    for _ in 0..2 {
        assert_eq!(driver.inspect(&jobs).await, Ok(vec![Progress::Pending]));
    }
    assert_eq!(calls.load(Ordering::Relaxed), 1);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(15)).await;
    tokio::time::resume();
    let progress = driver.inspect(&jobs).await.unwrap();
    assert_matches!(progress[..], [Progress::Unpaid(Problem::Expired, _)]);
}

#[tokio::test]
async fn the_pause_of_an_expiry_check_outlasts_an_inspection_of_other_jobs() {
    let driver = counting_driver("gettransactionbyid", |_, _| json!({"txID": "11"}));
    let (mut driver, calls) = driver.await;
    let expired = expired_job(&driver, Asset::Native, 11);
    let at = Inclusion { hash: String::new(), block: 100_001, fee: Amount::ZERO };
    let mined = Job { id: [77; 32], progress: Progress::Included(at), ..expired.clone() };
    for job in [expired.clone(), mined, expired] {
        driver.inspect(&[job]).await.unwrap();
    }
    assert_eq!(calls.load(Ordering::Relaxed), 1);
}
