//! The streams on which nodes have their logs cosigned, and cosign those of the others.

use quorate_proto::v1::{WitnessAnswer, WitnessCall, node_witness_server::NodeWitness};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::streams::Streams;

/// Serves `NodeWitness`.
pub(crate) type Witnesses = Streams<WitnessCall, WitnessAnswer>;

#[tonic::async_trait]
impl NodeWitness for Witnesses {
    type OfferStream = ReceiverStream<Result<WitnessCall, Status>>;

    async fn offer(
        &self,
        request: Request<Streaming<WitnessAnswer>>,
    ) -> Result<Response<Self::OfferStream>, Status> {
        self.serve(request, "cosignatures")
    }
}
