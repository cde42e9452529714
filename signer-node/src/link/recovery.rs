//! Drives a restored or joining node through its stages, and tells coordinators what it waits for.
//!
//! The node first has its policy confirmed, then its shares, and then copies idempotency keys.

use core::convert::Infallible;
use core::time::Duration;

use quorate_proto::limits;
use quorate_proto::v1::RecoveryWaits;
use quorate_proto::v1::node_recovery_client::NodeRecoveryClient;
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::CoordinatorLink;
use crate::Engine;

/// The pause between two rounds of catching up.
const ROUND: Duration = Duration::from_millis(300);

/// Runs rounds until the node may sign. A failure is the clock's or the store's, which the tick
/// reports.
pub(super) async fn catch_up(engine: &Engine) {
    while engine.catch_up().await.unwrap_or(true) {
        sleep(ROUND).await;
    }
}

impl CoordinatorLink {
    /// Answers queries while the link lasts. The end of this stream does not affect the link.
    pub(super) async fn report_waits(&self, channel: Channel) -> Infallible {
        let ended = self.answer_recovery_queries(channel).await;
        tracing::debug!(coordinator = self.addr, ?ended, "reports on recovery have ended");
        core::future::pending().await
    }

    async fn answer_recovery_queries(&self, channel: Channel) -> Result<(), Status> {
        let mut client = NodeRecoveryClient::new(channel).max_decoding_message_size(limits::SMALL);
        let (answers, outgoing) = mpsc::channel(1);
        let mut queries = client.offer(ReceiverStream::new(outgoing)).await?.into_inner();
        while queries.message().await?.is_some() {
            if answers.send(RecoveryWaits { waits: self.engine.recovery_waits() }).await.is_err() {
                break;
            }
        }
        Ok(())
    }
}
