//! The gRPC service for operators. Approvers may also read keys and governance records, read and
//! submit key operations, and submit signed policies.

use std::{pin::Pin, sync::Arc, time::Duration};

use futures_util::{Stream, StreamExt as _, stream};
use prost::Message as _;
use quorate_proto::v1::{self, Failure, operator_server::Operator};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Extensions, Request, Response, Status};

use super::{Api, ApproverCalls, LIST_BYTES, OperatorCalls};
use crate::engine::is_final;

/// Changes of a key operation within this interval are sent as one update.
const COALESCE: Duration = Duration::from_millis(20);

/// Returns an operation's status with only the keys that changed since `known`.
fn changes(known: Option<&v1::OrderStatus>, status: &v1::OrderStatus) -> v1::OrderStatus {
    let mut told = status.clone();
    if let Some(known) = known {
        told.keys.retain(|key| !known.keys.contains(key));
    }
    told
}

type ProgressStream = Pin<Box<dyn Stream<Item = Result<v1::DkgProgress, Status>> + Send>>;

/// The state of a `WatchOrder` stream: the channel, the last status sent, and the watcher slot.
type Watching = (watch::Receiver<v1::OrderStatus>, Option<v1::OrderStatus>, OwnedSemaphorePermit);
type OrderStream = Pin<Box<dyn Stream<Item = Result<v1::OrderStatus, Status>> + Send>>;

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
        let followed = calls.follow_order(&request.into_inner().request_id)?;
        let place = calls.watcher()?;
        let stopping = self.stopping.clone().cancelled_owned();
        let stream =
            stream::unfold(Some((followed, None, place)), |state: Option<Watching>| async move {
                let (mut followed, known, place) = state?;
                if known.is_some() {
                    followed.changed().await.ok()?;
                    // A final state is sent at once, since nothing follows it.
                    drop(tokio::time::timeout(COALESCE, followed.wait_for(is_final)).await);
                }
                let status = followed.borrow_and_update().clone();
                let told = changes(known.as_ref(), &status);
                let next = (!is_final(&status)).then_some((followed, Some(status), place));
                Some((told, next))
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
        let query = request.into_inner();
        let mut orders = calls.orders(query.ended, query.limit);
        let mut bytes_left = LIST_BYTES;
        orders.retain(|order| {
            let size = order.encoded_len();
            let fits = size <= bytes_left;
            bytes_left = if fits { bytes_left.saturating_sub(size) } else { 0 };
            fits
        });
        Ok(Response::new(v1::OrderList { orders }))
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
        let (key_lifecycle, request) =
            (Arc::clone(&self.engine.key_lifecycle), request.into_inner());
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
        let (governance, records) = (Arc::clone(&self.engine.governance), request.into_inner());
        let imported =
            self.run_to_completion(async move { governance.import_records(records).await });
        Ok(Response::new(imported.await?))
    }
}
