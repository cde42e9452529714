//! A model of Tron that verifies transactions with tronpy: `tests/chains/tron_api.py`.

use quorate_client::TransferState;
use quorate_testkit::wait::eventually;
use serde_json::json;

use super::{Backend, TestWallet, server::Server, transfer};

pub(super) const CHAIN: &str = "tron:nile";
pub(super) const TOKEN: &str = "TR7NHqjeKQxGTCi8q8ZY4pL8otSzgjLj6t";
pub(super) const PAYEE: &str = "TXka46PPwttNPWfFDPtt3GUodbPThyufaV";
pub(super) const TRX: u64 = 1_000_000;

pub(super) fn wallet() -> TestWallet<'static> {
    let tokens = Some(("trc20_transfer", vec![(format!("trc20:{TOKEN}"), "USDT")]));
    TestWallet { id: "tron", scheme: "ecdsa", chain: CHAIN, max_fee: "20 TRX", tokens }
}

pub(super) async fn pay(backend: &Backend, chain: &Server) {
    let wallet = backend.address("tron").await;
    let add = |token: &str, address: &str, amount: u64| {
        chain.post("test/balance", &json!({"token": token, "address": address, "add": amount}))
    };
    let set = |attributes| chain.post("test/set", &attributes);
    let send = async |amount, name| {
        let mut order = transfer("tron", amount, PAYEE, name);
        "invoice 7".clone_into(&mut order.memo);
        backend.send(&order).await
    };
    // Waits until a transaction has been sent twice and lost.
    let send_and_lose = async |amount, name| {
        set(json!({"dropped": 0}));
        let sent = send(amount, name).await;
        eventually("a rebroadcast", || set(json!({}))["dropped"].as_u64() >= Some(2)).await;
        sent
    };

    // Two equal transfers are built in one step, once the wallet can pay for them.
    add(TOKEN, &wallet, 100 * TRX);
    let payments =
        [send("2 TRX", "trx-1").await, send("2 TRX", "trx-2").await, send("25 USDT", "usdt").await];
    for (transfer, problem) in payments.iter().zip(["no_funds", "no_funds", "no_gas"]) {
        backend.is_blocked(transfer, problem).await;
    }
    add("", &wallet, 100 * TRX);
    let mut fees = 0;
    for transfer in &payments {
        let paid = backend.reaches(transfer, TransferState::Final).await;
        fees += paid.fee.expect("a fee").parse::<u64>().expect("sun");
    }
    assert_eq!([add("", PAYEE, 0), add(TOKEN, PAYEE, 0)], [4 * TRX, 25 * TRX]);
    backend.has_balance("tron", "native", 96 * TRX - fees).await;

    // A node refuses a transaction, and calls its repeats duplicates.
    set(json!({"refused": []}));
    let refused = send("1 USDT", "usdt-refused").await;
    eventually("three repeats", || set(json!({}))["refused"].get(3).is_some()).await;
    let status = backend.until(&refused, |it| it.problem.as_deref() == Some("rejected")).await;
    assert_eq!(status.state, TransferState::Signed);
    set(json!({"refused": null}));
    backend.reaches(&refused, TransferState::Final).await;

    // The transaction runs out of energy. The observer confirms that, and a new round pays.
    let starved = send_and_lose("5 USDT", "usdt-starved").await;
    set(json!({"energy": 90_000, "dropped": null}));
    let paid = backend.reaches(&starved, TransferState::Final).await;
    assert_eq!((paid.round, paid.attempts.len()), (1, 2));
    assert_eq!(add(TOKEN, PAYEE, 0), 31 * TRX);

    // A transaction is unpaid once a solidified block is later than its expiration.
    let lost = send_and_lose("1 TRX", "trx-lost").await;
    set(json!({"skipped_ms": 7 * 60 * 60 * 1000}));
    backend.until(&lost, |it| it.round > 0).await;
    assert_eq!(add("", PAYEE, 0), 4 * TRX);
}
