//! The unmined nonces of an account: who holds each, which are free, and which block others.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use alloy_primitives::U256;

use super::{
    fees::Fees,
    transaction::{Sender, UnsignedTransaction},
};
use crate::{
    driver::{AttemptRecord, AttemptState, Job, Workload},
    rpc::{ErrorClass, RpcError},
    time::MonotonicTime,
};

/// The held nonces of an account.
pub(super) type Slots<'a> = BTreeMap<u64, Slot<'a>>;

/// The attempts that use one unmined nonce.
#[derive(Debug, Default)]
pub(super) struct Slot<'a> {
    pub(super) job: Option<&'a Job>,
    /// The attempts of the job and the cancellations.
    pub(super) attempts: Vec<(&'a AttemptRecord, UnsignedTransaction)>,
}

/// Returns whether the endpoints have rejected an attempt for its own terms.
fn is_invalid(record: &AttemptRecord) -> bool {
    use ErrorClass::{GasTooLow, Underpriced, Unsupported};
    let class = record.rejection.as_ref().map(RpcError::class);
    matches!(class, Some(Underpriced | GasTooLow | Unsupported))
}

impl Slot<'_> {
    pub(super) fn signed(
        &self,
    ) -> impl DoubleEndedIterator<Item = (&AttemptRecord, &UnsignedTransaction)> {
        let all = self.attempts.iter().map(|(record, transaction)| (*record, transaction));
        all.filter(|(record, _)| record.signed().is_some())
    }

    /// Returns the highest fees of its signed attempts.
    pub(super) fn signed_fees(&self) -> Option<Fees> {
        self.signed().map(|(_, transaction)| transaction.fees).reduce(Fees::highest)
    }

    /// Returns the fees that a replacement must exceed. An invalid attempt is in no mempool, and
    /// outbidding it could exceed the cap.
    pub(super) fn pooled_fees(&self) -> Option<Fees> {
        let pooled = self.signed().filter(|(record, _)| !is_invalid(record));
        pooled.map(|(_, transaction)| transaction.fees).reduce(Fees::highest)
    }

    pub(super) fn has_invalid_attempt(&self) -> bool {
        self.signed().any(|(record, _)| is_invalid(record))
    }

    /// Returns whether the endpoints have accepted its newest signed attempt.
    pub(super) fn is_accepted(&self) -> bool {
        self.signed().next_back().is_some_and(|(record, _)| record.is_accepted)
    }

    /// Returns its newest signed attempt if that is rejected, with the reason.
    pub(super) fn rejection(&self) -> Option<(ErrorClass, &UnsignedTransaction)> {
        let (record, transaction) = self.signed().next_back()?;
        Some((record.rejection.as_ref()?.class(), transaction))
    }

    /// Returns the tip of its newest signed attempt, if that is rejected as too low.
    pub(super) fn rejected_tip(&self) -> Option<u128> {
        let (class, transaction) = self.rejection()?;
        (class == ErrorClass::Underpriced).then(|| transaction.fees.priority())
    }

    pub(super) fn is_signing(&self) -> bool {
        self.attempts.iter().any(|(record, _)| record.state == AttemptState::Signing)
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.job.is_some_and(|job| job.is_stopped)
    }

    pub(super) fn is_on_hold(&self) -> bool {
        self.job.is_some_and(|job| job.is_on_hold)
    }

    /// Returns whether the cluster has refused the nonce because another request holds it.
    fn has_conflict(&self) -> bool {
        let conflict = AttemptState::Refused { is_conflict: true };
        self.attempts.iter().any(|(record, _)| record.state == conflict)
    }

    /// Returns whether its job will get no further signature, and no other request holds the nonce.
    pub(super) fn is_given_up(&self) -> bool {
        self.job.is_some_and(|job| job.is_stopped || job.is_unsignable) && !self.has_conflict()
    }

    pub(super) fn cancellations(&self) -> impl Iterator<Item = &AttemptRecord> {
        self.attempts.iter().map(|(record, _)| *record).filter(|record| record.is_cancellation())
    }

    /// Returns whether a cancellation is signed or being signed.
    pub(super) fn is_cancelled(&self) -> bool {
        self.cancellations().any(|record| !matches!(record.state, AttemptState::Refused { .. }))
    }

    /// Returns the most of the coin that its transaction can spend.
    pub(super) fn max_cost(&self) -> U256 {
        let costs = self.attempts.iter().map(|(_, tx)| tx.max_fee().saturating_add(tx.call.value));
        costs.max().unwrap_or_default()
    }
}

/// Returns the held nonces from `next_nonce` on.
pub(super) fn slots<'a>(sender: Sender, work: &'a Workload, next_nonce: u64) -> Slots<'a> {
    let mut slots: Slots<'a> = BTreeMap::new();
    let mut jobs = Vec::from_iter(work.jobs.iter().filter(|job| sender.nonce_of(job).is_some()));
    // After a restore, two jobs can have one nonce. It belongs to the one that may be signed, or
    // else to the one that can still be. The other's cancellation would displace its payment.
    jobs.sort_by_key(|job| {
        (!job.has_signed_attempt(), !job.has_lost_signature, job.is_abandoned || job.is_unsignable)
    });

    let mut add = |job: Option<&'a Job>, record: &'a AttemptRecord| {
        let Some(transaction) = UnsignedTransaction::decode(&record.transaction) else { return };
        if transaction.nonce < next_nonce {
            return;
        }
        let slot = slots.entry(transaction.nonce).or_default();
        if let (Some(holder), Some(job)) = (slot.job, job)
            && holder.id != job.id
        {
            return;
        }
        slot.job = slot.job.or(job);
        slot.attempts.push((record, transaction));
    };
    for job in jobs {
        for record in &job.attempts {
            add(Some(job), record);
        }
    }
    for record in &work.cancellations {
        add(None, record);
    }
    slots
}

/// Remembers the nonces that other requests hold, and the ages of gaps and of signatures.
#[derive(Debug, Default)]
pub(super) struct NonceHistory {
    /// The time at which the cluster refused each nonce because another request holds it.
    taken: BTreeMap<u64, MonotonicTime>,
    /// The nonces that the cluster has refused for another reason.
    refused: BTreeSet<u64>,
    gaps: BTreeMap<u64, MonotonicTime>,
    /// The number of each nonce's signed attempts, and the time at which the last was first seen.
    signed: BTreeMap<u64, (usize, MonotonicTime)>,
}

impl NonceHistory {
    /// Notes new signatures. An attempt's own time would include its wait for the signature.
    pub(super) fn note_signatures(&mut self, slots: &Slots<'_>, now: MonotonicTime) {
        let earlier = std::mem::take(&mut self.signed);
        for (nonce, slot) in slots {
            let count = slot.signed().count();
            let since = match earlier.get(nonce) {
                Some(&(known, since)) if known == count => since,
                _ => now,
            };
            if count > 0 {
                self.signed.insert(*nonce, (count, since));
            }
        }
    }

    /// Returns the time of a nonce's newest signature.
    pub(super) fn signed_at(&self, nonce: u64) -> Option<MonotonicTime> {
        self.signed.get(&nonce).map(|(_, since)| *since)
    }

    /// Notes new refusals, and forgets those that are older than `memory_ms`.
    pub(super) fn note_refusals(&mut self, slots: &Slots<'_>, now: MonotonicTime, memory_ms: u64) {
        self.taken.retain(|_, since| now.ms_since(*since) < memory_ms);
        let refusal = AttemptState::Refused { is_conflict: false };
        for (nonce, slot) in slots {
            if slot.has_conflict() {
                self.taken.entry(*nonce).or_insert(now);
                self.refused.remove(nonce);
            } else if slot.attempts.iter().any(|(record, _)| record.state == refusal) {
                self.refused.insert(*nonce);
            }
        }
    }

    /// Returns whether a nonce was left by this relayer's own round, so that no raw request is
    /// expected to use it.
    pub(super) fn is_released(&self, slots: &Slots<'_>, nonce: u64) -> bool {
        self.refused.contains(&nonce) && slots.get(&nonce).is_none_or(|slot| slot.job.is_none())
    }

    /// Returns the free nonces in a range, lowest first.
    pub(super) fn free(&self, slots: &Slots<'_>, range: Range<u64>) -> Vec<u64> {
        let is_free = |nonce: &u64| !slots.contains_key(nonce) && !self.taken.contains_key(nonce);
        range.filter(is_free).collect()
    }

    /// Counts a gap's age anew from the next step.
    pub(super) fn restart_gap(&mut self, nonce: u64) {
        self.gaps.remove(&nonce);
    }

    /// Returns the nonces in a range that have no signed transaction although a higher one in it has,
    /// each with the time since which that is so.
    pub(super) fn gaps(
        &mut self,
        range: Range<u64>,
        now: MonotonicTime,
    ) -> &BTreeMap<u64, MonotonicTime> {
        self.refused = self.refused.split_off(&range.start);
        let highest = self.signed.range(..range.end).next_back().map_or(0, |(nonce, _)| *nonce);
        let gaps = (range.start..highest)
            .filter(|nonce| !self.signed.contains_key(nonce))
            .map(|nonce| (nonce, self.gaps.get(&nonce).copied().unwrap_or(now)));
        self.gaps = gaps.collect();
        &self.gaps
    }
}
