//! The gRPC service for operators. Approvers may also read keys and governance records, read and
//! submit key operations, and submit signed policies.

use std::{sync::Arc, time::Duration};

use futures_util::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use quorate_proto::v1::{self, Failure, operator_server::Operator};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Extensions, Request, Response, Status};

use super::{Api, ApproverCalls, LIST_BYTES, OperatorCalls};
use crate::engine::is_final;

/// Changes of a key operation within this interval are sent as one update.
const COALESCE: Duration = Duration::from_millis(20);

type ProgressStream = BoxStream<'static, Result<v1::DkgProgress, Status>>;
type OrderStream = BoxStream<'static, Result<v1::OrderStatus, Status>>;

/// A caller's subscription to the status of one key operation.
struct Subscription {
    changes: watch::Receiver<v1::OrderStatus>,
    last_status: Option<v1::OrderStatus>,
    /// Bounds the number of subscriptions.
    _slot: OwnedSemaphorePermit,
}

impl Subscription {
    /// Returns the first status at once, and each later one with only the keys that have changed.
    async fn next_update(&mut self) -> Option<v1::OrderStatus> {
        if self.last_status.is_some() {
            self.changes.changed().await.ok()?;
            // A final state is sent at once, since nothing follows it.
            drop(tokio::time::timeout(COALESCE, self.changes.wait_for(is_final)).await);
        }

        let mut update = self.changes.borrow_and_update().clone();
        if let Some(previous) = self.last_status.replace(update.clone()) {
            update.keys.retain(|key| !previous.keys.contains(key));
        }
        Some(update)
    }
}

impl Api {
    fn operator(&self, extensions: &Extensions) -> Result<OperatorCalls, Failure> {
        self.admit_operator(&self.caller(extensions)?)
    }

    fn approver(&self, extensions: &Extensions) -> Result<ApproverCalls, Failure> {
        self.admit_approver(&self.caller(extensions)?)
    }
}

#[tonic::async_trait]
impl Operator for Api {
    type CreateKeyStream = ProgressStream;
    type WatchOrderStream = OrderStream;

    async fn submit_order(
        &self,
        request: Request<v1::KeyOrderRequest>,
    ) -> Result<Response<v1::OrderStatus>, Status> {
        let calls = self.approver(request.extensions())?;
        Ok(Response::new(calls.submit_order(request.into_inner()).await?))
    }

    async fn watch_order(
        &self,
        request: Request<v1::OrderQuery>,
    ) -> Result<Response<OrderStream>, Status> {
        let caller = self.caller(request.extensions())?;
        let calls = self.admit_approver(&caller)?;
        let subscription = Subscription {
            changes: calls.follow_order(&request.into_inner().request_id)?,
            last_status: None,
            _slot: calls.watcher()?,
        };

        let stopping = self.stopping.clone().cancelled_owned();
        let stream = stream::unfold(Some(subscription), |subscription| async move {
            let mut subscription = subscription?;
            let update = subscription.next_update().await?;
            let rest = if is_final(&update) { None } else { Some(subscription) };
            Some((update, rest))
        });

        let api = self.clone();
        let stream = stream.map(move |status| {
            api.check_not_removed(&caller)?;
            Ok(status)
        });
        Ok(Response::new(Box::pin(stream.take_until(stopping))))
    }

    async fn list_orders(
        &self,
        request: Request<v1::ListOrdersQuery>,
    ) -> Result<Response<v1::OrderList>, Status> {
        let calls = self.approver(request.extensions())?;
        Ok(Response::new(calls.orders(request.get_ref(), LIST_BYTES)))
    }

    async fn cancel_order(
        &self,
        request: Request<v1::OrderQuery>,
    ) -> Result<Response<v1::OrderStatus>, Status> {
        let calls = self.operator(request.extensions())?;
        let id = request.into_inner().request_id;
        Ok(Response::new(calls.cancel_order(id).await?))
    }

    async fn drain_node(
        &self,
        request: Request<v1::DrainRequest>,
    ) -> Result<Response<v1::NodeInfo>, Status> {
        let calls = self.operator(request.extensions())?;
        let v1::DrainRequest { index, drained } = request.into_inner();
        Ok(Response::new(calls.drain_node(index, drained).await?))
    }

    async fn create_key(
        &self,
        request: Request<v1::CreateKeyRequest>,
    ) -> Result<Response<ProgressStream>, Status> {
        self.operator(request.extensions())?;
        let key_lifecycle = Arc::clone(&self.engine.key_lifecycle);
        let request = request.into_inner();
        let progress =
            self.run_to_completion(async move { key_lifecycle.create_key(request).await }).await?;
        let stopping = self.stopping.clone().cancelled_owned();
        let stream = ReceiverStream::new(progress).map(Ok).take_until(stopping);
        Ok(Response::new(Box::pin(stream)))
    }

    async fn import_message(
        &self,
        request: Request<v1::ImportMessage>,
    ) -> Result<Response<v1::ImportPassed>, Status> {
        self.operator(request.extensions())?;
        self.engine.key_lifecycle.relay_import(&request.into_inner())?;
        Ok(Response::new(v1::ImportPassed {}))
    }

    async fn list_keys(
        &self,
        request: Request<v1::ListKeysQuery>,
    ) -> Result<Response<v1::KeyList>, Status> {
        self.approver(request.extensions())?;
        Ok(Response::new(v1::KeyList { keys: self.engine.key_lifecycle.key_infos() }))
    }

    async fn install_policy(
        &self,
        request: Request<v1::InstallPolicy>,
    ) -> Result<Response<v1::PolicyInfo>, Status> {
        let calls = self.approver(request.extensions())?;
        Ok(Response::new(calls.install_policy(request.into_inner()).await?))
    }

    async fn propose_policy(
        &self,
        request: Request<v1::InstallPolicy>,
    ) -> Result<Response<v1::PolicyInfo>, Status> {
        let calls = self.approver(request.extensions())?;
        Ok(Response::new(calls.propose_policy(request.get_ref())?))
    }

    async fn export_records(
        &self,
        request: Request<v1::RecordsQuery>,
    ) -> Result<Response<v1::Records>, Status> {
        self.approver(request.extensions())?;
        let records = self.engine.governance.export_records(&request.into_inner()).await?;
        Ok(Response::new(records))
    }

    async fn import_records(
        &self,
        request: Request<v1::Records>,
    ) -> Result<Response<v1::PolicyInfo>, Status> {
        self.operator(request.extensions())?;
        let governance = Arc::clone(&self.engine.governance);
        let records = request.into_inner();
        let imported =
            self.run_to_completion(async move { governance.import_records(records).await });
        Ok(Response::new(imported.await?))
    }
}
