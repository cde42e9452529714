//! Limits the bytes of responses that a caller has requested but not read.
//!
//! HTTP/2 holds a response in memory until the caller reads it. Each response counts from its
//! encoding until its last byte is sent, against the caller's certificate, over all of its
//! connections.

use std::{
    collections::BTreeMap,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use futures_util::future::{self, BoxFuture, FutureExt as _};
use http_body::Frame;
use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_proto::{
    limits::ANSWER,
    v1::{Failure, FailureCode},
};
use quorate_tls::identity::{Peer, RoleKind};
use tonic::{
    Status,
    body::Body,
    codegen::http::{HeaderMap, Request, Response},
};
use tower::Service;

use super::limit::Account;
use crate::config;

/// Bytes of unsent responses.
#[derive(Debug, Default)]
struct Table {
    total: usize,
    callers: BTreeMap<Account, usize>,
}

/// The unread-byte counters and their limits.
#[derive(Debug)]
pub struct Unread {
    max_per_caller: usize,
    max_total: usize,
    table: Mutex<Table>,
}

impl Unread {
    #[must_use]
    pub fn new(limits: &config::Limits) -> Arc<Self> {
        Arc::new(Self {
            max_per_caller: limits.unread,
            max_total: limits.unread_total,
            table: Mutex::default(),
        })
    }

    /// Returns the caller's unread bytes after adding `bytes`.
    ///
    /// # Errors
    /// `LIMIT` if that exceeds a limit. One response is always allowed, whatever other callers
    /// leave unread.
    fn check(&self, table: &Table, caller: &Account, bytes: usize) -> Result<usize, Failure> {
        let own = table.callers.get(caller).copied().unwrap_or_default();
        let after = own.saturating_add(bytes);
        let total = table.total.saturating_add(bytes);
        if own == 0 || after <= ANSWER || (after <= self.max_per_caller && total <= self.max_total)
        {
            return Ok(after);
        }
        let message = format!("this caller has {own} bytes of unread responses");
        Err(Failure::new(FailureCode::Limit, message)
            .hint("read the pending responses, then retry"))
    }

    /// Counts bytes until they are dropped.
    pub fn hold(self: &Arc<Self>, caller: Account, bytes: Bytes) -> Result<Bytes, Failure> {
        let mut table = self.table.lock();
        let after = self.check(&table, &caller, bytes.len())?;
        table.total = table.total.saturating_add(bytes.len());
        table.callers.insert(caller, after);
        drop(table);
        Ok(Bytes::from_owner(Held { unread: Arc::clone(self), caller, bytes }))
    }

    fn release(&self, caller: &Account, bytes: usize) {
        let mut table = self.table.lock();
        table.total = table.total.saturating_sub(bytes);
        if let Some(own) = table.callers.get_mut(caller) {
            *own = own.saturating_sub(bytes);
            if *own == 0 {
                table.callers.remove(caller);
            }
        }
    }
}

/// Bytes that count as unread until they are dropped.
struct Held {
    unread: Arc<Unread>,
    caller: Account,
    bytes: Bytes,
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.unread.release(&self.caller, self.bytes.len());
    }
}

/// Middleware that counts unread responses.
#[derive(Clone, Debug)]
pub struct Counted<S> {
    services: S,
    unread: Arc<Unread>,
}

impl<S> Counted<S> {
    #[must_use]
    pub const fn new(services: S, unread: Arc<Unread>) -> Self {
        Self { services, unread }
    }
}

impl<S> Service<Request<Body>> for Counted<S>
where
    S: Service<Request<Body>, Response = Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.services.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let caller = match request.extensions().get::<Peer>() {
            // A node's link has its own queue limit.
            Some(peer) if peer.role.kind() != RoleKind::Node => Account::Certificate(peer.pin),
            _ => return self.services.call(request).boxed(),
        };
        // Skip the work for a caller that is already at its limit.
        if let Err(failure) = self.unread.check(&self.unread.table.lock(), &caller, 1) {
            return future::ready(Ok(Status::from(failure).into_http())).boxed();
        }

        let response = self.services.call(request);
        let unread = Arc::clone(&self.unread);
        let counted = move |body| Body::new(Answer { body, caller, unread, refused: false });
        Box::pin(async move { Ok(response.await?.map(counted)) })
    }
}

/// A response body that ends with an error status if its data would exceed the limit.
struct Answer {
    body: Body,
    caller: Account,
    unread: Arc<Unread>,
    refused: bool,
}

impl http_body::Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.refused {
            return Poll::Ready(None);
        }
        let frame = match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
            Some(Ok(frame)) => frame,
            end => return Poll::Ready(end),
        };
        let frame = match frame.into_data() {
            Err(trailers) => Ok(trailers),
            Ok(bytes) => match self.unread.hold(self.caller, bytes) {
                Ok(held) => Ok(Frame::data(held)),
                Err(failure) => {
                    self.refused = true;
                    self.body = Body::empty();
                    let mut trailers = HeaderMap::new();
                    let added = Status::from(failure).add_header(&mut trailers);
                    added.map(|()| Frame::trailers(trailers))
                }
            },
        };
        Poll::Ready(Some(frame))
    }

    fn is_end_stream(&self) -> bool {
        self.refused || self.body.is_end_stream()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANY: usize = 16 << 20;

    fn unread() -> Arc<Unread> {
        let limits = config::Limits {
            unread: MANY,
            unread_total: MANY + ANSWER,
            ..config::Limits::default()
        };
        Unread::new(&limits)
    }

    fn answer() -> Bytes {
        vec![7; ANSWER].into()
    }

    #[test]
    fn responses_count_until_their_last_byte_is_dropped() {
        let (unread, caller) = (unread(), Account::Key([1; 32]));
        let mut held: Vec<Bytes> = (0..4).map(|_| unread.hold(caller, answer()).unwrap()).collect();
        assert_eq!(held[0], answer());
        let refused = unread.hold(caller, answer()).unwrap_err();
        assert_eq!(refused.code(), FailureCode::Limit);
        assert!(refused.hint.starts_with("read the pending responses"), "{refused:?}");
        let rest = held[0].split_off(ANSWER - 1);
        held.remove(0);
        assert!(unread.hold(caller, answer()).is_err(), "a byte is left");
        drop(rest);
        assert!(unread.hold(caller, answer()).is_ok());
        drop(held);
        let table = unread.table.lock();
        assert_eq!((table.total, table.callers.len()), (0, 0));
    }

    #[test]
    fn every_caller_gets_one_response_whatever_others_leave_unread() {
        let unread = unread();
        let callers = [1, 2, 3].map(|byte| Account::Key([byte; 32]));
        let most = (0..4).map(|_| unread.hold(callers[0], answer()).unwrap());
        let _most: Vec<Bytes> = most.collect();
        for caller in callers.into_iter().skip(1) {
            let _first = unread.hold(caller, answer()).unwrap();
            assert!(unread.hold(caller, answer()).is_err());
        }
    }
}
