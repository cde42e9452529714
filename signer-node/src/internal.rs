//! Items that other crates of this workspace need. They are not part of the public API and may
//! change in any release.

use quorate_proto::v1::{CoordinatorFrame, NodeFrame};

use crate::Engine;

/// Handles signing calls as one batch, as a link does. The responses are in the order of the calls.
pub async fn call_batch(engine: &Engine, frames: Vec<CoordinatorFrame>) -> Vec<NodeFrame> {
    engine.call_batch(frames).await
}
