//! The nodes' signed transaction summaries (`readings` in the API).

use quorate_coordinator_store::store::RequestId;
use quorate_policy::{reading, tally::CheckedNodeSummary};
use serde::Serialize;
use serde_with::skip_serializing_none;
use utoipa::ToSchema;

use super::{Call, Form, Hex, ID, Parameter, Problem, Route};

const MAX_VERSION: Parameter = Parameter {
    name: "max_version",
    about: "Has no effect: summaries always have version 2.",
    form: Form::Number(1, 2),
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/requests/{id}/readings", read)
            .named("getReadings", "Get every node's signed transaction summary of a request")
            .with(&[ID, MAX_VERSION]),
    ]
}

/// The nodes' transaction summaries. Only their signed texts prove anything; the rest is the
/// coordinator's comparison.
#[derive(Serialize, ToSchema)]
struct Readings {
    /// Such as "3 of 3 nodes read: ...".
    summary: String,
    /// Summary lines that use the policy's names. The first covers the whole request.
    headlines: Vec<String>,
    details: Vec<String>,
    /// The lines that an approval carries.
    to_sign: Vec<String>,
    policy_hash: Hex,
    /// False where a node differs and is not outvoted.
    allow_approval: bool,
    nodes: Vec<NodeReading>,
    /// The summary version: 2.
    #[schema(required = false)]
    version: u32,
}

/// One node's transaction summary.
#[skip_serializing_none]
#[derive(Serialize, ToSchema)]
struct NodeReading {
    node: u16,
    /// `agrees`, `behind`, `differs`, `set_aside` or `silent`.
    verdict: String,
    /// The text that the node has signed.
    text: Option<String>,
    /// Verify it under the node's identity in your own cluster file.
    signature: Option<Hex>,
}

impl From<&CheckedNodeSummary> for NodeReading {
    fn from(summary: &CheckedNodeSummary) -> Self {
        let signed = summary.signed.as_ref();
        Self {
            node: summary.node,
            verdict: summary.verdict.as_str().to_owned(),
            text: signed.map(reading::SignedNodeSummary::text),
            signature: signed.map(|signed| Hex::of(signed.signature())),
        }
    }
}

async fn read(call: Call) -> Result<Readings, Problem> {
    // The API documents this parameter, so it is validated although it selects nothing.
    call.number::<u8>(&MAX_VERSION)?;
    let readings = call.calls.summaries(RequestId::from_bytes(call.id()?)).await?;
    Ok(Readings {
        summary: readings.summary(),
        headlines: readings.lines().headlines().to_vec(),
        details: readings.lines().details().to_vec(),
        to_sign: readings.to_sign().to_vec(),
        policy_hash: Hex::of(readings.policy().as_bytes()),
        allow_approval: readings.allow_approval(),
        nodes: readings.nodes().iter().map(NodeReading::from).collect(),
        version: 2,
    })
}
