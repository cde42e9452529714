//! The coordinator's question to the risk gate.

use quorate_client::RequestId;
use quorate_policy::id::ClusterId;
use serde::Deserialize;

/// The fields of a question that are used.
#[derive(Deserialize)]
struct Question {
    cluster: String,
    request: String,
}

/// Returns the request that a question is about, if it is one of this cluster.
pub(crate) fn request_id(body: &[u8], cluster: &ClusterId) -> Result<RequestId, String> {
    let question: Question =
        serde_json::from_slice(body).map_err(|error| format!("malformed question: {error}"))?;
    if question.cluster != cluster.as_str() {
        return Err("the question is for another cluster".to_owned());
    }
    question.request.parse::<RequestId>().map_err(|error| error.to_string())
}
