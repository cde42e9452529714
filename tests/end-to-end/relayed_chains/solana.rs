//! Solana's own runtime, behind `tests/chains/solana_rpc.py`.

use std::time::Duration;

use quorate_client::TransferState;
use quorate_policy::{
    chain::Address,
    solana::{TokenProgram, associated_token_account},
};
use quorate_testkit::wait::eventually;
use serde_json::{Value, json};

use super::{Backend, TestWallet, server::Server, transfer};

pub(crate) const CHAIN: &str = "solana:localnet";
pub(super) const SOL: u64 = 1_000_000_000;
pub(super) const MARKER_LAMPORTS: u64 = 890_880;
/// The name, mint and program of each token.
pub(crate) const TOKENS: [(&str, u8, &str); 2] = [
    ("USDC", 0x70, "TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA"),
    ("PYUSD", 0x71, "TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb"),
];

fn address(byte: u8) -> String {
    Address::from_bytes([byte; 32]).to_string()
}

pub(super) fn wallet() -> TestWallet<'static> {
    let tokens = TOKENS.map(|(name, mint, _)| (format!("spl:{}", address(mint)), name));
    let tokens = Some(("spl_transfer", tokens.into()));
    TestWallet { id: "sol", scheme: "ed25519", chain: CHAIN, max_fee: "100000", tokens }
}

/// Waits until this many transactions are held back, and returns their markers.
async fn held_markers(chain: &Server, count: usize) -> Value {
    let markers = || chain.call("testHeldMarkers", &json!([]));
    eventually("a broadcast", || markers().as_array().is_some_and(|it| it.len() == count)).await;
    markers()
}

pub(super) async fn pay(backend: &Backend, chain: &Server) {
    let (wallet, child) = (backend.address("sol").await, backend.address("sol/7").await);
    let lamports = |address: &str| chain.call("testBalance", &json!([address]));
    chain.call("testAirdrop", &json!([wallet, 10 * SOL]));
    chain.call("testSetPriorityFee", &json!([20_000]));

    // Two attempts both reach the chain, and the marker lets one of them pay.
    chain.call("testHold", &json!([]));
    let twice = backend.send(&transfer("sol", "1 SOL", &address(1), "sol-twice")).await;
    held_markers(chain, 1).await;
    chain.call("testExpireBlockhash", &json!([]));
    let markers = held_markers(chain, 2).await;
    assert_eq!(markers[0], markers[1]);
    chain.call("testRelease", &json!([]));
    let paid = backend.reaches(&twice, TransferState::Final).await;
    assert_eq!((paid.attempts.len(), paid.fee.as_deref()), (2, Some("6200")));
    assert_eq!(lamports(&address(1)), SOL);
    backend.has_balance("sol", "native", 9 * SOL - MARKER_LAMPORTS - 6_200 - 7_400).await;

    // Somebody else funds the marker first.
    chain.call("testHold", &json!([]));
    let stopped = backend.send(&transfer("sol", "1 SOL", &address(2), "sol-stopped")).await;
    chain.call("testAirdrop", &json!([held_markers(chain, 1).await[0], SOL]));
    chain.call("testRelease", &json!([]));
    let unpaid = backend.reaches(&stopped, TransferState::Unknown).await;
    assert_eq!(unpaid.problem.as_deref(), Some("conflict_key_used"));
    assert_eq!(lamports(&address(2)), 0);

    // Tokens of both programs go to an owner without token accounts. The sender's are frozen at
    // first, and a deposit address has no SOL.
    let set_tokens = |owner: &str, is_frozen: bool| {
        for (_, mint, program) in TOKENS {
            chain.call(
                "testSetTokens",
                &json!([owner, address(mint), program, 100_000_000, is_frozen]),
            );
        }
    };
    set_tokens(&wallet, true);
    set_tokens(&child, false);
    let mut payments = Vec::new();
    for (name, ..) in TOKENS {
        let mut order = transfer("sol", &format!("25 {name}"), &address(3), &format!("sol-{name}"));
        "invoice 7".clone_into(&mut order.memo);
        payments.push(backend.send(&order).await);
    }
    let sweep = backend.send(&transfer("sol/7", "100 USDC", &wallet, "sol-sweep")).await;
    let [owner, mint] = [&child, &address(0x70)].map(|it| Address::parse(it).expect("an address"));
    let account = associated_token_account(&owner, &mint, TokenProgram::Token).expect("an account");
    let lost = backend.send(&transfer("sol", "1 SOL", &account.to_string(), "sol-lost")).await;
    for transfer in payments.iter().chain([&lost]) {
        backend.is_blocked(transfer, "would_revert").await;
    }
    backend.is_blocked(&sweep, "no_gas").await;
    set_tokens(&wallet, false);
    chain.call("testAirdrop", &json!([child, SOL]));
    for transfer in payments.iter().chain([&sweep]) {
        backend.reaches(transfer, TransferState::Final).await;
    }
    for (_, mint, program) in TOKENS {
        assert_eq!(
            chain.call("testTokens", &json!([address(3), address(mint), program])),
            25_000_000
        );
    }
    backend.has_balance("sol", &format!("spl:{mint}"), 175_000_000).await;

    // An expired transfer is unpaid once its blockhash has expired too, by the chain's clock.
    chain.call("testHold", &json!([]));
    let mut order = transfer("sol", "1 SOL", &address(4), "sol-expired");
    order.lifetime = Duration::from_secs(12);
    let expiry = tokio::time::sleep(order.lifetime);
    let expired = backend.send(&order).await;
    held_markers(chain, 1).await;
    expiry.await;
    chain.call("testExpireBlockhash", &json!([]));
    chain.call("testSkipSeconds", &json!([600]));
    let unpaid = backend.reaches(&expired, TransferState::Unknown).await;
    assert_eq!(unpaid.problem.as_deref(), Some("expired"));
}
