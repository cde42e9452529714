//! The gRPC services `Transfers`, `Closings` and `Quotes`.

use futures_util::{StreamExt as _, TryStreamExt as _, stream::BoxStream};
use quorate_proto::v1::{
    self, QuoteAnswer, QuoteQuery, ReceivedAmount, ReceivedAmountQuery, TransferClosing,
    WantedQuotes, WantedQuotesQuery, closings_server::Closings, quotes_server::Quotes,
    transfers_server::Transfers,
};
use tonic::{Request, Response, Status};

use crate::api::Api;

#[tonic::async_trait]
impl Transfers for Api {
    type WatchTransferStream = BoxStream<'static, Result<v1::TransferStatus, Status>>;

    async fn prepare_transfer(
        &self,
        request: Request<v1::TransferDraft>,
    ) -> Result<Response<v1::PreparedTransfer>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.prepare_transfer(request.get_ref())?))
    }

    async fn submit_transfer(
        &self,
        request: Request<v1::SubmitRequest>,
    ) -> Result<Response<v1::TransferStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.submit_transfer(request.into_inner().signed_intent).await?.status))
    }

    async fn get_transfer(
        &self,
        request: Request<v1::TransferQuery>,
    ) -> Result<Response<v1::TransferStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.transfer(request.into_inner()).await?.status))
    }

    async fn watch_transfer(
        &self,
        request: Request<v1::TransferQuery>,
    ) -> Result<Response<Self::WatchTransferStream>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let changes = calls.follow_transfer(request.into_inner()).await?;
        Ok(Response::new(changes.map_ok(|shown| shown.status).err_into().boxed()))
    }

    async fn list_transfers(
        &self,
        request: Request<v1::ListTransfersQuery>,
    ) -> Result<Response<v1::TransferList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        let (shown, next_page) = calls.list_transfers(request.into_inner()).await?;
        let transfers = shown.into_iter().map(|shown| shown.status).collect();
        Ok(Response::new(v1::TransferList { transfers, next_page }))
    }

    async fn list_balances(
        &self,
        request: Request<v1::BalancesQuery>,
    ) -> Result<Response<v1::BalanceList>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.balances(&request.get_ref().wallet).await?))
    }

    async fn poll_transfers(
        &self,
        request: Request<v1::PollTransfersQuery>,
    ) -> Result<Response<v1::TransferWork>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.poll_transfers(request.into_inner()).await?))
    }

    async fn report_chain_state(
        &self,
        request: Request<v1::SignedRelayerReport>,
    ) -> Result<Response<v1::ReportAccepted>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.report_chain_state(request.into_inner()).await?))
    }

    async fn waive_round(
        &self,
        request: Request<v1::WaiveRoundRequest>,
    ) -> Result<Response<v1::TransferStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.waive_round(request.into_inner()).await?))
    }

    async fn submit_observation(
        &self,
        request: Request<v1::ObservationRequest>,
    ) -> Result<Response<v1::TransferStatus>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.submit_observation(request.into_inner().signed_observation).await?))
    }
}

#[tonic::async_trait]
impl Quotes for Api {
    async fn get_quote(
        &self,
        request: Request<QuoteQuery>,
    ) -> Result<Response<QuoteAnswer>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.quote(request.get_ref()).await?))
    }

    async fn list_wanted_quotes(
        &self,
        request: Request<WantedQuotesQuery>,
    ) -> Result<Response<WantedQuotes>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.wanted_quotes(request.get_ref()).await?))
    }

    async fn get_received_amount(
        &self,
        request: Request<ReceivedAmountQuery>,
    ) -> Result<Response<ReceivedAmount>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.received_amount(request.into_inner()).await?))
    }
}

#[tonic::async_trait]
impl Closings for Api {
    async fn get_closing(
        &self,
        request: Request<v1::TransferQuery>,
    ) -> Result<Response<TransferClosing>, Status> {
        let calls = self.admit_caller(request.extensions())?;
        Ok(Response::new(calls.transfer_closing(request.into_inner()).await?))
    }
}
