//! Reading, dry-running and installing policies.

use quorate_policy::{governance::MAX_SIGNATURES, statement::SignedStatement};
use quorate_proto::{convert::at_most, v1 as wire};
use serde::{Deserialize, Serialize};
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{Call, Failure, Form, Hex, Parameter, Problem, Route, each, present};
use crate::http::route::MAX_NUMBER;

const VERSION: Parameter = Parameter {
    name: "version",
    about: "Versions start at 1. The cluster state names the pending one.",
    form: Form::Number(1, MAX_NUMBER),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/policies/active", read)
            .named("getActivePolicy", "Read the policy in force"),
        Route::get("/v1/policies/{version}", read)
            .named("getPolicy", "Read a policy by its version")
            .with(&[VERSION]),
        Route::post("/v1/policies", install)
            .named("installPolicy", "Install a signed policy")
            .for_operators(),
        Route::post("/v1/policies/explain", explain)
            .named("explainPolicy", "Evaluate a policy as a dry run")
            .for_operators(),
    ]
}

/// A policy document with the signatures that authorise it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SignedPolicy {
    /// The TOML text, exactly as it was signed; at most 1 MiB.
    document: String,
    /// Each an encoded statement with its signature.
    #[schema(max_items = 64)]
    signatures: Vec<Hex>,
}

impl SignedPolicy {
    /// Validates the statements here, so that any later `MALFORMED` failure concerns the document.
    pub(super) fn checked(self) -> Result<wire::InstallPolicy, Problem> {
        let signatures = Hex::bytes(self.signatures);
        at_most("signatures", &signatures, MAX_SIGNATURES)
            .map_err(Problem::invalid("signatures"))?;
        for (index, bytes) in signatures.iter().enumerate() {
            SignedStatement::decode(bytes)
                .map_err(Problem::invalid(&format!("signatures[{index}]")))?;
        }
        Ok(wire::InstallPolicy { document: self.document.into(), signatures })
    }
}

/// One version of the policy.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct Policy {
    version: u64,
    /// The tagged hash of the document.
    hash: Hex,
    /// The TOML text, exactly as it was signed.
    document: String,
    signatures: Vec<Hex>,
    effective_ms: u64,
    active: bool,
    /// For a submitted policy: `tighten` or `loosen`.
    change: Option<String>,
    /// For a submitted policy: the reasons why it is not in force at once.
    waits: Vec<String>,
    /// For an installed policy: each connected node's answer.
    nodes: Vec<NodePolicy>,
}

impl From<wire::PolicyInfo> for Policy {
    fn from(wire: wire::PolicyInfo) -> Self {
        Self {
            version: wire.version,
            hash: Hex(wire.hash),
            // Lossless, because a policy is always valid UTF-8.
            document: String::from_utf8_lossy(&wire.document).into_owned(),
            signatures: Hex::all(wire.signatures),
            effective_ms: wire.effective_ms,
            active: wire.active,
            change: present(wire.change),
            waits: wire.waits,
            nodes: each(wire.nodes),
        }
    }
}

/// A node's answer to a policy.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct NodePolicy {
    index: u32,
    state: Option<PolicyState>,
    failure: Option<Failure>,
}

impl From<wire::NodePolicy> for NodePolicy {
    fn from(wire: wire::NodePolicy) -> Self {
        Self {
            index: wire.index,
            state: PolicyState::of(wire.state),
            failure: wire.failure.map(Failure::from),
        }
    }
}

/// The policy that a node or the coordinator follows.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
pub(super) struct PolicyState {
    version: u64,
    hash: Hex,
    effective_ms: u64,
    active: bool,
    /// The version that is accepted but not yet in force.
    pending_version: Option<u64>,
}

impl PolicyState {
    /// `None` before the first policy.
    pub(super) fn of(wire: Option<wire::PolicyState>) -> Option<Self> {
        let wire = wire?;
        Some(Self {
            version: present(wire.version)?,
            hash: Hex(wire.hash),
            effective_ms: wire.effective_ms,
            active: wire.active,
            pending_version: present(wire.pending_version),
        })
    }
}

async fn read(call: Call) -> Result<Policy, Problem> {
    // `/v1/policies/active` has no version, and 0 selects the policy in force.
    let version = call.number(&VERSION)?.unwrap_or(0);
    Ok(call.calls.policy(version)?.into())
}

async fn install(call: Call, body: SignedPolicy) -> Result<Policy, Problem> {
    let info = call.calls.operator()?.into_approver().install_policy(body.checked()?).await;
    Ok(info.map_err(Problem::about("document"))?.into())
}

async fn explain(call: Call, body: SignedPolicy) -> Result<Policy, Problem> {
    let info = call.calls.operator()?.into_approver().propose_policy(&body.checked()?);
    Ok(info.map_err(Problem::about("document"))?.into())
}
