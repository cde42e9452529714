use std::{collections::BTreeSet, sync::Arc};

use quorate_chain_access::{
    bitcoin::test_node::{TestNode, key, spend},
    movement::MovementKind,
};
use quorate_policy::{
    chain::{Address, Network},
    document::Document,
};
use tempfile::TempDir;

use super::*;
use crate::watcher::store::{
    self, Tx,
    addresses::{self, AddressBatch, DerivedAddress},
    followers,
};

const CHAIN: Chain = Chain::Bitcoin(Network::Regtest);

/// Watches the addresses of keys 1 to 3, of which the second is for change.
async fn watch(node: &TestNode) -> (CoinTracker, Directory, TempDir) {
    watch_addresses(node, |number| key(number).0).await
}

async fn watch_addresses(
    node: &TestNode,
    address: fn(u8) -> Address,
) -> (CoinTracker, Directory, TempDir) {
    let folder = tempfile::tempdir().unwrap();
    let database = Database::open(&folder.path().join("journal"), "test", store::SCHEMA).unwrap();
    let fill = move |tx: &Tx<'_>| {
        store::migrate(tx)?;
        let follower = followers::register(tx, &[(CHAIN, "node".to_owned())])?[0];
        followers::open_cursor(tx, follower, 1)?;
        let range = addresses::open_range(tx, CHAIN, "deposit", [0; 32], false, 3)?.id;
        let all =
            [(1, "hot/1"), (2, "hot"), (3, "hot/3")].map(|(n, account): (u8, _)| DerivedAddress {
                position: n.into(),
                address: address(n).to_string(),
                account: account.to_owned(),
            });
        addresses::add(tx, CHAIN, &[AddressBatch { range, derived: 3, addresses: all.into() }])?;
        Ok((follower, addresses::load(tx, CHAIN, &BTreeSet::new())?))
    };
    let (follower, accounts) = database.transact(fill).await.unwrap();
    let policy = include_bytes!("../../../../../examples/policies/tiers.toml");
    let directory = Directory {
        chain: CHAIN,
        quorum: 1,
        accounts: Arc::new(accounts),
        tokens: BTreeSet::new(),
        last_scan: 1,
        policy: Arc::new(Document::parse(policy).unwrap()),
        blocked: Arc::default(),
    };
    let endpoint = node.account().await.endpoints.iter().next().unwrap().clone();
    (
        CoinTracker { blocks: BitcoinBlocks::new(endpoint, None), database, follower },
        directory,
        folder,
    )
}

/// Scans with a new task for each part, as after a restart.
async fn scan(tracker: &CoinTracker, part_size: usize) {
    let scanner =
        || CoinScanner { part_size, ..CoinScanner::new(tracker.clone(), CHAIN, String::new()) };
    while scanner().scan_part(1).await.unwrap() {}
}

fn movements(block: &Block) -> Vec<(MovementKind, &str)> {
    block.movements.iter().map(|it| (it.kind, it.amount.as_str())).collect()
}

/// Returns a node whose block 0 pays the wallet, and a transaction that spends that with change.
fn old_coin() -> (TestNode, ::bitcoin::Transaction) {
    let node = TestNode::default();
    let coin = node.pay(&[(key(1).0, 50_000)]);
    (node, spend(coin, &[(key(66).0, 20_000), (key(2).0, 30_000)]))
}

#[tokio::test]
async fn a_coin_that_is_spent_before_the_scan_is_an_outflow_and_its_change_no_deposit() {
    for is_scanned in [false, true] {
        let (node, theft) = old_coin();
        let (tracker, directory, _folder) = watch(&node).await;
        node.mine(&[], vec![theft]);
        if is_scanned {
            scan(&tracker, MAX_SCRIPTS).await;
        }
        let block = tracker.block(1, &directory).await.unwrap();
        assert_eq!(movements(&block), [(MovementKind::Transaction, "20000")]);
    }
}

#[tokio::test]
async fn on_an_old_node_the_witness_reveals_a_coin_that_is_spent_before_the_scan() {
    let p2wpkh = |number| {
        let key = ::bitcoin::CompressedPublicKey::from_slice(&key(number).1).unwrap();
        let address = ::bitcoin::Address::p2wpkh(&key, ::bitcoin::Network::Regtest);
        Address::parse(&address.to_string()).unwrap()
    };
    let node = TestNode::default();
    node.state().is_old = true;
    let coin = node.pay(&[(p2wpkh(1), 50_000)]);
    let mut theft = spend(coin, &[(p2wpkh(66), 20_000), (p2wpkh(2), 30_000)]);
    theft.input[0].witness.push(key(1).1);
    let (tracker, directory, _folder) = watch_addresses(&node, p2wpkh).await;
    node.mine(&[], vec![theft]);
    scan(&tracker, MAX_SCRIPTS).await;
    let block = tracker.block(1, &directory).await.unwrap();
    assert_eq!(movements(&block), [(MovementKind::Transaction, "0")]);
}

#[tokio::test]
async fn a_scan_resumes_at_its_position_and_then_serves_later_blocks() {
    let (node, theft) = old_coin();
    let (tracker, directory, _folder) = watch(&node).await;
    scan(&tracker, 2).await;
    let onward = spend(::bitcoin::OutPoint::new(theft.compute_txid(), 0), &[]);
    node.mine(&[], vec![theft, onward]);
    let block = tracker.block(1, &directory).await.unwrap();
    assert_eq!(movements(&block), [(MovementKind::Transaction, "20000")]);
    assert_eq!([node.calls("start"), node.calls("getblock")], [2, 1]);
}

#[tokio::test]
async fn on_an_old_node_only_a_block_that_may_spend_an_old_coin_waits_for_the_scan() {
    let (node, theft) = old_coin();
    node.state().is_old = true;
    let (tracker, directory, _folder) = watch(&node).await;
    node.pay(&[(key(3).0, 700)]);
    let block = tracker.block(1, &directory).await.unwrap();
    assert_eq!(movements(&block), [(MovementKind::Deposit, "700")]);
    node.mine(&[], vec![theft]);
    // A scan answers with the state at its start.
    let (earlier, ..) = watch(&old_coin().0).await;
    let slow_scan = async {
        while node.calls("getblock") < 3 {
            sleep(Duration::from_millis(10)).await;
        }
        scan(&CoinTracker { blocks: earlier.blocks, ..tracker.clone() }, MAX_SCRIPTS).await;
    };
    let (block, ()) = tokio::join!(tracker.block(2, &directory), slow_scan);
    assert_eq!(movements(&block.unwrap()), [(MovementKind::Transaction, "20000")]);
}

#[tokio::test]
async fn a_scan_with_an_oversized_reply_is_split() {
    let (node, _) = old_coin();
    node.state().is_scan_too_large = true;
    let (tracker, _, _folder) = watch(&node).await;
    let mut scanner = CoinScanner::new(tracker, CHAIN, String::new());
    while scanner.scan_part(1).await.unwrap() {}
    assert_eq!(node.calls("start"), 4);
}
