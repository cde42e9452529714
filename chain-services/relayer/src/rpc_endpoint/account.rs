//! Sends the transactions of one account, one at a time, so that its nonces have no gaps.
//!
//! A *call* is one `eth_sendTransaction`, and its *effect* is the recipient, value and data. Calls
//! with one effect are *equal*. A call's *submission* is the journal's record of its nonce.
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
    journal::{CallKey, Submission},
    protocol::{CallError, RESOURCE_UNAVAILABLE, TRANSACTION_REJECTED},
    signing::{DERIVED_KEYS, Signer, call_digest},
    transaction::{SignedTransaction, TransactionCall},
    upstream::Upstream,
};

/// The time for which an upstream node may not count a transaction that it has accepted.
const UPSTREAM_LAG: Duration = Duration::from_secs(60);
/// The time without progress after which a nonce that would leave a gap is refused.
const GAP_PATIENCE: Duration = Duration::from_secs(10);

/// The latest broadcasts, by nonce.
type Recent = BTreeMap<u64, Broadcast>;

struct Broadcast {
    signed: SignedTransaction,
    sent_at: Instant,
}

/// A call that has the account's lock: no other one chooses a nonce until it ends.
struct ActiveCall<'a> {
    upstream: &'a Upstream,
    signer: &'a Signer,
    call: &'a TransactionCall,
    handle: &'a CallHandle,
    /// The account's lowest unused nonce.
    next: u64,
}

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

/// A wallet's address, with its calls and nonces.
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
        self.reservation.lock().map(|reservation| reservation.request)
    }

    /// Signs and broadcasts a transaction, or joins an equal call. Safe to cancel.
    pub(super) async fn send(
        &self,
        upstream: &Upstream,
        signer: &Signer,
        call: &TransactionCall,
    ) -> Result<(B256, CallHandle), CallError> {
        let key = CallKey { effect: call.effect.digest(), nonce: call.nonce };
        let lock_account = self.lock_at_nonce(upstream, None);
        let handle = self.calls.join(key, signer.lifetime, lock_account).await?;
        let _exclusive = handle.exclusive().await;
        if let Some(hash) = handle.hash() {
            return handle.claim(hash, call.nonce);
        }
        if let Some(error) = handle.rejection() {
            return Err(error);
        }

        let (mut recent, next) = self.lock_at_nonce(upstream, call.nonce).await?;
        let active = ActiveCall { upstream, signer, call, handle: &handle, next };
        let sent = match active.find_earlier_transaction().await? {
            Some(sent) => sent,
            None => SentTransaction::Accepted(self.sign_and_broadcast(&active).await?),
        };

        let (hash, nonce) = match sent {
            SentTransaction::Mined { hash, nonce } => (hash, nonce),
            SentTransaction::Accepted(signed) => {
                let SignedTransaction { hash, nonce, .. } = signed;
                recent.insert(nonce, Broadcast { signed, sent_at: Instant::now() });
                (hash, nonce)
            }
        };

        tracing::info!(
            wallet = self.wallet.id,
            nonce,
            %hash,
            "transaction sent"
        );

        handle.accept(hash, nonce, nonce == next);
        self.end_reservation(nonce);
        self.next_nonce.send_replace(next.max(nonce.saturating_add(1)));
        handle.claim(hash, call.nonce)
    }

    /// Waits until the account is free and every nonce below `wanted` is used. Returns the lock and
    /// the next nonce.
    async fn lock_at_nonce(
        &self,
        upstream: &Upstream,
        wanted: Option<u64>,
    ) -> Result<(MutexGuard<'_, Recent>, u64), CallError> {
        let mut next_before_wait = None;
        loop {
            let mut recent = self.recent.lock().await;
            let next = self.find_next_nonce(upstream, &mut recent).await?;
            self.next_nonce.send_replace(next);
            let wanted = wanted.unwrap_or(next);
            if wanted <= next {
                return Ok((recent, next));
            }

            if next_before_wait == Some(next) {
                let message = format!("nonce {wanted} would leave a gap; the next nonce is {next}");
                return Err(CallError::new(TRANSACTION_REJECTED, message));
            }
            next_before_wait = Some(next);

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
        recent.retain(|_, broadcast| broadcast.sent_at.elapsed() < UPSTREAM_LAG);
        let mut next = upstream.transaction_count(self.address, "pending").await?;

        // A lagging node may not count a recent transaction, so it gets that one again.
        while let Some(Broadcast { signed, .. }) = recent.get(&next) {
            match upstream.broadcast(signed).await {
                Ok(()) => next = next.saturating_add(1),
                Err(RpcError::Rejected { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(next)
    }

    /// Frees a nonce that is held for a request.
    fn end_reservation(&self, nonce: u64) {
        self.reservation.lock().take_if(|reservation| reservation.nonce == nonce);
    }

    /// Has a new transaction signed, writes it to the journal, and then broadcasts it.
    async fn sign_and_broadcast(
        &self,
        active: &ActiveCall<'_>,
    ) -> Result<SignedTransaction, CallError> {
        let ActiveCall { upstream, signer, call, handle, next } = *active;
        let nonce = call.nonce.unwrap_or(next);
        let effect = call.effect.digest();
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
            *self.reservation.lock() = Some(Reservation { nonce, effect, request, created });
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
                self.end_reservation(nonce);
            }

            let released = outcome?;
            let id = released.status().id;
            let Some(signed) = call.decode_signed(released.signed_tx(), nonce) else {
                return Err(CallError::internal("it signed another transaction").of_request(id));
            };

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
        let Some(reservation) = *self.reservation.lock() else { return Ok(()) };
        let is_own = reservation.effect == call.effect.digest();
        let is_expired = reservation.created.elapsed() >= signer.lifetime;
        if reservation.nonce != nonce || is_own || is_expired {
            return Ok(());
        }

        let request = reservation.request;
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
                *self.reservation.lock() = None;
                return Ok(());
            }
        };

        let message = format!("it holds nonce {nonce} of this account; {remedy}");
        Err(CallError::new(RESOURCE_UNAVAILABLE, message).of_request(request))
    }
}

impl ActiveCall<'_> {
    /// Returns the transaction of an equal call, and broadcasts it again if the journal has it.
    /// `None` means that signing cannot pay twice: there was no such call, or it had this nonce.
    async fn find_earlier_transaction(&self) -> Result<Option<SentTransaction>, CallError> {
        let Self { upstream, call, handle, next, .. } = *self;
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
            if let Some(signed) = self.sent_by_others(&earlier).await? {
                return Ok(Some(SentTransaction::Accepted(signed)));
            }
            // Only the chain shows that the call is unpaid: a coordinator can report a denial and
            // keep the signature.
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
                Ok(None) => {
                    "the upstream node shows no mined transaction with that nonce".to_owned()
                }
                Err(error) => {
                    format!("looking it up failed, and may need an archive node ({error})")
                }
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

    /// Returns the transaction of an equal call's open request if somebody else has broadcast it.
    /// The coordinator and its clients can do that.
    async fn sent_by_others(
        &self,
        earlier: &Submission,
    ) -> Result<Option<SignedTransaction>, RpcError> {
        if let Some(id) = self.signer.open_request(&earlier.digest)
            && let Ok(released) = self.signer.client.fetch(id).await
            && let Some(signed) = self.call.decode_signed(released.signed_tx(), earlier.nonce)
            && self.upstream.has(&signed).await?
        {
            return Ok(Some(signed));
        }
        Ok(None)
    }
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
