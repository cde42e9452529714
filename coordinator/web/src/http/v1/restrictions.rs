//! Submission of restrictions.

use serde::Serialize;
use utoipa::ToSchema;

use super::{
    Call, Hex, Problem, Route, each,
    policies::{NodePolicy, SignedPolicy},
};

pub(super) fn routes() -> Vec<Route> {
    vec![Route::post("/v1/restrictions", restrict).named(
        "addRestriction",
        "Add a deny, a limit, a delay or a block list on top of the policy",
    )]
}

/// A restriction that is in force.
#[derive(Serialize, ToSchema)]
struct Restricted {
    /// The tagged hash of the document, which a policy names under `lift`.
    record: Hex,
    /// Each connected node's answer.
    nodes: Vec<NodePolicy>,
}

async fn restrict(call: Call, body: SignedPolicy) -> Result<Restricted, Problem> {
    let added = call.calls.restrict(body.checked()?).await;
    let added = added.map_err(Problem::about("document"))?;
    Ok(Restricted { record: Hex(added.record), nodes: each(added.nodes) })
}
