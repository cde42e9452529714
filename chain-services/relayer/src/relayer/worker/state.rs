//! The transfers and attempts of one sending address. This module has no I/O or clock.
//!
//! An *attempt* is one transaction for a transfer. A *round* is a transfer's attempts that share a
//! *conflict key*, such as a nonce, so that the chain confirms at most one. An attempt has a
//! *claim* for each transfer that it pays; one without claims is a *cancellation*, which only uses
//! up a conflict key.
//!
//! The state joins two sources. The *journal*, which is the relayer's database, has the conflict
//! key and the outcome of each round. The coordinator says which round is current and whether an
//! attempt is allowed. From both follows each transfer's active round, its *job*, for which the
//! chain's driver plans *drafts* of attempts.
//!
//! A round ends in one of three ways: it pays, a final block shows it unpaid, or the nodes give
//! *non-signing commitments* never to sign it. A *stopped* transfer, such as a cancelled one,
//! should no longer be paid.

use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use quorate_chain_access::{
    driver::{AttemptRecord, AttemptState, Digest, Draft, Job, Progress},
    rpc::RpcError,
};
use quorate_policy::payload::{Claim, TransferIntent};
use quorate_proto::v1;

use super::{
    report,
    round::{CommitmentRequest, Round},
    transfer::{OpenTransfer, record_of},
};
use crate::{
    feed::{ListedAttempt, TransferUpdate},
    journal::{SignedAttempt, StoredRound},
};

/// The open work of one account.
#[derive(Debug, Default)]
pub(super) struct AccountState {
    pub(super) transfers: HashMap<Digest, OpenTransfer>,
    attempts: HashMap<Digest, OpenAttempt>,
    /// The attempts without claims, oldest first.
    pub(super) cancellations: Vec<Digest>,
}

/// An attempt of an open round, or an unfinished cancellation.
#[derive(Debug)]
struct OpenAttempt {
    claims: Vec<Claim>,
    record: Arc<AttemptRecord>,
}

impl AccountState {
    /// Takes over the coordinator's view of a transfer, without the attempts that it lists.
    pub(super) fn update(&mut self, update: &TransferUpdate) {
        let transfer = self.transfers.entry(update.transfer.digest()).or_insert_with(|| {
            OpenTransfer::new(
                update.transfer.clone(),
                Arc::clone(&update.payment),
                update.round_ends.clone(),
            )
        });
        transfer.update(update);
    }

    /// Adds rounds from the journal to their transfers. The journal's keys and outcomes prevail.
    pub(super) fn restore_rounds(&mut self, rounds: Vec<StoredRound>) {
        for StoredRound { transfer, round: number, conflict_key, closing_report } in rounds {
            let Some(transfer) = self.transfers.get_mut(&transfer) else { continue };
            let round = transfer.rounds.entry(number).or_insert_with(|| Round::new(conflict_key));
            round.conflict_key = conflict_key;
            round.closing_report =
                closing_report.map(|report| report::with_conflict_key(report, conflict_key));
        }
    }

    /// Opens a transfer's current round again, as [`OpenTransfer::reopen_unsigned_round`] does.
    pub(super) fn reopen_unsigned_round(&mut self, id: Digest, may_cancel: bool) -> Option<u8> {
        // Only the oldest open round is tracked, so it must not hide a later one that is signed.
        let mut attempts =
            self.transfers.get(&id)?.rounds.values().flat_map(|round| &round.attempts);
        if attempts
            .any(|attempt| self.record(*attempt).is_some_and(|record| record.signed().is_some()))
        {
            return None;
        }
        self.transfers.get_mut(&id)?.reopen_unsigned_round(may_cancel)
    }

    /// Adds an attempt that is in the journal, and any of its transfers that are not known yet.
    pub(super) fn add_attempt(&mut self, attempt: SignedAttempt, state: AttemptState) {
        let id = attempt.intent.digest();
        if self.attempts.contains_key(&id) {
            return;
        }

        let record = Arc::new(record_of(&attempt, state));
        let claims = attempt.payload.claims;
        if claims.is_empty() {
            self.cancellations.push(id);
        }
        for claim in &claims {
            self.add_claim(id, claim);
        }
        self.attempts.insert(id, OpenAttempt { claims, record });
    }

    /// Adds an attempt to the round that it claims.
    fn add_claim(&mut self, attempt: Digest, claim: &Claim) {
        let Ok(payment) = TransferIntent::decode(&claim.transfer.intent().raw_tx) else { return };
        let transfer = self.transfers.entry(claim.transfer.digest()).or_insert_with(|| {
            OpenTransfer::new(claim.transfer.clone(), Arc::new(payment), claim.ended.clone())
        });
        let round =
            transfer.rounds.entry(claim.round()).or_insert_with(|| Round::new(claim.conflict_key));
        round.attempts.push(attempt);
    }

    /// Returns whether to track an attempt that the coordinator lists for the transfer `id`. That
    /// is so for one that another relayer instance has made in an open round, and for a refused one
    /// that turns out to be signed.
    pub(super) fn should_adopt(&self, listed: &ListedAttempt, id: Digest) -> bool {
        let is_signed = listed.hash.is_some();
        if let Some(known) = self.record(listed.attempt.intent.digest()) {
            return is_signed && matches!(known.state, AttemptState::Refused { .. });
        }

        let Some(transfer) = self.transfers.get(&id) else { return false };
        let claims = &listed.attempt.payload.claims;
        let claim = claims.iter().find(|claim| claim.transfer.digest() == id);
        claim.is_some_and(|claim| transfer.should_adopt(claim, is_signed))
    }

    pub(super) fn record(&self, attempt: Digest) -> Option<&Arc<AttemptRecord>> {
        self.attempts.get(&attempt).map(|attempt| &attempt.record)
    }

    fn record_mut(&mut self, attempt: Digest) -> Option<&mut AttemptRecord> {
        self.attempts.get_mut(&attempt).map(|attempt| Arc::make_mut(&mut attempt.record))
    }

    fn records(&self, attempts: &[Digest]) -> Vec<Arc<AttemptRecord>> {
        attempts.iter().filter_map(|id| self.record(*id)).cloned().collect()
    }

    pub(super) fn cancellation_records(&self) -> Vec<Arc<AttemptRecord>> {
        self.records(&self.cancellations)
    }

    pub(super) fn remove_cancellations(&mut self, finished: &[Digest]) {
        self.cancellations.retain(|id| !finished.contains(id));
        for id in finished {
            self.attempts.remove(id);
        }
    }

    /// Returns the number of attempts that wait for a signature.
    pub(super) fn signing_count(&self) -> usize {
        let attempts = self.attempts.values();
        attempts.filter(|attempt| attempt.record.state == AttemptState::Signing).count()
    }

    pub(super) fn set_state(&mut self, attempt: Digest, state: AttemptState) {
        if let Some(record) = self.record_mut(attempt) {
            record.state = state;
        }
    }

    /// Stores the endpoints' answer to a broadcast: a rejection, or `None` if they accepted it.
    pub(super) fn set_rejection(&mut self, attempt: Digest, rejection: Option<RpcError>) {
        if let Some(record) = self.record_mut(attempt) {
            record.is_accepted = rejection.is_none();
            record.rejection = rejection;
        }
    }

    fn round(&self, transfer: Digest, number: u8) -> Option<&Round> {
        self.transfers.get(&transfer)?.rounds.get(&number)
    }

    pub(super) fn round_mut(&mut self, transfer: Digest, number: u8) -> Option<&mut Round> {
        self.transfers.get_mut(&transfer)?.rounds.get_mut(&number)
    }

    /// Calls `change` for each round that an attempt claims.
    pub(super) fn change_rounds(&mut self, attempt: Digest, change: impl Fn(&mut Round)) {
        let Some(attempt) = self.attempts.get(&attempt) else { return };
        for claim in &attempt.claims {
            if let Some(transfer) = self.transfers.get_mut(&claim.transfer.digest())
                && let Some(round) = transfer.rounds.get_mut(&claim.round())
            {
                change(round);
            }
        }
    }

    /// Returns the active round of every transfer, oldest transfer first.
    pub(super) fn jobs(&self, now_ms: u64) -> Vec<Job> {
        let mut jobs: Vec<Job> =
            self.transfers.keys().filter_map(|id| self.job(*id, now_ms)).collect();
        jobs.sort_by_key(|job| (job.created_ms, job.id));
        jobs
    }

    /// Returns a transfer's active round, if that has begun or may get an attempt.
    fn job(&self, id: Digest, now_ms: u64) -> Option<Job> {
        let transfer = self.transfers.get(&id)?;
        let number = transfer.active_round()?;
        let attempts = match transfer.rounds.get(&number) {
            Some(round) => self.records(&round.attempts),
            None => Vec::new(),
        };
        transfer.job(id, number, attempts, now_ms)
    }

    /// Stores what the chain shows of a job. Returns the round's closing report if a final block
    /// shows it paid or unpaid.
    ///
    /// `Pending` means that the conflict key is unused. `Used` means that it is used, but that the
    /// round's outcome is still open.
    pub(super) fn set_progress(
        &mut self,
        mut job: Job,
        progress: Progress,
    ) -> Option<v1::ChainReport> {
        let is_unpaid = matches!(progress, Progress::Unpaid(..));
        job.progress = match progress {
            // Non-signing commitments are the better end, because the next round then needs no
            // approvers. They are the only end if the coordinator refuses the round's attempts
            // without storing them. An unpaid round therefore stays open while it may get them.
            Progress::Unpaid(..) if self.may_get_commitments(&job) => Progress::Used,
            other => other,
        };

        let transfer = self.transfers.get_mut(&job.id)?;
        if let Some(round) = transfer.rounds.get_mut(&job.round) {
            round.progress = job.progress.clone();
            round.is_unpaid = is_unpaid;
            return report::settled(&job);
        }

        // This round has no attempt yet, so the chain's answer is about those of earlier rounds.
        // The round itself is neither paid nor unpaid, so it notes only whether a key is used.
        transfer.progress_before_attempt =
            if job.progress == Progress::Pending { Progress::Pending } else { Progress::Used };
        if !matches!(job.progress, Progress::Final(_)) {
            return None;
        }

        // One of them has paid after all, which replaces the outcome of the latest earlier round.
        let (latest_round, _) = transfer.rounds.last_key_value()?;
        job.round = *latest_round;
        report::settled(&job)
    }

    /// Returns whether a draft would be the first attempt of a round.
    pub(super) fn starts_round(&self, draft: &Draft) -> bool {
        let mut transfers = draft.claims.iter().filter_map(|(id, _)| self.transfers.get(id));
        transfers.any(|transfer| !transfer.rounds.contains_key(&transfer.current_round()))
    }

    /// Returns the claims of a draft, if each of its jobs accepts it. A round never gets a second
    /// conflict key, because the chain could then confirm two of its attempts.
    pub(super) fn claims(&self, draft: &Draft, now_ms: u64) -> Option<Vec<Claim>> {
        let mut claims = Vec::new();
        for &(id, conflict_key) in &draft.claims {
            let job = self.job(id, now_ms)?;
            let has_other_key = job.conflict_key.is_some_and(|key| key != conflict_key);
            if !job.may_attempt || has_other_key {
                return None;
            }
            claims.push(self.transfers.get(&id)?.claim(conflict_key));
        }
        Some(claims)
    }

    /// Returns whether an attempt pays only transfers that are stopped.
    pub(super) fn is_unwanted(&self, attempt: &AttemptRecord) -> bool {
        let is_stopped = |id| self.transfers.get(id).is_some_and(|transfer| transfer.is_stopped);
        !attempt.claims.is_empty() && attempt.claims.iter().all(|(id, _)| is_stopped(id))
    }

    /// Notes whether a limit of the policy has denied the latest cancellation. That is noted only
    /// for the transfers that are stopped now. One that is stopped later gets its own try.
    pub(super) fn set_cancellation_denied(&mut self, is_denied: bool) {
        for transfer in self.transfers.values_mut() {
            transfer.is_cancellation_denied = is_denied && transfer.is_stopped;
        }
    }

    /// Returns whether that denial is noted for a transfer that this attempt pays.
    pub(super) fn is_cancellation_denied(&self, attempt: &AttemptRecord) -> bool {
        let mut transfers = attempt.claims.iter().filter_map(|(id, _)| self.transfers.get(id));
        transfers.any(|transfer| transfer.is_cancellation_denied)
    }

    fn are_all_refused(&self, round: &Round) -> bool {
        let mut records = round.attempts.iter().filter_map(|id| self.record(*id));
        records.all(|record| matches!(record.state, AttemptState::Refused { .. }))
    }

    /// Returns whether a job's round may yet end with non-signing commitments: none of its attempts
    /// is signed, and the nodes have not refused such a request before.
    fn may_get_commitments(&self, job: &Job) -> bool {
        let Some(transfer) = self.transfers.get(&job.id) else { return false };
        let Some(round) = transfer.rounds.get(&job.round) else { return false };
        transfer.may_request_commitments(job)
            && round.commitments != CommitmentRequest::Refused
            && self.records(&round.attempts).iter().all(|record| record.signed().is_none())
    }

    /// Returns whether the nodes can be asked for those commitments now, because they have refused
    /// all attempts of the round.
    pub(super) fn can_end_unsigned(&self, job: &Job) -> bool {
        self.may_get_commitments(job)
            && self.round(job.id, job.round).is_some_and(|round| self.are_all_refused(round))
    }

    /// Returns the reports that close the rounds which will never be signed: all their attempts
    /// were refused, and the coordinator says that they have ended.
    pub(super) fn unsigned_rounds(&self) -> Vec<v1::ChainReport> {
        let mut unsigned = Vec::new();
        for (id, transfer) in &self.transfers {
            for (number, round) in &transfer.rounds {
                if round.is_open()
                    && transfer.is_ended_unsigned(*number, round)
                    && self.are_all_refused(round)
                {
                    unsigned.push(report::unsigned_round(*id, *number));
                }
            }
        }
        unsigned
    }

    /// Closes rounds, and removes and returns the attempts that no open round claims any more.
    pub(super) fn close(&mut self, reports: &[v1::ChainReport]) -> Vec<Digest> {
        let mut attempts = BTreeSet::new();
        for report in reports {
            if let Ok(id) = Digest::try_from(report.transfer_id.as_ref())
                && let Ok(number) = u8::try_from(report.round)
                && let Some(round) = self.round_mut(id, number)
            {
                round.closing_report = Some(report.clone());
                attempts.extend(std::mem::take(&mut round.attempts));
            }
        }

        // The transfers of a batch share its attempts, and need not close together.
        attempts.retain(|id| !self.claims_open_round(*id));
        for id in &attempts {
            self.attempts.remove(id);
        }
        attempts.into_iter().collect()
    }

    fn claims_open_round(&self, attempt: Digest) -> bool {
        let Some(attempt) = self.attempts.get(&attempt) else { return false };
        attempt.claims.iter().any(|claim| {
            self.round(claim.transfer.digest(), claim.round()).is_some_and(Round::is_open)
        })
    }

    /// Forgets the transfers that have no work. An update from the coordinator brings them back.
    pub(super) fn forget_idle(&mut self, now_ms: u64) {
        self.transfers.retain(|_, transfer| transfer.has_work(now_ms));
    }
}
