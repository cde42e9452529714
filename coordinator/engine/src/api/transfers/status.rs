//! Converts a stored transfer to the status that a caller may see.
//!
//! Signed transactions are withheld from some callers, because their holder can broadcast them. An
//! *attempt* is the relayer's request to sign a transaction for the transfer. An *observer* is an
//! independent service that confirms from the chain that attempts can never pay.

use quorate_coordinator_store::transfer_machine::{
    LinkedRequest, TRANSFER_CLOSED, TransferRecord, UnknownReason,
};
use quorate_policy::{
    amount::Amount,
    chain::{Chain, implementation},
    transfers::terms::fee_cap,
};
use quorate_proto::v1::{self, ReceivedAmount};

use crate::{api::Calls, intake};

/// Reason code for a transfer with an attempt whose signature a restore has lost.
const SIGNATURE_LOST: &str = "signature_lost";

/// The kind of caller that a status is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// Gets signed transactions if its certificate allows those of the initiator or the relayer.
    Client,
    /// Gets all signed transactions, also those of an earlier relayer of the wallet.
    Relayer,
    /// Gets all transaction hashes, and no signed transaction.
    Observer,
}

/// A transfer's status for a client, with the fields that the `v1` message lacks.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ShownTransfer {
    pub status: v1::TransferStatus,
    pub unknown_reason: Option<&'static str>,
    /// The amount that the recipient got, if it differs from the amount sent.
    pub received: Option<ReceivedAmount>,
}

/// Returns the reasons against an attempt. Relayers and observers are also told that a transfer was
/// stopped early or has a lost signature, which its state does not show.
fn reasons(transfer: &TransferRecord, audience: Audience) -> Vec<v1::Reason> {
    let mut reasons = transfer.reasons();
    if audience == Audience::Client || transfer.state.is_terminal() {
        return reasons;
    }

    if transfer.is_stopped_early() {
        reasons.push(reason(TRANSFER_CLOSED, "the transfer accepts no more attempts"));
    }
    if transfer.has_lost_signature() {
        reasons.push(reason(SIGNATURE_LOST, "an attempt may be signed although none is listed so"));
    }
    reasons
}

fn reason(code: &str, message: &str) -> v1::Reason {
    v1::Reason { code: code.to_owned(), message: message.to_owned(), ..Default::default() }
}

impl Calls {
    /// Returns whether a caller may have the signed transaction of an attempt.
    fn shows_signature(
        &self,
        transfer: &TransferRecord,
        attempt: &LinkedRequest,
        audience: Audience,
    ) -> bool {
        match audience {
            Audience::Relayer => true,
            Audience::Observer => false,
            Audience::Client => {
                self.signatures.allows(Some(&transfer.signed.intent().initiator))
                    || self.signatures.allows(Some(&attempt.initiator))
            }
        }
    }

    /// Returns whether a caller may have a transfer's transaction hashes. Where a hash is the
    /// signature, it is public only once the transaction is broadcast.
    fn shows_hashes(&self, transfer: &TransferRecord, audience: Audience) -> bool {
        let is_signature = Chain::parse(&transfer.signed.intent().chain)
            .is_ok_and(|chain| implementation(chain.family()).info().hash_is_signature);
        let is_public = !is_signature || transfer.state.is_broadcast();
        if is_public || audience != Audience::Client {
            return true;
        }
        transfer.attempts.iter().all(|attempt| self.shows_signature(transfer, attempt, audience))
    }

    /// Returns a transfer's fee cap under the policy in force, or else its own.
    fn fee_cap_of(&self, transfer: &TransferRecord) -> Option<Amount> {
        if let Ok(policy) = self.active_policy()
            && let Some(wallet) = intake::wallet(policy.document(), &transfer.request.status.wallet)
        {
            return Some(fee_cap(wallet, &transfer.payment));
        }
        transfer.payment.fee_cap
    }

    pub(super) fn show_to_client(&self, transfer: &TransferRecord) -> ShownTransfer {
        ShownTransfer {
            status: self.show_transfer(transfer, Audience::Client),
            unknown_reason: transfer.unknown_reason().map(UnknownReason::as_str),
            received: transfer.progress.received.clone(),
        }
    }

    fn show_attempts(
        &self,
        transfer: &TransferRecord,
        audience: Audience,
    ) -> Vec<v1::TransferAttempt> {
        let shows_hashes = self.shows_hashes(transfer, audience);
        let mut attempts = Vec::new();
        for attempt in &transfer.attempts {
            let mut shown = v1::TransferAttempt {
                request_id: attempt.status.request_id.clone(),
                state: attempt.state.wire().into(),
                round: attempt.round.into(),
                signed_intent: attempt.status.signed_intent.clone(),
                created_ms: attempt.status.created_ms,
                failure: attempt.status.failure.clone(),
                ..v1::TransferAttempt::default()
            };
            if self.shows_signature(transfer, attempt, audience) {
                shown.signed_tx = attempt.status.signed_tx.clone();
            }
            if shows_hashes {
                shown.transaction_hash = attempt.transaction_hash.clone().unwrap_or_default();
            }
            attempts.push(shown);
        }
        attempts
    }

    pub(super) fn show_transfer(
        &self,
        transfer: &TransferRecord,
        audience: Audience,
    ) -> v1::TransferStatus {
        let intent = transfer.signed.intent();
        let payment = &transfer.payment;
        let fee_cap = self.fee_cap_of(transfer);
        let transaction_hash = match transfer.transaction_hash() {
            Some(hash) if self.shows_hashes(transfer, audience) => hash.to_owned(),
            _ => String::new(),
        };
        let explorer_url = self.api.config().explorer_url(&intent.chain, &transaction_hash);
        let retry_id = transfer.waiting_retry().map(|retry| retry.status.request_id.clone());
        let reported_by =
            transfer.progress.report_origin.as_ref().map(|origin| origin.relayer.clone());

        // The stored description cannot name missing nodes, because the store does not know them.
        let mut detail = transfer.detail();
        if audience == Audience::Client
            && let Some(missing) = self.api.engine.requests.describe_missing_nodes(transfer)
        {
            detail.push_str(&format!(" At present {missing}."));
        }

        v1::TransferStatus {
            transfer_id: transfer.request.status.request_id.clone(),
            state: transfer.state.as_str().to_owned(),
            vouched_by: transfer.vouched_by().as_str().to_owned(),
            detail,
            next_step: transfer.next_step(),
            signed_intent: transfer.request.status.signed_intent.clone(),
            wallet: intent.wallet.clone(),
            chain: intent.chain.clone(),
            initiator: intent.initiator.clone(),
            idempotency_key: intent.idempotency_key.clone(),
            asset: payment.asset.to_string(),
            amount: payment.amount.to_string(),
            amount_text: transfer.progress.amount_text.clone(),
            recipient: payment.recipient.to_string(),
            memo: payment.memo.clone(),
            fee_cap: fee_cap.map(|cap| cap.to_string()).unwrap_or_default(),
            created_ms: transfer.request.status.created_ms,
            updated_ms: transfer.updated_ms,
            expires_ms: transfer.progress.expires_ms,
            reasons: reasons(transfer, audience),
            needs: transfer.blocking_status().needs.clone(),
            may_attempt: self.api.engine.requests.may_attempt(transfer),
            round: transfer.round().into(),
            round_ends: transfer.round_ends().cloned().collect(),
            attempts: self.show_attempts(transfer, audience),
            transaction_hash,
            explorer_url: explorer_url.unwrap_or_default(),
            report: transfer.progress.report.clone(),
            reported_by: reported_by.unwrap_or_default(),
            retry_id: retry_id.unwrap_or_default(),
        }
    }
}
