//! Compares the decimals that the policy gives a token with those that the token reports.
//!
//! Nodes cannot see the chain, so they convert every amount, limit and threshold with the number
//! that somebody typed. Each wrong decimal changes all of them tenfold.

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, btree_map::Entry},
    time::Duration,
};

use parking_lot::Mutex;
use quorate_policy::chain::{Asset, Chain, token_address};
use tokio::time::Instant;

use crate::{
    driver::{Account, Blocked, Job, Problem},
    evm, families,
    obstacle::Obstacle,
    rpc::{Endpoints, RpcError},
    solana, tron,
};

/// The time for which the relayer reuses a token's decimals. An upgrade can change a contract.
const LIFETIME: Duration = Duration::from_mins(10);

/// The decimals that the tokens of one chain have reported, with the time of each reading.
#[derive(Default)]
struct KnownDecimals(Mutex<BTreeMap<Asset, (u8, Instant)>>);

/// Returns the decimals that a quorum of endpoints reads from a token.
///
/// Returns `None` for the coin, and for an address that reports none: `decimals()` is optional in
/// ERC-20, and NFT collections lack it.
pub async fn read(
    endpoints: &Endpoints,
    chain: Chain,
    asset: Asset,
) -> Result<Option<u8>, RpcError> {
    let Some(token) = token_address(asset) else { return Ok(None) };
    match families::name(chain) {
        "ethereum" => evm::decimals(endpoints, token).await,
        "solana" => solana::decimals(endpoints, token).await,
        "tron" => tron::decimals(endpoints, token).await,
        _ => Ok(None),
    }
}

/// Describes the difference between the policy's decimals for a token and the chain's, if any.
pub fn mismatch(name: &str, in_policy: u8, on_chain: Option<u8>) -> Option<String> {
    let on_chain = on_chain.filter(|on_chain| *on_chain != in_policy)?;
    Some(format!("{name} has {on_chain} decimals on the chain, but {in_policy} in the policy"))
}

/// Returns the jobs that must get no attempt, because their token has other decimals than the
/// policy says, or because those cannot be read.
pub async fn blocked_jobs(account: &Account, jobs: &[Job]) -> Vec<Blocked> {
    let mut readings = BTreeMap::new();
    let mut blocked = Vec::new();
    for job in jobs.iter().filter(|job| job.may_attempt) {
        // The amounts of a token without a name are all in base units.
        let Some((name, in_policy)) = &job.unit else { continue };
        let asset = job.payment.asset;
        let reading = match readings.entry(asset) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => free.insert(read_cached(account, asset).await),
        };

        let obstacle = match reading {
            Ok(on_chain) => mismatch(name, *in_policy, *on_chain)
                .map(|detail| Obstacle::new(Problem::WrongDecimals, detail)),
            Err(error) => Some(Obstacle::from(error.clone())),
        };
        if let Some(Obstacle { problem, detail, .. }) = obstacle {
            blocked.push(Blocked { id: job.id, problem, detail });
        }
    }
    blocked
}

/// Like [`read`], but all accounts of a chain share a recent number. An absent one is asked for
/// again each time, because the token may not have been deployed yet.
async fn read_cached(account: &Account, asset: Asset) -> Result<Option<u8>, RpcError> {
    let known = account.tracker.shared::<KnownDecimals>();
    let last = known.0.lock().get(&asset).copied();
    if let Some((decimals, read_at)) = last
        && read_at.elapsed() < LIFETIME
    {
        return Ok(Some(decimals));
    }

    let decimals = read(&account.endpoints, account.chain, asset).await?;
    if let Some(decimals) = decimals {
        known.0.lock().insert(asset, (decimals, Instant::now()));
    }
    Ok(decimals)
}
