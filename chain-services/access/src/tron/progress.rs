//! Reads the progress of a round from one endpoint's receipts.

use quorate_policy::amount::Amount;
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

/// `shared_solid` only saves calls: every result rests on this endpoint's own answers.
pub(super) async fn view(
    endpoint: &Endpoint,
    shared_solid: Block,
    sender: TronAddress,
    (job, transaction): (&Job, RoundTransaction<'_>),
) -> Result<Progress, RpcError> {
    let id = hex::encode(transaction.id);
    let deadline_ms = transaction.expiration_ms.saturating_add(EXPIRY_MARGIN_MS);
    let may_be_expired = shared_solid.timestamp_ms.max(now_ms()) > deadline_ms;
    let solid = if may_be_expired { block(endpoint, SOLID, None).await? } else { shared_solid };

    let latest = receipt(endpoint, LATEST, &id).await?;
    let is_expired = solid.timestamp_ms > deadline_ms;
    let may_be_solid = latest.as_ref().map_or(is_expired, |it| it.block_number <= solid.number);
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
            let at = Inclusion { hash: String::new(), block: solid.number, fee: Amount::ZERO };
            Progress::Unpaid(Problem::Expired, at)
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
        post(endpoint, (api, "gettransactioninfobyid"), json!({"value": id})).await?;
    // Only an empty object means an unknown transaction. Proxies send errors in other forms.
    if found.is_empty() {
        return Ok(None);
    }
    let receipt = serde_json::from_value::<Receipt>(found.into())
        .ok()
        .filter(|it| it.id == id && it.block_number > 0);
    let malformed = || RpcError::Invalid(format!("{}: malformed receipt", endpoint.name()));
    receipt.map(Some).ok_or_else(malformed)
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
    let (earliest, name) = (solid.number.saturating_sub(blocks).max(1), endpoint.name());
    let incomplete = || {
        RpcError::Invalid(format!("{name}: old blocks or receipts are missing; use a full node"))
    };

    let mut random = [0; RANDOM_PROBES];
    getrandom::fill(&mut random).map_err(|error| RpcError::Unavailable(error.to_string()))?;
    for probe in (0..3).chain(random.map(|byte| byte % 3)) {
        if probe == 0 {
            match block(endpoint, SOLID, Some(earliest)).await {
                Err(RpcError::Invalid(_)) => return Err(incomplete()),
                other => other?,
            };
        } else if probe == 1 {
            let body = json!({"value": hex::encode(transaction.id)});
            let found: Map<_, _> = post(endpoint, (SOLID, "gettransactionbyid"), body).await?;
            found.is_empty().then_some(()).ok_or_else(incomplete)?;
        } else if block(endpoint, SOLID, None).await?.timestamp_ms <= transaction.expiration_ms {
            return Err(RpcError::Unavailable(format!("{name}: the node is behind")));
        }
    }
    Ok(())
}
