//! The streams on which restored and joining nodes say what they wait for.

use quorate_proto::v1::{RecoveryQuery, RecoveryWaits, node_recovery_server::NodeRecovery};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::streams::Streams;

/// Serves `NodeRecovery`.
pub(crate) type RecoveryStreams = Streams<RecoveryQuery, RecoveryWaits>;

#[tonic::async_trait]
impl NodeRecovery for RecoveryStreams {
    type OfferStream = ReceiverStream<Result<RecoveryQuery, Status>>;

    async fn offer(
        &self,
        request: Request<Streaming<RecoveryWaits>>,
    ) -> Result<Response<Self::OfferStream>, Status> {
        self.serve(request, "reports on recovery")
    }
}
