//! Forwards a request to the replica that holds its connection.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use hyper::HeaderMap;
use hyper::body::{Body, Bytes, Frame};
use hyper::header::{
    ACCEPT_ENCODING, CONNECTION, CONTENT_LENGTH, EXPECT, HOST, HeaderValue, TE, TRANSFER_ENCODING,
    UPGRADE,
};
use quorate_core::party::remote::ServerRefusal;
use quorate_wallet_client::endpoint::{Endpoint, PostError};
use tokio::sync::mpsc;

use super::body::RequestBody;
use super::budget::counted_size;
use super::{Replica, refusal_for};
use crate::error::Result;
use crate::{ServerConfig, lock};

/// Prevents a loop when a stopped replica's URL has passed to another one. Grants nothing.
const FORWARDED: &str = "quorate-forwarded";
const MAX_ENDPOINTS: usize = 256;

/// A body that is sent as it arrives, so that this replica needs no budget for it.
pub(super) struct RelayedBody(mpsc::Receiver<Bytes>);

impl Body for RelayedBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(context).map(|chunk| chunk.map(Frame::data).map(Ok))
    }
}

/// The sockets to other replicas, by URL.
#[derive(Default)]
pub(super) struct Forwarder(Mutex<HashMap<String, Arc<Endpoint<RelayedBody>>>>);

impl Forwarder {
    pub(super) fn endpoint(
        &self,
        config: &ServerConfig,
        url: &str,
    ) -> Result<Arc<Endpoint<RelayedBody>>> {
        if let Some(endpoint) = lock(&self.0).get(url) {
            return Ok(Arc::clone(endpoint));
        }
        let endpoint = Endpoint::new(url, config.replica_tls.clone(), config.allow_http_replicas)?;
        let mut endpoints = lock(&self.0);
        if endpoints.len() >= MAX_ENDPOINTS {
            endpoints.clear();
        }
        Ok(Arc::clone(endpoints.entry(url.to_owned()).or_insert_with(|| endpoint.into())))
    }
}

impl Replica {
    /// Sends only to a URL that a replica has registered. The receiver repeats every check.
    pub(super) async fn forward(
        &self,
        wallet: &str,
        owner: &str,
        mut headers: HeaderMap,
        start: Vec<u8>,
        rest: &mut RequestBody<impl Body<Data = Bytes>>,
    ) -> Result<(u16, Bytes), ServerRefusal> {
        if headers.insert(FORWARDED, HeaderValue::from_static("1")).is_some() {
            return Err(ServerRefusal::Gone);
        }
        for name in [
            ACCEPT_ENCODING,
            CONNECTION,
            CONTENT_LENGTH,
            EXPECT,
            HOST,
            TE,
            TRANSFER_ENCODING,
            UPGRADE,
        ] {
            headers.remove(name);
        }
        headers.extend(rest.announced_length.map(|length| (CONTENT_LENGTH, length.into())));

        let url =
            self.storage.replica_url(owner).await.map_err(|error| refusal_for(wallet, error))?;
        let endpoint = self.forwarder.endpoint(&self.config, &url.ok_or(ServerRefusal::Gone)?);
        let endpoint = endpoint.map_err(|error| refusal_for(wallet, error))?;

        let (chunks, receiver) = mpsc::channel(1);
        let relay = async move {
            let mut chunk = Bytes::from(start);
            while chunks.send(chunk).await.is_ok()
                && let Some(next) = rest.next_chunk().await?
            {
                chunk = next;
            }
            Ok(())
        };
        let post = async {
            let path = format!("/{wallet}/{owner}");
            let response = endpoint.post(&path, headers, RelayedBody(receiver)).await;
            response.map_err(|error| match error {
                PostError::Unreachable(error) => {
                    tracing::warn!(owner, %error, "replica unreachable; if it is running, check its URL");
                    ServerRefusal::Gone
                }
                PostError::Broken(error) => refusal_for(wallet, error),
            })
        };
        let (status, body) = tokio::select! {
            biased;
            Err(refusal) = relay => return Err(refusal),
            response = post => response?,
        };

        let reservation =
            self.reserve(&self.memory, wallet, None, counted_size(body.len())).await?;
        Ok((status, reservation.attach(body)))
    }
}
