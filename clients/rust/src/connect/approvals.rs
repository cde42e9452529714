//! The call that submits several approvals at once.

use quorate_policy::statement::SignedStatement;
use quorate_proto::v1::{self, approvals_client::ApprovalsClient};

use super::Client;
use crate::{error::Error, status::RequestId};

impl Client {
    /// Like [`decide`](Self::decide), for up to 32 requests. Returns the refusal of each, if any.
    ///
    /// # Errors
    /// [`Error::Retry`] if there was no response. Repeating the call is harmless.
    #[doc(hidden)]
    pub async fn decide_batch(
        &self,
        votes: &[(RequestId, SignedStatement)],
    ) -> Result<Vec<Option<Error>>, Error> {
        let approvals = votes.iter().map(|(id, statement)| v1::ApproveRequest {
            request_id: id.as_bytes().to_vec().into(),
            signed_statement: statement.encode().into(),
        });
        let batch = v1::ApprovalBatch { approvals: approvals.collect() };

        let mut service = ApprovalsClient::new(self.channel.clone());
        let results = self.with_timeout(service.approve_batch(batch)).await?.results;
        if results.len() != votes.len() {
            return Err(Error::wrong_answer("the batch has another number of results"));
        }
        Ok(results.iter().map(|result| result.failure.as_ref().map(Error::from_failure)).collect())
    }
}
