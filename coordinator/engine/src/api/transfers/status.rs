//! Converts a stored transfer to the status that a caller may see.

use prost::bytes::Bytes;
use quorate_coordinator_store::transfer_machine::{
    LinkedRequest, TRANSFER_CLOSED, TransferRecord, UnknownReason,
};
use quorate_policy::{
    chain::Chain,
    internal::{implementation, transfers::fee_cap},
};
use quorate_proto::{internal::quotes::ReceivedAmount, v1};

use crate::{api::Calls, intake};

/// Reason code for a transfer with an attempt whose signature a restore has lost.
const SIGNATURE_LOST: &str = "signature_lost";

/// The kind of caller that a status is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Audience {
    /// Gets signed transactions if it may have the signatures of the initiator or the relayer.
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
    let notes = [
        (transfer.is_stopped_early(), TRANSFER_CLOSED, "the transfer accepts no more attempts"),
        (
            transfer.has_lost_signature(),
            SIGNATURE_LOST,
            "an attempt may be signed although none is listed so",
        ),
    ];
    for (_, code, message) in notes.into_iter().filter(|(applies, ..)| *applies) {
        let (code, message) = (code.to_owned(), message.to_owned());
        reasons.push(v1::Reason { code, message, ..Default::default() });
    }
    reasons
}

impl Calls {
    pub(super) fn show_to_client(&self, transfer: &TransferRecord) -> ShownTransfer {
        ShownTransfer {
            status: self.show_transfer(transfer, Audience::Client),
            unknown_reason: transfer.unknown_reason().map(UnknownReason::as_str),
            received: transfer.progress.received.clone(),
        }
    }

    pub(super) fn show_transfer(
        &self,
        transfer: &TransferRecord,
        audience: Audience,
    ) -> v1::TransferStatus {
        let (intent, payment) = (transfer.signed.intent(), &transfer.payment);
        let gets_signatures = |attempt: &LinkedRequest| match audience {
            Audience::Relayer => true,
            Audience::Observer => false,
            Audience::Client => [&intent.initiator, &attempt.initiator]
                .iter()
                .any(|it| self.signatures.allows(Some(it))),
        };

        // Where a hash is the signature, it is public only once the transaction is broadcast.
        let is_signature = Chain::parse(&intent.chain)
            .is_ok_and(|chain| implementation(chain.family()).info().hash_is_signature);
        let gets_hashes = !is_signature
            || audience != Audience::Client
            || transfer.state.is_broadcast()
            || transfer.attempts.iter().all(gets_signatures);
        let hash = |hash: Option<&str>| hash.filter(|_| gets_hashes).unwrap_or_default().to_owned();

        let attempt = |attempt: &LinkedRequest| v1::TransferAttempt {
            request_id: attempt.status.request_id.clone(),
            state: attempt.state.wire().into(),
            round: attempt.round.into(),
            signed_intent: attempt.status.signed_intent.clone(),
            signed_tx: if gets_signatures(attempt) {
                attempt.status.signed_tx.clone()
            } else {
                Bytes::new()
            },
            transaction_hash: hash(attempt.transaction_hash.as_deref()),
            created_ms: attempt.status.created_ms,
            failure: attempt.status.failure.clone(),
        };

        let policy = self.active_policy().ok();
        let wallet = policy
            .as_ref()
            .and_then(|it| intake::wallet(it.document(), &transfer.request.status.wallet));
        let fee_cap = wallet.map(|wallet| fee_cap(wallet, payment)).or(payment.fee_cap);
        let transaction_hash = hash(transfer.transaction_hash());
        let explorer_url = self.api.config().explorer_url(&intent.chain, &transaction_hash);
        let retry_id = transfer.waiting_retry().map(|retry| retry.status.request_id.clone());

        // The store does not know which nodes are connected.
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
            needs: transfer.obstacle().needs.clone(),
            may_attempt: self.api.engine.requests.may_attempt(transfer),
            round: transfer.round().into(),
            round_ends: transfer.round_ends().cloned().collect(),
            attempts: transfer.attempts.iter().map(attempt).collect(),
            transaction_hash,
            explorer_url: explorer_url.unwrap_or_default(),
            report: transfer.progress.report.clone(),
            reported_by: transfer.progress.reported_by.clone(),
            retry_id: retry_id.unwrap_or_default(),
        }
    }
}
