//! Gas limits, extra fees and top-ups on different chains.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use alloy_primitives::{Address, B256, U256, hex, keccak256};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
};
use serde_json::{Value, json};

use super::{
    PAYEE, TOKEN,
    driver::{HASH, USDC, account, attempted, driver, growing, job, plan_after, signed},
};
use crate::{
    driver::{Account, Driver, Job, Workload},
    evm::{FACTORY, chain::Receipt, transaction::UnsignedTransaction},
    rpc::ErrorClass,
    scripted_chain::{self, MINUTE_MS, rejection},
};

/// Returns a driver on a chain whose base fee and tip are 1 wei each.
async fn driver_on(
    chain_id: u64,
    script: impl Fn(&str, &Value) -> Option<Value> + Send + Sync + 'static,
) -> Box<dyn Driver> {
    let account = Account { chain: Chain::Ethereum(chain_id), ..account(script).await };
    (FACTORY.create)(account).expect("a driver")
}

fn word(number: u64) -> Value {
    json!(format!("0x{number:064x}"))
}

fn calls(params: &Value, function: &str) -> bool {
    let selector = hex::encode_prefixed(&keccak256(function).0[..4]);
    params[0]["data"].as_str().is_some_and(|data| data.starts_with(&selector))
}

/// Returns a script for a token whose transfer takes 50,000 gas, and of which the payee has this much.
fn token(balance: u64) -> impl Fn(&str, &Value) -> Option<Value> {
    let grow = growing();
    move |method, params| match method {
        "eth_estimateGas" => Some(json!(U256::from(50_000))),
        "eth_call" if params[0]["to"] == json!(TOKEN) => {
            let is_payee = params[0]["data"].as_str()?.ends_with(&hex::encode(PAYEE));
            Some(word(if is_payee { balance } else { u64::MAX }))
        }
        _ => grow(method, params),
    }
}

#[tokio::test]
async fn a_token_transfer_is_padded_only_if_that_can_help_and_costs_nothing() {
    for (case, chain_id, balance, cap, gas) in [
        ("a new holder", 1, 0, u64::MAX, 65_000),
        ("a holder", 1, 5, u64::MAX, 170_000),
        ("padding would lower the price", 1, 5, 400_000, 80_000),
        ("padding would exceed the cap", 1, 5, 160_000, 80_000),
        ("Monad charges the limit", 143, 5, u64::MAX, 75_000),
    ] {
        let mut driver = driver_on(chain_id, token(balance)).await;
        let jobs = [Job { fee_cap: Amount::from_u64(cap), ..job(USDC, 0) }];
        let plan = plan_after(&mut *driver, &jobs, 0).await;
        let draft = plan.drafts.first().and_then(|it| UnsignedTransaction::decode(&it.transaction));
        assert_eq!(draft.map(|it| it.gas), Some(gas), "{case}: {plan:?}");
    }
}

#[tokio::test]
async fn a_replacement_drops_the_padding_that_its_cap_cannot_pay() {
    let mut driver = driver(token(5)).await;
    let jobs = [Job { fee_cap: Amount::from_u64(400_000), ..attempted(USDC, 0, signed()) }];
    plan_after(&mut *driver, &jobs, 0).await;
    let plan = plan_after(&mut *driver, &jobs, 6 * MINUTE_MS).await;
    let draft = UnsignedTransaction::decode(&plan.drafts[0].transaction).expect("a transaction");
    assert_eq!((draft.gas, draft.fees.max), (80_000, 4));
}

#[tokio::test]
async fn a_top_up_pays_for_no_padding() {
    let token = token(5);
    let mut driver = driver(move |method, params| match method {
        "eth_getBalance" => Some(json!("0x0")),
        _ => token(method, params),
    })
    .await;
    let plan = plan_after(&mut *driver, &[job(USDC, 0)], 0).await;
    assert_eq!(plan.top_up, Some(Amount::from_u64(3 * 80_000)));
}

#[tokio::test]
async fn each_rollup_is_quoted_by_its_own_oracle() {
    const OP_STACK: &str = "0x420000000000000000000000000000000000000F";
    // The data fee of 100 is doubled. The operator fee is 7, plus 2 for each of 21,000 gas.
    for (chain_id, oracle, extra) in [
        (534_352, "0x5300000000000000000000000000000000000002", 200),
        (2_818, "0x530000000000000000000000000000000000000F", 200),
        (10, OP_STACK, 42_207),
        (5_000, OP_STACK, 842_007),
    ] {
        let oracle = json!(oracle.parse::<Address>().expect("an address"));
        let mut driver = driver_on(chain_id, move |method, params| {
            if method != "eth_call" || params[0]["to"] != oracle {
                return None;
            }
            if calls(params, "getOperatorFee(uint256)") {
                let gas = u64::from_str_radix(params[0]["data"].as_str()?.get(10..)?, 16).ok()?;
                return Some(word(gas.saturating_mul(2).saturating_add(7)));
            }
            Some(word(if calls(params, "tokenRatio()") { 4_000 } else { 100 }))
        })
        .await;
        let quote = driver.quote(&Asset::Native).await.expect("a quote");
        assert_eq!(
            quote.fee.saturating_sub(Amount::from_u64(42_000)),
            Amount::from_u64(extra),
            "{chain_id}"
        );
    }
}

fn receipt_with(fields: &Value) -> Receipt {
    let mut receipt = json!({
        "transactionHash": HASH, "blockHash": B256::ZERO, "blockNumber": "0x1", "status": "0x1",
        "gasUsed": "0x5208", "effectiveGasPrice": "0x1", "logs": [],
    });
    receipt.as_object_mut().expect("an object").extend(fields.as_object().expect("fields").clone());
    serde_json::from_value(receipt).expect("a receipt")
}

#[test]
fn a_receipt_includes_the_operator_fee() {
    // The OP Stack divides the scalar by a million under Isthmus, and multiplies it by 100 under Jovian.
    let isthmus = json!({"operatorFeeScalar": "0x1e8480", "operatorFeeConstant": "0x7"});
    let jovian = json!({"operatorFeeScalar": "0x2", "daFootprintGasScalar": "0x190"});
    assert_eq!(receipt_with(&isthmus).fee(), U256::from(21_000 + 42_000 + 7));
    assert_eq!(receipt_with(&jovian).fee(), U256::from(21_000 + 4_200_000));

    let zeros = json!({"operatorFeeScalar": "0x0", "l1Fee": "0x0", "blobGasUsed": "0x9c40"});
    assert_eq!(receipt_with(&zeros), receipt_with(&json!({})));
}

#[tokio::test]
async fn a_top_up_that_the_chain_finds_too_small_is_repeated_up_to_max_fee() {
    let mut job = attempted(Asset::Native, 0, signed());
    Arc::make_mut(&mut job.attempts[0]).rejection = Some(rejection(ErrorClass::InsufficientFunds));
    let amount = job.payment.amount.to_u64().expect("an amount");
    let work =
        Workload { max_fee: Amount::from_u64(1_000_000), ..scripted_chain::workload(vec![job]) };

    let balance = Arc::new(AtomicU64::new(0));
    let served = Arc::clone(&balance);
    let mut driver = driver(move |method, _| {
        (method == "eth_getBalance").then(|| json!(U256::from(served.load(Ordering::Relaxed))))
    })
    .await;

    for (spare, top_up) in [(63_000, Some(252_000)), (315_000, Some(685_000)), (1_000_000, None)] {
        balance.store(amount.saturating_add(spare), Ordering::Relaxed);
        // The first step cannot know whether the rejection is older than this balance.
        for expected in [None, top_up] {
            let plan = driver.plan(&work).await.expect("a plan");
            assert_eq!(plan.top_up, expected.map(Amount::from_u64), "{spare}");
            assert!(plan.drafts.is_empty() && plan.skipped_broadcasts.is_empty());
        }
    }
}
