//! Sweeps on Solana's own runtime.

use quorate_policy::chain::Address;
use serde_json::json;

use super::{Fixture, WalletSpec, number};
use crate::relayed_chains::{
    server::Server,
    solana::{CHAIN, TOKENS},
};

const SOL: u64 = 1_000_000_000;
/// The rent of the marker, and the sender's own minimum balance.
const RESERVE: u64 = 2 * 890_880;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: starts a relayer and a watcher"]
async fn coins_and_a_token_with_a_fee_are_swept() {
    let Some(chain) = Server::solana() else { return };
    let (name, mint, program) = TOKENS[1];
    let mint = Address::from_bytes([mint; 32]).to_string();
    let tokens = [(&*format!("spl:{mint}"), name)];
    let tokens = Some(("spl_transfer", &tokens[..]));
    let spec = WalletSpec {
        chain: CHAIN,
        scheme: "ed25519",
        max_fee: "100000",
        tokens,
        top_up_limit: SOL / 100,
    };
    let mut fixture = Fixture::create(&spec).await;
    let tables = chain.tables("");
    chain.call("testAirdrop", &json!([fixture.main, SOL]));
    let holder = fixture.address(1).await;
    chain.call("testSetTokens", &json!([holder, mint, program, 100_000_000, false]));
    chain.call("testSetTransferFee", &json!([holder, mint, 100]));
    fixture.start_relayer(&tables);
    fixture.start_watcher(&tables).await;

    chain.call("testAirdrop", &json!([fixture.address(0).await, SOL]));
    fixture.books_show("native", |lamports| lamports == u128::from(SOL)).await;
    let pass = fixture.sweep(&["0.1 SOL"], &[]);
    // The base fee, and 60,000 compute units at 10,000 micro-lamports.
    let fee_cap = 5 * (5_000 + 600);
    assert_eq!(number(&pass["sweeps"][0]["amount"]), u128::from(SOL - RESERVE - fee_cap));
    assert_eq!(fixture.are_paid(&pass).await.len(), 1);

    // Only a token transfer gets a top-up, so only its status may promise one.
    chain.call("testAirdrop", &json!([fixture.address(2).await, SOL]));
    let whole = fixture.send(2, "1 SOL", "whole");
    let blocked = fixture.until(&whole, |it| it.problem.is_some()).await;
    assert_eq!(blocked.problem.as_deref(), Some("no_gas"));
    let taxed = fixture.is_paid(&fixture.send(1, &format!("all {name}"), "taxed")).await;
    assert_eq!(taxed.amount_received.as_deref(), Some("99000000"));
    assert_eq!(chain.call("testTokens", &json!([fixture.main, mint, program])), 99_000_000);
}
