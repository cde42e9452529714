//! What the logs of nodes and coordinator say. It is passed on as it came: checkpoints and proofs verify by themselves, with the crate
//! `quorate-audit`.

use quorate_proto::v1::{self, audit_client::AuditClient};
use tonic::{Code, Status, transport::Channel};

use super::{Client, MAX_ANSWER};
use crate::{error::Error, requests::query, status::RequestId};

impl Client {
    /// The latest checkpoint of each log that the coordinator knows, with its cosignatures.
    ///
    /// # Errors
    /// The service is not there, or is of a build without logs.
    pub async fn logs(&self) -> Result<v1::LogList, Error> {
        let call = async { self.audit().list_logs(v1::LogsQuery {}).await.map_err(explained) };
        self.in_time(call).await
    }

    /// Proofs of all entries about a request, and the statements that were signed about it. The coordinator has the logs cosigned first,
    /// which takes up to ten seconds.
    ///
    /// # Errors
    /// As [`Self::logs`].
    pub async fn prove_request(&self, id: RequestId) -> Result<v1::RequestProof, Error> {
        let call = async { self.audit().prove_request(query(id)).await.map_err(explained) };
        self.in_time(call).await
    }

    fn audit(&self) -> AuditClient<Channel> {
        AuditClient::new(self.channel.clone()).max_decoding_message_size(MAX_ANSWER)
    }
}

/// An older build refuses without a word.
fn explained(status: Status) -> Status {
    match status.code() {
        Code::Unimplemented => {
            Status::unimplemented("the coordinator is of a build that keeps no log")
        }
        _ => status,
    }
}
