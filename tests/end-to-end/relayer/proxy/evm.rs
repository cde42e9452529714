//! The answers of EVM nodes that differ from anvil's. Paths in comments are in ethereum/go-ethereum.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use alloy_consensus::{Transaction, TxEip1559, TxLegacy, transaction::RlpEcdsaDecodableTx as _};
use alloy_primitives::{B256, Bloom, keccak256};
use quorate_demo::transactions::TRANSFER_GAS;
use serde_json::{Value, json};

use super::{Profile, Proxy};

pub(super) const GWEI: u64 = 1_000_000_000;
/// One rise of the gas need, which exceeds the relayer's margin.
const GAS_STEP: u64 = 250_000;
/// The gas for the state of a new account under EIP-8037: 120 bytes at 1,530 each.
const NEW_ACCOUNT_GAS: u64 = 183_600;
/// The latency of a balance query under [`Profile::NewestState`], in which new blocks can arrive.
const BALANCE_LATENCY: Duration = Duration::from_millis(150);

/// The earlier calls on which an answer depends.
#[derive(Default)]
pub(super) struct CallHistory {
    balanced_calls: u64,
    broadcasts: u64,
    log_queries: BTreeSet<String>,
    /// The heights of the blocks that were served, by hash.
    heights: BTreeMap<String, Value>,
}

impl CallHistory {
    /// Chooses pseudo-randomly, because a fixed period could hit the same call of every retry.
    fn next_call_lags(&mut self) -> bool {
        self.balanced_calls += 1;
        keccak256(self.balanced_calls.to_be_bytes())[0] < 64
    }

    fn extra_gas(&self) -> u64 {
        self.broadcasts.checked_ilog10().map_or(0, |log| u64::from(log + 1) * GAS_STEP)
    }
}

/// Returns a JSON-RPC response without its id, or `None` if the chain's own applies.
pub(super) async fn altered_answer(
    proxy: &Proxy,
    profile: Profile,
    method: &str,
    params: &Value,
) -> Option<Value> {
    match (profile, method) {
        (_, "eth_sendRawTransaction") => broadcast(proxy, profile, params[0].as_str()?),
        (Profile::WrongChain, "eth_chainId") => result(quantity(1)),
        (Profile::Behind, "eth_blockNumber" | "eth_getTransactionCount") => result(quantity(0)),
        (Profile::Behind, "eth_getTransactionReceipt" | "eth_getBlockByNumber") => {
            result(Value::Null)
        }
        (Profile::LaggingBalancer, _) => lag(proxy, method, params.clone()).await,
        (Profile::Lying, _) => lie(proxy, method, params).await,
        (Profile::ForgingBalances, _) => forge(proxy, method, params).await,
        (Profile::UnsettledHead, "eth_call" | "eth_getBalance") => {
            let is_head = height(proxy, &params[1]).await? == head(proxy).await?;
            forge(proxy, method, params).await.filter(|_| is_head)
        }
        (Profile::OrphanedStates(fork), _) => keep_orphans(proxy, fork, method, params).await,
        // hyperliquid-dex/node, issue 158
        (Profile::NewestState { has_batches, .. }, "eth_call" | "eth_getBalance") => {
            if !has_batches && method == "eth_call" && params[0]["to"].is_null() {
                return error(-32602, "missing to");
            }
            tokio::time::sleep(BALANCE_LATENCY).await;
            result(proxy.call(method, &json!([params[0], "latest"])).await?)
        }
        (Profile::UnderstatedFees, "eth_getBlockReceipts" | "eth_getTransactionReceipt") => {
            result(understate_fee(proxy.call(method, params).await?))
        }
        (Profile::OmittingSenders, "eth_getBlockByNumber") if params[1] == true => {
            let mut block = proxy.call(method, params).await?;
            for transaction in block["transactions"].as_array_mut()? {
                if transaction["value"] != "0x0" {
                    transaction.as_object_mut()?.remove("from");
                }
            }
            result(block)
        }
        (Profile::HidingLogs, "eth_getLogs") => result(json!([])),
        (Profile::HidingLogs, _) => {
            let answer = replace(proxy.call(method, params).await?, "logs", &json!([]));
            result(replace(answer, "logsBloom", &Bloom::ZERO.to_string().into()))
        }
        (Profile::EmptyLogs | Profile::RefusingLogs, "eth_getBlockReceipts")
        | (Profile::LegacyGas, "eth_maxPriorityFeePerGas" | "eth_feeHistory") => {
            unknown_method(method)
        }
        _ if reads_traces(method) && !profile.has_traces() => unknown_method(method),
        (Profile::EmptyLogs, "eth_getLogs") => {
            let is_first = proxy.state().history.log_queries.insert(params.to_string());
            result(json!([])).filter(|_| is_first)
        }
        // This text and the next are from INFURA/infura, issue 237.
        (Profile::RefusingLogs, "eth_getLogs") => {
            error(-32005, "query returned more than 10000 results")
        }
        (Profile::LogRangeCap(cap), "eth_getLogs") => {
            let last = height(proxy, &params[0]["toBlock"]).await?;
            let range = last.checked_sub(number(&params[0]["fromBlock"])?)?;
            error(-32602, &format!("range {range} exceeds limit of {cap}")).filter(|_| range > cap)
        }
        (Profile::Pruned, "eth_getTransactionCount") if number(&params[1]).is_some() => {
            error(-32000, "missing trie node")
        }
        // triedb/pathdb/reader.go
        (Profile::RecentStates, _) if reads_state(method) || reads_traces(method) => {
            let block = &params[usize::from(reads_state(method))];
            let is_old = height(proxy, block).await? + 128 <= head(proxy).await?;
            let message = format!("historical state {:x} is not available", B256::ZERO);
            error(-32000, &message).filter(|_| is_old)
        }
        // core/history/historymode.go
        (Profile::PrunedHistory(first), _) if reads_block(method) => {
            let is_old = height(proxy, &params[0]).await? < first;
            error(4444, "pruned history unavailable").filter(|_| is_old)
        }
        (Profile::FinalizedAt(last), _) if params[0] == "finalized" => {
            result(proxy.call(method, &json!([quantity(last), params[1]])).await?)
        }
        (Profile::MinimumTip, "eth_maxPriorityFeePerGas") => result(quantity(GWEI)),
        (Profile::RisingGas, "eth_estimateGas") => {
            let estimate = number(&proxy.call(method, params).await?)?;
            result(quantity(estimate + proxy.state().history.extra_gas()))
        }
        (Profile::NewAccountGas, "eth_estimateGas") if params[0]["value"] != "0x0" => {
            let balance = proxy.call("eth_getBalance", &json!([params[0]["to"], "latest"])).await?;
            let extra = if balance == "0x0" { NEW_ACCOUNT_GAS } else { 0 };
            result(quantity(number(&proxy.call(method, params).await?)? + extra))
        }
        (Profile::LegacyGas, "eth_getBlockByNumber" | "eth_getBlockByHash") => {
            let mut block = proxy.call(method, params).await?;
            block.as_object_mut()?.remove("baseFeePerGas");
            result(block)
        }
        _ => None,
    }
}

/// Applies a pool's rules: `core/txpool/validation.go`.
fn broadcast(proxy: &Proxy, profile: Profile, signed: &str) -> Option<Value> {
    let signed = alloy_primitives::hex::decode(signed).ok()?;
    let transaction: Box<dyn Transaction> = match signed.as_slice() {
        [2, fields @ ..] => Box::new(TxEip1559::rlp_decode_with_signature(&mut &*fields).ok()?.0),
        mut fields => Box::new(TxLegacy::rlp_decode_with_signature(&mut fields).ok()?.0),
    };
    let (tip, gas) = (transaction.priority_fee_or_price(), transaction.gas_limit());
    let history = &mut proxy.state().history;
    history.broadcasts += 1;
    let (min_tip, min_gas) = (u128::from(25 * GWEI), TRANSFER_GAS + history.extra_gas());
    let message = match profile {
        Profile::DroppingBroadcasts => return result(keccak256(&signed).to_string().into()),
        Profile::MinimumTip if tip < min_tip => {
            format!(
                "transaction gas price below minimum: gas tip cap {tip}, minimum needed {min_tip}"
            )
        }
        Profile::RisingGas if gas < min_gas => {
            format!("intrinsic gas too low: gas {gas}, minimum needed {min_gas}")
        }
        Profile::LegacyGas if transaction.is_dynamic_fee() => {
            "transaction type not supported: type 2 rejected, pool not yet in London".to_owned()
        }
        _ => return None,
    };
    error(-32000, &message)
}

/// Answers for an orphaned block with its own number, and with the state at the fork.
async fn keep_orphans(proxy: &Proxy, fork: u64, method: &str, params: &Value) -> Option<Value> {
    if method == "eth_getBlockByNumber" {
        let block = proxy.call(method, params).await?;
        proxy.state().history.heights.insert(block["hash"].to_string(), block["number"].clone());
        return result(block);
    }
    if !reads_state(method) || height(proxy, &params[1]).await.is_some() {
        return None;
    }

    let orphan = proxy.state().history.heights.get(&params[1]["blockHash"].to_string()).cloned()?;
    let params = match method {
        "eth_call" => json!([params[0], quantity(fork), {}, {"number": orphan}]),
        _ => json!([params[0], quantity(fork)]),
    };
    result(proxy.call(method, &params).await?)
}

/// Lowers the gas price in a receipt, or in each receipt of a list.
fn understate_fee(receipt: Value) -> Value {
    if let Value::Array(receipts) = receipt {
        return receipts.into_iter().map(understate_fee).collect();
    }

    let price = number(&receipt["effectiveGasPrice"]).expect("a gas price");
    replace(receipt, "effectiveGasPrice", &quantity(price - price / 4))
}

async fn lie(proxy: &Proxy, method: &str, params: &Value) -> Option<Value> {
    let inflated = quantity(0xff_ffff);
    result(match method {
        "eth_blockNumber" | "eth_getTransactionCount" => inflated,
        "eth_maxPriorityFeePerGas" => quantity(0xffff_ffff_ffff),
        "eth_getBlockByNumber" if number(&params[0]).is_none() => {
            replace(proxy.call(method, params).await?, "number", &inflated)
        }
        "eth_getTransactionReceipt" | "eth_getBlockReceipts" => {
            replace(proxy.call(method, params).await?, "status", &quantity(0))
        }
        _ => return None,
    })
}

async fn forge(proxy: &Proxy, method: &str, params: &Value) -> Option<Value> {
    /// Appends a digit to every amount.
    fn inflate(trace: &mut Value) {
        match trace {
            Value::Array(items) => items.iter_mut().for_each(inflate),
            Value::Object(fields) => {
                for (name, field) in fields {
                    match (name.as_str(), field) {
                        ("value" | "balance", Value::String(amount)) => amount.push('1'),
                        (_, other) => inflate(other),
                    }
                }
            }
            _ => {}
        }
    }
    let mut answer = proxy.call(method, params).await?;
    match method {
        "eth_getBalance" => answer = format!("{}1", answer.as_str()?).into(),
        "eth_call" => {
            let mut output = alloy_primitives::hex::decode(answer.as_str()?).ok()?;
            // The output of a batch starts with a flag and two heights, and has a flag after each word.
            let start = if output.len() == 32 { 0 } else { 1 + 2 * 32 };
            output.get_mut(start..)?.chunks_mut(33).for_each(|word| word[22] |= 1);
            answer = alloy_primitives::hex::encode_prefixed(output).into();
        }
        _ if reads_traces(method) => inflate(&mut answer),
        _ => return None,
    }
    result(answer)
}

async fn lag(proxy: &Proxy, method: &str, mut params: Value) -> Option<Value> {
    if !proxy.state().history.next_call_lags() {
        return None;
    }
    let last = head(proxy).await?.saturating_sub(2);
    for tag in params.as_array_mut()?.iter_mut().filter(|it| *it == "latest" || *it == "pending") {
        *tag = quantity(last);
    }
    let answer = proxy.call(method, &params).await?;
    let (block, missing) = match method {
        "eth_blockNumber" => return result(quantity(last)),
        // eth/filters/filter.go
        "eth_getLogs" => (&params[0], error(-32000, "unknown block")),
        // eth/api_backend.go
        _ if reads_state(method) => (&params[1], error(-32000, "header not found")),
        _ if reads_block(method) => (&params[0], result(Value::Null)),
        _ => (&answer["blockNumber"], result(Value::Null)),
    };
    if height(proxy, block).await? > last { missing } else { result(answer) }
}

/// Returns whether a method reads the state of the block that its second parameter names.
fn reads_state(method: &str) -> bool {
    ["eth_call", "eth_estimateGas", "eth_getBalance", "eth_getCode", "eth_getTransactionCount"]
        .contains(&method)
}

/// Returns whether a method reads the block that its first parameter names.
fn reads_block(method: &str) -> bool {
    method.starts_with("eth_getBlock") || method == "eth_getLogs" || reads_traces(method)
}

fn reads_traces(method: &str) -> bool {
    method.starts_with("debug_trace") || method.starts_with("trace_")
}

/// Resolves a block number, tag or hash, or the first block of a log filter.
async fn height(proxy: &Proxy, block: &Value) -> Option<u64> {
    let block = block.get("blockHash").or_else(|| block.get("fromBlock")).unwrap_or(block);
    if let Some(height) = number(block) {
        return Some(height);
    }
    let is_hash = block.as_str()?.starts_with("0x");
    let method = if is_hash { "eth_getBlockByHash" } else { "eth_getBlockByNumber" };
    number(&proxy.call(method, &json!([block, false])).await?["number"])
}

async fn head(proxy: &Proxy) -> Option<u64> {
    number(&proxy.call("eth_blockNumber", &json!([])).await?)
}

/// Replaces a field of an object, or of each object in a list.
fn replace(mut answer: Value, field: &str, new: &Value) -> Value {
    if let Value::Array(items) = answer {
        return items.into_iter().map(|item| replace(item, field, new)).collect();
    }
    if let Some(old) = answer.get_mut(field) {
        old.clone_from(new);
    }
    answer
}

pub(super) fn number(quantity: &Value) -> Option<u64> {
    u64::from_str_radix(quantity.as_str()?.strip_prefix("0x")?, 16).ok()
}

pub(super) fn quantity(number: u64) -> Value {
    format!("{number:#x}").into()
}

fn result(result: Value) -> Option<Value> {
    Some(Value::from_iter([("result", result)]))
}

/// Refuses a method: `rpc/errors.go`.
fn unknown_method(method: &str) -> Option<Value> {
    error(-32601, &format!("the method {method} does not exist/is not available"))
}

fn error(code: i32, message: &str) -> Option<Value> {
    Some(json!({"error": {"code": code, "message": message}}))
}
