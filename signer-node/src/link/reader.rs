//! The stream on which a coordinator requests signed transaction summaries.
//!
//! A *transaction summary* is the node's own description of a request, which approvers read. The
//! wire types call it a reading.

use quorate_node_state::refusal::NodeRefusal;
use quorate_proto::limits;
use quorate_proto::metadata::summary_version;
use quorate_proto::v1::node_reader_client::NodeReaderClient;
use quorate_proto::v1::{ReadingAnswer, ReadingCall};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use super::{CoordinatorLink, DisconnectReason};

/// Both directions of the stream.
pub(super) struct SummaryStream {
    calls: Streaming<ReadingCall>,
    answers: mpsc::Sender<ReadingAnswer>,
}

impl SummaryStream {
    /// Opens the stream; `None` if the coordinator asks for no summaries, like the
    /// hostile one of `quorate demo`.
    pub(super) async fn open(channel: Channel) -> Result<Option<Self>, Status> {
        let mut client = NodeReaderClient::new(channel).max_decoding_message_size(limits::SIGN);
        let (answers, outgoing) = mpsc::channel(1);
        let mut request = Request::new(ReceiverStream::new(outgoing));
        summary_version::mark(request.metadata_mut());
        match client.offer(request).await {
            Ok(response) => Ok(Some(Self { calls: response.into_inner(), answers })),
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            Err(status) => Err(status),
        }
    }
}

impl CoordinatorLink {
    /// Answers until the stream ends. Handles one call at a time, so that a coordinator's load
    /// cannot starve signing.
    pub(super) async fn answer_summary_calls(
        &self,
        stream: Option<SummaryStream>,
    ) -> Result<(), DisconnectReason> {
        let Some(SummaryStream { mut calls, answers }) = stream else {
            return core::future::pending().await;
        };

        while let Some(call) = calls.message().await? {
            let engine = self.engine.clone();
            let summary = tokio::task::spawn_blocking(move || engine.summarize(&call))
                .await
                .unwrap_or_else(|_| Err(NodeRefusal::internal("the call's task failed")))
                .inspect_err(
                    |refusal| tracing::info!(reason = ?refusal.to_string(), "transaction summary refused"),
                );
            let answer = ReadingAnswer { reading: summary.ok() };
            answers.send(answer).await.map_err(|_| DisconnectReason::Closed)?;
        }
        Err(DisconnectReason::Closed)
    }
}
