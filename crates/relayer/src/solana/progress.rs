//! Reads the progress of rounds from signature statuses and markers.

use std::collections::BTreeMap;

use ed25519_dalek::{Signature, VerifyingKey};
use quorate_policy::{amount::Amount, chain::Address, internal::transfers::MAX_NUMBERED_ATTEMPTS};
use serde::{Deserialize, de::IgnoredAny};
use serde_json::json;

use super::{
    SolanaDriver, marker_of,
    message::AttemptTerms,
    node::{AtSlot, CONFIRMED, FINALIZED, accounts, check_count, is_blockhash_valid},
};
use crate::{
    agreement::agreed_progress,
    driver::{AttemptRecord, Inclusion, Job, Problem, Progress},
    rpc::{Endpoint, RpcError},
};

/// The most signatures in one `getSignatureStatuses`.
const MAX_SIGNATURES: usize = 256;

/// A transaction in a block.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Status {
    slot: u64,
    err: Option<IgnoredAny>,
    confirmation_status: Option<String>,
}

impl Status {
    fn is(&self, commitment: &str) -> bool {
        self.confirmation_status.as_deref() == Some(commitment)
    }
}

/// Returns the number of the round's next attempt, unless all are used.
pub(super) fn next_number(job: &Job) -> Option<u8> {
    let next = job.attempts.iter().map(|it| it.number.saturating_add(1)).max().unwrap_or(0);
    (next < MAX_NUMBERED_ATTEMPTS).then_some(next)
}

fn inclusion(hash: &str, slot: u64, attempt: Option<&AttemptRecord>) -> Inclusion {
    let terms = attempt.and_then(|it| AttemptTerms::parse(&it.transaction));
    Inclusion {
        hash: hash.to_owned(),
        block: slot,
        fee: Amount::from_u64(terms.map_or(0, |it| it.fee)),
    }
}

impl SolanaDriver {
    pub(super) async fn read_progress(&mut self, jobs: &[Job]) -> Result<Vec<Progress>, RpcError> {
        let attempts = || jobs.iter().flat_map(|job| &job.attempts);
        let is_known = attempts().all(|it| self.first_slots.contains_key(&it.id));
        let slot = if is_known { u64::MAX } else { self.node.slot().await? };
        let earlier = std::mem::take(&mut self.first_slots);
        self.first_slots =
            attempts().map(|it| (it.id, earlier.get(&it.id).copied().unwrap_or(slot))).collect();
        let driver = &*self;
        let view = |it: Endpoint| async move { driver.view(&it, jobs).await };
        agreed_progress(&self.account.endpoints, jobs.len(), view).await
    }

    /// Reads the progress from one endpoint. A load balancer may send each call to another node, so
    /// the slots of the answers are compared.
    async fn view(&self, endpoint: &Endpoint, jobs: &[Job]) -> Result<Vec<Progress>, RpcError> {
        let mut expiries = Vec::new();
        for job in jobs {
            expiries.push(self.expiry_slot(endpoint, job).await?);
        }
        let address = |job| marker_of(job).address(self.sender).unwrap_or(self.sender);
        let markers: Vec<Address> = jobs.iter().map(address).collect();
        let (found, final_slot) = accounts(endpoint, &markers, FINALIZED).await?;
        let statuses = statuses(endpoint, jobs).await?;
        let mut all = Vec::new();
        for (((job, expiry), marker), account) in jobs.iter().zip(expiries).zip(markers).zip(found)
        {
            let landed = job.attempts.iter().filter_map(|attempt| {
                let hash = &attempt.signed()?.hash;
                let status = statuses.get(hash)?;
                Some((status, inclusion(hash, status.slot, Some(attempt))))
            });
            let (mut paid, mut failed): (Vec<_>, Vec<_>) =
                landed.partition(|(it, _)| it.err.is_none());
            all.push(match paid.pop() {
                Some((status, inclusion)) if status.is(FINALIZED) => Progress::Final(inclusion),
                Some((status, inclusion)) if status.is(CONFIRMED) => Progress::Included(inclusion),
                Some(_) => Progress::Pending,
                None if account.is_some() => self.explain_marker(endpoint, job, marker).await?,
                None if expiry.is_none_or(|slot| slot > final_slot) => Progress::Pending,
                None => match failed.pop() {
                    Some((_, inclusion)) => Progress::Unpaid(Problem::Reverted, inclusion),
                    None => {
                        let problem = if job.is_abandoned {
                            Problem::Expired
                        } else {
                            Problem::AttemptsExhausted
                        };
                        Progress::Unpaid(problem, inclusion("", final_slot, None))
                    }
                },
            });
        }
        Ok(all)
    }

    /// Returns a finalized slot after which no attempt can land, if the round gets no more of them.
    async fn expiry_slot(&self, endpoint: &Endpoint, job: &Job) -> Result<Option<u64>, RpcError> {
        if !job.is_abandoned && next_number(job).is_some() {
            return Ok(None);
        }
        let mut latest = 0;
        for attempt in job.attempts.iter().rev() {
            let Some(terms) = AttemptTerms::parse(&attempt.transaction) else { return Ok(None) };
            let valid = is_blockhash_valid(endpoint, terms.blockhash, FINALIZED).await?;
            // A node that is behind also rejects a blockhash that it has not seen yet.
            let is_current =
                self.first_slots.get(&attempt.id).is_some_and(|it| *it <= valid.context.slot);
            if valid.value || !is_current {
                return Ok(None);
            }
            latest = valid.context.slot.max(latest);
        }
        Ok(Some(latest))
    }

    /// Finds the origin of a finalized marker that no known signature explains. The transfer is
    /// unpaid only if the history shows that somebody else created it.
    async fn explain_marker(
        &self,
        endpoint: &Endpoint,
        job: &Job,
        marker: Address,
    ) -> Result<Progress, RpcError> {
        #[derive(Deserialize)]
        struct Entry {
            signature: String,
            slot: u64,
            err: Option<IgnoredAny>,
        }
        let params = json!([marker.to_string(), {"commitment": FINALIZED}]);
        let history: Vec<Entry> = endpoint.call("getSignaturesForAddress", params).await?;
        let successes = || history.iter().rev().filter(|entry| entry.err.is_none());
        for entry in successes() {
            if let Some(attempt) = self.attempt_signed_with(job, &entry.signature) {
                return Ok(Progress::Final(inclusion(&entry.signature, entry.slot, Some(attempt))));
            }
        }
        Ok(match successes().next() {
            Some(oldest)
                if self.is_third_party_creation(endpoint, &oldest.signature, marker).await? =>
            {
                let creation = inclusion(&oldest.signature, oldest.slot, None);
                Progress::Unpaid(Problem::ConflictKeyUsed, creation)
            }
            _ => Progress::Used,
        })
    }

    /// The coordinator may have withheld the signature of an attempt.
    fn attempt_signed_with<'a>(&self, job: &'a Job, signature: &str) -> Option<&'a AttemptRecord> {
        let mut bytes = [0; 64];
        bs58::decode(signature).onto(&mut bytes).ok()?;
        let key = VerifyingKey::from_bytes(self.sender.solana()?).ok()?;
        let signature = Signature::from_bytes(&bytes);
        let mut attempts = job.attempts.iter().map(AsRef::as_ref);
        attempts.find(|it: &&AttemptRecord| key.verify_strict(&it.transaction, &signature).is_ok())
    }

    /// Returns whether the marker was empty before a transaction that somebody else paid for.
    async fn is_third_party_creation(
        &self,
        endpoint: &Endpoint,
        signature: &str,
        marker: Address,
    ) -> Result<bool, RpcError> {
        // This encoding lists the accounts from lookup tables too.
        let config = json!({"commitment": FINALIZED, "encoding": "jsonParsed", "maxSupportedTransactionVersion": 1});
        let found: serde_json::Value =
            endpoint.call("getTransaction", json!([signature, config])).await?;
        let list = |path| found.pointer(path).and_then(|it| it.as_array()).into_iter().flatten();
        let position = |address: Address| {
            let name = address.to_string();
            let mut keys = list("/transaction/message/accountKeys");
            keys.position(|key| key.get("pubkey").is_some_and(|it| *it == name))
        };
        let before = position(marker).and_then(|index| list("/meta/preBalances").nth(index));
        // The sender pays the fee of every attempt.
        Ok(before.is_some_and(|it| *it == 0) && position(self.sender) != Some(0))
    }
}

/// Returns the statuses of the signed attempts that are in a block, by signature.
async fn statuses(endpoint: &Endpoint, jobs: &[Job]) -> Result<BTreeMap<String, Status>, RpcError> {
    let attempts = jobs.iter().flat_map(|job| &job.attempts);
    let signatures: Vec<String> =
        attempts.filter_map(|it| Some(it.signed()?.hash.clone())).collect();
    let mut all = BTreeMap::new();
    for chunk in signatures.chunks(MAX_SIGNATURES) {
        let params = json!([chunk, {"searchTransactionHistory": true}]);
        let found: AtSlot<Vec<Option<Status>>> =
            endpoint.call("getSignatureStatuses", params).await?;
        check_count(endpoint, found.value.len(), chunk.len())?;
        all.extend(chunk.iter().cloned().zip(found.value).filter_map(|(key, it)| Some((key, it?))));
    }
    Ok(all)
}
