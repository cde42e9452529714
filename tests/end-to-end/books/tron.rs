//! The books on the model of Tron, behind TronGrid's rate limit and through a suspension.

use quorate_client::{Transfer, TransferState, books::RowKind};
use quorate_founding::sample::INITIATOR;
use quorate_testkit::edit::EditText as _;
use serde_json::{Value, json};

use super::expected::{COIN, ExpectedBooks, ExpectedRow};
use crate::{
    providers::{
        chain::{TRON, TRON_PAYER_SECRET, TestChain},
        deployment::{Deployment, KeyOrigin},
    },
    relayer::proxy::Profile,
};

const TRX: i128 = 1_000_000;

/// Adds to a balance without a transaction, and returns it. The coin's token is empty.
async fn add_balance(chain: &TestChain, token: &str, address: &str, amount: i128) -> i128 {
    let change = json!({"token": token, "address": address, "add": amount});
    chain.call("test/balance", change).await.as_i64().expect("a balance").into()
}

/// Returns the block and the fee of a transaction.
async fn receipt(deployment: &Deployment, hash: &Value) -> (u64, i128) {
    let read = || deployment.chain.call("wallet/gettransactioninfobyid", json!({"value": hash}));
    deployment.watcher.until("a receipt", async || read().await["id"] == *hash).await;
    let receipt = read().await;
    let number = |field: &str| receipt[field].as_u64().expect("a number");
    (number("blockNumber"), number("fee").into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for solidified blocks"]
async fn add_up_and_report_a_balance_that_changes_without_a_transaction() {
    let edit = |policy: String| policy.edit("m/2/*", "m/2/0-3");
    let created = Deployment::create_with(TRON, 1, KeyOrigin::Generated, edit).await;
    let Some(mut deployment) = created else { return };
    let token = deployment.chain.token().1.to_owned();
    let asset = format!("trc20:{token}");
    let mut addresses = Vec::new();
    for wallet in ["hot", "deposits", "deposits/0", "deposits/1"] {
        addresses.push(deployment.address(wallet).await);
    }
    let [hot, main, first, second] = [0, 1, 2, 3].map(|index| addresses[index].as_str());
    let balances = addresses.iter().flat_map(|it| [(it, COIN, ""), (it, &asset, &token)]);
    let mut expected = ExpectedBooks::default();
    for (address, asset, token) in balances.clone() {
        let balance = add_balance(&deployment.chain, token, address, 0).await;
        expected.add(ExpectedRow::new(RowKind::Opening, address, asset, balance));
    }
    deployment.chain.call("test/set", json!({"block_seconds": 1})).await;
    deployment.providers[0].set(Profile::Ban);
    deployment.watcher_tables = "[books]\ncalls_per_day = 345600\n".to_owned();
    deployment.start("poll_interval = \"1s\"", "calls_per_second = 12").await;
    let (chain, watcher) = (&deployment.chain, &deployment.watcher);
    expected.are_reconciled(watcher, 0).await;

    deployment.providers[0].set(Profile::Suspended);
    for (to, asset, token, is_forwarded) in
        [(first, COIN, "", false), (second, &asset, &token, false), (hot, COIN, "", true)]
    {
        let secret = hex::encode(TRON_PAYER_SECRET);
        let payment = json!({"secret": secret, "token": token, "to": to, "amount": 50 * TRX,
            "is_forwarded": is_forwarded});
        let hash = chain.call("test/send", payment).await;
        let row = ExpectedRow::new(RowKind::Deposit, to, asset, 50 * TRX);
        expected.add_mined(&hash, receipt(&deployment, &hash).await.0, [row]);
    }
    super::watcher_is_refused(&deployment).await;
    deployment.providers[0].set(Profile::Ban);
    let customer = deployment.customers.address(0).expect("an address");
    let mut transfers = Vec::new();
    for (kind, wallet, sides, asset) in [
        (RowKind::Sweep, "deposits/0", [first, main], COIN),
        (RowKind::Sweep, "deposits/1", [second, main], &asset),
        (RowKind::Deposit, "hot", [hot, first], &asset),
        (RowKind::Withdrawal, "hot", [hot, &customer], COIN),
    ] {
        let amount = format!("{} base units of {asset}", 20 * TRX);
        let transfer =
            Transfer::new(wallet, amount, sides[1], transfers.len().to_string(), INITIATOR);
        transfers.push((deployment.send(transfer).await, kind, sides, asset));
    }
    for (id, kind, sides, asset) in transfers {
        let is_final =
            |status: &quorate_client::TransferStatus| status.state == TransferState::Final;
        let mut paid = vec![(deployment.until(id, is_final).await, kind, sides, asset)];
        if sides[0] == second {
            let top_up = deployment.client.transfer_by_key("gas", &format!("gas:{id}:0")).await;
            let top_up = deployment.until(top_up.expect("a top-up").id, is_final).await;
            paid.push((top_up, RowKind::TopUp, [main, second], COIN));
        }
        for (status, kind, sides, asset) in paid {
            let hash = json!(status.transaction_hash);
            let (block, fee) = receipt(&deployment, &hash).await;
            let amount =
                if kind == RowKind::TopUp { status.amount.parse().expect("sun") } else { 20 * TRX };
            let rows = ExpectedRow::pair(kind, sides, asset, amount).into_iter();
            let fee = ExpectedRow::new(RowKind::Fee, sides[0], COIN, -fee);
            expected.add_mined(&hash, block, rows.filter(|it| it.address != customer).chain([fee]));
        }
    }
    expected.are_booked(watcher).await;

    // No block names the address, and Tron has no old state in which to search.
    add_balance(chain, "", first, 7).await;
    expected.add(ExpectedRow::new(RowKind::Unexplained, first, COIN, 7));
    let books = expected.are_reconciled(watcher, chain.height().await).await;
    for (address, asset, token) in balances {
        assert_eq!(books.balance(address, asset), add_balance(chain, token, address, 0).await);
    }
    let is_reported = async || !watcher.events("balance-unexplained").is_empty();
    watcher.until("balance.unexplained", is_reported).await;
    assert!(!watcher.is_frozen().await);
}
