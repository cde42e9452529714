//! Sends the transactions of one account, one at a time, so that its nonces have no gaps.
//!
//! A call keeps its nonce until another transaction has taken it, so that all transactions of one
//! call exclude each other. A transaction is first broadcast only while its caller waits.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use alloy_primitives::{Address, B256};
use parking_lot::Mutex;
use quorate_chain_access::{evm::nonce_use::NonceUse, rpc::RpcError};
use quorate_client::{Error, Fix, RequestId, State, admin::Wallet};
use tokio::{
    sync::{Mutex as AsyncMutex, MutexGuard, watch},
    time::{Instant, timeout},
};

use super::{
    calls::{CallHandle, Calls, REPEAT},
    journal::Submission,
    protocol::{CallError, RESOURCE_UNAVAILABLE, TRANSACTION_REJECTED},
    signing::{CallDigest, DERIVED_KEYS, Signer, call_digest, lock},
    transaction::{SignedTransaction, TransactionCall},
    upstream::Upstream,
};

const LOG_TARGET: &str = "quorate_relayer::rpc_endpoint::account";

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

/// A transaction that the chain has.
enum SentTransaction {
    /// It may be pending, and then can be broadcast again.
    Accepted(SignedTransaction),
    Mined {
        hash: B256,
        nonce: u64,
    },
}

pub(super) struct Account {
    pub(super) wallet: Wallet,
    pub(super) address: Address,
    pub(super) calls: Arc<Calls>,
    /// Locked from the choice of a nonce until its broadcast.
    recent: AsyncMutex<Recent>,
    /// Wakes the calls whose nonce is ahead.
    next_nonce: watch::Sender<u64>,
    reservation: Mutex<Option<Reservation>>,
}

impl Account {
    pub(super) fn new(wallet: Wallet, address: Address, calls: Arc<Calls>) -> Self {
        Self {
            wallet,
            address,
            calls,
            recent: AsyncMutex::default(),
            next_nonce: watch::Sender::new(0),
            reservation: Mutex::default(),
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
    ) -> Result<(B256, CallHandle), CallError> {
        let key = (call.effect.digest(), call.nonce);
        let handle = self.calls.join(key, signer.lifetime, self.turn(upstream, None)).await?;
        let _exclusive = handle.exclusive().await;
        if let Some(hash) = handle.hash() {
            return handle.claim(hash, call.nonce);
        }
        if let Some(error) = handle.rejection() {
            return Err(error);
        }

        let (mut recent, next) = self.turn(upstream, call.nonce).await?;
        let sent = match resume((upstream, signer), call, next, &handle).await? {
            Some(sent) => sent,
            None => SentTransaction::Accepted(
                self.sign_and_broadcast((upstream, signer), call, next, &handle).await?,
            ),
        };

        let (hash, nonce) = match sent {
            SentTransaction::Mined { hash, nonce } => (hash, nonce),
            SentTransaction::Accepted(signed) => {
                let (hash, nonce) = (signed.hash, signed.nonce);
                recent.insert(nonce, (Instant::now(), signed));
                (hash, nonce)
            }
        };

        tracing::info!(
            target: LOG_TARGET,
            wallet = self.wallet.id,
            nonce,
            %hash,
            "transaction sent"
        );

        handle.accept(hash, nonce, nonce == next);
        lock(&self.reservation).take_if(|it| it.nonce == nonce);
        self.next_nonce.send_replace(next.max(nonce.saturating_add(1)));
        handle.claim(hash, call.nonce)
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

    async fn sign_and_broadcast(
        &self,
        (upstream, signer): (&Upstream, &Signer),
        call: &TransactionCall,
        next: u64,
        handle: &CallHandle,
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
        let digest = send_digest(&self.wallet, effect, nonce, replacement);
        let reserve = |request| {
            let created = Instant::now();
            *lock(&self.reservation) = Some(Reservation { nonce, effect, request, created });
        };

        let new = Submission { nonce, digest, signed: None, successor: None };
        let earlier = handle.submission();
        // A failed replacement is not kept: the next equal payment would take the transaction that
        // it was to replace for its own. Its caller has chosen the nonce, so a repetition is safe.
        let is_replacement = nonce < next && earlier.is_none();
        let mut submission = Submission { digest, ..earlier.unwrap_or(new) };
        if !is_replacement {
            handle.store(Some(submission.clone())).await?;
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

            submission.signed = Some(signed.clone());
            handle.store(Some(submission.clone())).await?;
            match upstream.broadcast(&signed).await {
                Ok(()) => return Ok(signed),
                // The fees of an earlier call may be out of date. A new version has the same nonce.
                Err(RpcError::Rejected { .. })
                    if signed.unsigned != raw && rejected.len() < DERIVED_KEYS =>
                {
                    rejected.push(id);
                }
                Err(error @ RpcError::Rejected { .. }) if is_replacement => {
                    handle.store(None).await?;
                    return Err(error.into());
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

/// `replacement` is the unsigned transaction if it replaces a pending one, and otherwise empty.
fn send_digest(wallet: &Wallet, effect: B256, nonce: u64, replacement: &[u8]) -> CallDigest {
    call_digest(wallet, "send", &[effect.as_slice(), &nonce.to_be_bytes(), replacement])
}

/// Returns the transaction that an equal call has caused. Returns `None` only if there was no such
/// call, or if it had the nonce that this one will use.
async fn resume(
    (upstream, signer): (&Upstream, &Signer),
    call: &TransactionCall,
    next: u64,
    handle: &CallHandle,
) -> Result<Option<SentTransaction>, CallError> {
    let wanted = call.nonce.unwrap_or(next);
    let Some(earlier) = handle.submission().or_else(|| handle.take_over(wanted)) else {
        return Ok(None);
    };

    if let Some(signed) = &earlier.signed {
        // The equal call may have ended before its write was on disk.
        handle.store(Some(earlier.clone())).await?;
        match upstream.broadcast(signed).await {
            Ok(()) => return Ok(Some(SentTransaction::Accepted(signed.clone()))),
            // A node also rejects a mined transaction that it has not indexed.
            Err(RpcError::Rejected { .. }) => {}
            Err(error) => return Err(broadcast_error(signed, error)),
        }
    }

    let nonce = earlier.nonce;
    let cause = if nonce < next {
        if let Some(signed) = sent_by_others((upstream, signer), call, &earlier).await? {
            return Ok(Some(SentTransaction::Accepted(signed)));
        }
        // Only the chain shows that the call is unpaid: a coordinator can report a denial and keep
        // the signature.
        match upstream.nonce_use(call, &earlier).await {
            Ok(Some(NonceUse::SameCall(hash))) => {
                return Ok(Some(SentTransaction::Mined { hash, nonce }));
            }
            Ok(Some(NonceUse::OtherCall(hash))) => {
                let message = format!(
                    "an equal call had nonce {nonce}, which transaction {hash} has used for something else; wait until that transaction is final before you send this payment again"
                );
                return Err(handle.reject(message).await);
            }
            Ok(None) => "the upstream node shows no mined transaction with that nonce".to_owned(),
            Err(error) => format!("looking it up failed, and may need an archive node ({error})"),
        }
    } else {
        format!("this call would use nonce {wanted}")
    };

    if nonce == wanted {
        return Ok(None);
    }
    let message =
        format!("an equal call may have been sent with nonce {nonce}, and {cause}; {REPEAT}");
    Err(CallError::new(RESOURCE_UNAVAILABLE, message))
}

/// Returns the transaction of an equal call's open request if somebody else has broadcast it. The
/// coordinator and its clients can do that.
async fn sent_by_others(
    (upstream, signer): (&Upstream, &Signer),
    call: &TransactionCall,
    earlier: &Submission,
) -> Result<Option<SignedTransaction>, RpcError> {
    let Some(id) = signer.open_request(&earlier.digest) else { return Ok(None) };
    let released = signer.client.fetch(id).await.ok();
    let signed = released.and_then(|released| SignedTransaction::decode(released.signed_tx()));
    Ok(match signed.filter(|it| (it.nonce, &it.effect) == (earlier.nonce, &call.effect)) {
        Some(signed) if upstream.has(&signed).await? => Some(signed),
        _ => None,
    })
}

/// Passes on a node's rejection unchanged, because tools interpret its text.
fn broadcast_error(signed: &SignedTransaction, error: RpcError) -> CallError {
    match error {
        RpcError::Rejected { .. } => error.into(),
        _ => CallError::new(
            RESOURCE_UNAVAILABLE,
            format_args!("transaction {} may have been sent; {REPEAT} ({error})", signed.hash),
        ),
    }
}
