//! Coins of a Bitcoin network at one block, for proofs of reserves.

use std::collections::BTreeSet;

use ::bitcoin::{OutPoint, Script, ScriptBuf, TxOut};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use quorate_policy::chain::{Address, Asset};
use serde::de::IgnoredAny;
use serde_json::json;

use super::{
    coins::{Coin, total},
    node::Node,
    script_of,
};
use crate::{
    holdings::{CONCURRENCY, Comparison, Snapshot, Utxo},
    rpc::{Endpoint, Endpoints, RpcError},
};

/// The most blocks after a proof's block that are searched for spends: about two weeks.
const MAX_LATER_BLOCKS: u64 = 2_016;

/// The state of a stated coin on the chain.
enum CoinState {
    /// No such output pays this amount to this address.
    Missing,
    Unspent,
    Spent,
}

/// Reads the confirmed coins of all addresses in one scan of the UTXO set.
pub async fn read(endpoints: Endpoints, addresses: &[Address]) -> Result<Snapshot, RpcError> {
    let owners: Vec<(Address, ScriptBuf)> =
        addresses.iter().filter_map(|address| Some((*address, script_of(address)?))).collect();
    let scripts: Vec<&Script> = owners.iter().map(|(_, script)| script.as_script()).collect();
    let (block, mut found) = Node::new(endpoints).scan(&scripts).await?;

    let mut snapshot = Snapshot::new(block.height, Some(block.hash.to_string()));
    for (address, script) in &owners {
        let coins = found.remove(script).unwrap_or_default();
        snapshot.add(*address, Asset::Native, total(&coins).into());
        if let Some(holdings) = snapshot.accounts.get_mut(address) {
            let utxo = |Coin { outpoint, value, height, .. }| Utxo { outpoint, value, height };
            holdings.coins = coins.into_iter().map(utxo).collect();
        }
    }
    Ok(snapshot)
}

/// Checks that each coin existed at the block: it was created by then, and is either still unspent
/// or was spent in a later block.
pub async fn compare(endpoints: Endpoints, snapshot: &Snapshot) -> Result<Comparison, RpcError> {
    let node = Node::new(endpoints);
    let block = snapshot.block;
    let newest_block = node.tip().await?.height;
    let hash = if block <= newest_block { Some(node.hash_at(block).await?) } else { None };
    if let Some(mismatch) = snapshot.block_mismatch(newest_block, hash.map(|hash| hash.to_string()))
    {
        return Ok(Comparison { newest_block, mismatches: vec![mismatch] });
    }

    let mut coins: Vec<(Address, Utxo)> = Vec::new();
    for (address, holdings) in &snapshot.accounts {
        coins.extend(holdings.coins.iter().map(|coin| (*address, *coin)));
    }
    let checks: Vec<_> = coins.iter().map(|coin| coin_state(&node, *coin)).collect();
    let states: Vec<CoinState> = stream::iter(checks).buffered(CONCURRENCY).try_collect().await?;

    let mut mismatches = Vec::new();
    let mut spent = BTreeSet::new();
    for ((address, Utxo { outpoint, value, height }), state) in coins.into_iter().zip(states) {
        match state {
            CoinState::Missing => mismatches.push(format!(
                "block {height} has no output {outpoint} that pays {value} satoshi to {address}"
            )),
            CoinState::Unspent => {}
            CoinState::Spent => {
                spent.insert(outpoint);
            }
        }
    }

    // A block that arrived during the checks may hold a spend.
    let newest_block = node.tip().await?.height;
    let last = newest_block.min(block.saturating_add(MAX_LATER_BLOCKS));
    remove_later_spends(&node, &mut spent, block, last).await?;
    mismatches.extend(spent.iter().map(|outpoint| {
        if last == newest_block {
            return format!("coin {outpoint} was already spent at block {block}");
        }
        format!(
            "coin {outpoint} is spent, but not in the {MAX_LATER_BLOCKS} blocks after block {block}; ask for a newer proof"
        )
    }));
    Ok(Comparison { newest_block, mismatches })
}

async fn coin_state(node: &Node, (address, coin): (Address, Utxo)) -> Result<CoinState, RpcError> {
    let pays = |output: TxOut| {
        output.value.to_sat() == coin.value && Some(output.script_pubkey) == script_of(&address)
    };
    if !funding_output(node, coin).await?.is_some_and(pays) {
        return Ok(CoinState::Missing);
    }
    let params = &json!([coin.outpoint.txid.to_string(), coin.outpoint.vout, false]);
    let ask = |endpoint: Endpoint| async move {
        Ok(endpoint.call::<Option<IgnoredAny>>("gettxout", params.clone()).await?.is_some())
    };
    let is_unspent = node.endpoints().ranked(ask).await?;
    Ok(if is_unspent { CoinState::Unspent } else { CoinState::Spent })
}

/// Returns `None` if the block at the coin's height does not create it.
async fn funding_output(node: &Node, coin: Utxo) -> Result<Option<TxOut>, RpcError> {
    let Utxo { outpoint, height, .. } = coin;
    let transaction = match node.transaction(outpoint.txid, height).await {
        Ok(transaction) => Some(transaction),
        // Only the block itself tells a missing transaction from a failing endpoint.
        Err(_) => {
            let transactions = block_at(node, height).await?.txdata;
            transactions.into_iter().find(|tx| tx.compute_txid() == outpoint.txid)
        }
    };
    let index = usize::try_from(outpoint.vout).unwrap_or(usize::MAX);
    Ok(transaction.and_then(|tx| tx.output.into_iter().nth(index)))
}

/// Removes the outputs that the blocks after `block` spend, up to and including `last`.
async fn remove_later_spends(
    node: &Node,
    outpoints: &mut BTreeSet<OutPoint>,
    block: u64,
    last: u64,
) -> Result<(), RpcError> {
    for height in block.saturating_add(1)..=last {
        if outpoints.is_empty() {
            break;
        }
        for input in block_at(node, height).await?.txdata.iter().flat_map(|tx| &tx.input) {
            outpoints.remove(&input.previous_output);
        }
    }
    Ok(())
}

async fn block_at(node: &Node, height: u64) -> Result<::bitcoin::Block, RpcError> {
    node.block(node.hash_at(height).await?).await.map_err(|error| {
        RpcError::Unavailable(format!(
            "block {height} is unavailable; if the endpoint has pruned it, use an unpruned node ({error})"
        ))
    })
}
