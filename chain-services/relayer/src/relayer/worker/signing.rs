//! Stores attempts and has the cluster sign them.
//!
//! An attempt is in the *journal*, the relayer's database, before it is submitted. Its signed
//! transaction is there before it is broadcast. A restart therefore finds everything that can pay.
//!
//! An *attempt* is one transaction, which the relayer submits as a request; a *draft* is one that
//! is only planned. It has a *claim* for each transfer that it pays. A *round* is a transfer's
//! attempts that share a *conflict key*, such as a nonce. A *cancellation* is an attempt without
//! claims, which only uses up a conflict key.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::Ordering},
};

use quorate_chain_access::{
    driver::{AttemptState, Blocked, Digest, Draft, Problem, SignedTransaction},
    time::{MonotonicTime, now_ms},
};
use quorate_chain_common::{
    cluster::{AttemptRefusal, RefusalKind},
    database::JournalError,
    metrics::Event,
};
use quorate_policy::{
    intent::{Intent, SignedIntent},
    payload::Attempt,
    transaction_hash::transaction_hash,
};

use super::{Worker, round::Round, tasks::TaskResult};
use crate::journal::SignedAttempt;

/// The lifetime of an attempt's request. It is short because a request holds its conflict key
/// until it expires, even if it is never signed.
const ATTEMPT_LIFETIME_MS: u64 = 300_000;

impl Worker {
    /// Signs the drafts as requests, stores them, and only then submits them. Returns the transfers
    /// that are blocked because the journal does not accept their attempts.
    pub(super) async fn submit(
        &mut self,
        drafts: Vec<Draft>,
    ) -> Result<Vec<Blocked>, JournalError> {
        if drafts.is_empty() {
            return Ok(Vec::new());
        }

        let attempts = self.sign_requests(drafts).await;
        let mut unrecorded: BTreeSet<Digest> = attempts.iter().flat_map(paid_transfers).collect();

        // The journal returns only the attempts that it accepts.
        let recorded = self.relayer.journal.record(&self.name, attempts).await?;
        for attempt in recorded {
            for transfer in paid_transfers(&attempt) {
                unrecorded.remove(&transfer);
            }
            self.start_signing(attempt);
        }

        // It drops a conflict key that it knows to be used, which only stale endpoints suggest.
        let detail = "the RPC endpoints are behind: they show a used nonce or coin as free";
        let block =
            |id| Blocked { id, problem: Problem::RpcUnavailable, detail: detail.to_owned() };
        Ok(unrecorded.into_iter().map(block).collect())
    }

    /// Signs drafts as requests. After a denial by the policy, the throttle lets only a few of them
    /// start rounds, and the others are dropped.
    async fn sign_requests(&mut self, drafts: Vec<Draft>) -> Vec<SignedAttempt> {
        let mut free_slots =
            self.throttle.free_slots(self.state.signing_count(), MonotonicTime::now());
        let mut attempts = Vec::new();
        for draft in drafts {
            if self.state.starts_round(&draft) {
                if free_slots == 0 {
                    continue;
                }
                free_slots = free_slots.saturating_sub(1);
            }

            match self.sign_request(draft).await {
                Ok(Some(attempt)) => attempts.push(attempt),
                Ok(None) => {}
                Err(error) => tracing::warn!(account = self.name, error, "cannot make an attempt"),
            }
        }
        attempts
    }

    /// Signs a draft as a request with the relayer's key. Returns `None` if one of its transfers no
    /// longer accepts the draft.
    async fn sign_request(&mut self, draft: Draft) -> Result<Option<SignedAttempt>, String> {
        let created_ms = now_ms();
        let Some(claims) = self.state.claims(&draft, created_ms) else { return Ok(None) };

        // An attempt outlives none of its transfers.
        let mut expires_ms = created_ms.saturating_add(ATTEMPT_LIFETIME_MS);
        for claim in &claims {
            expires_ms = expires_ms.min(claim.transfer.intent().expires_ms);
        }
        // The request names the wallet as its transfer does. That can include a receiving deposit
        // address, as in `deposits/to/7`, which the sender's name lacks.
        let selector = match claims.first() {
            Some(claim) => claim.transfer.intent().wallet.clone(),
            None => self.name.clone(),
        };
        let payload = Attempt { transaction: draft.transaction, number: draft.number, claims };

        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|error| error.to_string())?;

        let cluster = &self.relayer.cluster;
        let wallet = &self.open.account.wallet;
        let intent = Intent {
            cluster_id: cluster.client.cluster_id().to_owned(),
            key_id: wallet.key_id,
            wallet: selector,
            chain: wallet.chain.clone(),
            raw_tx: payload.encode(),
            initiator: cluster.id.clone(),
            idempotency_key: format!("attempt:{}", hex::encode(random)),
            created_ms,
            expires_ms,
            note: String::new(),
        };

        let signed = SignedIntent::sign_with(intent, &*cluster.key).await;
        let intent = signed.map_err(|error| error.to_string())?;
        Ok(Some(SignedAttempt { intent, payload }))
    }

    /// Submits an attempt that is in the journal. Submitting one again returns the same answer.
    pub(super) fn start_signing(&mut self, attempt: SignedAttempt) {
        let intent = attempt.intent.clone();
        let id = intent.digest();
        if self.state.record(id).is_some_and(|record| record.state == AttemptState::Signing) {
            return;
        }

        self.state.add_attempt(attempt, AttemptState::Signing);
        // `add_attempt` leaves a known attempt unchanged. A refused one gets here if the
        // coordinator lists it as signed after all, and is submitted again to fetch the signature.
        self.state.set_state(id, AttemptState::Signing);

        let relayer = Arc::clone(&self.relayer);
        relayer.backlog.fetch_add(1, Ordering::Relaxed);
        self.tasks.spawn(async move {
            let result = relayer.cluster.sign(&intent).await;
            relayer.backlog.fetch_sub(1, Ordering::Relaxed);
            TaskResult::Signing { attempt: id, result }
        });
    }

    /// Returns the state of an attempt with this signed transaction; `None` if it has no hash.
    pub(super) fn signed_state(&self, bytes: Vec<u8>) -> Option<AttemptState> {
        let hash = transaction_hash(self.open.account.chain, &bytes)?;
        Some(AttemptState::Signed(SignedTransaction { bytes, hash }))
    }

    /// Notes and broadcasts a signed transaction that is in the journal.
    pub(super) fn on_signed(&mut self, id: Digest, bytes: Vec<u8>) {
        let Some(state) = self.signed_state(bytes) else {
            let message = "the signed transaction has no hash".to_owned();
            let refusal = AttemptRefusal { kind: RefusalKind::Failed, is_limit: false, message };
            self.on_refusal(id, &refusal);
            return;
        };

        self.throttle.on_signed();
        if self.state.cancellations.contains(&id) {
            self.state.set_cancellation_denied(false);
        }
        self.state.set_state(id, state);
        self.state.change_rounds(id, Round::on_signed);

        // The attempt's rounds may have been closed while it was being signed.
        let Some(attempt) = self.state.record(id).cloned() else { return };
        let event = if attempt.claims.is_empty() { Event::Cancellation } else { Event::Signed };
        self.relayer.cluster.metrics.count(event);
        tracing::info!(
            account = self.name,
            request = hex::encode(id),
            hash = attempt.signed().map(|signed| signed.hash.as_str()),
            transfers = attempt.claims.len(),
            "attempt signed"
        );
        self.broadcast(&attempt);
    }

    /// Notes that the cluster has not signed an attempt.
    pub(super) fn on_refusal(&mut self, id: Digest, refusal: &AttemptRefusal) {
        tracing::warn!(
            account = self.name,
            request = hex::encode(id),
            reason = refusal.message,
            "attempt refused"
        );
        self.relayer.cluster.metrics.count(Event::Refused);

        let is_conflict = refusal.kind == RefusalKind::Conflict;
        self.state.set_state(id, AttemptState::Refused { is_conflict });
        self.state.change_rounds(id, |round| {
            round.on_refusal(refusal.kind, MonotonicTime::now());
            round.is_limited = refusal.is_limit;
        });

        if refusal.kind != RefusalKind::Denied {
            return;
        }
        if self.state.cancellations.contains(&id) {
            // The attempt that a cancellation replaces is kept off the chain meanwhile. If a limit
            // denies the cancellation, only broadcasting that attempt can free its conflict key.
            // A freeze or a deny rule is meant to halt the wallet, so it does not count.
            self.state.set_cancellation_denied(refusal.is_limit);
        } else {
            self.throttle.on_denied(MonotonicTime::now());
        }
    }
}

/// Returns the ids of the transfers that an attempt pays.
pub(super) fn paid_transfers(attempt: &SignedAttempt) -> impl Iterator<Item = Digest> {
    attempt.payload.claims.iter().map(|claim| claim.transfer.digest())
}
