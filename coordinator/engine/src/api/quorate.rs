//! The gRPC service for clients.

use futures_util::{StreamExt as _, stream::BoxStream};
use quorate_coordinator_store::store::RequestId;
use quorate_proto::{
    convert::protocol,
    v1::{self, Failure, quorate_server::Quorate},
};
use tokio_stream::wrappers::WatchStream;
use tonic::{Request, Response, Status};

use super::{Api, lists};

type StatusStream = BoxStream<'static, Result<v1::RequestStatus, Status>>;

pub(super) fn request_id(bytes: &[u8]) -> Result<RequestId, Failure> {
    Ok(protocol::request_id("request_id", bytes)?)
}

#[tonic::async_trait]
impl Quorate for Api {
    type WatchRequestStream = StatusStream;

    async fn submit(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::RequestStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let intent = request.into_inner().signed_intent;
        Ok(Response::new(calls.submit(intent).await?))
    }

    async fn get_request(
        &self,
        request: Request<v1::RequestQuery>,
    ) -> Result<Response<v1::RequestStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = request_id(&request.get_ref().request_id)?;
        Ok(Response::new(calls.status(id).await?))
    }

    async fn watch_request(
        &self,
        request: Request<v1::RequestQuery>,
    ) -> Result<Response<StatusStream>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = request_id(&request.get_ref().request_id)?;
        let (changes, permit) = calls.follow(id).await?;
        let stopping = self.stopping.clone().cancelled_owned();
        let stream = WatchStream::new(changes).take_until(stopping).then(move |status| {
            let _held_as_long_as_the_stream = &permit;
            let calls = calls.clone();
            async move { Ok(calls.present(status).await?) }
        });
        Ok(Response::new(Box::pin(stream)))
    }

    async fn list_requests(
        &self,
        request: Request<v1::ListRequestsQuery>,
    ) -> Result<Response<v1::RequestList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let page = calls.page(lists::read(request.into_inner())?).await?;
        Ok(Response::new(lists::show(page)))
    }

    async fn cancel(
        &self,
        request: Request<v1::CancelRequest>,
    ) -> Result<Response<v1::RequestStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = request_id(&request.get_ref().request_id)?;
        let statement = request.into_inner().signed_statement;
        Ok(Response::new(calls.cancel(id, statement).await?))
    }

    async fn approve(
        &self,
        request: Request<v1::ApproveRequest>,
    ) -> Result<Response<v1::RequestStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let id = request_id(&request.get_ref().request_id)?;
        let statement = request.into_inner().signed_statement;
        Ok(Response::new(calls.approve(id, statement).await?))
    }

    async fn explain(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::RequestStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let intent = request.into_inner().signed_intent;
        Ok(Response::new(calls.explain(intent).await?))
    }

    async fn list_wallets(
        &self,
        request: Request<v1::ListWalletsQuery>,
    ) -> Result<Response<v1::WalletList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let wallets = calls.wallets()?;
        Ok(Response::new(v1::WalletList { wallets }))
    }

    async fn get_policy(
        &self,
        request: Request<v1::PolicyQuery>,
    ) -> Result<Response<v1::PolicyInfo>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.policy(request.into_inner().version)?))
    }

    async fn get_cluster(
        &self,
        request: Request<v1::ClusterQuery>,
    ) -> Result<Response<v1::ClusterInfo>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.cluster()))
    }

    async fn freeze(
        &self,
        request: Request<v1::OrderRequest>,
    ) -> Result<Response<v1::FreezeState>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let statements = request.into_inner().statements;
        let (state, _) = calls.freeze(statements).await?;
        Ok(Response::new(state))
    }

    async fn unfreeze(
        &self,
        request: Request<v1::OrderRequest>,
    ) -> Result<Response<v1::FreezeState>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let statements = request.into_inner().statements;
        Ok(Response::new(calls.unfreeze(statements).await?))
    }

    async fn suspend(
        &self,
        request: Request<v1::OrderRequest>,
    ) -> Result<Response<v1::SuspendedList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let (suspended, _) = calls.suspend(request.into_inner().statements).await?;
        Ok(Response::new(v1::SuspendedList { suspended }))
    }
}
