//! The gRPC service `Approvals`: several votes in one call.

use quorate_policy::statement::batch::MAX_BATCH;
use quorate_proto::v1::{self, approvals_server::Approvals};
use tonic::{Request, Response, Status};

use super::{Api, malformed, quorate::request_id};
use crate::tasks::join_all;

#[tonic::async_trait]
impl Approvals for Api {
    async fn approve_batch(
        &self,
        request: Request<v1::ApprovalBatch>,
    ) -> Result<Response<v1::ApprovalResults>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let approvals = request.into_inner().approvals;
        // Each approval asks every node for its summary, and a node whose queue is full is silent.
        if approvals.len() > MAX_BATCH {
            let message = format!("the batch has more than {MAX_BATCH} approvals");
            return Err(malformed(message, "send them in several calls").into());
        }

        // They run together, so that they share the store's commits.
        let mut votes = Vec::new();
        for approval in approvals {
            votes.push(calls.approve(request_id(&approval.request_id)?, approval.signed_statement));
        }
        let outcomes = join_all(votes).await.into_iter();
        let results = outcomes.map(|outcome| v1::ApprovalResult { failure: outcome.err() });
        Ok(Response::new(v1::ApprovalResults { results: results.collect() }))
    }
}
