//! Balances of an EVM chain at one block, for proofs of reserves.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

use super::{chain::ChainReader, transaction::to_amount};
use crate::{
    holdings::{CONCURRENCY, Comparison, Snapshot},
    rpc::{Endpoints, RpcError},
};

/// Reads balances at the newest final block.
pub async fn read(
    endpoints: Endpoints,
    confirmations: Option<u64>,
    pairs: &[(Address, Asset)],
) -> Result<Snapshot, RpcError> {
    let reader = ChainReader { endpoints, address: alloy_primitives::Address::ZERO, confirmations };
    let finality = reader.finality().await?;
    let hash = reader.final_hash(&finality, finality.height).await?;
    let amounts = balances(&reader, pairs, finality.height).await?;

    let mut snapshot = Snapshot::new(finality.height, Some(hash.to_string()));
    for ((address, asset), amount) in pairs.iter().zip(amounts) {
        snapshot.add(*address, *asset, amount);
    }
    Ok(snapshot)
}

/// Compares the block's hash and the balances at that block.
pub async fn compare(endpoints: Endpoints, snapshot: &Snapshot) -> Result<Comparison, RpcError> {
    let address = alloy_primitives::Address::ZERO;
    let reader = ChainReader { endpoints, address, confirmations: None };
    let block = snapshot.block;
    let newest_block = reader.height().await?;
    let hash = if block <= newest_block { Some(reader.block_hash(block).await?) } else { None };
    if let Some(mismatch) = snapshot.block_mismatch(newest_block, hash.map(|hash| hash.to_string()))
    {
        return Ok(Comparison { newest_block, mismatches: vec![mismatch] });
    }

    let pairs: Vec<_> = snapshot.balances().map(|(address, asset, _)| (address, asset)).collect();
    let found = balances(&reader, &pairs, block).await?;
    let mut mismatches = Vec::new();
    for ((address, asset, stated), found) in snapshot.balances().zip(found) {
        if found != stated {
            mismatches.push(format!(
                "{address} had {found} base units of {asset} at block {block}, not {stated}"
            ));
        }
    }
    Ok(Comparison { newest_block, mismatches })
}

async fn balances(
    reader: &ChainReader,
    pairs: &[(Address, Asset)],
    block: u64,
) -> Result<Vec<Amount>, RpcError> {
    let reads: Vec<_> = pairs.iter().map(|pair| balance(reader, *pair, block)).collect();
    stream::iter(reads).buffered(CONCURRENCY).try_collect().await
}

/// Returns zero for a contract that is not a token.
async fn balance(
    reader: &ChainReader,
    (owner, asset): (Address, Asset),
    block: u64,
) -> Result<Amount, RpcError> {
    let Address::Ethereum(owner) = owner else { return Ok(Amount::ZERO) };
    match reader.balance_of(owner.into(), asset, block).await {
        Ok(amount) => Ok(amount.map_or(Amount::ZERO, to_amount)),
        Err(error @ RpcError::Rejected { .. }) => Err(RpcError::Unavailable(format!(
            "no balance at block {block}; if the endpoint has pruned that state, use an archive node ({error})"
        ))),
        Err(error) => Err(error),
    }
}
