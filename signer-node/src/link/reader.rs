//! The second stream of a connection, on which a coordinator requests signed transaction summaries.

use std::collections::BTreeSet;
use std::sync::{MutexGuard, PoisonError};

use quorate_proto::limits;
use quorate_proto::v1::node_reader_client::NodeReaderClient;
use quorate_proto::v1::{ReadingAnswer, ReadingCall};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Streaming};

use super::{CoordinatorLink, DisconnectReason};
use crate::failure::Refusal;

/// Both directions of the stream.
pub(super) struct Reader {
    calls: Streaming<ReadingCall>,
    answers: mpsc::Sender<ReadingAnswer>,
}

impl CoordinatorLink {
    /// Opens the stream; `None` if the coordinator's build does not support it.
    pub(super) async fn offer_readings(
        &self,
        channel: Channel,
    ) -> Result<Option<Reader>, DisconnectReason> {
        let mut client = NodeReaderClient::new(channel).max_decoding_message_size(limits::SIGN);
        let (answers, outgoing) = mpsc::channel(1);
        match client.offer(ReceiverStream::new(outgoing)).await {
            Ok(response) => {
                self.with_readings().insert(self.addr.clone());
                let calls = response.into_inner();
                Ok(Some(Reader { calls, answers }))
            }
            Err(status) if status.code() == Code::Unimplemented => {
                self.with_readings().remove(&self.addr);
                Ok(None)
            }
            Err(status) => Err(status.into()),
        }
    }

    /// Answers until the stream ends. Handles one call at a time, so that a coordinator's load
    /// cannot starve signing.
    pub(super) async fn answer_readings(
        &self,
        reader: Option<Reader>,
    ) -> Result<(), DisconnectReason> {
        let Some(Reader { mut calls, answers }) = reader else {
            return core::future::pending().await;
        };
        while let Some(call) = calls.message().await? {
            let engine = self.engine.clone();
            let reading = tokio::task::spawn_blocking(move || engine.read(&call))
                .await
                .unwrap_or_else(|_| Err(Refusal::internal("the call's task failed")))
                .inspect_err(
                    |refusal| tracing::info!(reason = ?refusal.to_string(), "transaction summary refused"),
                );
            let answer = ReadingAnswer {
                reading: reading.ok(),
                all_coordinators_read: self.all_coordinators_read(),
            };
            answers.send(answer).await.map_err(|_| DisconnectReason::Closed)?;
        }
        Err(DisconnectReason::Closed)
    }

    /// Returns whether all coordinators support summaries. Coordinators count each other's
    /// approvals, and only the nodes connect to all of them.
    fn all_coordinators_read(&self) -> bool {
        let (named, known) = (self.coordinators.borrow(), self.with_readings());
        named.addresses().all(|addr| known.contains(addr))
    }

    fn with_readings(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.with_readings.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
