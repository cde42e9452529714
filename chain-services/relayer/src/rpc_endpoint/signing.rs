//! Submits requests under derived idempotency keys, so that a repeated call joins the first.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use quorate_client::{
    Client, Error, Fix, Order, Released, RequestId, State, Status,
    admin::Wallet,
    pay_once::{self, KeyConflict},
};
use quorate_clock::wall_ms;
use quorate_policy::{
    digest::{Tag, hash},
    initiator::InitiatorKey,
};

use super::{
    calls::REPEAT,
    protocol::{CallError, RESOURCE_UNAVAILABLE},
};

/// The number of idempotency keys that are derived from one call. A request that ends unsigned
/// uses up its key, so the same call then takes the next.
pub(super) const DERIVED_KEYS: usize = 8;
/// The maximum number of requests that are remembered until a caller learns their outcome.
const MAX_OPEN: usize = 4096;

/// Identifies a call. All requests with one digest exclude each other on the chain, or sign the
/// same bytes.
pub(super) type CallDigest = [u8; 32];

pub(super) fn call_digest(wallet: &Wallet, purpose: &str, fields: &[&[u8]]) -> CallDigest {
    let head = [purpose, &wallet.chain, &wallet.id, &wallet.address].map(str::as_bytes);
    hash(Tag::RAW_TRANSACTION, &[&head[..], fields].concat())
}

/// The error of a call that has waited in vain, for `request` if that is known.
pub(super) fn timed_out(request: Option<RequestId>) -> CallError {
    let error = |message| CallError::new(RESOURCE_UNAVAILABLE, message);
    match request {
        Some(id) => error(format!("still pending; have it approved, and {REPEAT}")).of_request(id),
        None => error(format!("the call has not completed in time; {REPEAT}")),
    }
}

/// The initiator of the endpoint's requests.
pub(super) struct Signer {
    pub(super) client: Client,
    initiator: String,
    key: Box<dyn InitiatorKey>,
    pub(super) lifetime: Duration,
    /// The requests whose outcome no caller has seen. Without them, a call that is repeated after a
    /// rejection would ask the approvers again instead of reporting it.
    open: Mutex<BTreeMap<CallDigest, RequestId>>,
}

impl Signer {
    pub(super) fn new(
        client: Client,
        initiator: String,
        key: Box<dyn InitiatorKey>,
        lifetime: Duration,
    ) -> Self {
        Self { client, initiator, key, lifetime, open: Mutex::default() }
    }

    pub(super) fn open_request(&self, digest: &CallDigest) -> Option<RequestId> {
        self.open.lock().get(digest).copied()
    }

    /// Waits for the signature of the call's request, which is submitted with `raw` unless one
    /// exists that is not `unusable`. The caller must check what an existing request has signed.
    pub(super) async fn sign(
        &self,
        wallet: &Wallet,
        digest: CallDigest,
        raw: &[u8],
        unusable: &[RequestId],
        on_pending: impl FnOnce(RequestId),
    ) -> Result<Released, CallError> {
        let id = match self.open_request(&digest) {
            Some(id) => id,
            None => self.submit(wallet, &digest, raw, unusable).await?,
        };
        self.remember(digest, id);

        let mut on_pending = Some(on_pending);
        let on_status = |status: &Status| {
            let is_pending = status.state == State::Announced && !status.reasons.is_empty();
            if is_pending && let Some(on_pending) = on_pending.take() {
                tracing::info!(
                    request = %id,
                    reason = ?status.why(),
                    "request is pending"
                );
                on_pending(id);
            }
        };

        let outcome = self.client.wait_with(id, self.lifetime, on_status).await;
        if !matches!(outcome, Err(Error::Ask(_) | Error::Retry(_))) {
            self.open.lock().remove(&digest);
        }

        // The coordinator names the holder of an idempotency key, so it may be another wallet's.
        let checked =
            outcome.and_then(|released| Released::check(id, released.status().clone(), wallet));
        checked.map_err(|error| CallError::from(error).of_request(id))
    }

    fn remember(&self, digest: CallDigest, id: RequestId) {
        let mut open = self.open.lock();
        if open.len() >= MAX_OPEN {
            open.pop_first();
        }
        open.insert(digest, id);
    }

    /// Submits a request under the first derived key that is free, or finds a usable one under an
    /// earlier key.
    async fn submit(
        &self,
        wallet: &Wallet,
        digest: &CallDigest,
        raw: &[u8],
        unusable: &[RequestId],
    ) -> Result<RequestId, Error> {
        let key = |suffix: String| format!("rpc/{}/{suffix}", hex::encode(digest));
        for index in 0..DERIVED_KEYS {
            let holder = match self.submit_as(wallet, raw, key(index.to_string())).await? {
                Ok(id) => return Ok(id),
                Err(conflict) => conflict.holder,
            };
            match self.client.status(holder).await {
                Ok(status) if status.state.has_ended() && status.state != State::Released => {}
                Ok(_) if unusable.contains(&holder) => {}
                Ok(_) => return Ok(holder),
                // It is archived.
                Err(Error::Fix(Fix::Unknown { .. })) => {}
                Err(error) => return Err(error),
            }
        }

        // All derived keys are used up, so the time makes a new one.
        let now_ms = wall_ms().unwrap_or_default();
        Ok(self.submit_as(wallet, raw, key(now_ms.to_string())).await??)
    }

    async fn submit_as(
        &self,
        wallet: &Wallet,
        raw: &[u8],
        key: String,
    ) -> Result<Result<RequestId, KeyConflict>, Error> {
        let mut order = Order::new(&wallet.id, raw.to_vec(), key, &self.initiator);
        order.lifetime = self.lifetime;
        let prepared = self.client.prepare_with(&order, &*self.key).await?;
        Ok(pay_once::submit(&self.client, &prepared).await?.map(|status| status.id))
    }
}
