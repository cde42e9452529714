//! An alloy transport over an [`Endpoint`], so that its provider calls only configured addresses.

use std::task::{Context, Poll};

use alloy_json_rpc::{RequestPacket, Response, ResponsePacket, ResponsePayload};
use alloy_provider::RootProvider;
use alloy_rpc_client::RpcClient;
use alloy_transport::{TransportError, TransportErrorKind, TransportFut};

use super::{Endpoint, RpcError};

#[derive(Clone)]
struct Transport(Endpoint);

pub(super) fn provider(endpoint: Endpoint) -> RootProvider {
    RootProvider::new(RpcClient::new(Transport(endpoint), false))
}

impl tower::Service<RequestPacket> for Transport {
    type Response = ResponsePacket;
    type Error = TransportError;
    type Future = TransportFut<'static>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), TransportError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, packet: RequestPacket) -> Self::Future {
        let endpoint = self.0.clone();
        Box::pin(async move {
            let RequestPacket::Single(request) = packet else {
                return Err(TransportError::UnsupportedFeature("batch requests"));
            };
            let result = endpoint.json_rpc(request.serialized().get().to_owned(), None).await;
            let payload = ResponsePayload::Success(result.map_err(TransportErrorKind::custom)?);
            Ok(ResponsePacket::Single(Response { id: request.id().clone(), payload }))
        })
    }
}

impl From<TransportError> for RpcError {
    fn from(error: TransportError) -> Self {
        let ours = match &error {
            TransportError::Transport(kind) => kind.as_custom().and_then(|it| it.downcast_ref()),
            _ => None,
        };
        // Alloy's other errors quote the response, which may hold a credential.
        ours.cloned().unwrap_or_else(|| Self::Invalid("the result has the wrong type".to_owned()))
    }
}
