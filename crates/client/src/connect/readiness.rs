//! The coordinator's report on whether a payment could be signed now.

use quorate_proto::v1::{self, readiness_client::ReadinessClient};
use tonic::{Code, Response};

use super::Client;
use crate::error::Error;

impl Client {
    /// Whether a payment could be signed now, and what blocks it otherwise. `None` from a
    /// coordinator of an older build. The report is the coordinator's claim and is not verified.
    ///
    /// # Errors
    /// [`Error::Retry`] if the coordinator is unreachable.
    pub async fn readiness(&self) -> Result<Option<v1::ReadinessReport>, Error> {
        let mut service = ReadinessClient::new(self.channel.clone());
        self.with_timeout(async move {
            match service.get_readiness(v1::ReadinessQuery {}).await {
                Err(status) if status.code() == Code::Unimplemented => Ok(Response::new(None)),
                answer => answer.map(|response| response.map(Some)),
            }
        })
        .await
    }
}
