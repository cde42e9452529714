//! Asks approvers to settle a round that is reported as unpaid: by a retry, or by an ending.

use std::time::Duration;

use quorate_policy::{
    initiator::InitiatorKey,
    intent::SignedIntent,
    payload::{RetryIntent, RoundKey},
};
use quorate_proto::v1::TransferClosing;

use super::{TransferState, TransferStatus};
use crate::{
    connect::Client,
    error::{Error, Fix},
    order::{Order, malformed},
    requests::now_ms,
    status::RequestId,
};

/// The time that approvers have for an ending.
const ENDING_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// The reason for the state `unknown` of a transfer that has not stopped.
const REPORTED_UNPAID: &str = "reported_unpaid";

impl Client {
    /// Asks the approvers to allow another round for a transfer in state
    /// [`Unknown`](TransferState::Unknown). They approve the request [`TransferStatus::retry_id`].
    /// While it waits, repeating the call changes nothing.
    ///
    /// If an earlier transaction did pay, the new round pays again, so check the chain first.
    ///
    /// # Errors
    /// [`Fix::Conflict`] for a transfer in another state, after its expiry or without a conflict
    /// key, [`Fix::Denied`] if the policy allows no retry.
    pub async fn retry_transfer(
        &self,
        id: RequestId,
        initiator: &str,
        note: &str,
        key: &dyn InitiatorKey,
    ) -> Result<TransferStatus, Error> {
        let status = self.transfer(id).await?;
        if status.retry_id.is_some() {
            if status.unknown_reason.as_deref().is_none_or(|reason| reason == REPORTED_UNPAID) {
                return Ok(status);
            }
            let message = format!(
                "transfer {id} cannot be retried: it has stopped, and its ending waits for approval"
            );
            return Err(Fix::Conflict { message }.into());
        }
        let retry = retry_of(&status, &self.closing(id).await?.conflict_key, now_ms())?;
        self.ask_approvers(&status, &retry, initiator, note, key).await
    }

    /// Asks the approvers to declare that a cancelled or expired transfer in state
    /// [`Unknown`](TransferState::Unknown) has not paid and never will. They approve the request
    /// [`TransferStatus::retry_id`], and the transfer becomes [`Failed`](TransferState::Failed).
    /// While the request waits, repeating the call changes nothing. After a retry, each round needs
    /// its own call and approvals.
    ///
    /// If a transaction did pay, a refund pays again, so check the chain first.
    ///
    /// # Errors
    /// [`Fix::Conflict`] for a transfer in another state or on Solana, [`Fix::Denied`] if the
    /// policy lets nobody approve.
    pub async fn end_transfer(
        &self,
        id: RequestId,
        initiator: &str,
        note: &str,
        key: &dyn InitiatorKey,
    ) -> Result<TransferStatus, Error> {
        let status = self.transfer(id).await?;
        let closing = self.closing(id).await?;
        // Until the transfer has stopped, the request that waits is a retry.
        if status.retry_id.is_some() && closing.unknown_reason != REPORTED_UNPAID {
            return Ok(status);
        }
        let ending = ending_of(&status, &closing)?;
        self.ask_approvers(&status, &ending, initiator, note, key).await
    }

    async fn ask_approvers(
        &self,
        status: &TransferStatus,
        request: &RetryIntent,
        initiator: &str,
        note: &str,
        key: &dyn InitiatorKey,
    ) -> Result<TransferStatus, Error> {
        let payload = request.encode();
        RetryIntent::decode(&payload).map_err(malformed)?;

        let (id, now_ms) = (status.id, now_ms());
        let kind = if request.is_ending { "ending" } else { "retry" };
        // The time allows a new request after a rejected one.
        let idempotency_key = format!("{kind}/{id}/{}/{now_ms}", request.round);
        let mut order = Order::new(&status.wallet, payload, idempotency_key, initiator);
        note.clone_into(&mut order.note);
        // A retry expires with its transfer. An ending may come after that.
        order.lifetime = if request.is_ending {
            ENDING_LIFETIME
        } else {
            Duration::from_millis(status.expires_ms.saturating_sub(now_ms))
        };

        let wallet = self.reported_wallet(&status.wallet).await?;
        let prepared = order.sign_with(self.cluster_id(), &wallet, key, now_ms).await?;
        let status = self.checked_transfer(id, self.submit_payload(&prepared).await?).await?;
        self.with_verified_transaction(status).await
    }
}

/// Builds the retry that ends a transfer's current round.
pub(super) fn retry_of(
    status: &TransferStatus,
    conflict_key: &str,
    now_ms: u64,
) -> Result<RetryIntent, Error> {
    let refuse = |why: &str| Fix::Conflict {
        message: format!("transfer {} cannot be retried: {why}", status.id),
    };
    if status.state != TransferState::Unknown {
        let why = format!("its state is {}, not unknown", status.state);
        return Err(refuse(&why).into());
    }
    if now_ms >= status.expires_ms {
        let why = "it has expired; check its transactions on the chain before you pay another way";
        return Err(refuse(why).into());
    }
    if conflict_key.is_empty() {
        let why = "the coordinator names no nonce or coin for approvers to check; it may be paid, so check the chain before you pay another way";
        return Err(refuse(why).into());
    }

    let transfer = SignedIntent::decode(&status.signed_intent).map_err(Error::wrong_answer)?;
    let round = u8::try_from(status.round).unwrap_or(u8::MAX);
    let key = RoundKey::parse(conflict_key).map_err(Error::wrong_answer)?;
    Ok(RetryIntent::new(transfer, round, key))
}

/// Builds the ending of the round that the coordinator names. The nodes check both round and key.
fn ending_of(status: &TransferStatus, closing: &TransferClosing) -> Result<RetryIntent, Error> {
    let refuse = |why: &str| Fix::Conflict {
        message: format!("transfer {} cannot be ended: {why}", status.id),
    };
    if status.state != TransferState::Unknown {
        let why = format!("its state is {}, not unknown", status.state);
        return Err(refuse(&why).into());
    }
    if closing.conflict_key.is_empty() {
        let why = "the coordinator names no nonce or coin for approvers to check; it may be paid, so do not refund it";
        return Err(refuse(why).into());
    }
    let key = RoundKey::parse(&closing.conflict_key).map_err(Error::wrong_answer)?;
    if matches!(key, RoundKey::Marker(_)) {
        let why = "on Solana a signed transaction cannot be ruled out, so approvers can only retry; do not refund it";
        return Err(refuse(why).into());
    }

    let transfer = SignedIntent::decode(&status.signed_intent).map_err(Error::wrong_answer)?;
    Ok(RetryIntent::ending(transfer, u8::try_from(closing.round).unwrap_or(u8::MAX), key))
}
