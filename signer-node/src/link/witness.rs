//! The stream on which a coordinator requests audit log cosignatures and inclusion proofs. A node
//! that cosigns a log is its *witness*.

use core::convert::Infallible;
use core::time::Duration;

use quorate_proto::v1::node_witness_client::NodeWitnessClient;
use quorate_service::record::MESSAGE_BYTES;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::CoordinatorLink;

/// Delay before reopening a stream that has ended.
const PAUSE: Duration = Duration::from_secs(5);
/// Maximum pause after a call.
const MAX_CALL_PAUSE: Duration = Duration::from_secs(1);

impl CoordinatorLink {
    /// Serves as a witness while the link lasts. A failure of this stream does not affect the link.
    pub(super) async fn witness(&self, channel: Channel) -> Infallible {
        while self.engine.recorder().log().is_some() {
            let ended = self.answer_witness_calls(channel.clone()).await;
            tracing::debug!(coordinator = self.addr, ?ended, "cosigning has ended");
            sleep(PAUSE).await;
        }
        core::future::pending().await
    }

    async fn answer_witness_calls(&self, channel: Channel) -> Result<(), Status> {
        let mut client = NodeWitnessClient::new(channel).max_decoding_message_size(MESSAGE_BYTES);
        let (answers, outgoing) = mpsc::channel(1);
        let calls = client.offer(ReceiverStream::new(outgoing)).await?;
        let mut calls = calls.into_inner();

        while let Some(call) = calls.message().await? {
            let started = Instant::now();
            let answer = self.engine.recorder().answer(call).await;
            self.engine.stop_if_reverted().await;
            let took = started.elapsed();
            if answers.send(answer.unwrap_or_default()).await.is_err() {
                break;
            }
            // One call at a time, then a pause as long as the work, so that a coordinator's load
            // cannot starve signing.
            sleep(took.min(MAX_CALL_PAUSE)).await;
        }
        Ok(())
    }
}
