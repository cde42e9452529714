use std::sync::Arc;

use super::*;
use crate::{
    balances::{BalanceReader, BlockRef},
    evm::{
        EvmBlocks,
        test_node::{Anvil, scripted_endpoint},
    },
    fixtures::directory_of,
};

const OWN: Address = Address::repeat_byte(0x11);
const PAYER: Address = Address::repeat_byte(0x12);
const CONTRACT: Address = Address::repeat_byte(0x13);
const TRANSACTION: B256 = B256::repeat_byte(10);
const BLOCK: B256 = B256::repeat_byte(11);
const NESTED: &str = "debug_traceBlockByHash";

fn directory() -> Directory {
    directory_of("ethereum:1", &[(account(OWN), "hot")], &[])
}

/// Returns the code of `pop(call(gas(), to, wei, 0, 0, 0, 0))`.
fn call(to: Address, wei: u8) -> String {
    format!("600060006000600060{wei:02x}73{to:x}5af150")
}

#[tokio::test]
async fn both_trace_formats_and_the_changes_explain_a_real_balance() {
    let Some(anvil) = Anvil::start(&["--no-mining"]) else { return };
    let reverting = anvil.install(0xa1, &format!("{}60006000fd", call(OWN, 7))).await;
    let library = anvil.install(0xa2, &call(OWN, 3)).await;
    let delegate = format!("600060006000600073{library:x}5af450");
    // Creates a contract with 2 wei, whose constructor is `selfdestruct(OWN)`.
    let create = format!("7573{OWN:x}ff6000526016600a6002f050");
    let code = [call(OWN, 5), call(reverting, 10), delegate, create, call(PAYER, 1)].concat();
    let wallet = anvil.install(0xa3, &code).await;
    for address in [OWN, PAYER] {
        anvil.call("anvil_setBalance", json!([address, U256::from(1_u64 << 60)])).await;
    }
    let (height, hash) = anvil.mine().await;
    let before = BlockRef { height, hash: Some(hash) };
    let payments = [(PAYER, wallet), (PAYER, OWN), (OWN, reverting), (OWN, PAYER), (OWN, OWN)];
    let mut hashes = Vec::new();
    for (from, to) in payments {
        let transaction = json!([{"from": from, "to": to, "value": "0x64", "gas": "0x80000"}]);
        hashes.push(anvil.call("eth_sendTransaction", transaction).await);
    }
    let (height, hash) = anvil.mine().await;

    let directory = &directory();
    let reader = BalanceReader::new(anvil.endpoint.clone(), &anvil.settings);
    let inner = reader.inner_transfers(height, &hash, directory).await.unwrap().unwrap();
    let mut amounts =
        Vec::from_iter(inner.iter().map(|it| (it.amount, it.from == account(wallet))));
    amounts.sort();
    assert_eq!(amounts, [(2.into(), false), (3.into(), true), (5.into(), true)]);
    assert!(inner.iter().all(|it| it.origin == account(PAYER) && it.transaction == hashes[0]));

    let traces = TraceReader::new(anvil.endpoint.clone());
    let paused = Some((Instant::now(), UNSUPPORTED_PAUSE));
    traces.states.lock().insert(Source::NestedCalls, SourceState { failures: 0, paused });
    let mut flat = traces.inner_transfers(height, &hash, directory).await.unwrap().unwrap();
    flat.sort();
    assert_eq!(flat, inner);

    let pairs = [(account(OWN), quorate_policy::chain::Asset::Native)];
    let balance = async |at| reader.read(&pairs, &at).await.unwrap().amounts[0].unwrap();
    let opening = balance(before).await.saturating_add(10.into());
    let closing = balance(BlockRef { height, hash: Some(hash) }).await;
    let blocks = EvmBlocks::new(anvil.endpoint.clone(), &anvil.settings);
    let changes = blocks.block(height, directory).await.unwrap().changes;
    let total = changes.iter().fold(opening.into(), |sum, it| it.amount.saturating_add(sum));
    assert_eq!((changes.len(), total), (5, closing.into()));
}

/// Returns a reader of block 9, in which the payer sends 1 wei to the contract, and its calls.
fn reader(
    script: impl Fn(&str) -> Option<Value> + Send + Sync + 'static,
) -> (TraceReader, Arc<Mutex<Vec<String>>>) {
    let calls = Arc::<Mutex<Vec<String>>>::default();
    let seen = Arc::clone(&calls);
    let (endpoint, _) = scripted_endpoint(move |method, _| {
        seen.lock().push(method.to_owned());
        let transaction =
            json!({"hash": TRANSACTION, "from": PAYER, "to": CONTRACT, "value": "0x1"});
        script(method).unwrap_or_else(|| match method {
            "eth_getBlockByHash" => {
                json!({"number": "0x9", "hash": BLOCK, "transactions": [transaction]})
            }
            "eth_getLogs" => json!([]),
            _ => json!({"code": -32601}),
        })
    });
    (TraceReader::new(endpoint), calls)
}

async fn amounts(reader: &TraceReader) -> Result<Option<Vec<Amount>>, RpcError> {
    let directory = directory_of("ethereum:1", &[(account(OWN), "a"), (account(PAYER), "b")], &[]);
    let found = reader.inner_transfers(9, &BLOCK.to_string(), &directory).await?;
    Ok(found.map(|all| all.iter().map(|it| it.amount).collect()))
}

fn transfer_log(index: u8, from: Address, to: Address, wei: u8) -> Value {
    json!({
        "address": SYSTEM_ADDRESS, "data": B256::with_last_byte(wei), "logIndex": U64::from(index),
        "topics": [Transfer::SIGNATURE_HASH, from.into_word(), to.into_word()],
        "transactionHash": TRANSACTION,
    })
}

#[tokio::test(start_paused = true)]
async fn transfer_logs_replace_missing_methods_which_are_asked_once_an_hour() {
    let logs = json!([transfer_log(1, CONTRACT, OWN, 5), transfer_log(0, PAYER, CONTRACT, 1)]);
    let (reader, calls) = reader(move |method| (method == "eth_getLogs").then(|| logs.clone()));
    for (pause, expected) in [(Duration::ZERO, 4), (Duration::ZERO, 2), (UNSUPPORTED_PAUSE, 4)] {
        tokio::time::advance(pause).await;
        assert_eq!(amounts(&reader).await, Ok(Some(vec![5.into()])));
        assert_eq!(std::mem::take(&mut *calls.lock()).len(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn traces_may_omit_a_transaction_from_the_zero_address() {
    let (reader, _) = reader(|method| {
        let paid = json!({"hash": TRANSACTION, "from": PAYER});
        let state_sync = json!({"hash": B256::ZERO, "from": Address::ZERO});
        let call = json!({"type": "CALL", "from": CONTRACT, "to": OWN, "value": "0x5"});
        match method {
            "eth_getBlockByHash" => {
                Some(json!({"number": "0x9", "hash": BLOCK, "transactions": [paid, state_sync]}))
            }
            NESTED => {
                Some(json!([{"txHash": TRANSACTION, "result": {"type": "CALL", "calls": [call]}}]))
            }
            _ => None,
        }
    });
    assert_eq!(amounts(&reader).await, Ok(Some(vec![5.into()])));
}

#[tokio::test(start_paused = true)]
async fn an_answer_that_does_not_cover_the_block_tells_nothing() {
    let flat = |block: B256| json!({"type": "call", "action": {}, "traceAddress": [], "blockHash": block, "transactionHash": TRANSACTION});
    let (log, root) = (transfer_log(1, CONTRACT, OWN, 5), json!({"result": {"type": "CALL"}}));
    for (name, answer, expected) in [
        (NESTED, json!([root]), Some(Vec::new())),
        (NESTED, json!([]), None),
        (NESTED, json!([root, root]), None),
        (NESTED, json!([{"txHash": TRANSACTION, "error": "execution timeout"}]), None),
        (NESTED, json!({"code": -32000, "message": "required historical state unavailable"}), None),
        ("trace_block", json!([flat(BLOCK)]), Some(Vec::new())),
        ("trace_block", json!([flat(B256::ZERO)]), None),
        ("trace_block", json!([flat(BLOCK), flat(BLOCK)]), None),
        ("eth_getLogs", json!([log, log]), None),
    ] {
        let description = answer.to_string();
        let (reader, _) = reader(move |method| (method == name).then(|| answer.clone()));
        assert_eq!(amounts(&reader).await, Ok(expected), "{description}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_source_is_retried_before_it_is_left_out() {
    // A node that lacks the block answers with an error, or with `null`.
    for answer in [json!({"code": -32000}), Value::Null] {
        for name in [NESTED, "trace_block", "eth_getLogs"] {
            let scripted = answer.clone();
            let (reader, _) = reader(move |method| (method == name).then(|| scripted.clone()));

            for _ in 1..MAX_FAILURES {
                assert!(amounts(&reader).await.is_err(), "{name}: {answer}");
            }
            assert_eq!(amounts(&reader).await, Ok(None), "{name}: {answer}");
        }
    }
}

#[test]
fn a_payment_is_found_at_any_depth_that_the_evm_allows() {
    let block = TracedBlock { number: U64::ZERO, hash: BLOCK, transactions: Vec::new() };
    for (depth, expected) in [(1_024, Some(1)), (1_026, None)] {
        let payment = json!({"type": "CALL", "from": CONTRACT, "to": OWN, "value": "0x5"});
        let (open, close) = (r#"{"type":"CALL","calls":["#.repeat(depth), "]}".repeat(depth));
        let text = format!(r#"[{{"txHash":"{TRANSACTION}","result":{open}{payment}{close}}}]"#);
        let found = calls::nested(&RawValue::from_string(text).unwrap(), &block);
        assert_eq!(found.map(|all| all.len()), expected);
    }
}
