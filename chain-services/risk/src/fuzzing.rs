//! The risk gate's decoder, for the fuzz targets.
#![doc(hidden)]

use quorate_client::RequestId;
use quorate_policy::id::ClusterId;

use super::gate::question;

/// Returns the request that a question is about, if it is one of this cluster.
pub fn parse_gate_question(body: &[u8], cluster: &ClusterId) -> Result<RequestId, String> {
    question::request_id(body, cluster)
}
