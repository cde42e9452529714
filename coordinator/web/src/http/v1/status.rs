//! The JSON form of a request's status.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_coordinator_store::state::State;
use quorate_proto::v1 as wire;
use serde::Serialize;
use serde_with::skip_serializing_none;
use sha2::{Digest as _, Sha256};
use utoipa::{
    PartialSchema, ToSchema,
    openapi::{ObjectBuilder, RefOr, Schema, Type},
};

use super::{Failure, Hex, each, present};

/// The name of a [`State`].
#[derive(Serialize)]
pub(super) struct RequestState(pub(super) String);

impl From<wire::RequestState> for RequestState {
    fn from(wire: wire::RequestState) -> Self {
        Self(wire.as_str_name().trim_start_matches("REQUEST_STATE_").to_ascii_lowercase())
    }
}

impl PartialSchema for RequestState {
    fn schema() -> RefOr<Schema> {
        let about = "`announced` waits for approvals or a delay. `released` is signed. It and the states after it are final.";
        let words = ObjectBuilder::new()
            .schema_type(Type::String)
            .enum_values(Some(State::ALL.map(State::as_str)));
        words.description(Some(about)).into()
    }
}

impl ToSchema for RequestState {}

/// A request as the coordinator sees it. Verify its signatures before you use them.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct Request {
    /// The digest of the intent.
    id: Hex,
    state: RequestState,
    /// Changes whenever the state, the approvals or the outstanding conditions change.
    revision: String,
    wallet: String,
    idempotency_key: String,
    /// The encoded intent and its signature, as submitted.
    signed_intent: Hex,
    /// The coordinator's summary of the transaction.
    lines: Vec<String>,
    /// The reasons why it was denied or is waiting.
    reasons: Vec<Reason>,
    needs: Option<Needs>,
    approvals: Vec<Approval>,
    /// The signatures that the transaction needs, in its order. Only for the initiator and
    /// operators.
    signatures: Vec<Hex>,
    /// The signed transaction, ready to broadcast. Only for the initiator and operators.
    signed_tx: Option<Hex>,
    /// Numbers of the nodes that signed.
    signers: Vec<u32>,
    /// The hash of the policy under which it was evaluated.
    policy_hash: Hex,
    created_ms: u64,
    updated_ms: u64,
    failure: Option<Failure>,
    /// The time until which it counts against a limit.
    booked_until_ms: Option<u64>,
    /// The request that it replaces, or would have replaced had it been signed.
    replaces: Option<Hex>,
    /// The duration of each phase, in microseconds.
    timings_us: BTreeMap<String, u64>,
}

/// Returns a request's revision. It is a digest rather than a counter, so that it is the same on
/// every coordinator and after a restart.
pub(super) fn revision(status: &wire::RequestStatus) -> [u8; 8] {
    let changing = wire::RequestStatus {
        state: status.state,
        reasons: status.reasons.clone(),
        needs: status.needs.clone(),
        approvals: status.approvals.clone(),
        failure: status.failure.clone(),
        policy_hash: status.policy_hash.clone(),
        ..Default::default()
    };
    Sha256::digest(changing.encode_to_vec()).first_chunk().copied().unwrap_or_default()
}

impl From<wire::RequestStatus> for Request {
    fn from(mut wire: wire::RequestStatus) -> Self {
        // A stored record may have only the single `signature` field.
        if wire.signatures.is_empty() && !wire.signature.is_empty() {
            wire.signatures.push(wire.signature.clone());
        }

        Self {
            state: wire.state().into(),
            revision: hex::encode(revision(&wire)),
            id: Hex(wire.request_id),
            wallet: wire.wallet,
            idempotency_key: wire.idempotency_key,
            signed_intent: Hex(wire.signed_intent),
            lines: wire.intent_lines,
            reasons: each(wire.reasons),
            needs: wire.needs.map(Needs::from),
            approvals: each(wire.approvals),
            signatures: Hex::all(wire.signatures),
            signed_tx: present(wire.signed_tx).map(Hex),
            signers: wire.signers,
            policy_hash: Hex(wire.policy_hash),
            created_ms: wire.created_ms,
            updated_ms: wire.updated_ms,
            failure: wire.failure.map(Failure::from),
            booked_until_ms: present(wire.booked_until_ms),
            replaces: present(wire.replaces).map(Hex),
            timings_us: wire.timings_us.into_iter().collect(),
        }
    }
}

/// One reason of a verdict.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct Reason {
    /// A stable, machine-readable code.
    code: String,
    /// The rule of the policy that it comes from.
    rule: Option<String>,
    message: String,
    remedy: Option<String>,
}

impl From<wire::Reason> for Reason {
    fn from(wire: wire::Reason) -> Self {
        Self {
            code: wire.code,
            rule: present(wire.rule),
            message: wire.message,
            remedy: present(wire.remedy),
        }
    }
}

/// The conditions that a request is waiting for.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct Needs {
    groups: Vec<GroupNeed>,
    not_before_ms: Option<u64>,
    expires_ms: Option<u64>,
}

impl From<wire::Needs> for Needs {
    fn from(wire: wire::Needs) -> Self {
        Self {
            groups: each(wire.groups),
            not_before_ms: present(wire.not_before_ms),
            expires_ms: present(wire.expires_ms),
        }
    }
}

/// The approvals required from a group, the number given, and the possible approvers.
#[derive(Serialize, ToSchema)]
struct GroupNeed {
    group: String,
    min: u32,
    have: u32,
    candidates: Vec<String>,
}

impl From<wire::GroupNeed> for GroupNeed {
    fn from(wire: wire::GroupNeed) -> Self {
        Self { group: wire.group, min: wire.min, have: wire.have, candidates: wire.candidates }
    }
}

/// A submitted decision.
#[derive(Serialize, ToSchema)]
struct Approval {
    person: String,
    /// Such as `approve` or `reject`.
    decision: String,
    credential: String,
    issued_ms: u64,
}

impl From<wire::ApprovalInfo> for Approval {
    fn from(wire: wire::ApprovalInfo) -> Self {
        Self {
            person: wire.person,
            decision: wire.decision,
            credential: wire.credential,
            issued_ms: wire.issued_ms,
        }
    }
}
