//! Errors of the transport between a device and a wallet server.

use std::io;

use crate::party::PartyError;

/// A wallet server's refusal of one HTTP request. It is not signed, and may answer the repeat of a
/// request that succeeded, so it never shows that nothing was signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServerRefusal {
    /// 400: the path, encoding or signature is invalid.
    #[error("the server rejected the request as invalid; check its URL and identity key")]
    InvalidRequest,
    /// 401: the request needs the login of the wallet's account.
    #[error("not logged in to the wallet's account; log in")]
    LoginRequired,
    /// 403: the wallet does not exist, or has another device.
    #[error("this device does not hold the wallet; create or recover it")]
    WrongDevice,
    /// 409: the request is neither the next of its connection nor a repeat of the last.
    #[error("the request is out of sequence; reconnect, and keep any idempotency key")]
    OutOfSequence,
    /// 410: the connection has ended or expired, or its replica has stopped.
    #[error("the connection is gone; reconnect, and keep any idempotency key")]
    Gone,
    /// 413: the body exceeds [`MAX_HTTP_BODY`](super::MAX_HTTP_BODY) or a proxy's limit.
    #[error("the request is too large; raise the proxy's body limit to 2 MiB")]
    TooLarge,
    /// 423: the server's database has lost a change to this wallet.
    #[error("the wallet is frozen after a database restore; contact the server's operator")]
    Frozen,
    /// 429: the account has exceeded the backend's rate limit.
    #[error("too many wallet operations; retry later, and keep any idempotency key")]
    RateLimited,
    /// 503: the server is at capacity, or its database has failed.
    #[error("the server is unavailable; retry later, and keep any idempotency key")]
    Unavailable,
}

impl ServerRefusal {
    const ALL: [Self; 9] = [
        Self::InvalidRequest,
        Self::LoginRequired,
        Self::WrongDevice,
        Self::OutOfSequence,
        Self::Gone,
        Self::TooLarge,
        Self::Frozen,
        Self::RateLimited,
        Self::Unavailable,
    ];

    /// The HTTP status.
    #[doc(hidden)]
    #[must_use]
    pub const fn status(self) -> u16 {
        match self {
            Self::InvalidRequest => 400,
            Self::LoginRequired => 401,
            Self::WrongDevice => 403,
            Self::OutOfSequence => 409,
            Self::Gone => 410,
            Self::TooLarge => 413,
            Self::Frozen => 423,
            Self::RateLimited => 429,
            Self::Unavailable => 503,
        }
    }

    /// The refusal that caused `error`, if any.
    #[must_use]
    pub fn cause_of(error: &PartyError) -> Option<Self> {
        let PartyError::Transport(source) = error else { return None };
        let RemoteError::Refused(refusal) = source.downcast_ref()? else { return None };
        Some(*refusal)
    }
}

/// A failure of a [`RemoteTransport`](super::RemoteTransport), inside [`PartyError::Transport`].
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// The reply is malformed, incomplete, or not signed by the server for this request.
    #[error("the server's reply is invalid; check its URL and identity key")]
    InvalidReply,
    /// No attempt got a response.
    #[error("the server did not respond ({0}); retry later, and keep any idempotency key")]
    Network(#[source] io::Error),
    /// The frame belongs to no open connection.
    #[error("no connection is open; use this transport only for wallet methods and channels")]
    NotConnected,
    /// The server refused the request.
    #[error(transparent)]
    Refused(ServerRefusal),
    /// The response has a status that a wallet server does not send.
    #[error("unexpected HTTP status {0}; check the server's URL and load balancer")]
    Status(u16),
    /// The frame is addressed to another node than the server.
    #[error("the peer is not this transport's server; create a transport with the peer's key")]
    WrongServer,
}

impl RemoteError {
    pub(super) fn from_status(status: u16) -> Self {
        let refusal = ServerRefusal::ALL.into_iter().find(|refusal| refusal.status() == status);
        refusal.map_or(Self::Status(status), Self::Refused)
    }
}
