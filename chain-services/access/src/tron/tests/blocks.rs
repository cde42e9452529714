//! The block reader against complete and incomplete blocks.

use super::*;
use crate::{
    balances::{BalanceReader, BlockRef},
    changes::describe,
    directory::Directory,
    fixtures::directory,
    movement::{FinalityBasis, Movement, MovementKind, fingerprint},
    rpc::Priority,
};

// From a USDT receipt of the main network (tronprotocol/java-tron, issue 3738).
const USDT: &str = "a614f803b6fd780986a42c78ec9c7f77e6ded13c";
const TRANSFER: &str = "ddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef";
const OTHER: &str = "796258bfbd23d238a304fb54dbb835b7714b8130";
const OWN: &str = "88bb8fcadbf29ee90dffbc8c7fd1e02a485fbeff";
const RAW: &[u8] = b"raw";

fn event(token: &str, from: &str, to: &str, amount: u64) -> Value {
    let topics = [TRANSFER, from, to].map(|it| format!("{it:0>64}"));
    json!({"address": token, "topics": topics, "data": format!("{amount:064x}")})
}

/// Returns block 9 with one transaction, and its receipts. All but calls have an amount of 7.
fn answers(kind: &str, from: &str, to: &str, log: &[Value]) -> Value {
    let ([from, to], id) = ([from, to].map(|it| format!("41{it}")), hex::encode(id_of(RAW)));
    let value = match kind {
        "TriggerSmartContract" => json!({"owner_address": from, "contract_address": to}),
        _ => json!({"owner_address": from, "to_address": to, "amount": 7}),
    };
    let raw_data = json!({"contract": [{"type": kind, "parameter": {"value": value}}]});
    let header = json!({"number": 9, "timestamp": 27, "parentHash": id, "txTrieRoot": id});
    let transaction = json!({"txID": id, "raw_data": raw_data, "raw_data_hex": hex::encode(RAW)});
    json!({
        "block": {"blockID": id, "block_header": {"raw_data": header}, "transactions": [transaction]},
        "receipts": [{"id": id, "blockNumber": 9, "blockTimeStamp": 27, "log": log}],
    })
}

fn call(caller: &str, event: Value) -> Value {
    answers("TriggerSmartContract", caller, USDT, &[event])
}

async fn reader(answers: impl Fn() -> Value + Send + Sync + 'static) -> (TronBlocks, Directory) {
    let script = move |path: &str, _: &Value| {
        answers()[if path.ends_with("/getblock") { "block" } else { "receipts" }].take()
    };
    let account = account(CHAIN, (party(OWN), &[]), script).await;
    let directory = directory(&account, &[Asset::parse(&format!("trc20:{TOKEN}")).unwrap()]);
    (TronBlocks::new(account.endpoints.iter().next().unwrap().clone()), directory)
}

async fn movements(answers: Value) -> Result<Vec<Movement>, RpcError> {
    let (blocks, directory) = reader(move || answers.clone()).await;
    blocks.block(9, &directory).await.map(|block| block.movements)
}

#[tokio::test]
async fn only_trx_and_known_tokens_are_deposits_and_every_own_transaction_is_an_outflow() {
    use MovementKind::{Allowance, Deposit, Transaction};
    let mut failed = call(OTHER, event(USDT, OTHER, OWN, 5));
    failed["receipts"][0]["result"] = json!("FAILED");
    for (answers, expected) in [
        (answers("TransferContract", OTHER, OWN, &[]), Some((Deposit, "7"))),
        (answers("TransferAssetContract", OTHER, OWN, &[]), None),
        (answers("AccountPermissionUpdateContract", OWN, "", &[]), Some((Transaction, "0"))),
        (call(OTHER, event(USDT, OTHER, OWN, 5)), Some((Deposit, "5"))),
        (call(OTHER, event(OTHER, OTHER, OWN, 5)), None),
        (call(OTHER, json!({"address": OTHER, "topics": [TRANSFER]})), None),
        (call(OWN, event(USDT, OWN, OTHER, 5)), Some((Transaction, "5"))),
        (call(OTHER, event(USDT, OWN, OTHER, 5)), Some((Allowance, "5"))),
        (call(OTHER, event(USDT, OWN, OTHER, 0)), None),
        (failed, None),
    ] {
        let found = movements(answers.clone()).await.unwrap();
        let summary = Vec::from_iter(found.iter().map(|it| (it.kind, it.amount.as_str())));
        assert_eq!(summary, expected.as_slice(), "{answers}");
        let request = fingerprint(quorate_policy::chain::Chain::parse(CHAIN).unwrap(), RAW);
        assert!(found.iter().all(|it| it.exact == (it.kind == Transaction).then_some(request)));
    }
}

#[tokio::test]
async fn an_incomplete_block_is_refused() {
    let complete = call(OWN, event(USDT, OWN, OTHER, 5));
    for (path, value) in [
        ("/block", json!({})),
        ("/block/block_header/raw_data/number", json!(8)),
        ("/block/transactions", json!([])),
        ("/block/transactions/0", Value::Null),
        ("/receipts", json!([])),
        ("/receipts/0", Value::Null),
        ("/receipts/0/blockTimeStamp", json!(30)),
        ("/receipts", json!([complete["receipts"][0], {"id": "of an omitted transaction"}])),
    ] {
        let mut answers = complete.clone();
        *answers.pointer_mut(path).unwrap() = value;
        assert!(movements(answers).await.is_err(), "{path}");
    }
}

#[tokio::test]
async fn a_malformed_transaction_is_not_credited_and_costs_no_other() {
    use MovementKind::{Deposit, Opaque, Transaction};
    let own = party(OWN);
    let value = "/block/transactions/0/raw_data/contract/0/parameter/value";
    let (owner, amount) = (format!("{value}/owner_address"), format!("{value}/amount"));
    let (deposit, outflow) =
        (answers("TransferContract", OTHER, OWN, &[]), call(OWN, event(USDT, OWN, OTHER, 5)));
    let mut with_result = deposit.clone();
    with_result["receipts"][0]["result"] = json!("");

    for (answers, path, value, expected) in [
        (&deposit, "/block/transactions/0", json!({}), None),
        (&deposit, "/block/transactions/0/txID", json!(7), None),
        (&deposit, owner.as_str(), json!(""), None),
        (&deposit, amount.as_str(), json!(-7), None),
        (&deposit, amount.as_str(), json!(u64::MAX), None),
        (&with_result, "/receipts/0/result", json!("POSTPONED"), None),
        (&outflow, "/block/transactions/0/raw_data/contract", json!([]), None),
        (&outflow, "/block/transactions/0/raw_data_hex", json!("00"), Some(Opaque)),
        (&outflow, "/receipts/0/log", Value::Null, Some(Transaction)),
        (&outflow, "/receipts/0/log/0/data", json!(""), Some(Transaction)),
        (&outflow, "/receipts/0/log/0/address", json!(""), Some(Transaction)),
    ] {
        let mut answers = answers.clone();
        *answers.pointer_mut(path).unwrap() = value;
        let mut next = deposit.clone();
        next["block"]["transactions"][0]["txID"] = json!("ab".repeat(32));
        next["receipts"][0]["id"] = json!("ab".repeat(32));
        for list in ["/block/transactions", "/receipts"] {
            let sound = next.pointer(list).unwrap()[0].clone();
            answers.pointer_mut(list).unwrap().as_array_mut().unwrap().push(sound);
        }

        let (blocks, directory) = reader(move || answers.clone()).await;
        let block = blocks.block(9, &directory).await.unwrap();
        let kinds = Vec::from_iter(block.movements.iter().map(|movement| movement.kind));
        assert_eq!(kinds, Vec::from_iter(expected.into_iter().chain([Deposit])), "{path}");
        let [unreadable] = &block.unreadable[..] else { panic!("{path}: {block:?}") };
        assert_eq!((unreadable.position, block.changes.len()), (0, 1), "{path}");
        assert_eq!(unreadable.addresses.contains(&own), path != "/block/transactions/0", "{path}");
    }
}

#[tokio::test]
async fn following_costs_at_most_65_000_calls_a_day() {
    const BLOCKS: u64 = 48;
    let counters = Arc::new([0, 0].map(AtomicU64::new));
    let (shared, [height, calls]) = (Arc::clone(&counters), &*counters);
    let reader = reader(move || {
        let ([height, calls], mut answers) = (&*shared, call(OTHER, event(USDT, OTHER, OWN, 5)));
        calls.fetch_add(1, Ordering::Relaxed);
        for path in ["/block/block_header/raw_data/number", "/receipts/0/blockNumber"] {
            *answers.pointer_mut(path).unwrap() = height.load(Ordering::Relaxed).into();
        }
        answers
    });
    let (blocks, directory) = reader.await;
    for number in 1..=BLOCKS {
        height.store(number, Ordering::Relaxed);
        let head = blocks.head().await.unwrap();
        assert!(head.final_height.abs_diff(number) < 10);
        let block = blocks.block(number, &directory).await.unwrap();
        assert_eq!((block.movements.len(), head.finality), (1, FinalityBasis::Hash(block.hash)));
    }
    // A day has 28,800 blocks and 1,440 identity checks.
    assert!(calls.load(Ordering::Relaxed) <= (65_000 - 1_440) * BLOCKS / 28_800);
}

#[tokio::test]
async fn receipts_that_are_too_large_together_are_read_singly() {
    let own = party(OWN);
    for (timestamp, expected) in [(27, Some(1)), (30, None)] {
        let mut answers = answers("TransferContract", OTHER, OWN, &[]);
        answers["receipts"][0]["blockTimeStamp"] = json!(timestamp);
        let script = move |path: &str, _: &Value| match path.rsplit('/').next() {
            Some("getblock") => answers["block"].clone(),
            Some("gettransactioninfobyid") => answers["receipts"][0].clone(),
            // The cheapest reply that exceeds the bound on parsed size.
            _ => Value::Array(vec![json!({}); 400_000]),
        };
        let account = account(CHAIN, (own, &[]), script).await;
        let endpoint = account.endpoints.iter().next().unwrap();
        let blocks = TronBlocks::new(endpoint.with_priority(Priority::Blocks));
        let block = blocks.block(9, &directory(&account, &[])).await;
        assert_eq!(block.ok().map(|it| it.movements.len()), expected);
    }
}

fn party(digits: &str) -> Address {
    TronAddress(digits.parse().unwrap()).to_address().unwrap()
}

fn internal(to: &str, note: &str, value: &Value, rejected: bool) -> Value {
    json!({
        "caller_address": format!("41{USDT}"), "transferTo_address": format!("41{to}"),
        "note": hex::encode(note), "callValueInfo": [value], "rejected": rejected,
    })
}

#[tokio::test]
async fn changes_include_the_fee_of_a_failed_call() {
    let own = party(OWN);
    let other = party(OTHER);
    let mut failed = call(OWN, event(USDT, OWN, OTHER, 5));
    failed["receipts"][0]["result"] = json!("FAILED");
    // From Python's `json` and `hashlib`.
    let deposit = "6aa73c344d861ba1598574b453228a75a0c3a613f02a639d38329cfa13731175";
    let outflow = "8252ca725ed7bbcbc305b82d16ae4ef4d4be47beef46cbcaaeaf4206af597d17";
    let (trx, fee) = (|from, to| answers("TransferContract", from, to, &[]), "own -2 Fee");
    for (mut answers, expected, id) in [
        (trx(OTHER, OWN), vec!["own 7 Transfer other #0"], Some(deposit)),
        (trx(OWN, OTHER), vec!["own -7 Transfer other", fee], Some(outflow)),
        (call(OWN, event(USDT, OWN, OTHER, 5)), vec!["own -5 token Transfer other", fee], None),
        (call(OTHER, event(USDT, OTHER, OWN, 5)), vec!["own 5 token Transfer other #0"], None),
        (failed, vec![fee], None),
    ] {
        answers["receipts"][0]["fee"] = json!(2);
        let (blocks, directory) = reader(move || answers.clone()).await;
        let block = blocks.block(9, &directory).await.unwrap();
        assert_eq!(describe(&block, &[(own, "own"), (other, "other")]), expected);
        assert_eq!((block.time_ms, block.mentions.len()), (27, 0));
        assert!(id.is_none_or(|id| id == hex::encode(block.movements[0].id(directory.chain))));
    }
}

#[tokio::test]
async fn call_data_events_payments_and_staking_mention_an_address() {
    let (mut in_data, mut in_payment) =
        (call(OTHER, event(USDT, OTHER, OTHER, 1)), call(OTHER, event(USDT, OTHER, OTHER, 1)));
    in_data["block"]["transactions"][0]["raw_data"]["contract"][0]["parameter"]["value"]["data"] =
        json!(format!("0102030405{OWN}"));
    in_payment["receipts"][0]["internal_transactions"] =
        json!([internal(OWN, "call", &json!({"callValue": 1}), false)]);
    let staking = answers("FreezeBalanceV2Contract", OWN, "", &[]);
    for answers in [in_data, in_payment, call(OTHER, event(OTHER, OTHER, OWN, 5)), staking] {
        let (blocks, directory) = reader(move || answers.clone()).await;
        let mentions = blocks.block(9, &directory).await.unwrap().mentions;
        assert_eq!(Vec::from_iter(mentions.iter().map(|it| it.address)), [party(OWN)]);
    }
}

#[tokio::test]
async fn only_trx_that_a_contract_has_paid_is_an_inner_transfer() {
    let (trx, trc10) = (json!({"callValue": 4}), json!({"callValue": 6, "tokenId": "1002000"}));
    let all = json!([
        internal(OWN, "call", &trx, false),
        internal(OWN, "call", &trx, true),
        internal(OWN, "call", &trc10, false),
        internal(OWN, "delegateResourceOfEnergy", &trx, false),
        internal(OTHER, "call", &trx, false),
    ]);
    for (listed, result, expected) in
        [(all.clone(), "", Some(1)), (all, "FAILED", Some(0)), (json!([]), "", None)]
    {
        let mut answers = answers("TriggerSmartContract", OTHER, USDT, &[]);
        answers["receipts"][0]["internal_transactions"] = listed;
        answers["receipts"][0]["result"] = json!(result);
        let (blocks, directory) = reader(move || answers.clone()).await;
        let found = blocks.inner_transfers(9, &hex::encode(id_of(RAW)), &directory).await.unwrap();
        assert_eq!(found.as_ref().map(Vec::len), expected);
        for it in found.into_iter().flatten() {
            assert_eq!([it.origin, it.from, it.to], [OTHER, USDT, OWN].map(party));
            assert_eq!(it.amount, 4.into());
        }
        assert!(blocks.inner_transfers(9, "another branch", &directory).await.is_err());
    }
}

#[tokio::test]
async fn a_reading_spans_the_solidified_blocks_around_it() {
    let own = party(OWN);
    let token = Asset::parse(&format!("trc20:{TOKEN}")).unwrap();
    for (step, output, heights, tokens) in
        [(0, format!("{:064x}", 8), 20..=20, Some(8.into())), (1, String::new(), 20..=21, None)]
    {
        let height = AtomicU64::new(20);
        let script = move |path: &str, _: &Value| match path
            .strip_prefix("/walletsolidity/")
            .unwrap()
        {
            "getaccount" => json!({"balance": 7}),
            "getblock" => {
                let header =
                    json!({"number": height.fetch_add(step, Ordering::Relaxed), "timestamp": 1});
                json!({"blockID": "ab".repeat(32), "block_header": {"raw_data": header}})
            }
            _ => json!({"result": {"result": true}, "constant_result": [output]}),
        };
        let account = account(CHAIN, (own, &[]), script).await;
        let endpoint = account.endpoints.iter().next().unwrap();
        let reader = BalanceReader::new(endpoint.clone(), &account.settings);
        let (pairs, at) =
            ([(own, Asset::Native), (own, token)], BlockRef { height: 1, hash: None });
        let reading = reader.read(&pairs, &at).await.unwrap();
        assert_eq!((reading.heights, reading.amounts), (heights, vec![Some(7.into()), tokens]));
        assert_eq!(reading.hash, (step == 0).then(|| "ab".repeat(32)));
        assert_eq!(endpoint.stats().calls, u64::from(reader.calls(2)));
    }
}
