//! Reads the progress of a round from one endpoint's receipts.

use serde_json::{Map, Value, json};

use super::{
    node::{Block, LATEST, SOLID, block, post},
    receipt::Receipt,
    transaction::{RoundTransaction, TronAddress},
};
use crate::{
    driver::{Inclusion, Job, Problem, Progress},
    rpc::{Endpoint, RpcError},
    time::now_ms,
};

/// The time by which a solidified block must be later than an expiration. It covers a load balancer
/// whose nodes are some minutes apart.
const EXPIRY_MARGIN_MS: u64 = 10 * 60 * 1000;
/// The longest time from a transaction's inclusion to its expiration.
const MAX_LIFETIME_MS: u64 = 24 * 60 * 60 * 1000;
const BLOCK_INTERVAL_MS: u64 = 3_000;
/// A false expiry passes this many probes with a probability below 2^-37.
const RANDOM_PROBES: usize = 64;

/// A call that a node fails if it wrongly lacks a receipt.
#[derive(Clone, Copy)]
enum Probe {
    HasOldBlocks,
    LacksTransaction,
    IsPastExpiration,
}

const PROBES: [Probe; 3] = [Probe::HasOldBlocks, Probe::LacksTransaction, Probe::IsPastExpiration];

/// Reads the progress from one endpoint. `shared_solid` only saves calls: every result rests on
/// this endpoint's own answers.
pub(super) async fn read(
    endpoint: &Endpoint,
    shared_solid: Block,
    sender: TronAddress,
    job: &Job,
    transaction: RoundTransaction<'_>,
) -> Result<Progress, RpcError> {
    let id = hex::encode(transaction.id);
    let deadline_ms = transaction.expiration_ms.saturating_add(EXPIRY_MARGIN_MS);
    let may_be_expired = shared_solid.timestamp_ms.max(now_ms()) > deadline_ms;
    let solid = if may_be_expired { block(endpoint, SOLID, None).await? } else { shared_solid };

    let latest = receipt(endpoint, LATEST, &id).await?;
    let is_expired = solid.timestamp_ms > deadline_ms;
    let may_be_solid =
        latest.as_ref().map_or(is_expired, |receipt| receipt.block_number <= solid.number);
    if may_be_solid && let Some(receipt) = receipt(endpoint, SOLID, &id).await? {
        return Ok(match receipt.problem(sender, job) {
            None => Progress::Final(receipt.inclusion()),
            Some(problem) if receipt.proves(problem) => {
                Progress::Unpaid(problem, receipt.inclusion())
            }
            Some(_) => Progress::Used,
        });
    }

    Ok(match latest {
        Some(receipt) if receipt.problem(sender, job).is_none() => {
            Progress::Included(receipt.inclusion())
        }
        Some(_) => Progress::Used,
        None if is_expired => {
            check_history(endpoint, solid, transaction).await?;
            Progress::Unpaid(Problem::Expired, Inclusion::without_transaction(solid.number))
        }
        None => Progress::Pending,
    })
}

pub(super) async fn receipt(
    endpoint: &Endpoint,
    api: &str,
    id: &str,
) -> Result<Option<Receipt>, RpcError> {
    let found: Map<String, Value> =
        post(endpoint, api, "gettransactioninfobyid", json!({"value": id})).await?;
    // Only an empty object means an unknown transaction. Proxies send errors in other forms.
    if found.is_empty() {
        return Ok(None);
    }
    match serde_json::from_value::<Receipt>(found.into()) {
        Ok(receipt) if receipt.id == id && receipt.block_number > 0 => Ok(Some(receipt)),
        _ => Err(endpoint.invalid("malformed receipt")),
    }
}

/// Checks that a missing receipt means a missing transaction.
///
/// That holds for a node that has the old blocks, lacks the transaction itself, and is past the
/// expiration. No call shows all three, and a load balancer may send each to another node. But if the
/// transaction is on the chain, every node fails one of them, so a probe chosen at random fails with
/// probability 1/3 whichever node gets it.
async fn check_history(
    endpoint: &Endpoint,
    solid: Block,
    transaction: RoundTransaction<'_>,
) -> Result<(), RpcError> {
    let earliest_ms = transaction.expiration_ms.saturating_sub(MAX_LIFETIME_MS);
    let blocks = solid.timestamp_ms.saturating_sub(earliest_ms).div_ceil(BLOCK_INTERVAL_MS);
    let earliest = solid.number.saturating_sub(blocks).max(1);
    let incomplete = || endpoint.invalid("old blocks or receipts are missing; use a full node");

    let mut random = [0; RANDOM_PROBES];
    getrandom::fill(&mut random).map_err(|error| RpcError::Unavailable(error.to_string()))?;
    let random_probes =
        random.into_iter().filter_map(|byte| PROBES.get(usize::from(byte % 3)).copied());

    for probe in PROBES.into_iter().chain(random_probes) {
        match probe {
            Probe::HasOldBlocks => match block(endpoint, SOLID, Some(earliest)).await {
                Ok(_) => {}
                Err(RpcError::Invalid(_)) => return Err(incomplete()),
                Err(error) => return Err(error),
            },
            Probe::LacksTransaction => {
                let body = json!({"value": hex::encode(transaction.id)});
                let found: Map<_, _> = post(endpoint, SOLID, "gettransactionbyid", body).await?;
                if !found.is_empty() {
                    return Err(incomplete());
                }
            }
            Probe::IsPastExpiration => {
                if block(endpoint, SOLID, None).await?.timestamp_ms <= transaction.expiration_ms {
                    let name = endpoint.name();
                    return Err(RpcError::Unavailable(format!("{name}: the node is behind")));
                }
            }
        }
    }
    Ok(())
}
