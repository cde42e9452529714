//! Sample payments that the console demo starts with.

use std::time::Duration;

use quorate_client::{Client, Order, RequestId, State};
use quorate_founding::sample;

use crate::{
    Result,
    demo::{
        report::denial,
        story::{
            self, SOL,
            chains::{self, BITCOIN, CHAIN_ID, ETHEREUM, TOKEN, TOKEN_UNIT},
        },
    },
    local::{Key, LocalCluster},
    transactions::{TOKEN_GAS, erc20_transfer, ethereum, solana::transfer},
};

/// Submits the payments and returns those that need approval. Their nonces and UTXOs do not collide
/// with those of the examples.
pub(super) async fn make(
    cluster: &LocalCluster,
    [hot, _, taproot]: &[Key; 3],
) -> Result<Vec<RequestId>> {
    let sol = |to, lamports| transfer(hot.solana()?, to, lamports, [0xc0; 32]);
    let usdc = |nonce, units| {
        ethereum(CHAIN_ID, nonce, TOKEN_GAS, TOKEN, 0, erc20_transfer(chains::EXCHANGE, units))
    };

    let payments = [
        (story::WALLET, sol(story::EXCHANGE, SOL * 4 / 10)?, "Daily sweep"),
        (BITCOIN, chains::small_withdrawal(taproot, 0xc0, 2_000)?, "To cold storage"),
        (ETHEREUM, usdc(9_000, 950 * TOKEN_UNIT), "Trading fees"),
        (story::WALLET, sol(story::UNLISTED, SOL / 10)?, "Urgent: new account of a supplier"),
        (ETHEREUM, usdc(9_001, 25_000 * TOKEN_UNIT), "Liquidity for next week"),
        (story::WALLET, sol(story::EXCHANGE, 5 * SOL)?, "Rebalancing"),
    ];

    let client = cluster.client("client").await?;
    let initiator = cluster.initiator()?;
    let mut waiting = Vec::new();
    for (number, (wallet, raw, note)) in (1041_u32..).zip(payments) {
        let mut order = Order::new(wallet, raw, format!("treasury-{number}"), sample::INITIATOR);
        order.note = note.to_owned();
        order.lifetime = Duration::from_hours(24);
        match client.submit(&client.prepare(&order, &initiator).await?).await {
            Ok(status) if status.state == State::Announced => waiting.push(status.id),
            Err(error) if denial(&error).is_none() => return Err(error.into()),
            _ => {}
        }
    }

    Ok(waiting)
}

pub(super) async fn awaits_approval_by(
    client: &Client,
    id: RequestId,
    person: &str,
) -> Result<bool> {
    let status = client.status(id).await?;
    let mut candidates =
        status.needs.iter().flat_map(|needs| &needs.groups).flat_map(|group| &group.candidates);
    Ok(status.state == State::Announced && candidates.any(|name| name == person))
}
