//! The gRPC service `Budgets`.

use futures_util::future::BoxFuture;
use quorate_coordinator_store::store::{Record, RequestId};
use quorate_proto::{
    convert::protocol,
    v1::{BudgetList, BudgetQuery, Failure, budgets_server::Budgets},
};
use tonic::{Request, Response, Status};

use super::{Api, Calls};

impl Calls {
    /// Returns all budget counters, or the bounds of budgets that apply to a waiting request.
    pub fn budgets(
        &self,
        request: Option<RequestId>,
    ) -> BoxFuture<'_, Result<BudgetList, Failure>> {
        Box::pin(async move {
            let queries = &self.api.engine.queries;
            match request {
                Some(id) => queries.budgets_of_request(id).await,
                None => queries.budgets().await,
            }
        })
    }

    /// Returns whether a waiting request needs approvals whatever its budgets have left.
    #[must_use]
    pub fn lacks_approvals_despite_refill(&self, record: &Record) -> bool {
        self.api.engine.requests.lacks_approvals_despite_refill(record)
    }
}

#[tonic::async_trait]
impl Budgets for Api {
    async fn list_budgets(
        &self,
        request: Request<BudgetQuery>,
    ) -> Result<Response<BudgetList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = &request.get_ref().request_id;
        let id = if id.is_empty() { None } else { Some(protocol::request_id("request_id", id)?) };
        Ok(Response::new(calls.budgets(id).await?))
    }
}
