//! Reads the body of a request.
//!
//! Only bytes that have arrived for an open connection take a budget, and it is that connection's.
//! So a silent socket holds nothing, and a login alone cannot use up a device's share.

use std::pin::Pin;

use http_body_util::BodyExt as _;
use hyper::body::{Body, Bytes};
use quorate_core::party::remote::{MAX_HTTP_BODY, ServerRefusal};

use super::Replica;
use super::budget::{Reservation, SMALL_BODY, Shortage};
use super::registry::ConnectionId;

pub(super) struct RequestBody<B> {
    /// `None` once the body has ended or failed.
    body: Option<Pin<Box<B>>>,
    pub(super) announced_length: Option<u64>,
    allowance: usize,
    oversized: ServerRefusal,
}

impl<B: Body<Data = Bytes>> RequestBody<B> {
    pub(super) fn new(body: B, is_logged_in: bool) -> Result<Self, ServerRefusal> {
        let (allowance, oversized) = match is_logged_in {
            true => (MAX_HTTP_BODY, ServerRefusal::TooLarge),
            false => (SMALL_BODY, ServerRefusal::LoginRequired),
        };
        let size = body.size_hint();
        if !usize::try_from(size.lower()).is_ok_and(|length| length <= allowance) {
            return Err(oversized);
        }
        Ok(Self {
            body: Some(Box::pin(body)),
            announced_length: size.exact(),
            allowance,
            oversized,
        })
    }

    pub(super) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ServerRefusal> {
        let Some(body) = &mut self.body else { return Ok(None) };
        let frame = body.frame().await;
        let body = self.body.take();

        let Some(frame) = frame else { return Ok(None) };
        let chunk =
            frame.map_err(|_| ServerRefusal::InvalidRequest)?.into_data().unwrap_or_default();
        self.allowance = self.allowance.checked_sub(chunk.len()).ok_or(self.oversized)?;
        self.body = body;
        Ok(Some(chunk))
    }

    /// Reads a small body whole, or more than [`SMALL_BODY`] bytes of a large one.
    pub(super) async fn read_start(&mut self) -> Result<Vec<u8>, ServerRefusal> {
        let mut bytes = Vec::new();
        while bytes.len() <= SMALL_BODY
            && let Some(chunk) = self.next_chunk().await?
        {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }

    /// Appends the rest of a large body to its start, while the connection that it names is open.
    pub(super) async fn read_rest(
        &mut self,
        replica: &Replica,
        wallet: &str,
        bytes: &mut Vec<u8>,
    ) -> Result<Vec<Reservation>, ServerRefusal> {
        let id = ConnectionId::claimed_by(bytes).ok_or(ServerRefusal::InvalidRequest)?;
        let (kind, mut eviction) =
            replica.registry.start_upload(wallet, id).ok_or(ServerRefusal::Gone)?;
        let Replica { uploads, registry, .. } = replica;
        let reserve = |amount| async move {
            loop {
                match uploads.reserve(wallet, Some(kind), amount) {
                    Err(Shortage::ReplicaFull) if registry.evict(uploads, Some(id)).await => {}
                    result => return result.map_err(|_| ServerRefusal::Unavailable),
                }
            }
        };

        let upload = async {
            let mut reservations = vec![reserve(bytes.capacity()).await?];
            // Copies each chunk at once, so that many small ones do not pin the socket's buffers.
            while let Some(chunk) = self.next_chunk().await? {
                let length = bytes.len().saturating_add(chunk.len());
                if length > bytes.capacity() {
                    let capacity = length.next_power_of_two();
                    reservations.push(reserve(capacity.saturating_sub(bytes.capacity())).await?);
                    bytes.reserve_exact(capacity.saturating_sub(bytes.len()));
                }
                bytes.extend_from_slice(&chunk);
            }
            Ok(reservations)
        };
        tokio::select! {
            result = upload => result,
            _ = eviction.changed() => Err(ServerRefusal::Gone),
        }
    }

    pub(super) async fn discard(&mut self) -> Result<(), ServerRefusal> {
        while self.next_chunk().await?.is_some() {}
        Ok(())
    }
}
