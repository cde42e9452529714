//! The status of a transfer.

use std::fmt;

use quorate_policy::{intent::SignedIntent, payload::TransferIntent};
use quorate_proto::v1;

use crate::{
    error::Error,
    status::{Needs, Reason, RequestId, State},
};

/// The state of a transfer. [`TransferStatus::vouched_by`] names its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransferState {
    /// It waits for approvals, a delay, an unfreeze or a limit.
    Waiting,
    /// The policy allows it, and the relayer has not had it signed yet.
    Approved,
    /// A transaction is signed.
    Signed,
    /// A transaction is broadcast. A reorg also leads here.
    Sent,
    /// A transaction is in a block that is not final.
    Included,
    /// It is paid in a final block.
    Final,
    /// It was never signed and never will be. The nodes' commitments prove it.
    Void,
    /// The policy's observers state that none of its transactions can pay it, and no other will be
    /// signed.
    Failed,
    /// It may or may not be paid; see [`TransferStatus::unknown_reason`].
    Unknown,
}

impl TransferState {
    /// Returns the state's name in the API.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Approved => "approved",
            Self::Signed => "signed",
            Self::Sent => "sent",
            Self::Included => "included",
            Self::Final => "final",
            Self::Void => "void",
            Self::Failed => "failed",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether the transfer has ended. Only [`Final`](Self::Final) means paid.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Final | Self::Void | Self::Failed)
    }

    /// A state that this build lacks is unknown, and so is a failure that nobody has confirmed.
    fn from_wire(state: &str, vouched_by: &str) -> Self {
        match (state, vouched_by) {
            ("waiting", _) => Self::Waiting,
            ("approved", _) => Self::Approved,
            ("signed", _) => Self::Signed,
            ("sent", _) => Self::Sent,
            ("included", _) => Self::Included,
            ("final", _) => Self::Final,
            ("void", _) => Self::Void,
            ("failed", "observers" | "approvers") => Self::Failed,
            _ => Self::Unknown,
        }
    }
}

impl fmt::Display for TransferState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// One transaction that the relayer submitted for a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferAttempt {
    /// Its request id, for [`Client::fetch`](crate::Client::fetch) and signing receipts.
    pub id: RequestId,
    /// The state of that request.
    pub state: State,
    /// Its round, from 0. The chain confirms at most one attempt of a round.
    pub round: u32,
    /// The transaction hash; empty until it is signed.
    pub transaction_hash: String,
}

/// The status of a transfer.
///
/// The payment's fields are decoded locally from the signed intent, whose digest is the id. The
/// progress is what the coordinator reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransferStatus {
    /// The transfer's id, which is also its request id.
    pub id: RequestId,
    /// The signed intent.
    pub signed_intent: Vec<u8>,
    /// The wallet id or selector.
    pub wallet: String,
    /// The chain, such as `ethereum:1`.
    pub chain: String,
    /// The initiator's id in the policy.
    pub initiator: String,
    /// The initiator's idempotency key.
    pub idempotency_key: String,
    /// `native`, or a token such as `erc20:0x…`.
    pub asset: String,
    /// The amount in base units, as a decimal integer.
    pub amount: String,
    /// The amount with its unit, as the initiator stated it or else as the coordinator formats it.
    pub amount_text: String,
    /// The amount in base units that the recipient of a final transfer got, according to the
    /// relayer, if it differs from [`amount`](Self::amount) because the token takes a fee. `None` in
    /// lists.
    pub amount_received: Option<String>,
    /// That amount with its unit.
    pub amount_received_text: Option<String>,
    /// The recipient's address.
    pub recipient: String,
    /// The memo or destination tag; may be empty.
    pub memo: String,
    /// The note for the approvers; may be empty.
    pub note: String,
    /// The time from which nothing more is signed, in Unix milliseconds.
    pub expires_ms: u64,
    /// The state.
    pub state: TransferState,
    /// The source of the state: `coordinator`, `nodes`, `relayer`, `observers` or `approvers`.
    pub vouched_by: String,
    /// Whether the commitments of the [pinned nodes](super::NodePins) prove that nothing pays under
    /// the idempotency key. It is true exactly for void and failed transfers.
    pub is_closing_verified: bool,
    /// A stable code for why the state is unknown, such as
    /// [`CLOSING_UNVERIFIED`](super::CLOSING_UNVERIFIED). `None` in other states, and if the
    /// coordinator gives none.
    pub unknown_reason: Option<String>,
    /// One sentence about the state.
    pub detail: String,
    /// The next step; empty if nobody has to act.
    pub next_step: String,
    /// The fee cap in force, in base units of the chain's coin.
    pub fee_cap: String,
    /// The submission time, in Unix milliseconds.
    pub created_ms: u64,
    /// The time of the last change, in Unix milliseconds.
    pub updated_ms: u64,
    /// The reasons it was denied or is waiting.
    pub reasons: Vec<Reason>,
    /// The outstanding approvals and delay.
    pub needs: Option<Needs>,
    /// The current round, from 0.
    pub round: u32,
    /// The attempts, oldest first.
    pub attempts: Vec<TransferAttempt>,
    /// The hash of the included transaction, or else of the latest signed one; may be empty.
    pub transaction_hash: String,
    /// Whether this client has checked that the wallet's key signed that transaction, and that it
    /// has this transfer's payment. False in lists, and after the attempt is archived. The
    /// transaction of an equal payment would pass too, and the chain is not consulted.
    pub is_transaction_verified: bool,
    /// The transaction's page in a block explorer; may be empty.
    pub explorer_url: String,
    /// The block that includes the transaction, according to the relayer.
    pub block: Option<u64>,
    /// The fee paid in base units of the chain's coin, according to the relayer.
    pub fee: Option<String>,
    /// The hash of the cancellation that the relayer reports in place of the payment.
    pub cancellation_hash: Option<String>,
    /// The relayer's code for why it is blocked or unpaid, such as `no_gas` or `reverted`.
    pub problem: Option<String>,
    /// The relayer's own description of the problem. It is unverified and can quote an RPC
    /// endpoint, so it never justifies a refund or another payment.
    pub problem_detail: Option<String>,
    /// The id of the relayer that reported last; may be empty.
    pub reported_by: String,
    /// The request id of a retry or an ending that waits for approvals.
    pub retry_id: Option<RequestId>,
}

impl TransferStatus {
    /// Returns whether a relearnt transfer gets no attempt until its initiator submits it again.
    #[doc(hidden)]
    #[must_use]
    pub fn awaits_repetition(&self) -> bool {
        self.reasons.iter().any(|reason| reason.code == quorate_proto::states::AWAITS_REPETITION)
    }

    /// Decodes a status, and checks that it is consistent and for this cluster.
    pub(crate) fn from_wire(wire: v1::TransferStatus, cluster_id: &str) -> Result<Self, Error> {
        let signed = SignedIntent::decode(&wire.signed_intent).map_err(Error::wrong_answer)?;
        let intent = signed.intent();
        let payment = TransferIntent::decode(&intent.raw_tx).map_err(Error::wrong_answer)?;
        if signed.digest()[..] != wire.transfer_id[..] || intent.cluster_id != cluster_id {
            return Err(Error::wrong_answer("the transfer's intent has another id or cluster"));
        }

        let mined = wire.report_on_transaction().cloned().unwrap_or_default();
        let cancellation_hash = wire.cancellation_hash().map(str::to_owned);
        let attempts: Vec<_> = wire.attempts.into_iter().map(attempt).collect::<Result<_, _>>()?;
        let state = TransferState::from_wire(&wire.state, &wire.vouched_by);
        if state == TransferState::Void && attempts.iter().any(|it| it.state == State::Released) {
            return Err(Error::wrong_answer("a void transfer has a signed transaction"));
        }

        let report = wire.report.unwrap_or_default();
        let given = |text: String| Some(text).filter(|text| !text.is_empty());
        Ok(Self {
            id: RequestId::from_bytes(signed.digest()),
            signed_intent: wire.signed_intent.to_vec(),
            wallet: intent.wallet.clone(),
            chain: intent.chain.clone(),
            initiator: intent.initiator.clone(),
            idempotency_key: intent.idempotency_key.clone(),
            asset: payment.asset.to_string(),
            amount: payment.amount.to_string(),
            amount_text: given(payment.stated_amount).unwrap_or(wire.amount_text),
            amount_received: None,
            amount_received_text: None,
            recipient: payment.recipient.to_string(),
            memo: payment.memo,
            note: intent.note.clone(),
            expires_ms: intent.expires_ms,
            state,
            vouched_by: wire.vouched_by,
            is_closing_verified: false,
            unknown_reason: None,
            detail: wire.detail,
            next_step: wire.next_step,
            fee_cap: payment.fee_cap.map_or(wire.fee_cap, |cap| cap.to_string()),
            created_ms: wire.created_ms,
            updated_ms: wire.updated_ms,
            reasons: wire.reasons.into_iter().map(Into::into).collect(),
            needs: wire.needs.map(Into::into),
            round: wire.round,
            attempts,
            transaction_hash: wire.transaction_hash,
            is_transaction_verified: false,
            explorer_url: wire.explorer_url,
            block: Some(mined.block).filter(|block| *block > 0),
            fee: given(mined.fee),
            cancellation_hash,
            problem: given(report.problem),
            problem_detail: given(report.detail),
            reported_by: wire.reported_by,
            retry_id: request_id(&wire.retry_id),
        })
    }
}

fn request_id(bytes: &[u8]) -> Option<RequestId> {
    bytes.try_into().ok().map(RequestId::from_bytes)
}

fn attempt(wire: v1::TransferAttempt) -> Result<TransferAttempt, Error> {
    let (id, state) = request_id(&wire.request_id)
        .zip(State::from_wire(wire.state()))
        .ok_or_else(|| Error::wrong_answer("an attempt has no id or state"))?;
    Ok(TransferAttempt { id, state, round: wire.round, transaction_hash: wire.transaction_hash })
}
