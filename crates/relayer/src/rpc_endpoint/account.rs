//! Sends the transactions of one account, one at a time, so that its nonces have no gaps.
//!
//! A transaction is first broadcast only while its caller waits. A caller that gave up earlier finds
//! the nonce unused, so its repeated call derives the same idempotency key, even after a restart.
//! From the broadcast until a caller has the hash, equal calls share a record in [`Calls`].

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use alloy_primitives::{Address, B256};
use quorate_client::{Error, Fix, RequestId, State, admin::Wallet};
use tokio::{
    sync::{Mutex as AsyncMutex, MutexGuard, watch},
    time::{Instant, timeout},
};

use super::{
    calls::{Broadcast, Calls, Delivery, MAX_CALLS},
    protocol::{CallError, RESOURCE_UNAVAILABLE, TRANSACTION_REJECTED},
    signing::{CallDigest, DERIVED_KEYS, Signer, call_digest, lock},
    transaction::{SignedTransaction, TransactionCall},
    upstream::Upstream,
};
use crate::rpc::RpcError;

/// The time for which an upstream node may not count a transaction that it has accepted.
const UPSTREAM_LAG: Duration = Duration::from_secs(60);
/// The time without progress after which a nonce that would leave a gap is refused.
const GAP_PATIENCE: Duration = Duration::from_secs(10);

/// The latest broadcasts and their times, by nonce.
type Recent = BTreeMap<u64, (Instant, SignedTransaction)>;

/// A nonce that is held for a request that needs approvals. If another transaction took it, those
/// approvals would be wasted.
#[derive(Clone, Copy)]
struct Reservation {
    nonce: u64,
    effect: B256,
    request: RequestId,
    created: Instant,
}

pub(super) struct Account {
    pub(super) wallet: Wallet,
    pub(super) address: Address,
    calls: Calls,
    /// Locked from the choice of a nonce until its broadcast.
    recent: AsyncMutex<Recent>,
    /// Wakes the calls whose nonce is ahead.
    next_nonce: watch::Sender<u64>,
    reservation: Mutex<Option<Reservation>>,
    /// The nonces and digests of calls that were submitted for signing but not broadcast, by effect.
    unsent: Mutex<BTreeMap<B256, (u64, CallDigest)>>,
}

impl Account {
    pub(super) fn new(wallet: Wallet, address: Address) -> Self {
        Self {
            wallet,
            address,
            calls: Calls::default(),
            recent: AsyncMutex::default(),
            next_nonce: watch::Sender::new(0),
            reservation: Mutex::default(),
            unsent: Mutex::default(),
        }
    }

    /// Returns the request that holds the account's next nonce.
    pub(super) fn reserving_request(&self) -> Option<RequestId> {
        lock(&self.reservation).map(|reservation| reservation.request)
    }

    /// Signs and broadcasts a transaction, or joins an equal call. Safe to cancel.
    pub(super) async fn send(
        &self,
        upstream: &Upstream,
        signer: &Signer,
        call: &TransactionCall,
    ) -> Result<(B256, Delivery), CallError> {
        let delivery = self.calls.join(call)?;
        let record = Arc::clone(&delivery.record);
        let mut broadcast = record.broadcast.lock().await;
        if let Broadcast::Accepted(hash) = *broadcast {
            return Ok((hash, delivery));
        }
        let (mut recent, next) = self.turn(upstream, call.nonce).await?;
        let earlier = match resume(upstream, &mut broadcast, call.nonce.unwrap_or(next)).await? {
            None => self.sent_by_others((upstream, signer), call, next).await?,
            resumed => resumed,
        };
        let signed = match earlier {
            Some(signed) => signed,
            None => self.sign_and_broadcast((upstream, signer), call, next, &mut broadcast).await?,
        };
        let (hash, nonce) = (signed.hash, signed.nonce);
        tracing::info!(wallet = self.wallet.id, nonce, %hash, "transaction sent");
        *broadcast = Broadcast::Accepted(hash);
        lock(&self.reservation).take_if(|it| it.nonce == nonce);
        lock(&self.unsent).retain(|_, (unsent, _)| *unsent != nonce);
        recent.insert(nonce, (Instant::now(), signed));
        self.next_nonce.send_replace(next.max(nonce.saturating_add(1)));
        Ok((hash, delivery))
    }

    /// Waits until the account is free and every nonce below `wanted` is used. Returns the lock and
    /// the next nonce.
    async fn turn(
        &self,
        upstream: &Upstream,
        wanted: Option<u64>,
    ) -> Result<(MutexGuard<'_, Recent>, u64), CallError> {
        let mut stalled_at = None;
        loop {
            let mut recent = self.recent.lock().await;
            let next = self.find_next_nonce(upstream, &mut recent).await?;
            self.next_nonce.send_replace(next);
            let Some(wanted) = wanted.filter(|wanted| *wanted > next) else {
                return Ok((recent, next));
            };
            if stalled_at.replace(next) == Some(next) {
                let message = format!("nonce {wanted} would leave a gap; the next nonce is {next}");
                return Err(CallError::new(TRANSACTION_REJECTED, message));
            }
            let mut changes = self.next_nonce.subscribe();
            drop(recent);
            let reached = async { changes.wait_for(|next| *next >= wanted).await.is_ok() };
            let _is_reached = timeout(GAP_PATIENCE, reached).await;
        }
    }

    /// Returns the lowest unused nonce. It comes from the chain, because a local counter that runs
    /// ahead would block the account.
    async fn find_next_nonce(
        &self,
        upstream: &Upstream,
        recent: &mut Recent,
    ) -> Result<u64, RpcError> {
        recent.retain(|_, (sent, _)| sent.elapsed() < UPSTREAM_LAG);
        let mut next = upstream.transaction_count(self.address, "pending").await?;
        while let Some((_, signed)) = recent.get(&next) {
            match upstream.broadcast(signed).await {
                Ok(()) => next = next.saturating_add(1),
                Err(RpcError::Rejected { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(next)
    }

    /// Returns the transaction of an equal call if somebody else has broadcast it. The coordinator
    /// and its clients can do that, and the repeated call must then not take the next nonce.
    async fn sent_by_others(
        &self,
        (upstream, signer): (&Upstream, &Signer),
        call: &TransactionCall,
        next: u64,
    ) -> Result<Option<SignedTransaction>, CallError> {
        let effect = call.effect.digest();
        let unsent = lock(&self.unsent).get(&effect).copied();
        let Some((nonce, digest)) = unsent.filter(|(nonce, _)| *nonce < call.nonce.unwrap_or(next))
        else {
            return Ok(None);
        };
        let released = match signer.open_request(&digest) {
            Some(id) => match signer.client.fetch(id).await {
                Err(error @ Error::Retry(_)) => return Err(error.into()),
                fetched => fetched.ok(),
            },
            None => None,
        };
        let signed = released.and_then(|released| SignedTransaction::decode(released.signed_tx()));
        if let Some(signed) = signed.filter(|it| (it.nonce, &it.effect) == (nonce, &call.effect))
            && upstream.has(&signed).await?
        {
            return Ok(Some(signed));
        }
        lock(&self.unsent).remove(&effect);
        let message = format!(
            "an equal call was submitted with nonce {nonce}, which another sender has used since; check that the transaction with that nonce is not this payment before you repeat the call"
        );
        Err(CallError::new(TRANSACTION_REJECTED, message))
    }

    async fn sign_and_broadcast(
        &self,
        (upstream, signer): (&Upstream, &Signer),
        call: &TransactionCall,
        next: u64,
        broadcast: &mut Broadcast,
    ) -> Result<SignedTransaction, CallError> {
        let (nonce, effect) = (call.nonce.unwrap_or(next), call.effect.digest());
        if nonce < next && nonce < upstream.transaction_count(self.address, "latest").await? {
            let message = format!("nonce too low: {nonce} is used, and the next nonce is {next}");
            return Err(CallError::new(TRANSACTION_REJECTED, message));
        }
        self.check_reservation(signer, call, nonce).await?;
        let raw = call.unsigned(upstream, nonce).await?;
        // Tools estimate gas and fees again when they repeat a call, so these identify only the
        // replacement of a transaction that is already broadcast.
        let replacement: &[u8] = if nonce < next { &raw } else { &[] };
        let fields = [effect.as_slice(), &nonce.to_be_bytes(), replacement];
        let digest = call_digest(&self.wallet, "send", &fields);
        let reserve = |request| {
            let created = Instant::now();
            *lock(&self.reservation) = Some(Reservation { nonce, effect, request, created });
        };
        if nonce == next {
            let mut unsent = lock(&self.unsent);
            if unsent.len() >= MAX_CALLS {
                unsent.pop_first();
            }
            unsent.insert(effect, (nonce, digest));
        }
        let mut rejected = Vec::new();
        loop {
            let outcome = signer.sign(&self.wallet, digest, &raw, &rejected, reserve).await;
            if signer.open_request(&digest).is_none() {
                lock(&self.reservation).take_if(|it| it.nonce == nonce);
            }
            let released = outcome?;
            let id = released.status().id;
            let signed = SignedTransaction::decode(released.signed_tx())
                .filter(|it| (it.nonce, &it.effect) == (nonce, &call.effect))
                .ok_or_else(|| {
                    CallError::internal("it signed another transaction").of_request(id)
                })?;
            *broadcast = Broadcast::Started(signed.clone());
            lock(&self.unsent).remove(&effect);
            match upstream.broadcast(&signed).await {
                Ok(()) => return Ok(signed),
                // The fees of an earlier call may be out of date. A new version has the same nonce.
                Err(RpcError::Rejected { .. })
                    if signed.unsigned != raw && rejected.len() < DERIVED_KEYS =>
                {
                    rejected.push(id);
                }
                Err(error) => return Err(broadcast_error(&signed, error)),
            }
        }
    }

    /// Refuses a call that would take the nonce of another call's request.
    async fn check_reservation(
        &self,
        signer: &Signer,
        call: &TransactionCall,
        nonce: u64,
    ) -> Result<(), CallError> {
        let reservation = *lock(&self.reservation);
        let Some(Reservation { request, .. }) = reservation.filter(|it| {
            it.nonce == nonce
                && it.effect != call.effect.digest()
                && it.created.elapsed() < signer.lifetime
        }) else {
            return Ok(());
        };
        let state = match signer.client.status(request).await {
            Err(Error::Fix(Fix::Unknown { .. })) => None,
            status => Some(status?.state),
        };
        let remedy = match state {
            Some(State::Released) if call.nonce.is_none() => {
                "repeat its call to send it, or pass that nonce explicitly to replace it"
            }
            Some(state) if !state.has_ended() => "approve, reject or cancel it first",
            _ => {
                *lock(&self.reservation) = None;
                return Ok(());
            }
        };
        let message = format!("it holds nonce {nonce} of this account; {remedy}");
        Err(CallError::new(RESOURCE_UNAVAILABLE, message).of_request(request))
    }
}

/// Repeats a broadcast whose outcome is not known. Returns `None` if the call needs a transaction
/// with `nonce`, which cannot be confirmed in addition to an earlier one.
async fn resume(
    upstream: &Upstream,
    broadcast: &mut Broadcast,
    nonce: u64,
) -> Result<Option<SignedTransaction>, CallError> {
    let Broadcast::Started(signed) = &*broadcast else {
        return Ok(None);
    };
    match upstream.broadcast(signed).await {
        Ok(()) => Ok(Some(signed.clone())),
        Err(RpcError::Rejected { .. }) if signed.nonce == nonce => Ok(None),
        Err(RpcError::Rejected { message, .. }) => {
            let message = format!(
                "an equal call has signed transaction {}, which is now rejected ({message}); check that it is not on the chain before you repeat the call",
                signed.hash
            );
            *broadcast = Broadcast::NotStarted;
            Err(CallError::new(TRANSACTION_REJECTED, message))
        }
        Err(error) => Err(broadcast_error(signed, error)),
    }
}

/// Passes on a node's rejection unchanged, because tools interpret its text.
fn broadcast_error(signed: &SignedTransaction, error: RpcError) -> CallError {
    match error {
        RpcError::Rejected { .. } => error.into(),
        _ => CallError::new(
            RESOURCE_UNAVAILABLE,
            format_args!(
                "transaction {} may have been sent; repeat the same call ({error})",
                signed.hash
            ),
        ),
    }
}
