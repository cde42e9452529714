//! Runs the services' readers against one Tron endpoint.

use serde::de::IgnoredAny;

use super::{
    TronBalances, TronBlocks,
    node::{Node, SOLID},
    progress::receipt,
    transaction::TronAddress,
};
use crate::{
    capabilities::{
        EndpointCheck, RECENT_DEPTH,
        Service::{Relayer, Watcher},
    },
    rpc::{Endpoints, RpcError},
};

const UNUSED: TronAddress = TronAddress(alloy_primitives::Address::repeat_byte(1));

pub(crate) async fn run(check: &mut EndpointCheck<'_>) -> Result<(), RpcError> {
    let endpoint = check.endpoint;
    let node = Node::new(Endpoints::only(endpoint.clone()));
    let blocks = TronBlocks::new(endpoint.clone());
    let recent = node.height().await?.saturating_sub(RECENT_DEPTH).max(1);

    let solid = async { node.solid_block(node.solid_head().await?.number).await };
    let effect =
        "no transfer or deposit becomes final; serve /wallet and /walletsolidity at one URL";
    check.required("solidified blocks", &[Relayer, Watcher], effect).record(solid.await);

    let unknown = receipt(endpoint, SOLID, &hex::encode([1; 32])).await;
    let effect =
        "transfers cannot be settled; on a lite node, set openHistoryQueryWhenLiteFN = true";
    check.required("receipts", &[Relayer], effect).record(unknown);

    // The block reader asks for no receipts of an empty block.
    let receipts = blocks.receipts_at::<IgnoredAny>(recent).await;
    let effect = "the watcher sees nothing; on a lite node, set openHistoryQueryWhenLiteFN = true";
    check.required("block receipts", &[Watcher], effect).record(receipts);

    match check.service {
        Relayer => {
            let token = check.sample_token().and_then(TronAddress::of_token);
            let prepared = prepare_transfer(&node, token).await;
            let effect = "the relayer pays nothing; allow the call, or use another endpoint";
            check.required("transfer preparation", &[Relayer], effect).record(prepared);
        }
        Watcher => {
            let pairs = UNUSED.to_address().map(|owner| check.sample_balances(owner));
            let reader = TronBalances::new(endpoint.clone());
            let balances = reader.read(&pairs.unwrap_or_default()).await;
            let effect = "the books are not reconciled; allow the call, or use another endpoint";
            check.required("balances", &[Watcher], effect).record(balances);

            let block = async { blocks.block(recent, check.directory()?).await }.await;
            let effect = "the watcher sees nothing; use another endpoint";
            check.required("whole blocks", &[Watcher], effect).record(block);
        }
    }
    Ok(())
}

/// Makes the reads that precede an attempt. Only tokens need simulations.
async fn prepare_transfer(node: &Node, token: Option<TronAddress>) -> Result<(), RpcError> {
    node.prices().await?;
    node.account(UNUSED).await?;
    node.resources(UNUSED).await?;
    if let Some(token) = token {
        node.token_balance(token, UNUSED).await?;
    }
    Ok(())
}
