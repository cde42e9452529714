//! The two formats of call traces. In both, `DELEGATECALL` and `CALLCODE` state a value that stays
//! with the caller, while the calls below them move coins like any others.

use std::collections::HashSet;

use alloy_primitives::{Address, B256, U256};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::{CoinTransfer, TracedBlock};

/// The deepest call below a transaction's own that the EVM allows, and a `SELFDESTRUCT` in it.
const MAX_DEPTH: usize = 1_025;
/// The most bytes of nested frames that are parsed, each once for every frame around it.
const MAX_PARSED: usize = 256 << 20;
const PAYING_FRAMES: [&str; 5] = ["CALL", "CREATE", "CREATE2", "SELFDESTRUCT", "SUICIDE"];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct TransactionTrace<'a> {
    /// Older nodes give only the block's order.
    tx_hash: Option<B256>,
    #[serde(borrow)]
    result: &'a RawValue,
}

#[derive(Deserialize)]
struct Frame<'a> {
    #[serde(rename = "type")]
    kind: String,
    from: Option<Address>,
    to: Option<Address>,
    value: Option<U256>,
    error: Option<String>,
    /// Left as text, because calls nest deeper than the parser's recursion.
    #[serde(borrow)]
    calls: Option<Vec<&'a RawValue>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct FlatTrace {
    #[serde(rename = "type")]
    kind: String,
    action: Action,
    result: Option<Creation>,
    error: Option<String>,
    /// The position of each enclosing call among its siblings, and then its own.
    trace_address: Vec<u32>,
    block_hash: B256,
    /// `None` for a block's reward.
    transaction_hash: Option<B256>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Action {
    call_type: Option<String>,
    from: Option<Address>,
    to: Option<Address>,
    value: Option<U256>,
    // The same three for `SELFDESTRUCT`.
    address: Option<Address>,
    refund_address: Option<Address>,
    balance: Option<U256>,
}

#[derive(Deserialize)]
struct Creation {
    address: Option<Address>,
}

fn has_failed(error: Option<&str>) -> bool {
    error.is_some_and(|text| !text.is_empty())
}

/// Bor lists a state-sync transaction from the zero address, but does not trace it by default.
fn covers(traced: &HashSet<B256>, block: &TracedBlock) -> bool {
    block.transactions.iter().all(|tx| tx.from.is_zero() || traced.contains(&tx.hash))
}

/// Reads the result of `debug_traceBlockByHash` with `callTracer`.
pub(super) fn nested(answer: &RawValue, block: &TracedBlock) -> Option<Vec<CoinTransfer>> {
    let traces: Vec<TransactionTrace<'_>> = serde_json::from_str(answer.get()).ok()?;
    let is_aligned = traces.len() == block.transactions.len();

    let mut all = Vec::new();
    let mut traced = HashSet::new();
    let mut budget = MAX_PARSED;
    for (index, trace) in traces.into_iter().enumerate() {
        let transaction = match trace.tx_hash {
            Some(hash) => hash,
            None if is_aligned => block.transactions.get(index)?.hash,
            None => return None,
        };
        if !traced.insert(transaction) {
            return None;
        }

        let mut pending = vec![(trace.result, 0_usize)];
        while let Some((json, depth)) = pending.pop() {
            if depth > MAX_DEPTH {
                return None;
            }
            budget = budget.checked_sub(json.get().len())?;
            let frame: Frame<'_> = serde_json::from_str(json.get()).ok()?;
            if has_failed(frame.error.as_deref()) {
                continue;
            }

            let pays = PAYING_FRAMES.iter().any(|kind| kind.eq_ignore_ascii_case(&frame.kind));
            if depth > 0
                && pays
                && let Some(wei) = frame.value
                && !wei.is_zero()
            {
                all.push(CoinTransfer::new(transaction, frame.from.zip(frame.to)?, wei));
            }
            let children = frame.calls.into_iter().flatten();
            pending.extend(children.map(|child| (child, depth.saturating_add(1))));
        }
    }
    covers(&traced, block).then_some(all)
}

/// Reads the result of `trace_block`, which names a height and so may be of another branch.
pub(super) fn flat(answer: &RawValue, block: &TracedBlock) -> Option<Vec<CoinTransfer>> {
    let mut traces: Vec<FlatTrace> = serde_json::from_str(answer.get()).ok()?;
    // In this order, each call is directly followed by those below it.
    traces.sort_by(|a, b| {
        (a.transaction_hash, &a.trace_address).cmp(&(b.transaction_hash, &b.trace_address))
    });

    let mut all = Vec::new();
    let mut traced = HashSet::new();
    let mut previous = None;
    let mut reverted: Option<(B256, &[u32])> = None;
    for FlatTrace { kind, action, result, error, trace_address, block_hash, transaction_hash } in
        &traces
    {
        let Some(transaction) = *transaction_hash else { continue };
        if kind == "reward" {
            continue;
        }
        let position = (transaction, trace_address.as_slice());
        if *block_hash != block.hash || previous.replace(position) == Some(position) {
            return None;
        }
        if trace_address.is_empty() {
            traced.insert(transaction);
        }

        if reverted.is_some_and(|(tx, call)| tx == transaction && trace_address.starts_with(call)) {
            continue;
        }
        if has_failed(error.as_deref()) {
            reverted = Some(position);
            continue;
        }

        let (parties, value) = match (kind.as_str(), action.call_type.as_deref()) {
            _ if trace_address.is_empty() => continue,
            ("call", Some("call")) => (action.from.zip(action.to), action.value),
            ("create", _) => (
                action.from.zip(result.as_ref().and_then(|creation| creation.address)),
                action.value,
            ),
            ("suicide", _) => (action.address.zip(action.refund_address), action.balance),
            _ => continue,
        };
        if let Some(wei) = value.filter(|wei| !wei.is_zero()) {
            all.push(CoinTransfer::new(transaction, parties?, wei));
        }
    }

    covers(&traced, block).then_some(all)
}
