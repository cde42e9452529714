//! Runs the services' readers against one Bitcoin endpoint.

use ::bitcoin::{Block, OutPoint};

use super::{
    fees::{FeeReader, block_rates, estimate},
    node::{BlockId, Node, Spends},
    scan::is_scanning,
};
use crate::{
    capabilities::{
        EndpointCheck,
        Service::{Relayer, Watcher},
    },
    rpc::{Endpoints, RpcError},
};

pub(crate) async fn run(check: &mut EndpointCheck<'_>) -> Result<(), RpcError> {
    let endpoint = check.endpoint;
    let node = Node::new(Endpoints::only(endpoint.clone()));
    let tip = node.tip().await?;

    let block = node.block(tip.hash).await;
    if let (Relayer, Ok(block)) = (check.service, &block) {
        let prepared = prepare_transfer(&node, tip, block).await;
        let effect = "the relayer pays nothing; allow getmempoolinfo, getmempoolentry, gettxout and getrawtransaction";
        check.required("transfer preparation", &[Relayer], effect).record(prepared);
    }
    let effect = "no transfer or deposit is seen; allow getblock";
    check.required("whole blocks", &[Relayer, Watcher], effect).record(block);

    // A scan itself would occupy the node for minutes.
    let effect = "it cannot find a wallet's existing coins; allow scantxoutset, on at least one endpoint of a relayer";
    check.required("coin scans", &[Watcher], effect).record(is_scanning(endpoint).await);

    let rate = estimate(endpoint.clone()).await;
    let effect = "with no fee estimate, the relayer goes by recent blocks and may offer too little; let the node run longer, or set min_fee_rate";
    check.optional("fee estimates", effect).record_support(rate.map(|rate| rate.is_some()));

    let effect = "recent blocks cannot replace a missing fee estimate; set min_fee_rate";
    check.optional("block statistics", effect).record(block_rates(endpoint, tip.height).await);

    let oldest = async { node.block(node.hash_at(tip.height.min(1)).await?).await };
    let effect = "it cannot supply the funding transactions of old coins, or the blocks of a long outage; add an unpruned node";
    check.optional("old blocks", effect).record(oldest.await);

    let outputs = node.spent_outputs(tip.hash).await;
    let effect = "the watcher may wait for its coin scan, and misses Taproot coins that are spent before it; use a node that serves getblock at verbosity 3";
    check
        .optional("spent outputs", effect)
        .record_support(outputs.map(|outputs| outputs.is_some()));
    Ok(())
}

/// Makes the reads that precede an attempt or its replacement, for a coin of the newest block.
async fn prepare_transfer(node: &Node, tip: BlockId, block: &Block) -> Result<(), RpcError> {
    FeeReader::default().read(node.endpoints(), tip).await?;

    // Nodes do not serve the transaction of the genesis block.
    if tip.height > 0
        && let Some(coinbase) = block.coinbase()
    {
        let txid = coinbase.compute_txid();
        node.is_spent(OutPoint::new(txid, 0), Spends::WithMempool).await?;
        node.evicted_fees(txid).await?;
        node.transaction(txid, tip.height).await?;
    }
    Ok(())
}
