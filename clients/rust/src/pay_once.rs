//! Repeating and replacing a payment without paying twice.

use std::time::Duration;

use quorate_policy::{
    conflict::{self, ConflictKey},
    intent::{Intent, SignedIntent},
    payload::PayloadKind,
};
use quorate_proto::{metadata::key_holder, v1};

use crate::{
    connect::{BoxedCall, Client},
    error::{Error, Fix},
    order::Prepared,
    requests::{checked_status, deadline_after, with_retries},
    status::{RequestId, Status},
    verify::{Released, own_intent},
};

/// The refusal of a submission whose idempotency key belongs to another request.
#[derive(Debug)]
pub struct KeyConflict {
    /// That request, according to the coordinator.
    pub holder: RequestId,
    error: Error,
}

impl From<KeyConflict> for Error {
    fn from(conflict: KeyConflict) -> Self {
        conflict.error
    }
}

/// As [`Client::submit`], but separates a taken idempotency key from the other errors.
///
/// # Errors
/// The other errors of [`Client::submit`].
pub fn submit<'a>(
    client: &'a Client,
    prepared: &'a Prepared,
) -> BoxedCall<'a, Result<Status, KeyConflict>> {
    Box::pin(with_retries(|| submit_once(client, prepared)))
}

async fn submit_once(
    client: &Client,
    prepared: &Prepared,
) -> Result<Result<Status, KeyConflict>, Error> {
    let request = v1::SubmitRequest { signed_intent: prepared.as_bytes().to_vec().into() };
    let mut holder = None;
    let note_holder = |status: &tonic::Status| holder = key_holder::get(status);
    let call =
        client.call(|mut api| async move { api.submit(request).await.inspect_err(note_holder) });
    match (call.await, holder.map(RequestId::from_bytes)) {
        (Err(error), Some(holder)) => Ok(Err(KeyConflict { holder, error })),
        (answer, _) => checked_status(prepared.id(), answer?).map(Ok),
    }
}

impl Prepared {
    /// Returns whether both request the same transaction under the same idempotency key. Their
    /// creation time, lifetime and note may differ.
    #[must_use]
    pub fn is_same_payment(&self, other: &Self) -> bool {
        match (self.intent(), other.intent()) {
            (Ok(one), Ok(other)) => is_same_payment(&one, &other),
            _ => false,
        }
    }

    fn intent(&self) -> Result<Intent, Error> {
        let signed = SignedIntent::decode(self.as_bytes())
            .map_err(|error| Fix::Malformed { message: error.to_string() })?;
        Ok(signed.intent().clone())
    }
}

impl Client {
    /// As [`submit`](Self::submit), but returns the earlier request if one has this idempotency key
    /// and the same transaction. Wait for the id in the returned status, not for [`Prepared::id`].
    ///
    /// # Errors
    /// [`Fix::Conflict`] if the key's request is for another transaction or was archived. That
    /// request may have been signed.
    pub async fn submit_or_find(&self, prepared: &Prepared) -> Result<Status, Error> {
        Ok(self.try_submit_or_find(prepared).await??)
    }

    /// As [`Self::submit_or_find`], but separates a taken idempotency key from the other errors.
    pub(crate) async fn try_submit_or_find(
        &self,
        prepared: &Prepared,
    ) -> Result<Result<Status, KeyConflict>, Error> {
        let conflict = match submit(self, prepared).await? {
            Ok(status) => return Ok(Ok(status)),
            Err(conflict) => conflict,
        };
        let id = conflict.holder;
        let status = match self.status(id).await {
            Ok(status) => status,
            // Reporting an archived request as unknown would invite a second payment.
            Err(Error::Fix(_)) => return Ok(Err(conflict)),
            Err(other) => return Err(other),
        };
        if is_same_payment(own_intent(id, &status)?.intent(), &prepared.intent()?) {
            Ok(Ok(status))
        } else {
            Ok(Err(conflict))
        }
    }

    /// Signs a new version of request `replaced`, such as a fee bump or a cancellation: checks it
    /// with [`check_replacement`](Self::check_replacement), submits it and waits.
    ///
    /// Each version has its own idempotency key. Repeating the call waits for the same request.
    ///
    /// # Errors
    /// Those of [`check_replacement`](Self::check_replacement),
    /// [`submit_or_find`](Self::submit_or_find) and [`wait`](Self::wait). After any error the
    /// replaced version can still be confirmed.
    pub async fn replace(
        &self,
        replaced: RequestId,
        prepared: &Prepared,
        patience: Duration,
    ) -> Result<Released, Error> {
        Ok(self.try_replace(replaced, prepared, patience).await??)
    }

    /// As [`Self::replace`], but separates a taken idempotency key from the other errors.
    pub(crate) async fn try_replace(
        &self,
        replaced: RequestId,
        prepared: &Prepared,
        patience: Duration,
    ) -> Result<Result<Released, KeyConflict>, Error> {
        let deadline = deadline_after(patience)?;
        self.check_replacement(prepared, replaced).await?;
        let id = match self.try_submit_or_find(prepared).await? {
            Ok(status) => status.id,
            Err(conflict) => return Ok(Err(conflict)),
        };
        let ended = |status: &Status| status.state.has_ended();
        let mut status = self.until(id, deadline, patience, &mut |_| (), ended).await?;
        // The coordinator links versions only while the earlier one is live.
        if id != replaced {
            status.replaces.get_or_insert(replaced);
        }
        self.accept(status).await.map(Ok)
    }

    /// Checks that the chain can confirm at most one of `prepared` and request `id`: they use the
    /// same Ethereum nonce, or spend a common Bitcoin output. Nothing passes on Solana.
    ///
    /// # Errors
    /// [`Fix::Conflict`] if both could be confirmed, [`Fix::Unknown`] when there is no such
    /// request.
    pub async fn check_replacement(&self, prepared: &Prepared, id: RequestId) -> Result<(), Error> {
        let earlier = own_intent(id, &self.status(id).await?)?;
        let (earlier, fresh) = (earlier.intent(), prepared.intent()?);
        let refuse = |why: &str| {
            let message =
                format!("this does not replace request {id}: {why}, so both could be confirmed");
            Err(Fix::Conflict { message }.into())
        };
        if !is_same_account(earlier, &fresh) {
            return refuse("that request is for another wallet, key or chain");
        }
        // A transfer can be paid in a later round, whatever becomes of one attempt.
        if [&fresh.raw_tx, &earlier.raw_tx].into_iter().any(|raw| PayloadKind::of(raw).is_some()) {
            return refuse("only the relayer replaces the transactions of a transfer");
        }
        let wallet = self.reported_wallet(&fresh.wallet).await?;
        let uses = |raw_tx: &[u8]| wallet.decode(raw_tx).map(|decoded| decoded.conflicts);
        let (new, old) = (uses(&fresh.raw_tx)?, uses(&earlier.raw_tx)?);
        if conflict::exclude(&new, &old) {
            return Ok(());
        }
        let named = |uses: &[ConflictKey]| {
            uses.first().map_or_else(|| "nothing".to_owned(), ToString::to_string)
        };
        refuse(&format!("it uses {}, and that one {}", named(&new), named(&old)))
    }
}

fn is_same_account(one: &Intent, other: &Intent) -> bool {
    one.cluster_id == other.cluster_id
        && one.wallet == other.wallet
        && one.key_id == other.key_id
        && one.chain == other.chain
}

fn is_same_payment(one: &Intent, other: &Intent) -> bool {
    is_same_account(one, other)
        && one.raw_tx == other.raw_tx
        && one.initiator == other.initiator
        && one.idempotency_key == other.idempotency_key
}
