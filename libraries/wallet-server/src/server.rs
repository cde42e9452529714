//! One replica: checks each HTTP request and routes it to its connection.

mod admission;
mod body;
mod budget;
mod connection;
mod events;
mod forwarding;
mod listener;
mod operation;
mod registry;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::Full;
use hyper::body::{Body, Bytes};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use quorate_core::party::channel::{MAX_CHANNELS, MAX_MESSAGE};
use quorate_core::party::remote::{MAX_HTTP_BODY, ServerRefusal, SignedRequest, is_valid_name};
use quorate_wallet_client::endpoint::OCTET_STREAM;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;
use tokio::time::timeout;

use self::body::RequestBody;
use self::budget::{Budget, Reservation, SMALL_BODY, Shortage};
use self::connection::QueuedRequest;
use self::forwarding::Forwarder;
use self::registry::{ConnectionId, ConnectionKind, Registry};
use crate::error::{Result, ServerError};
use crate::{Backend, Login, ServerConfig, Storage};

/// Covers the login, the reply, and an upload that takes a connection's whole idle time.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(3);
/// For each kind of connection. Includes those that are being admitted or displaced.
const MAX_WALLET_CONNECTIONS: usize = 32;
/// For each kind of connection.
const MAX_WALLET_MEMORY: usize = 48 << 20;
// An honest device's abandoned channels must leave room for its largest request.
const _: () = assert!(
    MAX_WALLET_MEMORY
        >= MAX_CHANNELS * (admission::CONNECTION_MEMORY + MAX_HTTP_BODY)
            + connection::WORKING_MEMORY_FACTOR * MAX_MESSAGE
);
const MAX_WALLET_UPLOAD: usize = 4 * MAX_HTTP_BODY;
/// Bytes of the batches whose events the backend has not finished handling.
const MAX_EVENT_MEMORY: usize = 256 << 20;
const MAX_WALLET_EVENT_MEMORY: usize = 8 << 20;

/// One replica of a wallet server. It needs a Tokio runtime. Clones share all state.
pub struct WalletServer<B> {
    backend: Arc<B>,
    replica: Arc<Replica>,
}

struct Replica {
    config: ServerConfig,
    storage: Storage,
    registry: Registry,
    forwarder: Forwarder,
    connections: Budget,
    memory: Budget,
    uploads: Budget,
    events: Budget,
}

impl Replica {
    /// Reserves a part of `budget`. Idle connections give way if the replica is full.
    async fn reserve(
        &self,
        budget: &Budget,
        wallet: &str,
        kind: Option<ConnectionKind>,
        amount: usize,
    ) -> Result<Reservation, ServerRefusal> {
        loop {
            match budget.reserve(wallet, kind, amount) {
                Ok(reservation) => return Ok(reservation),
                Err(Shortage::ReplicaFull) if self.registry.evict(budget, None).await => {}
                Err(_) => return Err(ServerRefusal::Unavailable),
            }
        }
    }
}

impl<B> Clone for WalletServer<B> {
    fn clone(&self) -> Self {
        Self { backend: Arc::clone(&self.backend), replica: Arc::clone(&self.replica) }
    }
}

impl<B> fmt::Debug for WalletServer<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.replica.config.replica_name;
        f.debug_struct("WalletServer").field("replica", name).finish_non_exhaustive()
    }
}

impl<B: Backend> WalletServer<B> {
    /// Creates a replica, brings the backup folder up to date, and registers the replica's URL for
    /// the others.
    ///
    /// # Errors
    /// [`ServerError::Config`], or as [`Storage::update_backup_folder`].
    pub async fn new(storage: Storage, backend: B, config: ServerConfig) -> Result<Self> {
        config.check()?;
        storage.update_backup_folder().await?;

        let forwarder = Forwarder::default();
        if let Some(url) = &config.replica_url {
            forwarder.endpoint(&config, url)?;
            storage.register_replica(&config.replica_name, url).await?;
        }
        let replica = Replica {
            registry: Registry::new(config.max_veto_connections),
            connections: Budget::new(config.max_connections, MAX_WALLET_CONNECTIONS),
            memory: Budget::new(config.max_memory, MAX_WALLET_MEMORY),
            uploads: Budget::new(config.max_upload_memory, MAX_WALLET_UPLOAD),
            events: Budget::new(MAX_EVENT_MEMORY, MAX_WALLET_EVENT_MEMORY),
            forwarder,
            config,
            storage,
        };
        Ok(Self { backend: Arc::new(backend), replica: Arc::new(replica) })
    }

    /// The connections that count towards [`ServerConfig::max_connections`].
    #[must_use]
    pub fn open_connections(&self) -> usize {
        self.replica.connections.used()
    }

    /// The bytes that count towards [`ServerConfig::max_memory`].
    #[must_use]
    pub fn reserved_memory(&self) -> usize {
        self.replica.memory.used()
    }

    /// The bytes that count towards [`ServerConfig::max_upload_memory`].
    #[must_use]
    pub fn reserved_upload_memory(&self) -> usize {
        self.replica.uploads.used()
    }

    /// Answers one request inside another HTTP server, such as axum. Only the last two segments of
    /// the path are read. Dropping the future is safe.
    pub async fn handle(&self, request: Request<impl Body<Data = Bytes>>) -> Response<Full<Bytes>> {
        let result = timeout(REQUEST_TIMEOUT, self.route(request)).await;
        let result = result.unwrap_or(Err(ServerRefusal::Unavailable));
        let (status, body) =
            result.unwrap_or_else(|refusal| (refusal.status(), refusal.to_string().into()));
        let content_type =
            if status == 200 { OCTET_STREAM } else { HeaderValue::from_static("text/plain") };
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY);
        response.headers_mut().insert(CONTENT_TYPE, content_type);
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn route(
        &self,
        request: Request<impl Body<Data = Bytes>>,
    ) -> Result<(u16, Bytes), ServerRefusal> {
        let (head, body) = request.into_parts();
        if head.method == Method::GET && head.uri.path().ends_with("/health") {
            return Ok((200, Bytes::new()));
        }
        let mut names = head.uri.path().rsplit('/').take_while(|name| is_valid_name(name));
        let (Method::POST, Some(owner), Some(wallet)) = (head.method, names.next(), names.next())
        else {
            return Err(ServerRefusal::InvalidRequest);
        };

        let login = self.backend.login(wallet, &head.headers).await;
        let mut body = RequestBody::new(body, login.is_some())?;
        let result = self.dispatch(wallet, owner, head.headers, login, &mut body).await;

        // Closing a socket that has unread data resets it, and the device would miss the refusal.
        body.discard().await?;
        result
    }

    async fn dispatch(
        &self,
        wallet: &str,
        owner: &str,
        headers: HeaderMap,
        login: Option<Login>,
        body: &mut RequestBody<impl Body<Data = Bytes>>,
    ) -> Result<(u16, Bytes), ServerRefusal> {
        let replica = &self.replica;
        let is_owner = owner == replica.config.replica_name;
        let mut bytes = body.read_start().await?;
        let upload = match (bytes.len() > SMALL_BODY, is_owner) {
            (false, _) => Vec::new(),
            (true, true) => body.read_rest(replica, wallet, &mut bytes).await?,
            (true, false) => return replica.forward(wallet, owner, headers, bytes, body).await,
        };

        let verified = SignedRequest::verify(&bytes, &replica.storage.identity(), wallet);
        let (request, frames) = verified.ok_or(ServerRefusal::InvalidRequest)?;
        if request.number() > 0 && !is_owner {
            return replica.forward(wallet, owner, headers, bytes, body).await;
        }
        drop(bytes);

        let queue = match replica.registry.find(wallet, ConnectionId::of(&request)) {
            Some(queue) => queue,
            None if request.number() == 0 => {
                self.admit(wallet, &request, &frames, login.is_some()).await?
            }
            None => return Err(ServerRefusal::Gone),
        };
        let (responder, reply) = oneshot::channel();
        let queued = QueuedRequest { request, frames, login, responder, _upload: upload };
        queue.try_send(Box::new(queued)).map_err(|error| match error {
            TrySendError::Full(_) => ServerRefusal::Unavailable,
            TrySendError::Closed(_) => ServerRefusal::Gone,
        })?;
        // A remaining sender would keep an evicted connection open.
        drop(queue);
        Ok((200, reply.await.unwrap_or(Err(ServerRefusal::Gone))?))
    }
}

/// Logs a failure of the server, and returns the part of it that the device may know.
fn refusal_for(wallet: &str, error: impl Into<ServerError>) -> ServerRefusal {
    let error = error.into();
    tracing::warn!(wallet, %error, "wallet request failed");
    match error {
        ServerError::Frozen => ServerRefusal::Frozen,
        ServerError::Revoked => ServerRefusal::WrongDevice,
        _ => ServerRefusal::Unavailable,
    }
}
