//! The driver's decisions on a scripted chain.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use alloy_primitives::{Address, B256, U256};
use quorate_policy::{
    amount::Amount,
    chain::{Address as ChainAddress, Asset},
};
use serde_json::{Value, json};

use super::{PAYEE, SENDER, TOKEN, event};
use crate::{
    driver::{
        Account, AttemptRecord, AttemptState, Draft, Driver, Job, Plan, Problem, Progress,
        SignedTransaction, Workload,
    },
    evm::{
        FACTORY,
        fees::Fees,
        transaction::{Call, Sender, UnsignedTransaction},
    },
    scripted_chain::{self, MINUTE_MS},
    time::MonotonicTime,
};

pub(super) const HASH: B256 = B256::repeat_byte(0xaa);
pub(super) const USDC: Asset = Asset::Erc20(TOKEN.into_array());

/// Returns an account on a chain at height 100, where it has coins and has sent nothing,
/// unless `script` answers otherwise.
pub(super) async fn account(
    script: impl Fn(&str, &Value) -> Option<Value> + Send + Sync + 'static,
) -> Account {
    let answer = move |method: &str, params: &Value| {
        script(method, params).unwrap_or_else(|| match method {
            "eth_blockNumber" => json!("0x64"),
            "eth_getTransactionCount" => json!("0x0"),
            "eth_getBalance" => json!("0xffffffffffff"),
            "eth_maxPriorityFeePerGas" => json!("0x1"),
            "eth_estimateGas" => json!("0x5208"),
            "eth_call" => json!("0x"),
            "eth_getBlockByNumber" => json!({
                "hash": HASH, "number": "0x64", "baseFeePerGas": "0x1", "gasLimit": "0x1c9c380",
                "transactions": [],
            }),
            _ => Value::Null,
        })
    };
    let address = ChainAddress::Ethereum(SENDER.into_array());
    scripted_chain::account("ethereum:1", (address, &[]), answer).await
}

pub(super) async fn driver(
    script: impl Fn(&str, &Value) -> Option<Value> + Send + Sync + 'static,
) -> Box<dyn Driver> {
    (FACTORY.create)(account(script).await).expect("a driver")
}

pub(super) fn job(asset: Asset, number: u16) -> Job {
    let job = scripted_chain::job(asset, ChainAddress::Ethereum(PAYEE.into_array()), 0);
    let id = U256::from(number).to_be_bytes();
    Job { id, fee_cap: Amount::from_u64(u64::MAX), ..job }
}

/// Returns a job whose one attempt has this nonce and state.
pub(super) fn attempted(asset: Asset, nonce: u16, state: AttemptState) -> Job {
    let job = job(asset, nonce);
    let call = Call::paying(&job.payment).expect("a call");
    let fees = Fees { max: 3, tip: Some(1) };
    let transaction =
        UnsignedTransaction { nonce: nonce.into(), gas: 21_000, fees, call }.encode(1);
    let key = Sender { chain_id: 1, address: SENDER }.conflict_key(nonce.into());
    let draft = Draft { transaction, number: 0, claims: vec![(job.id, key)] };
    let may_attempt = state != AttemptState::Signing;
    Job { may_attempt, is_abandoned: false, ..scripted_chain::abandoned(&job, &draft, state) }
}

pub(super) fn signed() -> AttemptState {
    AttemptState::Signed(SignedTransaction { bytes: Vec::new(), hash: HASH.to_string() })
}

pub(super) async fn plan_after(driver: &mut dyn Driver, jobs: &[Job], elapsed_ms: u64) -> Plan {
    let now_ms = jobs[0].created_ms.saturating_add(elapsed_ms);
    let monotonic_now = MonotonicTime::START.plus_ms(elapsed_ms);
    let work = Workload { now_ms, monotonic_now, ..scripted_chain::workload(jobs.to_vec()) };
    driver.plan(&work).await.expect("a plan")
}

pub(super) fn problems(plan: &Plan) -> Vec<Problem> {
    plan.blocked.iter().map(|blocked| blocked.problem).collect()
}

/// Returns a script with a new block at each step.
pub(super) fn growing() -> impl Fn(&str, &Value) -> Option<Value> {
    let height = Arc::new(AtomicU64::new(100));
    move |method, _| {
        (method == "eth_blockNumber")
            .then(|| json!(format!("{:#x}", height.fetch_add(1, Ordering::Relaxed))))
    }
}

#[tokio::test]
async fn many_blocked_transfers_do_not_hold_up_a_later_one() {
    let mut driver = driver(|_, _| None).await;
    let mut jobs: Vec<Job> = (0..100).map(|number| job(USDC, number)).collect();
    jobs.push(job(Asset::Native, 100));
    let plan = plan_after(&mut *driver, &jobs, 0).await;
    assert_eq!((plan.drafts.len(), plan.blocked.len()), (1, 100));
}

#[tokio::test]
async fn a_recipient_cannot_make_a_transaction_that_no_block_takes() {
    for (estimate, block, expected) in [
        (2_000_000_u64, 30_000_000_u64, Some(2_400_000)),
        (14_000_000, 30_000_000, None),
        (16_000_000, 60_000_000, Some(16_777_216)),
    ] {
        let mut driver = driver(move |method, _| match method {
            "eth_estimateGas" => Some(json!(U256::from(estimate))),
            "eth_getBlockByNumber" => {
                Some(json!({"hash": HASH, "number": "0x64", "gasLimit": U256::from(block)}))
            }
            "eth_gasPrice" => Some(json!("0x1")),
            _ => None,
        })
        .await;
        let plan = plan_after(&mut *driver, &[job(Asset::Native, 0)], 0).await;
        let draft = plan.drafts.first().and_then(|it| UnsignedTransaction::decode(&it.transaction));
        assert_eq!(draft.map(|it| it.gas), expected, "{plan:?}");
    }
}

#[tokio::test]
async fn a_gap_is_cancelled_unless_its_attempt_is_being_signed() {
    let behind = attempted(Asset::Native, 1, signed());
    let slow = attempted(Asset::Native, 0, AttemptState::Signing);
    for (jobs, cancellations) in [(vec![behind.clone()], 1), (vec![slow, behind], 0)] {
        let mut driver = driver(growing()).await;
        plan_after(&mut *driver, &jobs, 0).await;
        let plan = plan_after(&mut *driver, &jobs, 11 * MINUTE_MS).await;
        assert_eq!(plan.drafts.len(), cancellations, "{plan:?}");
        assert!(problems(&plan).contains(&Problem::NonceGap));
    }
}

#[tokio::test]
async fn the_gap_of_a_denied_round_is_cancelled_sooner_than_that_of_a_raw_request() {
    for (is_conflict, cancellations) in [(false, 1), (true, 0)] {
        let refused = attempted(Asset::Native, 0, AttemptState::Refused { is_conflict });
        let jobs = [Job { may_attempt: false, ..refused }, attempted(Asset::Native, 1, signed())];
        let mut driver = driver(growing()).await;
        plan_after(&mut *driver, &jobs, 0).await;
        let plan = plan_after(&mut *driver, &jobs[1..], 2 * MINUTE_MS).await;
        assert_eq!(plan.drafts.len(), cancellations, "{plan:?}");
    }
}

#[tokio::test]
async fn a_far_nonce_is_reported_and_causes_no_cancellations() {
    let (mut driver, jobs) = (driver(growing()).await, [attempted(Asset::Native, 9_999, signed())]);
    plan_after(&mut *driver, &jobs, 0).await;
    let plan = plan_after(&mut *driver, &jobs, 11 * MINUTE_MS).await;
    assert_eq!((plan.drafts.len(), problems(&plan)), (0, vec![Problem::NonceGap]));
}

#[tokio::test]
async fn the_wait_for_a_signature_does_not_count_towards_a_replacement() {
    let (mut driver, jobs) = (driver(growing()).await, [attempted(Asset::Native, 0, signed())]);
    for (minutes, replacements) in [(4, 0), (6, 1)] {
        let plan = plan_after(&mut *driver, &jobs, minutes * MINUTE_MS).await;
        assert_eq!(plan.drafts.len(), replacements);
    }
}

#[tokio::test]
async fn a_step_of_the_wall_clock_does_not_move_a_replacement() {
    let mut driver = driver(growing()).await;
    let job = attempted(Asset::Native, 0, signed());
    for (wall_minutes, minutes, replacements) in [(180, 0, 0), (360, 0, 0), (2, 2, 1)] {
        let work = Workload {
            now_ms: job.created_ms + wall_minutes * MINUTE_MS,
            monotonic_now: MonotonicTime::START.plus_ms(minutes * MINUTE_MS),
            ..scripted_chain::workload(vec![job.clone()])
        };
        let plan = driver.plan(&work).await.expect("a plan");
        assert_eq!(plan.drafts.len(), replacements, "{plan:?}");
    }
}

#[tokio::test]
async fn a_refused_cancellation_that_is_dated_in_the_future_is_dropped() {
    let job = attempted(Asset::Native, 0, signed());
    let cancellation = AttemptRecord {
        id: [4; 32],
        claims: Vec::new(),
        created_ms: job.created_ms + 180 * MINUTE_MS,
        state: AttemptState::Refused { is_conflict: false },
        ..(*job.attempts[0]).clone()
    };
    let cancellations = vec![Arc::new(cancellation)];
    let work = Workload { cancellations, ..scripted_chain::workload(vec![job]) };

    let plan = driver(growing()).await.plan(&work).await.expect("a plan");
    assert_eq!(plan.finished_cancellations, [[4; 32]]);
}

#[tokio::test]
async fn a_sent_transfer_names_missing_gas() {
    let (jobs, grow) = ([attempted(Asset::Native, 0, signed())], growing());
    let drained = move |method: &str, params: &Value| {
        grow(method, params).or_else(|| (method == "eth_getBalance").then(|| json!("0x0")))
    };
    let mut driver = driver(drained).await;
    assert!(plan_after(&mut *driver, &jobs, 0).await.blocked.is_empty());
    assert_eq!(problems(&plan_after(&mut *driver, &jobs, 6 * MINUTE_MS).await), [Problem::NoGas]);
}

#[tokio::test]
async fn a_missing_receipt_is_not_blamed_on_another_transaction() {
    let used =
        |method: &str, _: &Value| (method == "eth_getTransactionCount").then(|| json!("0x1"));
    let (mut driver, jobs) = (driver(used).await, [attempted(Asset::Native, 0, signed())]);
    driver.inspect(&jobs).await.expect("progress");
    assert_eq!(problems(&plan_after(&mut *driver, &jobs, 0).await), [Problem::RpcUnavailable]);
}

#[tokio::test]
async fn an_observer_proves_only_calls_that_cannot_have_paid() {
    let job = attempted(USDC, 0, signed());
    let input = Call::paying(&job.payment).expect("a call").input;
    let other: Address = Address::repeat_byte(9);
    for (to, status, logs, received, is_unpaid) in [
        (TOKEN, "0x0", vec![], 0_u64, true),
        // The hash is that of an attempt, so the endpoint has garbled the transaction.
        (other, "0x1", vec![], 25, false),
        (TOKEN, "0x1", vec![], 0, true),
        (TOKEN, "0x1", vec![], 25, false),
        (TOKEN, "0x1", vec![event(other, PAYEE)], 25, false),
        (TOKEN, "0x1", vec![event(TOKEN, SENDER)], 0, false),
    ] {
        let transaction =
            json!({"hash": HASH, "from": SENDER, "nonce": "0x0", "to": to, "input": input});
        let receipt = json!({
            "transactionHash": HASH, "blockHash": HASH, "blockNumber": "0x64", "status": status,
            "gasUsed": "0x1", "logs": logs,
        });
        let mut driver = driver(move |method, params| match method {
            "eth_getTransactionCount" => Some(json!("0x1")),
            "eth_getTransactionByHash" => Some(transaction.clone()),
            "eth_getTransactionReceipt" => Some(receipt.clone()),
            "eth_call" if params[1] == "0x64" => Some(json!(format!("0x{received:064x}"))),
            "eth_call" => Some(json!(B256::ZERO)),
            _ => None,
        })
        .await;
        let block = driver.observe(&job).await.expect("an answer");
        assert_eq!(block.is_some(), is_unpaid, "{to} {status} {received}");
    }
}

/// Returns whether an observer and the relayer call a round unpaid. A hidden attempt has paid it,
/// and the endpoint replaces or omits one field of the transaction or its receipt.
async fn verdicts(asset: Asset, field: &str, value: Option<Value>) -> [bool; 2] {
    let job = attempted(asset, 0, AttemptState::Signing);
    let call = Call::paying(&job.payment).expect("a call");
    let mut mined = json!({
        "hash": HASH, "from": SENDER, "nonce": "0x0", "to": call.to, "value": call.value,
        "input": call.input, "transactionHash": HASH, "blockHash": HASH, "blockNumber": "0x64",
        "status": "0x1", "gasUsed": "0x1", "logs": [event(TOKEN, PAYEE)],
    });
    let fields = mined.as_object_mut().expect("an object");
    fields.remove(field);
    fields.extend(value.map(|value| (field.to_owned(), value)));
    let mut driver = driver(move |method, params| match method {
        "eth_getTransactionCount" if params[1] == "0x64" => Some(json!("0x1")),
        "eth_getBlockByNumber" if params[1] == true => Some(json!({"transactions": [mined]})),
        "eth_getTransactionReceipt" => Some(mined.clone()),
        _ => None,
    })
    .await;
    let is_observed = matches!(driver.observe(&job).await, Ok(Some(_)));
    [is_observed, matches!(driver.inspect(&[job]).await.as_deref(), Ok([Progress::Unpaid(..)]))]
}

#[tokio::test]
async fn a_missing_or_malformed_field_proves_nothing() {
    for asset in [Asset::Native, USDC] {
        for (field, value) in [("to", json!(SENDER)), ("status", json!("0x0"))] {
            assert_eq!(verdicts(asset, field, Some(value)).await, [true; 2], "{field}");
        }
        for field in ["to", "value", "input", "status", "logs"] {
            let bare = json!(if field == "input" { "0x0" } else { "0x" });
            for value in [None, Some(Value::Null), Some(json!("")), Some(json!(0)), Some(bare)] {
                assert_eq!(
                    verdicts(asset, field, value.clone()).await,
                    [false; 2],
                    "{field} {value:?}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_round_that_will_not_pay_does_not_wait_for_cancel_after() {
    let stopped = |state| Job {
        may_attempt: false,
        is_abandoned: true,
        is_stopped: true,
        ..attempted(Asset::Native, 0, state)
    };
    let refused = |is_conflict| stopped(AttemptState::Refused { is_conflict });
    let failing = Job { is_abandoned: false, is_stopped: false, ..refused(false) };
    let behind = || attempted(Asset::Native, 1, signed());
    for (case, jobs, minutes, cancellations) in [
        ("signed", vec![stopped(signed())], 0, 1),
        ("expired", vec![Job { is_stopped: false, ..stopped(signed()) }], 2, 0),
        ("waivable", vec![refused(false)], 0, 0),
        ("not waived", vec![refused(false)], 2, 1),
        ("gap", vec![refused(false), behind()], 0, 1),
        ("raw request", vec![refused(true), behind()], 2, 0),
        ("failing", vec![failing.clone(), behind()], 0, 0),
        ("unsignable", vec![Job { is_unsignable: true, ..failing }, behind()], 0, 1),
    ] {
        let plan = plan_after(&mut *driver(growing()).await, &jobs, minutes * MINUTE_MS).await;
        assert_eq!(plan.drafts.len(), cancellations, "{case}");
        assert!(plan.drafts.iter().all(|draft| draft.claims.is_empty()), "{case}");
    }
}

#[tokio::test]
async fn a_reopened_round_does_not_cancel_a_nonce_that_another_transfer_has_taken() {
    let refused = attempted(Asset::Native, 0, AttemptState::Refused { is_conflict: false });
    let reopened = Job { id: [7; 32], may_attempt: false, ..refused.clone() };
    let stopped = Job { is_abandoned: true, is_stopped: true, ..reopened.clone() };
    let unsignable = Job { is_unsignable: true, ..reopened };
    let signing = attempted(Asset::Native, 0, AttemptState::Signing);
    let behind = attempted(Asset::Native, 1, signed());

    for reopened in [stopped, unsignable] {
        for (taker, attempts) in [(&signing, 0), (&refused, 1)] {
            let jobs = [reopened.clone(), taker.clone(), behind.clone()];
            let plan = plan_after(&mut *driver(growing()).await, &jobs, 2 * MINUTE_MS).await;
            assert_eq!(plan.drafts.len(), attempts, "{plan:?}");
            assert!(plan.drafts.iter().all(|draft| draft.claims == taker.attempts[0].claims));
        }
    }
}

#[tokio::test]
async fn a_relearnt_transfer_keeps_its_nonce_and_is_named_as_the_obstacle() {
    for (is_on_hold, cancellations) in [(true, 0), (false, 1)] {
        let lost = Job {
            id: [7; 32],
            may_attempt: false,
            has_lost_signature: true,
            is_on_hold,
            ..attempted(Asset::Native, 0, AttemptState::Refused { is_conflict: false })
        };
        let jobs = [lost, attempted(Asset::Native, 1, signed())];
        let mut driver = driver(growing()).await;
        plan_after(&mut *driver, &jobs, 0).await;
        let plan = plan_after(&mut *driver, &jobs, 11 * MINUTE_MS).await;

        assert_eq!(plan.drafts.len(), cancellations);
        let is_named = plan.blocked.iter().any(|it| it.detail.contains(&hex::encode([7; 32])));
        assert_eq!(is_named, is_on_hold);
    }
}

#[tokio::test]
async fn a_refused_cancellation_leaves_a_gap_only_until_the_attempt_is_sent() {
    for (pending, is_gap) in [("0x0", true), ("0x1", false)] {
        let mut driver = driver(move |method, params| {
            (method == "eth_getTransactionCount" && params[1] == "pending").then(|| json!(pending))
        })
        .await;
        let job = Job {
            may_attempt: false,
            is_abandoned: true,
            is_stopped: true,
            ..attempted(Asset::Native, 0, signed())
        };
        let (call, fees) = (Call::cancelling(SENDER), Fees { max: 6, tip: Some(2) });
        let cancellations = vec![Arc::new(AttemptRecord {
            id: [4; 32],
            transaction: UnsignedTransaction { nonce: 0, gas: 21_000, fees, call }.encode(1),
            number: 0,
            claims: Vec::new(),
            created_ms: job.created_ms,
            state: AttemptState::Refused { is_conflict: false },
            is_accepted: false,
            rejection: None,
        })];
        let work = Workload { cancellations, ..scripted_chain::workload(vec![job]) };
        let plan = driver.plan(&work).await.expect("a plan");
        assert_eq!(problems(&plan).contains(&Problem::NonceGap), is_gap, "{plan:?}");
    }
}
