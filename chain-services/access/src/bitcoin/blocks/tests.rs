use ::bitcoin::{Txid, hashes::Hash as _};
use quorate_policy::{amount::Amount, chain::Asset};
use quorate_proto::books::SignedAmount;

use super::*;
use crate::{
    balances::{BalanceReader, BlockRef},
    bitcoin::test_node::{TestNode, key, spend},
    changes::describe,
    fixtures::directory_of,
};

/// The number of each key, and its name.
const KEYS: [(u8, &str); 6] =
    [(1, "main"), (2, "change"), (3, "a"), (4, "b"), (5, "cold"), (66, "other")];
const SELECTORS: [&str; 5] = ["hot", "hot", "hot/1", "hot/2", "cold"];

fn address(name: &str) -> Address {
    key(KEYS.iter().find(|it| it.1 == name).unwrap().0).0
}

/// Reads one transaction, and checks that each address's changes add up. Without inputs it is a
/// coinbase.
fn read(inputs: &[(&str, u64)], outputs: &[(&str, u64)]) -> Block {
    let accounts = Vec::from_iter(KEYS.iter().map(|it| key(it.0).0).zip(SELECTORS));
    let directory = directory_of("bitcoin:regtest", &accounts, &[]);
    let paid = Vec::from_iter(outputs.iter().map(|(name, value)| (address(name), *value)));
    let (mut tx, mut spent) = (spend(OutPoint::null(), &paid), HashMap::new());
    let template = if inputs.is_empty() { TxIn::default() } else { tx.input.remove(0) };
    for (vout, (name, value)) in (0..).zip(inputs) {
        let previous_output = OutPoint::new(Txid::all_zeros(), vout);
        tx.input.push(TxIn { previous_output, ..template.clone() });
        let (outpoint, address) = (previous_output.to_string(), address(name));
        if directory.has(address) {
            spent.insert(outpoint.clone(), WatchedCoin { outpoint, address, value: *value });
        }
    }
    let mut block = Block::default();
    add_transaction(&directory, &tx, &spent, &mut block);
    for (watched, _) in accounts {
        let total = |all: &[(&str, u64)]| {
            let own = all.iter().filter(|it| address(it.0) == watched);
            SignedAmount::from(Amount::from(own.map(|it| it.1).sum::<u64>()))
        };
        let booked = block.changes.iter().filter(|it| it.address == watched).map(|it| it.amount);
        assert_eq!(booked.sum::<SignedAmount>(), total(outputs).saturating_sub(total(inputs)));
    }
    block
}

fn changes(inputs: &[(&str, u64)], outputs: &[(&str, u64)]) -> String {
    describe(&read(inputs, outputs), &KEYS.map(|(number, name)| (key(number).0, name))).join(", ")
}

#[test]
fn deposits_and_coinbase_outputs_have_one_change_each() {
    let outputs = [("a", 5), ("other", 1), ("b", 0), ("a", 5)];
    assert_eq!(changes(&[("other", 20)], &outputs), "a 5 Transfer #0, a 5 Transfer #1");
    assert_eq!(changes(&[], &[("main", 50)]), "main 50 Immature #0");
}

#[test]
fn the_hub_collects_the_inputs_and_pays_each_output_and_the_fee() {
    assert_eq!(
        changes(&[("main", 60), ("main", 40)], &[("other", 30), ("cold", 20), ("main", 49)]),
        "main -30 Transfer other, main -20 Transfer cold, cold 20 Transfer main #1, main -1 Fee"
    );
    assert_eq!(
        changes(&[("a", 100)], &[("main", 70), ("a", 29)]),
        "a -71 Transfer main, main 71 Transfer a, main -1 Fee"
    );
    assert_eq!(
        changes(&[("a", 60), ("b", 40)], &[("other", 99)]),
        "b -40 Transfer a, a 40 Transfer b, a -99 Transfer other, a -1 Fee"
    );
    read(&[("a", 60), ("cold", 40), ("change", 9)], &[("b", 50), ("cold", 55), ("main", 1)]);
}

#[test]
fn the_hub_has_one_net_change_if_the_fee_is_unknown() {
    let shared = [("main", 60), ("other", 40)];
    assert_eq!(changes(&shared, &[("other", 79), ("main", 20)]), "main -40 Transfer other");
    assert_eq!(changes(&shared, &[("main", 99)]), "main 39 Transfer");
    assert_eq!(changes(&[("main", 0), ("main", 9)], &[("other", 5)]), "main -9 Transfer other");
}

#[test]
fn a_payment_to_an_own_deposit_address_is_a_deposit_and_its_outflow_keeps_its_id() {
    let block = read(&[("main", 1_000)], &[("a", 300), ("other", 200), ("change", 490)]);
    let chain = Chain::parse("bitcoin:regtest").unwrap();
    // From Python's `json`, `hashlib` and embit.
    let expected = [
        "414d82353a8f786c1b5f79d0caf5689db0ab3501cd1cff01c7b147c1fd2bc1c6",
        "790782a1627d032092a028d47496a96566e65aaaf2bfca35dec064c1689024c7",
    ];
    assert_eq!(
        Vec::from_iter(block.movements.iter().map(|it| hex::encode(it.id(chain)))),
        expected
    );
    assert_eq!(block.movements[1].counterparties, [address("main").to_string()]);
}

#[tokio::test]
async fn a_reading_sums_each_addresses_coins_at_the_block_of_the_scan() {
    let node = TestNode::with_coin(1);
    node.mine(&[(address("main"), 7)], Vec::new());
    let account = node.account().await;
    let reader =
        BalanceReader::new(account.endpoints.iter().next().unwrap().clone(), &account.settings);
    let pairs = ["a", "main"].map(|name| (address(name), Asset::Native));
    let reading = reader.read(&pairs, &BlockRef { height: 0, hash: None }).await.unwrap();
    assert_eq!(reading.amounts, [Some(Amount::ZERO), Some(50_007.into())]);
    let hash = node.state().blocks[1].block_hash().to_string();
    assert_eq!((reading.heights, reading.hash), (1..=1, Some(hash)));
}
