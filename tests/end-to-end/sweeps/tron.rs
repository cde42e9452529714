//! Sweeps on the model of Tron.

use serde_json::json;

use super::{Fixture, WalletSpec};
use crate::{
    chain_services::chain_tables,
    providers::chain::{TRON, TRON_PAYER_SECRET, TestChain},
};

const TRX: u64 = 1_000_000;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: waits for solidified blocks"]
async fn coins_and_tokens_are_swept() {
    let Some(chain) = TestChain::start(TRON).await else { return };
    chain.call("test/set", json!({"block_seconds": 0.2})).await;
    let usdt = format!("trc20:{}", chain.token().1);
    let tokens = [(usdt.as_str(), "USDT")];
    let tokens = Some(("trc20_transfer", &tokens[..]));
    let spec = WalletSpec {
        chain: TRON,
        scheme: "ecdsa",
        max_fee: "50 TRX",
        tokens,
        top_up_limit: 100 * TRX,
    };
    let mut fixture = Fixture::create(&spec).await;
    chain.fund(&fixture.main, 10, 0).await;
    let tables = chain_tables(TRON, &chain.url(), "");
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;

    let secret = hex::encode(TRON_PAYER_SECRET);
    let to = fixture.address(0).await;
    chain
        .call("test/send", json!({"secret": secret, "token": "", "to": to, "amount": 100 * TRX}))
        .await;
    chain.pay(&fixture.address(1).await, 25 * TRX).await;
    fixture.books_show("native", |sun| sun == u128::from(100 * TRX)).await;
    fixture.books_show(&usdt, |units| units == u128::from(25 * TRX)).await;
    let pass = fixture.sweep(&["50 TRX", "10 USDT"], &[]);
    let paid = fixture.are_paid(&pass).await;
    assert_eq!((paid.len(), paid[0].as_str()), (2, "deposits/1 25 USDT"));
    assert!(paid[1].starts_with("deposits/0 9"), "{paid:?}");
    assert_eq!(chain.tokens(&fixture.main).await, 25 * TRX);
    assert_eq!(fixture.is_paid(&pass["sweeps"][0]).await.amount_received, None);

    for child in [0, 1] {
        let left = chain.coins(&fixture.address(child).await).await;
        assert!(left < u128::from(2 * TRX), "deposits/{child} keeps {left} sun");
    }
}
