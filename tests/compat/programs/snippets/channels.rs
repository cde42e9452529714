//! From docs/library/channels.md.

use quorate_core::id::NodeId;
use quorate_core::party::channel::{Charge, Item, Scheme};

use crate::{Outcome, UnixParty};

fn total_wei(items: &[Item]) -> Option<u128> {
    None
}

fn now_unix_ms() -> u64 {
    0
}

async fn device(party: &mut UnixParty, server: NodeId, transaction: Vec<u8>) -> Outcome {
    let mut channel = party.connect("wallet", server).await?;
    let item = Item::new(Scheme::EcdsaKeccak256, "m/0/0".parse()?, transaction);
    let signatures = channel.sign("payment-17", &[item]).await?;
    Ok(())
}

async fn server(party: &mut UnixParty) -> Outcome {
    let mut channel = party.accept("wallet").await?;
    while let Some(proposal) = channel.next().await? {
        let Some(wei) = total_wei(proposal.items()) else {
            proposal.decline("only plain transfers are allowed").await?;
            continue;
        };
        let charge = Charge::new("eth/day", wei, 10_u128.pow(18), 86_400_000);
        proposal.approve(&[charge], now_unix_ms()).await?;
    }
    Ok(())
}
