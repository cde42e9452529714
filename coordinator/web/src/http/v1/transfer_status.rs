//! The JSON form of a transfer's status.

use prost::Message as _;
use quorate_coordinator_engine::api::ShownTransfer;
use quorate_proto::{
    states::{self, Stateful as _},
    v1 as wire,
};
use serde::Serialize;
use serde_with::skip_serializing_none;
use sha2::{Digest as _, Sha256};
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

use super::{
    Failure, Hex, each, present,
    status::{Needs, Reason, RequestState},
};

fn state_names() -> [&'static str; 9] {
    states::TransferState::ALL.map(states::TransferState::as_str)
}

/// The schema of a transfer's state in a filter.
pub(super) struct TransferState;

impl TransferState {
    pub(super) fn parse(word: &str) -> Result<&'static str, String> {
        let state = states::TransferState::parse(word).map(states::TransferState::as_str);
        state.ok_or_else(|| format!("a state is one of: {}", state_names().join(", ")))
    }
}

impl PartialSchema for TransferState {
    fn schema() -> RefOr<Schema> {
        let about =
            "`final` is paid. `void` and `failed` are unpaid; `getClosing` returns the proof.";
        let words = ObjectBuilder::new().schema_type(Type::String).enum_values(Some(state_names()));
        words.description(Some(about)).into()
    }
}

impl ToSchema for TransferState {}

/// A transfer as the coordinator sees it.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct TransferStatus {
    /// The digest of the intent. It is also the id of the request to approve or cancel.
    id: Hex,
    /// A `TransferState`. Treat any other value as `unknown`.
    state: String,
    /// The source of `state`: `coordinator`, `nodes`, `relayer`, `observers` or `approvers`.
    vouched_by: String,
    /// Only for the state `unknown`: a code such as `nodes_unavailable` or `key_taken`.
    unknown_reason: Option<String>,
    /// One sentence about the state.
    detail: String,
    /// Left out if nobody has to act.
    next_step: Option<String>,
    /// Changes whenever the status changes.
    revision: String,
    /// The encoded intent and its signature, as submitted.
    signed_intent: Hex,
    wallet: String,
    chain: String,
    initiator: String,
    idempotency_key: String,
    asset: String,
    /// In base units.
    amount: String,
    /// The amount with its unit.
    amount_text: String,
    /// The base units that the recipient got, as the relayer reports. Only if they differ from
    /// `amount`, as with a token that takes a fee.
    amount_received: Option<String>,
    /// That amount with its unit.
    amount_received_text: Option<String>,
    recipient: String,
    memo: Option<String>,
    /// The fee cap in force, in base units of the chain's coin.
    fee_cap: Option<String>,
    created_ms: u64,
    updated_ms: u64,
    /// No attempt is signed from then on. Earlier ones can still be paid.
    expires_ms: u64,
    /// The reasons why it was denied or is waiting.
    reasons: Vec<Reason>,
    needs: Option<Needs>,
    /// The current round, from 0.
    round: u32,
    /// Oldest first.
    attempts: Vec<TransferAttempt>,
    /// The hash of the included attempt, or else of the latest signed one.
    transaction_hash: Option<String>,
    explorer_url: Option<String>,
    /// The hash of the cancellation that the relayer reports in place of the payment.
    cancellation_hash: Option<String>,
    report: Option<ChainReport>,
    /// The request id of a retry or an ending that waits for approvals.
    retry_id: Option<Hex>,
}

/// Returns whether a transfer has ended, or cannot continue until somebody acts.
pub(super) fn is_settled(status: &wire::TransferStatus) -> bool {
    status
        .state()
        .is_some_and(|state| state.is_terminal() || state == states::TransferState::Unknown)
}

/// Returns a transfer's revision: a digest, which is the same on every coordinator.
pub(super) fn revision(status: &wire::TransferStatus) -> [u8; 8] {
    let changing = wire::TransferStatus { updated_ms: 0, ..status.clone() };
    Sha256::digest(changing.encode_to_vec()).first_chunk().copied().unwrap_or_default()
}

impl From<ShownTransfer> for TransferStatus {
    fn from(ShownTransfer { status: wire, unknown_reason, received }: ShownTransfer) -> Self {
        let (amount_received, amount_received_text) =
            received.map(|received| (received.amount, received.amount_text)).unzip();
        Self {
            revision: hex::encode(revision(&wire)),
            cancellation_hash: wire.cancellation_hash().map(str::to_owned),
            id: Hex(wire.transfer_id),
            state: wire.state,
            vouched_by: wire.vouched_by,
            unknown_reason: unknown_reason.map(str::to_owned),
            detail: wire.detail,
            next_step: present(wire.next_step),
            signed_intent: Hex(wire.signed_intent),
            wallet: wire.wallet,
            chain: wire.chain,
            initiator: wire.initiator,
            idempotency_key: wire.idempotency_key,
            asset: wire.asset,
            amount: wire.amount,
            amount_text: wire.amount_text,
            amount_received,
            amount_received_text,
            recipient: wire.recipient,
            memo: present(wire.memo),
            fee_cap: present(wire.fee_cap),
            created_ms: wire.created_ms,
            updated_ms: wire.updated_ms,
            expires_ms: wire.expires_ms,
            reasons: each(wire.reasons),
            needs: wire.needs.map(Needs::from),
            round: wire.round,
            attempts: each(wire.attempts),
            transaction_hash: present(wire.transaction_hash),
            explorer_url: present(wire.explorer_url),
            report: wire.report.map(|report| ChainReport::new(report, wire.reported_by)),
            retry_id: present(wire.retry_id).map(Hex),
        }
    }
}

/// One transaction for a transfer. The chain confirms at most one per round.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct TransferAttempt {
    /// Its request id.
    id: Hex,
    state: RequestState,
    round: u32,
    transaction_hash: Option<String>,
    created_ms: u64,
    failure: Option<Failure>,
}

impl From<wire::TransferAttempt> for TransferAttempt {
    fn from(wire: wire::TransferAttempt) -> Self {
        Self {
            state: wire.state().into(),
            id: Hex(wire.request_id),
            round: wire.round,
            transaction_hash: present(wire.transaction_hash),
            created_ms: wire.created_ms,
            failure: wire.failure.map(Failure::from),
        }
    }
}

/// The relayer's latest report about a transfer. It is not verified.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct ChainReport {
    reported_by: String,
    round: u32,
    /// `blocked`, `sent`, `included`, `final` or `unpaid`.
    outcome: String,
    /// The hash of an attempt; for `unpaid`, of the transaction that used the conflict key.
    transaction_hash: Option<String>,
    block: Option<u64>,
    /// The fee paid, in base units of the chain's coin.
    fee: Option<String>,
    /// For `blocked` and `unpaid`: a code such as `no_gas`, `fee_above_cap` or `reverted`.
    problem: Option<String>,
    detail: Option<String>,
}

impl ChainReport {
    fn new(wire: wire::ChainReport, reported_by: String) -> Self {
        Self {
            reported_by,
            round: wire.round,
            outcome: wire.outcome,
            transaction_hash: present(wire.transaction_hash),
            block: present(wire.block),
            fee: present(wire.fee),
            problem: present(wire.problem),
            detail: present(wire.detail),
        }
    }
}
