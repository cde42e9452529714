//! A device's [`Transport`] to a wallet server, over any HTTP client.
//!
//! Requests and replies are numbered, chained by hash and signed with the identity keys. The
//! [`HttpPost`] implementation supplies privacy through TLS, and the account login. The crate
//! `quorate-wallet-server` has the server and a native client; a browser can use `fetch`.

mod error;
mod message;

use std::collections::VecDeque;
use std::io;

pub use self::error::{RemoteError, ServerRefusal};
pub use self::message::MAX_HTTP_BODY;
use self::message::RequestHeader;
#[doc(hidden)]
pub use self::message::{SignedReply, SignedRequest};
use super::{PartyError, channel, random_nonce, records, wallet};
use crate::Transport;
use crate::identity::{IdentityKey, IdentityPublic};
use crate::session::{Inbound, Outbound, Recipient};

/// Stands for the replica in the path of a connection's first request.
const ANY_REPLICA: &str = "any";
const RETRY_DELAYS_MS: [u64; 4] = [0, 200, 1_000, 3_000];
/// Each attempt gets one more millisecond for this many bytes of its request. A reply can be six
/// times as long, so this suits 200 kbit/s: about the slowest link on which the largest batch
/// stays within the server's idle timeout.
const REQUEST_BYTES_PER_MS: u64 = 4;

/// Returns whether `name` can name a wallet or a replica: 1 to 64 characters from `a-z`, `0-9`,
/// `-` and `_`.
#[doc(hidden)]
#[must_use]
pub fn is_valid_name(name: &str) -> bool {
    records::is_valid_name(name)
}

/// An HTTP client for one wallet server, and its clock.
pub trait HttpPost {
    /// Milliseconds on a monotonic clock.
    fn now_ms(&self) -> u64;

    /// Waits for `duration_ms`.
    fn sleep(&mut self, duration_ms: u64) -> impl Future<Output = ()>;

    /// Posts `body` to the server's base URL followed by `path`, with the account login, and
    /// returns the status and body of the response. It must verify the server's TLS certificate,
    /// follow no redirect, read at most [`MAX_HTTP_BODY`] bytes, and fail after `timeout_ms`.
    fn post(
        &mut self,
        path: &str,
        body: &[u8],
        timeout_ms: u64,
    ) -> impl Future<Output = io::Result<(u16, Vec<u8>)>>;
}

/// Carries the wallet methods and signing channels of one wallet, each on a new connection.
///
/// A request that gets no answer is repeated with identical bytes, up to four times. The transport
/// never reconnects by itself. So that a large batch completes on a slow link, it extends the
/// party's timeout in proportion to the request, by at most four minutes.
pub struct RemoteTransport<P> {
    http: P,
    identity: IdentityKey,
    server: IdentityPublic,
    wallet: String,
    /// The replica and the header of the next request, while a connection is open.
    connection: Option<(String, RequestHeader)>,
    outbox: Vec<Vec<u8>>,
    inbox: VecDeque<Vec<u8>>,
}

impl<P> core::fmt::Debug for RemoteTransport<P> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("RemoteTransport").field("wallet", &self.wallet).finish_non_exhaustive()
    }
}

impl<P: HttpPost> RemoteTransport<P> {
    /// Creates the transport for the party with `identity`. Ship the key `server` with the
    /// application, or take it from the wallet's card.
    ///
    /// # Errors
    /// [`PartyError::InvalidName`].
    pub fn new(
        http: P,
        identity: &IdentityKey,
        server: IdentityPublic,
        wallet: &str,
    ) -> Result<Self, PartyError> {
        if !is_valid_name(wallet) {
            return Err(PartyError::InvalidName);
        }
        Ok(Self {
            http,
            identity: IdentityKey::from_seed(identity.dangerous_to_seed()),
            server,
            wallet: wallet.to_owned(),
            connection: None,
            outbox: Vec::new(),
            inbox: VecDeque::new(),
        })
    }

    /// The HTTP client, for example to renew its login.
    #[doc(hidden)]
    pub const fn http_mut(&mut self) -> &mut P {
        &mut self.http
    }

    async fn round_trip(&mut self, deadline_ms: u64) -> Result<(), RemoteError> {
        let frames = core::mem::take(&mut self.outbox);
        // Only success puts the connection back, so no number is signed with two contents.
        let (replica, header) = self.connection.take().ok_or(RemoteError::NotConnected)?;
        let (body, digest) = header.sign(&self.identity, &self.server, &self.wallet, &frames);
        let reply = self.post(&format!("/{}/{replica}", self.wallet), &body, deadline_ms).await?;
        let reply = message::verify_reply(&reply, &self.server, &digest);
        let reply = reply.ok_or(RemoteError::InvalidReply)?;
        self.connection = header.next(reply.digest).map(|next| (reply.replica, next));
        self.inbox = reply.frames.into();
        Ok(())
    }

    async fn post(
        &mut self,
        path: &str,
        body: &[u8],
        deadline_ms: u64,
    ) -> Result<Vec<u8>, RemoteError> {
        // A longer transfer cannot help: the server closes the connection as idle.
        let length = u64::try_from(body.len()).unwrap_or(u64::MAX);
        let transfer_ms = length.div_ceil(REQUEST_BYTES_PER_MS).min(channel::IDLE_TIMEOUT_MS);
        let deadline_ms = deadline_ms.saturating_add(transfer_ms.saturating_mul(2));

        let mut delays = RETRY_DELAYS_MS.into_iter();
        loop {
            // Leaves time for a repeat if the reply is lost.
            let timeout_ms = deadline_ms.saturating_sub(self.now_ms()).div_ceil(2);
            let error = match self.http.post(path, body, timeout_ms).await {
                Ok((200, reply)) => return Ok(reply),
                Ok((status @ (408 | 502..=504), _)) => RemoteError::from_status(status),
                Ok((status, _)) => return Err(RemoteError::from_status(status)),
                Err(error) => RemoteError::Network(error),
            };
            let remaining_ms = deadline_ms.saturating_sub(self.now_ms());
            let delay_ms =
                delays.next().filter(|delay_ms| *delay_ms < remaining_ms).ok_or(error)?;
            self.http.sleep(delay_ms).await;
        }
    }
}

impl<P: HttpPost> Transport for RemoteTransport<P> {
    type Error = RemoteError;

    fn now_ms(&self) -> u64 {
        self.http.now_ms()
    }

    async fn send(&mut self, message: Outbound) -> Result<(), RemoteError> {
        if message.to != Recipient::One(self.server.node_id()) {
            return Err(RemoteError::WrongServer);
        }
        if channel::is_hello(&message.bytes) || wallet::opened_wallet(&message.bytes).is_some() {
            self.connection = Some((ANY_REPLICA.to_owned(), RequestHeader::first(random_nonce())));
            self.outbox.clear();
            self.inbox.clear();
        }
        self.outbox.push(message.bytes);
        Ok(())
    }

    async fn receive(&mut self, deadline_ms: u64) -> Result<Option<Inbound>, RemoteError> {
        if self.inbox.is_empty() && !self.outbox.is_empty() {
            self.round_trip(deadline_ms).await?;
        }
        // The server sends nothing unasked, so waiting cannot help.
        let bytes = self.inbox.pop_front().ok_or(RemoteError::InvalidReply)?;
        Ok(Some(Inbound { from: self.server.node_id(), bytes }))
    }
}
