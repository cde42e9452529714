//! Blocks with one malformed transaction or receipt before a sound deposit.

use super::*;
use crate::evm::test_node::scripted_endpoint;

const ODD: B256 = B256::repeat_byte(12);

/// Returns a transaction that pays 3 wei and 7 tokens, and its receipt.
fn payment(from: Address, to: Address) -> Value {
    let topics = [TRANSFER_EVENTS[0], from.into_word(), to.into_word()];
    let log = json!({
        "address": TOKEN, "topics": topics, "data": B256::with_last_byte(7),
        "transactionHash": ODD, "logIndex": "0x1",
    });
    json!({
        "tx": {
            "hash": ODD, "from": from, "to": to, "value": "0x3", "type": "0x2",
            "authorizationList": [],
        },
        "receipt": {
            "transactionHash": ODD, "blockHash": BLOCK, "from": from, "to": to, "status": "0x1",
            "logs": [log],
        },
    })
}

fn altered(mut payment: Value, path: &str, value: &Value) -> Value {
    payment.pointer_mut(path).unwrap().clone_from(value);
    payment
}

async fn read(payments: &[Value], block_receipts: bool) -> Result<Block, RpcError> {
    let mut block = answer("eth_getBlockByNumber");
    let transactions = payments.iter().map(|payment| payment["tx"].clone());
    block["transactions"] = transactions.chain([block["transactions"][0].clone()]).collect();
    let receipts = payments.iter().map(|payment| payment["receipt"].clone());
    let receipts = Vec::from_iter(receipts.chain([answer(RECEIPT)]));

    let (endpoint, settings) = scripted_endpoint(move |method, params| match method {
        RECEIPTS => json!(receipts),
        RECEIPT if params[0] == json!(TRANSACTION) => answer(RECEIPT),
        RECEIPT => receipts[0].clone(),
        LOGS => json!([null]),
        _ => block.clone(),
    });
    let tokens = [Asset::Erc20(TOKEN.into_array())];
    let directory = fixtures::directory_of("ethereum:1", &[(account(OWN), "hot")], &tokens);
    let blocks = EvmBlocks::new(endpoint, &ChainSettings { block_receipts, ..settings });
    blocks.block(9, &directory).await
}

fn summary(block: &Block) -> Vec<(MovementKind, &str)> {
    block.movements.iter().map(|movement| (movement.kind, movement.amount.as_str())).collect()
}

#[tokio::test(start_paused = true)]
async fn a_malformed_field_costs_only_its_own_transaction() {
    let paths = [
        "/tx/hash",
        "/tx/from",
        "/tx/to",
        "/tx/value",
        "/receipt/status",
        "/receipt/logs",
        "/receipt/logs/0",
        "/receipt/logs/0/address",
        "/receipt/logs/0/topics",
        "/receipt/logs/0/data",
        "/receipt/logs/0/logIndex",
    ];
    let huge = json!(format!("0x{}", "f".repeat(80)));
    for path in paths {
        for value in [&Value::Null, &json!(true), &json!("odd"), &json!(-1.5), &huge] {
            for block_receipts in [true, false] {
                let odd = altered(payment(PAYER, OWN), path, value);
                let block = read(&[odd], block_receipts).await.unwrap();
                assert_eq!(summary(&block), [(MovementKind::Deposit, "5")], "{path} {value}");
                assert_eq!(block.changes.len(), 1, "{path} {value}");
                assert_eq!(block.unreadable[0].position, 0, "{path} {value}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_outflow_is_reported_but_passes_for_no_theft_of_tokens() {
    use MovementKind::{Deposit, Opaque};
    for (path, amount) in [("/tx/from", "0"), ("/tx/type", "0"), ("/receipt/logs", "3")] {
        let block = read(&[altered(payment(OWN, PAYER), path, &json!(true))], true).await.unwrap();
        assert_eq!(summary(&block), [(Opaque, amount), (Deposit, "5")], "{path}");
        let addresses = [account(OWN)].into();
        let expected = UnreadableTransaction { position: 0, id: Some(ODD.to_string()), addresses };
        assert_eq!(block.unreadable, [expected], "{path}");
    }

    let nameless = altered(payment(OWN, PAYER), "/tx", &json!({}));
    let block = read(&[nameless], true).await.unwrap();
    assert_eq!(summary(&block), [(Deposit, "5")]);
    assert!(block.unreadable.iter().any(|tx| tx.addresses.contains(&account(OWN))));
}

#[tokio::test(start_paused = true)]
async fn a_malformed_authorisation_is_reported_and_hides_no_deposit() {
    let odd = altered(payment(PAYER, OWN), "/tx/authorizationList", &json!([{}]));
    let block = read(&[odd], true).await.unwrap();
    assert_eq!((block.movements.len(), block.unreadable.len()), (3, 1));
}

#[tokio::test(start_paused = true)]
async fn a_missing_transaction_or_receipt_is_a_fault_of_the_endpoint() {
    for path in ["/tx", "/receipt", "/receipt/transactionHash", "/receipt/blockHash"] {
        for block_receipts in [true, false] {
            let missing = altered(payment(PAYER, OWN), path, &Value::Null);
            let error = read(&[missing], block_receipts).await.unwrap_err();
            assert!(error.to_string().contains("block 9"), "{path}: {error}");
        }
    }

    let refused = altered(payment(PAYER, OWN), "/receipt", &json!({"code": -32000}));
    assert!(read(&[refused], false).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_relayer_finds_a_transaction_beside_a_malformed_one() {
    let block = json!({"transactions": [null, {"hash": ODD}, payment(OWN, PAYER)["tx"]]});
    let (endpoint, _) = scripted_endpoint(move |_, _| block.clone());
    let found = crate::evm::chain::transactions(&endpoint, 9).await.unwrap();
    assert_eq!(Vec::from_iter(found.iter().map(|tx| tx.from)), [OWN]);
}
