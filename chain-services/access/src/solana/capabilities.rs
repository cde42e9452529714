//! Runs the services' readers against one Solana endpoint.

use quorate_policy::{
    chain::Address,
    solana::{Version, build::transfer},
};

use super::{SolanaBalances, SolanaBlocks, history::MarkerHistory, node::Node, progress::statuses};
use crate::{
    capabilities::{
        EndpointCheck,
        Service::{Relayer, Watcher},
    },
    rpc::{Endpoints, RpcError},
};

const UNUSED: Address = Address::Solana([1; 32]);

pub(crate) async fn run(check: &mut EndpointCheck<'_>) -> Result<(), RpcError> {
    let endpoint = check.endpoint;
    let node = Node::new(Endpoints::only(endpoint.clone()));
    let blocks = SolanaBlocks::new(endpoint.clone());
    let slot = blocks.head().await?.final_height;
    let signature = bs58::encode([1; 64]).into_string();

    let history = async {
        MarkerHistory::read(endpoint, UNUSED, UNUSED).await?;
        statuses(endpoint, std::slice::from_ref(&signature)).await
    };
    let effect =
        "transfers cannot be settled; start the node with --enable-rpc-transaction-history";
    check.required("transaction history", &[Relayer], effect).record(history.await);

    let effect = "the relayer cannot price transfers; allow getRecentPrioritizationFees";
    check.required("priority fees", &[Relayer], effect).record(node.market_price(0).await);

    match check.service {
        Relayer => {
            let effect = "the relayer pays nothing; allow the call, or use another endpoint";
            let prepared = prepare_transfer(&node).await;
            check.required("transfer preparation", &[Relayer], effect).record(prepared);
        }
        Watcher => {
            let pairs = check.sample_balances(UNUSED);
            let balances = SolanaBalances::new(endpoint.clone()).read(&pairs).await;
            let effect = "the books are not reconciled; allow getMultipleAccounts";
            check.required("balances", &[Watcher], effect).record(balances);

            let transaction = blocks.transaction(&signature).await;
            let effect = "the watcher cannot verify outflows; allow getTransaction";
            check.required("transactions", &[Watcher], effect).record(transaction);
        }
    }

    let effect = "the watcher sees nothing; allow getBlocksWithLimit";
    check.required("block lists", &[Watcher], effect).record(blocks.slots(slot, slot).await);

    let block = async { blocks.block(slot, check.directory()?).await }.await;
    let effect = "the watcher sees nothing; allow getBlock";
    check.required("whole blocks", &[Watcher], effect).record(block);
    Ok(())
}

/// Makes the reads that precede an attempt. The simulated payment fails, which is an answer too.
async fn prepare_transfer(node: &Node) -> Result<(), RpcError> {
    node.lamports(UNUSED).await?;
    let blockhash = node.blockhash().await?;
    if let Ok(message) = transfer(UNUSED, UNUSED, 1, blockhash, Version::Legacy) {
        node.simulate(&message).await?;
    }
    Ok(())
}
