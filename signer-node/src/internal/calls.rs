//! Calls to an engine without a link, for tests and benchmarks.

use quorate_proto::internal::link::{self, Answer as LinkAnswer, Call};
use quorate_proto::v1::{CoordinatorFrame, NodeFrame, RecoveryWait};

use crate::Engine;
use crate::engine::FRAME_VERSION;

/// Describes what a restored or joining node waits for, as a link does.
#[must_use]
pub fn recovery_waits(engine: &Engine) -> Vec<RecoveryWait> {
    engine.recovery_waits()
}

/// Handles signing calls as one batch, as a link does. The responses are in the order of the calls.
pub async fn call_batch(engine: &Engine, frames: Vec<CoordinatorFrame>) -> Vec<NodeFrame> {
    let answers = engine.call_batch(frames.into_iter().map(Into::into).collect()).await;
    answers.into_iter().map(NodeFrame::from).collect()
}

/// Handles one call of the latest version, as a link does.
pub async fn call(engine: &Engine, call: Call) -> Option<LinkAnswer> {
    send(engine, link::CoordinatorFrame::new(FRAME_VERSION, 1, call)).await
}

/// Handles one frame, as a link does.
pub async fn send(engine: &Engine, frame: link::CoordinatorFrame) -> Option<LinkAnswer> {
    engine.handle(0, frame).await?.into_answer()
}
