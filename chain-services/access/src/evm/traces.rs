//! Finds the coins that contracts move in a block. Each source gives the same transfers: those
//! between two accounts, below a transaction's own call, that no revert has undone.

mod calls;
#[cfg(test)]
mod tests;

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use alloy_primitives::{Address, B256, U64, U256, address};
use alloy_sol_types::SolEvent as _;
use parking_lot::Mutex;
use quorate_policy::{amount::Amount, chain::Address as ChainAddress};
use serde::Deserialize;
use serde_json::{Value, json, value::RawValue};
use tokio::time::Instant;

use super::{
    logs::{Log, TokenTransfer, account},
    transaction::{Transfer, to_amount},
};
use crate::{
    changes::InnerTransfer,
    directory::Directory,
    rpc::{Endpoint, ErrorClass, RpcError},
};

/// The emitter of the logs of coin transfers (EIP-7708).
const SYSTEM_ADDRESS: Address = address!("0xfffffffffffffffffffffffffffffffffffffffe");
/// A node executes the whole block again to trace it.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The failures in a row after which a source is left out, whatever their cause.
const MAX_FAILURES: u8 = 3;
/// The time for which a source is left out after those, and if the endpoint lacks its method.
const FAILURE_PAUSE: Duration = Duration::from_secs(300);
const UNSUPPORTED_PAUSE: Duration = Duration::from_secs(3_600);

/// A way to learn a block's inner transfers.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Source {
    /// The `callTracer` of Geth.
    NestedCalls,
    /// The traces of Parity.
    FlatCalls,
    TransferLogs,
}

const SOURCES: [Source; 3] = [Source::NestedCalls, Source::FlatCalls, Source::TransferLogs];

impl Source {
    fn call(self, number: U64, hash: B256) -> (&'static str, Value) {
        match self {
            Self::NestedCalls => {
                ("debug_traceBlockByHash", json!([hash, {"tracer": "callTracer"}]))
            }
            Self::FlatCalls => ("trace_block", json!([number])),
            Self::TransferLogs => {
                let topics = [Transfer::SIGNATURE_HASH];
                let filter =
                    json!({"blockHash": hash, "address": SYSTEM_ADDRESS, "topics": topics});
                ("eth_getLogs", json!([filter]))
            }
        }
    }

    /// Returns `None` if the answer is malformed or does not cover the block.
    fn transfers(self, answer: &RawValue, block: &TracedBlock) -> Option<Vec<CoinTransfer>> {
        match self {
            Self::NestedCalls => calls::nested(answer, block),
            Self::FlatCalls => calls::flat(answer, block),
            Self::TransferLogs => {
                logged(&serde_json::from_str::<Vec<Log>>(answer.get()).ok()?, block)
            }
        }
    }
}

#[derive(Deserialize)]
struct TracedBlock {
    number: U64,
    hash: B256,
    transactions: Vec<Transaction>,
}

#[derive(Deserialize)]
struct Transaction {
    hash: B256,
    from: Address,
    to: Option<Address>,
    value: Option<U256>,
}

/// Coins that moved within a transaction.
struct CoinTransfer {
    transaction: B256,
    from: ChainAddress,
    to: ChainAddress,
    amount: Amount,
}

impl CoinTransfer {
    fn new(transaction: B256, (from, to): (Address, Address), wei: U256) -> Self {
        Self { transaction, from: account(from), to: account(to), amount: to_amount(wei) }
    }
}

/// Reads the logs of EIP-7708. A chain without it has none.
fn logged(logs: &[Log], block: &TracedBlock) -> Option<Vec<CoinTransfer>> {
    let is_of_block = |log: &Log| {
        log.address == SYSTEM_ADDRESS && log.block_hash.is_none_or(|named| named == block.hash)
    };
    let distinct = HashSet::<&Log>::from_iter(logs).len();
    if logs.is_empty() || distinct < logs.len() || !logs.iter().all(is_of_block) {
        return None;
    }

    let read = |log: &Log| Some((log.transaction_hash, TokenTransfer::read(log)?));
    let mut logged = Vec::from_iter(logs.iter().filter_map(read));
    logged.sort_by_key(|(_, transfer)| transfer.log_index);

    let has_value =
        |tx: &&Transaction| tx.value.is_some_and(|wei| !wei.is_zero()) && tx.to != Some(tx.from);
    let mut paying: HashSet<B256> =
        block.transactions.iter().filter(has_value).map(|tx| tx.hash).collect();
    let mut inner = Vec::new();
    for (transaction, TokenTransfer { from, to, amount, .. }) in logged {
        // A transaction's own value is its first log.
        if !paying.remove(&transaction) {
            inner.push(CoinTransfer { transaction, from, to, amount });
        }
    }
    Some(inner)
}

#[derive(Default)]
struct SourceState {
    failures: u8,
    paused: Option<(Instant, Duration)>,
}

/// The traces of one endpoint.
pub(crate) struct TraceReader {
    endpoint: Endpoint,
    states: Mutex<HashMap<Source, SourceState>>,
}

impl TraceReader {
    pub(crate) fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, states: Mutex::default() }
    }

    /// Returns `None` if no source covers the block, and an error if a later call may find one.
    pub(crate) async fn inner_transfers(
        &self,
        height: u64,
        hash: &str,
        directory: &Directory,
    ) -> Result<Option<Vec<InnerTransfer>>, RpcError> {
        let Some(block) = self.block(height, hash).await? else { return Ok(None) };
        if block.transactions.is_empty() {
            return Ok(Some(Vec::new()));
        }
        Ok(self.trace(&block).await?.map(|all| watched(all, &block, directory)))
    }

    /// Returns whether a source covers the block. It asks for the traces of an empty block too.
    pub(super) async fn covers(&self, height: u64, hash: &str) -> Result<bool, RpcError> {
        let Some(block) = self.block(height, hash).await? else { return Ok(false) };
        Ok(self.trace(&block).await?.is_some())
    }

    async fn block(&self, height: u64, hash: &str) -> Result<Option<TracedBlock>, RpcError> {
        let block: Option<TracedBlock> =
            match self.endpoint.call("eth_getBlockByHash", json!([hash, true])).await {
                Err(error) if is_lasting(&error) => return Ok(None),
                answer => answer?,
            };
        match block {
            Some(block) if block.number == U64::from(height) && hash.parse() == Ok(block.hash) => {
                Ok(Some(block))
            }
            _ => Err(self.endpoint.invalid(format_args!("no block {height}"))),
        }
    }

    /// Returns the transfers from the first source that covers the block, or else the first error.
    async fn trace(&self, block: &TracedBlock) -> Result<Option<Vec<CoinTransfer>>, RpcError> {
        let mut failure = None;
        for source in SOURCES {
            match self.read(source, block).await {
                Ok(Some(all)) => return Ok(Some(all)),
                Ok(None) => {}
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// Returns `None` if the source is paused or cannot cover the block.
    async fn read(
        &self,
        source: Source,
        block: &TracedBlock,
    ) -> Result<Option<Vec<CoinTransfer>>, RpcError> {
        let paused = self.states.lock().get(&source).and_then(|state| state.paused);
        if paused.is_some_and(|(at, length)| at.elapsed() < length) {
            return Ok(None);
        }

        let (method, params) = source.call(block.number, block.hash);
        let error = match self.endpoint.call_within::<Box<RawValue>>(TIMEOUT, method, &params).await
        {
            // Behind a load balancer, this call may reach a node that does not have the block yet.
            Ok(answer) if answer.get() == "null" => {
                self.endpoint.invalid(format_args!("no traces of block {}", block.number))
            }
            Ok(answer) => {
                self.states.lock().remove(&source);
                return Ok(source.transfers(&answer, block));
            }
            Err(error) => error,
        };

        let mut states = self.states.lock();
        let state = states.entry(source).or_default();
        let pause = match error.class() {
            ErrorClass::Unsupported => UNSUPPORTED_PAUSE,
            _ if is_lasting(&error) => return Ok(None),
            _ => {
                state.failures = state.failures.saturating_add(1);
                if state.failures < MAX_FAILURES {
                    return Err(error);
                }
                FAILURE_PAUSE
            }
        };
        state.paused = Some((Instant::now(), pause));
        Ok(None)
    }
}

/// Returns whether the same call would fail again.
const fn is_lasting(error: &RpcError) -> bool {
    matches!(error.class(), ErrorClass::Pruned | ErrorClass::TooLarge | ErrorClass::Unsupported)
}

/// Keeps the transfers of watched addresses. A system transaction that the block does not list is
/// left out, because only some sources have it.
fn watched(
    all: Vec<CoinTransfer>,
    block: &TracedBlock,
    directory: &Directory,
) -> Vec<InnerTransfer> {
    let origins: HashMap<_, _> = block.transactions.iter().map(|tx| (tx.hash, tx.from)).collect();
    let mut inner = Vec::new();
    for CoinTransfer { transaction, from, to, amount } in all {
        let Some(&origin) = origins.get(&transaction) else { continue };
        if from != to && !amount.is_zero() && (directory.has(from) || directory.has(to)) {
            let transaction = transaction.to_string();
            inner.push(InnerTransfer { transaction, origin: account(origin), from, to, amount });
        }
    }
    inner
}
