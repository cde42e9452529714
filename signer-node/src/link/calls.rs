//! Starts the calls that arrive on a link. Calls and batches of calls run concurrently up to a
//! limit, each with a deadline. Tunnel frames are handled in arrival order.
//!
//! A *batch* is a run of signing calls that share their commits to the store. A *tunnel frame*
//! carries encrypted data from another node.

use core::time::Duration;
use std::sync::Arc;

use prost::Message as _;
use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::batch::{BatchSize, is_signing_call, timeout_factor};
use quorate_proto::v1::{CoordinatorFrame, NodeFrame, coordinator_frame};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{CoordinatorLink, DisconnectReason};

/// The receiving side of a link after its handshake.
pub(super) struct CallReceiver<'a> {
    link: &'a CoordinatorLink,
    outgoing: &'a mpsc::Sender<NodeFrame>,
    version: u32,
    /// The calls of a batch whose last call has not arrived.
    batch: Vec<CoordinatorFrame>,
    size: BatchSize,
}

impl<'a> CallReceiver<'a> {
    pub(super) fn new(
        link: &'a CoordinatorLink,
        outgoing: &'a mpsc::Sender<NodeFrame>,
        version: u32,
    ) -> Self {
        Self { link, outgoing, version, batch: Vec::new(), size: BatchSize::default() }
    }

    /// Checks a frame, then handles it, starts its call, or adds it to the batch.
    pub(super) async fn take(&mut self, frame: CoordinatorFrame) -> Result<(), DisconnectReason> {
        let checked = if frame.version == self.version {
            frame.check().map_err(NodeRefusal::malformed)
        } else {
            Err(NodeRefusal::version(frame.version))
        };
        if let Err(refusal) = checked {
            tracing::warn!(reason = %refusal, "a frame of the coordinator was refused");
            // Calls that continue the refused one must not be taken for an earlier request.
            self.start_batch().await?;
            return self.send(refusals(self.version, &[frame.call_id], &refusal)).await;
        }

        let engine = self.link.engine.clone();
        let number = self.link.number;
        match &frame.body {
            Some(coordinator_frame::Body::Tunnel(_)) => {
                // Handled inline to preserve the order; only the proof of a revert waits.
                let _ = engine.call_over(number, frame).await;
                Ok(())
            }
            Some(call) if is_signing_call(call) => {
                self.size.add(call);
                let is_last = !frame.continues_batch || self.size.is_full();
                let is_alone = is_last && self.batch.is_empty();
                self.batch.push(if is_alone { frame } else { detached(frame) });
                if is_last { self.start_batch().await } else { Ok(()) }
            }
            _ => {
                let call_ids = vec![frame.call_id];
                let call = async move { Vec::from_iter(engine.call_over(number, frame).await) };
                self.start(call_ids, call).await
            }
        }
    }

    async fn start_batch(&mut self) -> Result<(), DisconnectReason> {
        let engine = self.link.engine.clone();
        let frames = core::mem::take(&mut self.batch);
        self.size = BatchSize::default();
        if frames.is_empty() {
            return Ok(());
        }
        let call_ids = frames.iter().map(|frame| frame.call_id).collect();
        self.start(call_ids, async move { engine.call_batch(frames).await }).await
    }

    /// Runs `work`, which answers these calls, in the background.
    async fn start(
        &self,
        call_ids: Vec<u64>,
        work: impl Future<Output = Vec<NodeFrame>> + Send + 'static,
    ) -> Result<(), DisconnectReason> {
        let version = self.version;
        let outgoing = self.outgoing.clone();
        let Ok(permit) = Arc::clone(&self.link.calls).try_acquire_owned() else {
            let busy = NodeRefusal::unavailable("this node is busy", "send fewer concurrent calls");
            return self.send(refusals(version, &call_ids, &busy)).await;
        };

        let deadline = Duration::from_millis(self.link.config.limits.call_deadline_ms);
        let deadline = deadline.saturating_mul(timeout_factor(call_ids.len()));
        // A started call runs to completion even if nobody waits: whatever it has stored must also
        // be applied in memory.
        let work = tokio::spawn(async move {
            let answers = work.await;
            drop(permit);
            answers
        });

        tokio::spawn(async move {
            let refuse = |refusal: NodeRefusal| refusals(version, &call_ids, &refusal);
            let answers = match timeout(deadline, work).await {
                Ok(Ok(answers)) => answers,
                Ok(Err(_)) => refuse(NodeRefusal::internal("the call's task failed")),
                Err(_) => refuse(NodeRefusal::unavailable(
                    "the call took too long",
                    "ask for the node's status before asking again",
                )),
            };
            for answer in answers {
                // If the link is gone, the answer is dropped and the caller retries.
                let _ = outgoing.send(answer).await;
            }
        });
        Ok(())
    }

    async fn send(&self, frames: Vec<NodeFrame>) -> Result<(), DisconnectReason> {
        for frame in frames {
            self.outgoing.send(frame).await.map_err(|_| DisconnectReason::Closed)?;
        }
        Ok(())
    }
}

/// Copies a frame out of its receive buffer, which unknown fields may have made far larger than the
/// size that counts for the batch.
fn detached(frame: CoordinatorFrame) -> CoordinatorFrame {
    CoordinatorFrame::decode(frame.encode_to_vec().as_slice()).unwrap_or(frame)
}

fn refusals(version: u32, call_ids: &[u64], refusal: &NodeRefusal) -> Vec<NodeFrame> {
    let refuse = |call_id: &u64| NodeFrame::new(version, *call_id, refusal.clone().into());
    call_ids.iter().map(refuse).collect()
}
