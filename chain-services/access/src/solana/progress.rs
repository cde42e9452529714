//! Reads the progress of rounds from signature statuses and markers. A marker is the account that
//! each attempt of a transfer creates first, so none can pay once it exists.

use std::collections::BTreeMap;

use quorate_policy::{amount::Amount, chain::Address, solana::attempt::MAX_NUMBERED_ATTEMPTS};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::{
    history::MarkerHistory,
    legacy_marker, marker_address, marker_of,
    message::AttemptTerms,
    node::{
        AtSlot, CONFIRMED, Clock, FINALIZED, accounts, check_count, final_clock, is_blockhash_valid,
    },
};
use crate::{
    driver::{AttemptRecord, Inclusion, Job, Problem, Progress},
    rpc::{Endpoint, RpcError},
    time::now_ms,
};

/// The most signatures in one `getSignatureStatuses`.
const MAX_SIGNATURES: usize = 256;
/// The time by which the chain's clock may be ahead of the relayer's.
const CLOCK_MARGIN_MS: u64 = 5 * 60 * 1000;
/// The time by which the signer nodes' clocks may be ahead of the relayer's.
const RECLAIM_MARGIN_MS: u64 = 24 * 60 * 60 * 1000;

/// A transaction in a block.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Status {
    slot: u64,
    #[serde(deserialize_with = "Option::deserialize")]
    err: Option<IgnoredAny>,
    confirmation_status: Option<String>,
}

/// A job, with the facts that decide its progress if no known signature has paid.
struct Round<'a> {
    job: &'a Job,
    marker: Address,
    /// A finalized slot after which no attempt can land, once the round gets no further one.
    expiry_slot: Option<u64>,
}

/// Returns the number of the round's next attempt, unless it gets no more.
pub(super) fn next_number(job: &Job) -> Option<u8> {
    let next =
        job.attempts.iter().map(|attempt| attempt.number.saturating_add(1)).max().unwrap_or(0);
    (next < MAX_NUMBERED_ATTEMPTS && legacy_marker(job).is_none()).then_some(next)
}

fn inclusion(hash: &str, slot: u64, attempt: &AttemptRecord) -> Inclusion {
    let fee = AttemptTerms::parse(&attempt.transaction).map_or(0, |terms| terms.fee);
    Inclusion { hash: hash.to_owned(), block: slot, fee: Amount::from_u64(fee) }
}

/// Reads the progress from one endpoint. A load balancer may send each call to another node, so the
/// slots of the answers are compared.
pub(super) async fn read(
    endpoint: &Endpoint,
    sender: Address,
    jobs: &[Job],
) -> Result<Vec<Progress>, RpcError> {
    let rounds = rounds(endpoint, sender, jobs).await?;
    let markers = Vec::from_iter(rounds.iter().map(|round| round.marker));
    let (marker_accounts, final_slot) = accounts(endpoint, &markers, FINALIZED).await?;
    let signed = jobs.iter().flat_map(|job| &job.attempts).filter_map(|attempt| attempt.signed());
    let signatures = Vec::from_iter(signed.map(|transaction| transaction.hash.clone()));
    let statuses = statuses(endpoint, &signatures).await?;

    let mut all = Vec::new();
    for (Round { job, marker, expiry_slot }, marker_account) in
        rounds.into_iter().zip(marker_accounts)
    {
        let LandedAttempts { paid, failed } = LandedAttempts::of(job, &statuses);
        let progress = if let Some(paid) = paid {
            paid
        } else if marker_account.is_some() || may_be_reclaimed(job) {
            match progress_from_history(endpoint, job, sender, marker).await {
                // A third party's transaction must not stop the account's other transfers.
                Err(RpcError::Rejected { .. } | RpcError::Invalid(_)) => Progress::Used,
                other => other?,
            }
        } else if expiry_slot.is_none_or(|slot| slot > final_slot) {
            Progress::Pending
        } else if let Some(failed) = failed {
            Progress::Unpaid(Problem::Reverted, failed)
        } else {
            let problem =
                if job.is_abandoned { Problem::Expired } else { Problem::AttemptsExhausted };
            Progress::Unpaid(problem, Inclusion::without_transaction(final_slot))
        };
        all.push(progress);
    }
    Ok(all)
}

/// A job's newest attempts that are in a block.
#[derive(Default)]
struct LandedAttempts {
    /// The progress according to one that has succeeded.
    paid: Option<Progress>,
    failed: Option<Inclusion>,
}

impl LandedAttempts {
    fn of(job: &Job, statuses: &BTreeMap<String, Status>) -> Self {
        let mut landed = Self::default();
        for attempt in &job.attempts {
            let Some(signed) = attempt.signed() else { continue };
            let Some(status) = statuses.get(&signed.hash) else { continue };
            let inclusion = inclusion(&signed.hash, status.slot, attempt);
            if status.err.is_some() {
                landed.failed = Some(inclusion);
                continue;
            }
            landed.paid = Some(match status.confirmation_status.as_deref() {
                Some(FINALIZED) => Progress::Final(inclusion),
                Some(CONFIRMED) => Progress::Included(inclusion),
                _ => Progress::Pending,
            });
        }
        landed
    }
}

/// Returns whether the marker may have been emptied. From then on, neither its absence nor its
/// funding by somebody else shows that the transfer is unpaid.
fn may_be_reclaimed(job: &Job) -> bool {
    now_ms().saturating_add(RECLAIM_MARGIN_MS) >= marker_of(job).reclaimable_from_ms()
}

async fn rounds<'a>(
    endpoint: &Endpoint,
    sender: Address,
    jobs: &'a [Job],
) -> Result<Vec<Round<'a>>, RpcError> {
    let is_over = |job: &Job| job.is_abandoned || next_number(job).is_none();
    let clock = if jobs.iter().any(is_over) { Some(final_clock(endpoint).await?) } else { None };
    let mut rounds = Vec::new();
    for job in jobs {
        let expiry_slot = match clock {
            Some(clock) if is_over(job) => expiry_slot(endpoint, clock, job).await?,
            _ => None,
        };
        rounds.push(Round { job, marker: marker_address(job, sender), expiry_slot });
    }
    Ok(rounds)
}

/// Returns a finalized slot at which the blockhashes of all attempts have expired, if there is one.
async fn expiry_slot(
    endpoint: &Endpoint,
    clock: Clock,
    job: &Job,
) -> Result<Option<u64>, RpcError> {
    let mut latest = clock.slot;
    for attempt in job.earlier_attempts.iter().chain(&job.attempts).rev() {
        // A node that is behind also rejects a blockhash that it has not seen yet.
        if clock.time_ms < attempt.created_ms.saturating_add(CLOCK_MARGIN_MS) {
            return Ok(None);
        }
        let Some(terms) = AttemptTerms::parse(&attempt.transaction) else { return Ok(None) };
        let valid = is_blockhash_valid(endpoint, terms.blockhash, FINALIZED).await?;
        if valid.value || valid.context.slot < clock.slot {
            return Ok(None);
        }
        latest = valid.context.slot.max(latest);
    }
    Ok(Some(latest))
}

/// Returns the progress of a round whose marker no known signature explains.
async fn progress_from_history(
    endpoint: &Endpoint,
    job: &Job,
    sender: Address,
    marker: Address,
) -> Result<Progress, RpcError> {
    let history = MarkerHistory::read(endpoint, sender, marker).await?;
    if let Some((entry, attempt)) = history.payment(job) {
        return Ok(Progress::Final(inclusion(&entry.signature, entry.slot, attempt)));
    }
    if may_be_reclaimed(job) {
        return Ok(Progress::Used);
    }
    let Some(funding) = history.third_party_funding().await? else { return Ok(Progress::Used) };
    let at = Inclusion { hash: funding.signature.clone(), block: funding.slot, fee: Amount::ZERO };
    Ok(Progress::Unpaid(Problem::ConflictKeyUsed, at))
}

/// Returns the statuses of the signed attempts that are in a block, by signature.
pub(super) async fn statuses(
    endpoint: &Endpoint,
    signatures: &[String],
) -> Result<BTreeMap<String, Status>, RpcError> {
    let mut all = BTreeMap::new();
    for chunk in signatures.chunks(MAX_SIGNATURES) {
        let params = json!([chunk, {"searchTransactionHistory": true}]);
        let found: AtSlot<Vec<Option<Status>>> =
            endpoint.call("getSignatureStatuses", params).await?;
        check_count(endpoint, found.value.len(), chunk.len())?;
        for (signature, status) in chunk.iter().zip(found.value) {
            if let Some(status) = status {
                all.insert(signature.clone(), status);
            }
        }
    }
    Ok(all)
}
