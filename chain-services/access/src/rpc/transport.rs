//! The HTTP connection to an endpoint.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use quorate_http::{
    CallError, Caller,
    large::{caller_with_limit, post_below},
};

use super::reply::{MAX_BODY, Reply};
use crate::settings::{Credentials, EndpointSettings};

const MAX_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The carrier of an endpoint's requests. Tests and fuzz targets answer from memory.
pub(super) trait Transport: Send + Sync {
    /// Posts JSON to the endpoint's URL, or to a path below it.
    fn post<'a>(
        &'a self,
        path: Option<&'a str>,
        body: &'a str,
    ) -> BoxFuture<'a, Result<Reply, CallError>>;
}

pub(super) struct HttpTransport {
    caller: Caller,
    credentials: Arc<Credentials>,
}

impl HttpTransport {
    pub(super) fn new(settings: &EndpointSettings) -> Result<Self, String> {
        let caller = caller_with_limit(settings.target.clone(), MAX_TIMEOUT, MAX_BODY);
        Ok(Self {
            caller: caller.map_err(|error| format!("endpoint {}: {error}", settings.name))?,
            credentials: Arc::clone(&settings.credentials),
        })
    }

    async fn send(&self, path: Option<&str>, body: &str) -> Result<Reply, CallError> {
        let secret = self.credentials.header();
        let mut headers = vec![("accept-encoding", "gzip")];
        headers.extend(secret.as_deref().map(|(name, value)| (name.as_str(), value.as_str())));
        let mut answer = match path {
            Some(path) => post_below(&self.caller, path, &headers, body.into()).await?,
            None => self.caller.post(&headers, body.into()).await?,
        };
        let body = std::mem::take(&mut *answer.body);
        Ok(Reply { status: answer.status, retry_after: answer.retry_after, body })
    }
}

impl Transport for HttpTransport {
    fn post<'a>(
        &'a self,
        path: Option<&'a str>,
        body: &'a str,
    ) -> BoxFuture<'a, Result<Reply, CallError>> {
        Box::pin(async move {
            let sent = self.credentials.header();
            let reply = self.send(path, body).await?;
            // Bitcoin Core writes a new cookie at every start.
            if reply.status == 401 && self.credentials.reload() != sent {
                return self.send(path, body).await;
            }
            Ok(reply)
        })
    }
}
