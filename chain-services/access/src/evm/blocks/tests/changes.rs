//! The changes and mentions of a block.

use super::*;
use crate::{changes::describe, evm::test_node::scripted_endpoint};

const CHILD: Address = Address::repeat_byte(3);

fn transfer_log(token: Address, from: Address, to: Address) -> Value {
    json!({
        "address": token, "topics": [TRANSFER_EVENTS[0], from.into_word(), to.into_word()],
        "data": B256::with_last_byte(5), "transactionHash": TRANSACTION, "logIndex": "0x0",
    })
}

fn merged(mut base: Value, fields: &Value) -> Value {
    base.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    base
}

/// Reads a block in which a watched address pays 3 wei to another, for 20 wei of gas, unless the
/// given fields say otherwise. Also returns the number of calls.
async fn read(transaction: &Value, receipt: &Value, block_receipts: bool) -> (Block, u64) {
    let base = json!({"hash": TRANSACTION, "from": OWN, "to": CHILD, "value": "0x3"});
    let block = json!({
        "number": "0x9", "hash": BLOCK, "parentHash": B256::ZERO, "timestamp": "0x2",
        "logsBloom": Bloom::ZERO, "transactions": [merged(base, transaction)],
        "withdrawals": transaction["withdrawals"],
    });
    let base = json!({
        "transactionHash": TRANSACTION, "blockHash": BLOCK, "status": "0x1", "logs": [],
        "gasUsed": "0xa", "effectiveGasPrice": "0x2",
    });
    let receipt = merged(base, receipt);
    let (endpoint, settings) = scripted_endpoint(move |method, _| match method {
        RECEIPTS => json!([receipt]),
        RECEIPT => receipt.clone(),
        LOGS => {
            let logs = receipt["logs"].as_array().unwrap().iter();
            logs.filter(|it| it["address"] == json!(TOKEN)).cloned().collect()
        }
        _ => block.clone(),
    });
    let accounts = [(account(OWN), "hot"), (account(CHILD), "hot/1")];
    let directory =
        fixtures::directory_of("ethereum:1", &accounts, &[Asset::Erc20(TOKEN.into_array())]);
    let blocks = EvmBlocks::new(endpoint.clone(), &ChainSettings { block_receipts, ..settings });
    (blocks.block(9, &directory).await.unwrap(), endpoint.stats().calls)
}

#[tokio::test(start_paused = true)]
async fn changes_are_the_same_from_receipts_and_from_logs() {
    let names =
        [(OWN, "own"), (CHILD, "child"), (PAYER, "other")].map(|(it, name)| (account(it), name));
    let (none, failed, fee) = (json!({}), json!({"status": "0x0"}), "own -20 Fee");
    let tokens = json!({"logs": [transfer_log(TOKEN, OWN, CHILD)]});
    for (transaction, receipt, expected) in [
        (&none, &none, vec!["own -3 Transfer child", "child 3 Transfer own #1", fee]),
        (&none, &failed, vec![fee]),
        (&json!({"to": OWN}), &none, vec![fee]),
        (&json!({"to": null}), &none, vec!["own -3 Transfer", fee]),
        (&json!({"from": PAYER}), &none, vec!["child 3 Transfer other #0"]),
        (&json!({"from": PAYER}), &failed, vec![]),
        (
            &json!({"to": TOKEN, "value": "0x0"}),
            &tokens,
            vec!["own -5 token Transfer child", "child 5 token Transfer own #1", fee],
        ),
        (&json!({"type": "0x7e", "mint": "0x9", "to": OWN}), &none, vec!["own 9 Transfer"]),
        (&json!({"type": "0x7e", "mint": "0x9"}), &failed, vec!["own 9 Transfer"]),
        (&json!({"type": "0x64", "to": OWN}), &none, vec!["own 3 Transfer"]),
    ] {
        for (block_receipts, expected_calls) in [(true, 2), (false, 3)] {
            let (block, calls) = read(transaction, receipt, block_receipts).await;
            assert_eq!(describe(&block, &names), expected, "{transaction} {receipt}");
            assert_eq!((block.time_ms, calls), (2_000, expected_calls));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_payment_keeps_its_released_ids() {
    let (block, _) = read(&json!({}), &json!({}), true).await;
    let ids = block.movements.iter().map(|it| hex::encode(it.id(Chain::Ethereum(1))));
    // From Python's `json` and `hashlib`.
    let expected = [
        "3935803f0bc24f09e565242c0bb90569d4ddf57f0e5d8bf224f9f32616ee16ca",
        "75c9b9b35722bc44931caf1945178f8aa959339b42cb8248fe753d1bd0a81ba1",
    ];
    assert_eq!(Vec::from_iter(ids), expected);
}

#[tokio::test(start_paused = true)]
async fn a_fee_has_every_part_that_the_chain_charges() {
    let blobs = json!({"blobGasUsed": "0x4", "blobGasPrice": "0x5"});
    // A scalar of two million.
    let isthmus =
        json!({"l1Fee": "0x7", "operatorFeeScalar": "0x1e8480", "operatorFeeConstant": "0x1"});
    let jovian = merged(merged(isthmus.clone(), &blobs), &json!({"daFootprintGasScalar": "0x190"}));
    for (transaction, receipt, expected) in [
        (json!({"gasPrice": "0x9"}), json!({}), "-20"),
        (json!({"gasPrice": "0x9"}), json!({"effectiveGasPrice": null}), "-90"),
        (json!({"type": "0x3"}), blobs, "-40"),
        (json!({"type": "0x2"}), isthmus, "-48"),
        (json!({"type": "0x2"}), jovian, "-2000000028"),
    ] {
        let fee = read(&transaction, &receipt, true).await.0.changes.pop().unwrap();
        assert_eq!((fee.cause, fee.amount.to_string().as_str()), (Cause::Fee, expected));
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_is_mentioned_anywhere_but_in_a_known_tokens_transfer() {
    let call = |to: Address, input: String| json!({"from": PAYER, "to": to, "input": input});
    let (none, idle) = (json!({}), call(PAYER, "0x".to_owned()));
    let transfer = format!("0xa9059cbb{:x}", CHILD.into_word());
    let logged = |token| json!({"logs": [transfer_log(token, PAYER, CHILD)]});
    let mut in_data = logged(PAYER);
    in_data["logs"][0] =
        merged(in_data["logs"][0].take(), &json!({"topics": [], "data": format!("0x00{CHILD:x}")}));
    let staked =
        merged(idle.clone(), &json!({"withdrawals": [{"address": PAYER}, {"address": CHILD}]}));
    for (transaction, receipt, is_own_payment) in [
        (&call(PAYER, format!("0x010203{CHILD:x}ff{CHILD:x}")), &none, Some(false)),
        (&call(PAYER, transfer.clone()), &none, Some(false)),
        (&call(TOKEN, transfer), &none, None),
        (&call(TOKEN, format!("0x01020304{:x}", CHILD.into_word())), &none, Some(false)),
        (&idle, &logged(PAYER), Some(false)),
        (&idle, &in_data, Some(false)),
        (&idle, &logged(TOKEN), None),
        (&staked, &none, Some(false)),
        (&json!({"to": PAYER}), &in_data, Some(false)),
        (&json!({"to": PAYER, "value": "0x0", "input": format!("0x{CHILD:x}")}), &none, Some(true)),
    ] {
        let expected = is_own_payment.map(|it| (account(CHILD), it));
        let (block, _) = read(transaction, receipt, true).await;
        let found = block.mentions.iter().map(|it| (it.address, it.own_transaction.is_some()));
        assert_eq!(Vec::from_iter(found), expected.as_slice(), "{transaction} {receipt}");
    }
}
