//! Access to the audit logs of the nodes and the coordinator. Responses are not verified here;
//! verify checkpoints and proofs with `quorate-audit`.

use quorate_proto::v1::receipts_client::ReceiptsClient;
use quorate_proto::v1::{self, audit_client::AuditClient};
use tonic::transport::Channel;

use super::{Client, MAX_RESPONSE_BYTES};
use crate::{error::Error, requests::query, status::RequestId};

impl Client {
    /// Returns the latest checkpoint of each audit log that the coordinator knows, with its
    /// cosignatures.
    ///
    /// # Errors
    /// The coordinator is unavailable.
    pub async fn logs(&self) -> Result<v1::LogList, Error> {
        self.with_timeout(self.audit_api().list_logs(v1::LogsQuery {})).await
    }

    /// Returns inclusion proofs for all entries about a request, and the statements signed about
    /// it. The coordinator first collects cosignatures, which takes up to ten seconds.
    ///
    /// # Errors
    /// As [`Self::logs`].
    pub async fn prove_request(&self, id: RequestId) -> Result<v1::RequestProof, Error> {
        self.with_timeout(self.audit_api().prove_request(query(id))).await
    }

    /// Returns the gRPC client of the receipts service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn receipts_api(&self) -> ReceiptsClient<Channel> {
        ReceiptsClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }

    /// Returns the gRPC client of the audit service, on the client's failover channel.
    #[doc(hidden)]
    #[must_use]
    pub fn audit_api(&self) -> AuditClient<Channel> {
        AuditClient::new(self.channel.clone()).max_decoding_message_size(MAX_RESPONSE_BYTES)
    }
}
