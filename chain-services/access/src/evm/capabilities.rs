//! Runs the services' readers against one EVM endpoint.

use alloy_primitives::{Address, B256, U64};
use alloy_rpc_types_eth::BlockNumberOrTag;
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
};

use super::{
    EvmBalances, EvmBlocks, TraceReader,
    allowances::approval_logs,
    blocks::block_receipts,
    chain::{ChainReader, MinedTransaction, header, transactions},
    extra_fees::ExtraFees,
    logs::account,
    transaction::Call,
};
use crate::{
    balances::BlockRef,
    capabilities::{
        EndpointCheck, OLD_STATE, RECENT_DEPTH, RECENT_STATE, RECENT_STATE_AGE,
        Service::{Relayer, Watcher},
        TRACES,
    },
    rpc::{Endpoint, Endpoints, RpcError},
};

/// The most recent blocks that are searched for a transaction.
const SEARCHED_BLOCKS: usize = 8;
/// The depth of a block whose state only an archive node should have.
const OLD_DEPTH: u64 = 100_000;
/// An address without code or events.
const UNUSED: Address = Address::repeat_byte(1);

/// A recent block, with a transaction that paid a fee unless the chain is idle.
struct SampleBlock {
    height: u64,
    transaction: Option<MinedTransaction>,
}

pub(crate) async fn run(check: &mut EndpointCheck<'_>) -> Result<(), RpcError> {
    let endpoint = check.endpoint;
    let reader = ChainReader {
        endpoints: Endpoints::only(endpoint.clone()),
        address: Address::ZERO,
        confirmations: check.settings.confirmations,
    };
    let head = reader.height().await?;
    let sample = sample_block(endpoint, head.saturating_sub(RECENT_DEPTH)).await?;

    check_history(check, &reader, head).await;

    let market = reader.market(sample.height, 0).await;
    let effect = "the relayer sends legacy transactions";
    check
        .optional("EIP-1559 fees", effect)
        .record_support(market.map(|market| market.base_fee.is_some()));

    let hash = sample.transaction.as_ref().map_or(B256::ZERO, |transaction| transaction.hash);
    let effect = "transactions cannot be settled; allow eth_getTransactionReceipt";
    check.required("receipts", &[Relayer, Watcher], effect).record(reader.receipt(hash).await);

    match check.service {
        Relayer => {
            let effect = "the relayer pays nothing; allow the call, or use another endpoint";
            let prepared = prepare_transfer(&reader, check.settings.chain, sample.height).await;
            check.required("transfer preparation", &[Relayer], effect).record(prepared);
        }
        Watcher => check_watcher(check, &reader, head, &sample).await?,
    }

    // The costliest call comes last, in case it exceeds a rate limit.
    let receipts = block_receipts(endpoint, U64::from(sample.height)).await;
    let effect = "the watcher must read logs, in which it cannot notice every omission; set block_receipts = false";
    check.optional("block receipts", effect).record_support(receipts.map(|list| list.is_some()));
    Ok(())
}

async fn sample_block(endpoint: &Endpoint, last: u64) -> Result<SampleBlock, RpcError> {
    for height in (1..=last).rev().take(SEARCHED_BLOCKS) {
        let mut mined = transactions(endpoint, height).await?.into_iter();
        let transaction = mined.rfind(|tx| tx.gas_price.is_some_and(|price| !price.is_zero()));
        if transaction.is_some() {
            return Ok(SampleBlock { height, transaction });
        }
    }
    Ok(SampleBlock { height: last, transaction: None })
}

async fn check_history(check: &mut EndpointCheck<'_>, reader: &ChainReader, head: u64) {
    let block = match reader.confirmations {
        Some(depth) => head.saturating_sub(depth).into(),
        None => BlockNumberOrTag::Finalized,
    };
    let final_block = header(check.endpoint, block).await;
    let effect = "no transfer or deposit becomes final; set confirmations";
    check.required("final blocks", &[Relayer, Watcher], effect).record(final_block.clone());

    let balance = async { reader.balance(Asset::Native, final_block?.number.to()).await };
    let effect = "reserves cannot be proved; use an archive node for that";
    check.optional("state at the final block", effect).record(balance.await);

    let balance = reader.balance(Asset::Native, head.saturating_sub(OLD_DEPTH)).await;
    let effect = match check.service {
        Relayer => {
            "old proofs of reserves cannot be verified, and a nonce that an unknown transaction used long ago cannot be settled; use an archive node for those"
        }
        Watcher => {
            "coins from a contract that are noticed late end as balance.unexplained; use an archive node"
        }
    };
    check.optional(OLD_STATE, effect).record(balance);

    let owners = [UNUSED.into_word()];
    let last = head.saturating_sub(RECENT_DEPTH);
    let first = check.settings.allowances_from_block.min(last);
    let logs = approval_logs(check.endpoint, first..=first, &owners, None).await;
    let effect =
        "the allowance search fails; set allowances_from_block to a block that the endpoint has";
    check.optional("old logs", effect).record(logs);

    let blocks = last.saturating_sub(9_999).max(first)..=last;
    let logs = approval_logs(check.endpoint, blocks, &owners, None).await;
    let effect = "the first allowance search takes many calls; set allowances_from_block to just before the wallets' first use";
    check.optional("logs of 10,000 blocks", effect).record(logs);
}

/// Makes the reads that precede the first attempt of a token transfer.
async fn prepare_transfer(reader: &ChainReader, chain: Chain, height: u64) -> Result<(), RpcError> {
    reader.nonce(height.into()).await?;
    reader.balance(Asset::Native, height).await?;
    reader.market(height, 0).await?;
    ExtraFees::read(&reader.endpoints, chain, height).await?;
    if let Some(call) = Call::sending(Asset::Erc20(UNUSED.into_array()), Amount::ZERO, UNUSED) {
        reader.simulate(&call, height).await?;
    }
    Ok(())
}

async fn check_watcher(
    check: &mut EndpointCheck<'_>,
    reader: &ChainReader,
    head: u64,
    sample: &SampleBlock,
) -> Result<(), RpcError> {
    // Ordinary nodes keep 128 states, but those of some fast chains keep states by their age.
    let block_time = check.settings.block_time.unwrap_or(check.settings.poll_interval);
    let depth = RECENT_STATE_AGE.as_millis().checked_div(block_time.as_millis());
    let depth = depth.and_then(|depth| u64::try_from(depth).ok()).unwrap_or(OLD_DEPTH);
    let balance = reader.balance(Asset::Native, head.saturating_sub(depth)).await;
    let effect = "coins from a contract must be noticed within 128 blocks; use an archive node";
    check.optional(RECENT_STATE, effect).record(balance);

    let blocks = EvmBlocks::new(check.endpoint.clone(), check.settings);
    let hash = blocks.hash(sample.height).await?;
    let balances = EvmBalances::new(check.endpoint.clone());
    let is_at_block = reads_at_block(check, &balances, sample, &hash).await;
    if is_at_block == Ok(false) {
        // Such an endpoint answers for old blocks without having their state.
        check.found.retain(|capability| ![OLD_STATE, RECENT_STATE].contains(&capability.name));
    }

    let is_batched = is_at_block.clone().map(|_| balances.calls(2) == 1);
    let effect = "reconciliation takes one call for each balance instead of one for 500; allow eth_call without a recipient";
    check.optional("batched balances", effect).record_support(is_batched);

    let effect = "the books are not reconciled, and coins from contracts are not credited; use an endpoint that reads the state of a given block hash (EIP-1898)";
    check.required("balances at a block", &[Watcher], effect).record_support(is_at_block);

    let block = async { blocks.block(sample.height, check.directory()?).await }.await;
    let effect = "the watcher sees nothing; use another endpoint";
    check.required("whole blocks", &[Watcher], effect).record(block);

    let has_traces = TraceReader::new(check.endpoint.clone()).covers(sample.height, &hash).await;
    let effect = "coins from a contract raise deposit.found, and their sender is not screened; allow debug_traceBlockByHash or trace_block";
    check.optional(TRACES, effect).record_support(has_traces);
    Ok(())
}

/// Returns whether balances come from the block that is asked for. The books name a recent block by
/// its hash, and a final one by its height.
async fn reads_at_block(
    check: &EndpointCheck<'_>,
    balances: &EvmBalances,
    sample: &SampleBlock,
    hash: &str,
) -> Result<bool, RpcError> {
    let payer = sample.transaction.as_ref().map(|transaction| transaction.from);
    let pairs = check.sample_balances(account(payer.unwrap_or(UNUSED)));
    let block = BlockRef { height: sample.height, hash: Some(hash.to_owned()) };
    let parent = BlockRef { height: sample.height.saturating_sub(1), hash: None };
    let after = balances.read(&pairs, &block).await?;
    let before = balances.read(&pairs, &parent).await?;

    // An endpoint may also take only the header from the block. A paid fee changes the state.
    Ok(after.heights == (block.height..=block.height)
        && before.heights == (parent.height..=parent.height)
        && (payer.is_none() || before.amounts != after.amounts))
}
