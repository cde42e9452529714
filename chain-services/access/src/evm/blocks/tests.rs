mod changes;
mod unreadable;

use std::sync::Arc;

use serde_json::Value;

use super::*;
use crate::{evm::logs::TRANSFER_EVENTS, fixtures, scripted_chain};

const OWN: Address = Address::repeat_byte(1);
const PAYER: Address = Address::repeat_byte(2);
const TOKEN: Address = Address::repeat_byte(7);
const TRANSACTION: B256 = B256::repeat_byte(10);
const BLOCK: B256 = B256::repeat_byte(11);
const RECEIPTS: &str = "eth_getBlockReceipts";
const LOGS: &str = "eth_getLogs";
const RECEIPT: &str = "eth_getTransactionReceipt";

/// Changes the true answer to a method with these parameters.
type Fault = fn(&str, &Value, &mut Value);

/// Answers for a chain whose block 9 has one token deposit.
fn answer(method: &str) -> Value {
    let (topics, mut bloom) =
        ([TRANSFER_EVENTS[0], PAYER.into_word(), OWN.into_word()], Bloom::ZERO);
    bloom.accrue_raw_log(TOKEN, &topics);
    let logs = json!([{
        "address": TOKEN, "topics": topics, "data": B256::with_last_byte(5),
        "transactionHash": TRANSACTION, "logIndex": "0x0",
    }]);
    let receipt =
        json!({"transactionHash": TRANSACTION, "blockHash": BLOCK, "status": "0x1", "logs": logs});
    match method {
        RECEIPTS => json!([receipt]),
        RECEIPT => receipt,
        LOGS => logs,
        _ => json!({
            "number": "0x9", "hash": BLOCK, "parentHash": B256::ZERO, "logsBloom": bloom,
            "timestamp": "0x2",
            "transactions": [{"hash": TRANSACTION, "from": PAYER, "to": TOKEN}],
        }),
    }
}

struct Fixture {
    blocks: EvmBlocks,
    directory: Directory,
    calls: Arc<Mutex<Vec<String>>>,
}

impl Fixture {
    async fn new(has_block_receipts: bool, fault: Fault) -> Self {
        let calls = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&calls);
        let script = move |method: &str, params: &Value| {
            seen.lock().push(method.to_owned());
            if method == RECEIPTS && !has_block_receipts {
                return json!({"code": -32601});
            }
            let mut answer = answer(method);
            fault(method, params, &mut answer);
            answer
        };
        let wallet = scripted_chain::account("ethereum:1", (account(OWN), &[]), script).await;
        let endpoint = wallet.endpoints.iter().next().unwrap().clone();
        let directory = fixtures::directory(
            &wallet,
            &[Asset::Erc20(TOKEN.into_array()), Asset::Erc20([8; 20])],
        );
        Self { blocks: EvmBlocks::new(endpoint, &wallet.settings), directory, calls }
    }

    async fn movements(&self) -> Result<Vec<Movement>, RpcError> {
        Ok(self.blocks.block(9, &self.directory).await?.movements)
    }

    fn take_calls(&self) -> Vec<String> {
        std::mem::take(&mut self.calls.lock())
    }

    /// Checks that the deposit is found under its released id, with these calls after the block's.
    async fn finds_deposit_with(&self, calls: &[&str]) {
        let [deposit] = &self.movements().await.unwrap()[..] else { panic!("not one movement") };
        let id = "580e406f94d06bbde1961a9801705f75fcfb6fdd91f7f851b63c15898e8ee5d2";
        assert_eq!(hex::encode(deposit.id(self.directory.chain)), id);
        assert_eq!(self.take_calls()[1..], *calls);
    }
}

#[tokio::test]
async fn a_deposit_is_found_once_even_if_it_is_unlisted_or_repeated() {
    let fixture = Fixture::new(true, |method, _, answer| match method {
        RECEIPTS => *answer = json!([answer[0], answer[0]]),
        _ => answer["transactions"] = json!([]),
    });
    fixture.await.finds_deposit_with(&[RECEIPTS]).await;
}

#[tokio::test]
async fn incomplete_receipts_are_never_used() {
    let faults: [Fault; 5] = [
        |method, _, it| {
            if method == RECEIPTS {
                *it = json!([]);
            }
        },
        |method, _, it| {
            if method == RECEIPTS {
                it[0]["blockHash"] = json!(B256::ZERO);
            }
        },
        |method, _, it| {
            if method == RECEIPTS {
                it[0]["transactionHash"] = json!(B256::ZERO);
            }
        },
        |method, _, it| {
            if method == RECEIPTS {
                *it = Value::Null;
            }
        },
        |method, _, it| {
            if method == RECEIPTS {
                it[0]["logs"] = json!([]);
            }
        },
    ];
    for fault in faults {
        let error = Fixture::new(true, fault).await.movements().await.unwrap_err();
        assert!(error.to_string().contains("block 9 are incomplete"), "{error}");
    }
}

#[tokio::test]
async fn logs_replace_a_missing_method_and_a_refused_list_of_tokens_is_split() {
    let fixture = Fixture::new(false, |_, params, answer| {
        match params[0]["address"].as_array().map(Vec::as_slice) {
            Some([_, _]) => *answer = json!({"code": -32602}),
            Some([token]) if *token != json!(TOKEN) => *answer = json!([]),
            _ => {}
        }
    });
    let fixture = fixture.await;
    fixture.finds_deposit_with(&[RECEIPTS, LOGS, LOGS, LOGS]).await;
    fixture.finds_deposit_with(&[LOGS; 3]).await;
}

#[tokio::test]
async fn empty_logs_are_checked_against_the_header() {
    let once: Fault = |_, params, it| {
        if params[0]["address"].is_array() {
            *it = json!([]);
        }
    };
    Fixture::new(false, once).await.finds_deposit_with(&[RECEIPTS, LOGS, LOGS]).await;
    let always: Fault = |method, _, it| {
        if method == LOGS {
            *it = json!([]);
        }
    };
    Fixture::new(false, always).await.finds_deposit_with(&[RECEIPTS, LOGS, LOGS, RECEIPT]).await;
}

#[tokio::test]
async fn a_rate_limit_does_not_switch_to_logs() {
    let limited: Fault = |method, _, it| {
        if method == RECEIPTS {
            *it = json!({"code": 429});
        }
    };
    let fixture = Fixture::new(true, limited).await;
    assert_eq!(fixture.movements().await.unwrap_err().class(), ErrorClass::RateLimited);
    assert!(fixture.take_calls()[1..].iter().all(|it| it == RECEIPTS));
}

#[tokio::test]
async fn a_coin_deposit_takes_its_status_from_the_blocks_receipts() {
    let fixture = Fixture::new(true, |method, _, answer| match method {
        RECEIPTS => {
            let failed =
                json!({"transactionHash": BLOCK, "blockHash": BLOCK, "status": "0x0", "logs": []});
            *answer = json!([answer[0], failed]);
        }
        _ => {
            let payment = |hash| json!({"hash": hash, "from": PAYER, "to": OWN, "value": "0x3"});
            answer["transactions"] = json!([TRANSACTION, BLOCK].map(payment));
        }
    });
    let fixture = fixture.await;
    let amounts = fixture.movements().await.unwrap().into_iter().map(|it| it.amount);
    assert_eq!(Vec::from_iter(amounts), ["5", "3"]);
    assert_eq!(fixture.take_calls().len(), 2);
}

#[tokio::test]
async fn finality_takes_a_call_in_every_third_poll_and_none_by_depth() {
    let mut fixture = Fixture::new(true, |_, _, _| ()).await;
    for (confirmations, final_height, calls) in [(None, 9, 8), (Some(8), 2, 6)] {
        fixture.blocks.confirmations = confirmations;
        for _ in 0..6 {
            assert_eq!(fixture.blocks.head().await.unwrap().final_height, final_height);
        }
        assert_eq!(fixture.take_calls().len(), calls);
    }
}

#[tokio::test]
async fn the_final_hash_has_the_form_of_a_block_hash() {
    let Fixture { blocks, directory, .. } = Fixture::new(true, |_, _, _| ()).await;
    let expected = FinalityBasis::Hash(blocks.block(9, &directory).await.unwrap().hash);
    for _ in 0..2 {
        assert_eq!(blocks.head().await.unwrap().finality, expected);
    }
}

#[tokio::test]
async fn logs_replace_receipts_that_fail_twice_for_one_block() {
    let broken: Fault = |method, _, it| {
        if method == RECEIPTS {
            *it = json!({"raw": {}});
        }
    };
    let fixture = Fixture::new(true, broken).await;
    let count = || fixture.calls.lock().iter().filter(|it| *it == RECEIPTS).count();
    while fixture.movements().await.is_err() && count() <= 2 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(count(), 2);
}

#[tokio::test]
async fn a_repeated_log_is_no_second_deposit() {
    let repeated: Fault = |method, _, it| {
        if method == LOGS {
            *it = json!([it[0], it[0]]);
        }
    };
    Fixture::new(false, repeated).await.finds_deposit_with(&[RECEIPTS, LOGS, LOGS, RECEIPT]).await;
}

#[tokio::test]
async fn a_payment_in_another_block_is_no_outflow_of_this_one() {
    let other: Fault = |method, _, it| {
        if method == LOGS {
            it[0]["topics"].as_array_mut().unwrap().swap(1, 2);
            it[0]["blockHash"] = json!(B256::ZERO);
            it[0]["transactionHash"] = json!(B256::ZERO);
        }
    };
    Fixture::new(false, other).await.finds_deposit_with(&[RECEIPTS, LOGS, LOGS, RECEIPT]).await;
}

#[tokio::test]
async fn a_block_that_omits_a_watched_senders_transaction_is_refused() {
    let fixture = Fixture::new(true, |method, _, answer| match method {
        RECEIPTS => answer[0]["from"] = json!(OWN),
        _ => answer["transactions"] = json!([]),
    });
    let error = fixture.await.movements().await.unwrap_err();
    assert!(error.to_string().contains("block 9 lacks a transaction"), "{error}");
}
