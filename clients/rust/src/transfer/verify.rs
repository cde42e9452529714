//! Checks of a transfer's status that need no access to the chain.

use quorate_policy::{
    chain::{Chain, implementation, token_accounts, token_address},
    intent::SignedIntent,
    payload::{Attempt, RetryIntent, TransferIntent},
    transaction::Transaction,
};

use super::{TransferState, TransferStatus};
use crate::{
    admin::Wallet,
    connect::Client,
    error::Error,
    order::malformed,
    status::{RequestId, State, Status},
    verify::{Released, own_intent},
};

/// Returns whether a status is for the payment and idempotency key of `signed`. The times, the note
/// and the spelling of the amount may differ.
pub(super) fn is_same_transfer(signed: &SignedIntent, status: &TransferStatus) -> bool {
    let intent = signed.intent();
    TransferIntent::decode(&intent.raw_tx).is_ok_and(|payment| {
        (&intent.initiator, &intent.idempotency_key) == (&status.initiator, &status.idempotency_key)
            && (&intent.wallet, &intent.chain) == (&status.wallet, &status.chain)
            && payment.asset.to_string() == status.asset
            && payment.amount.to_string() == status.amount
            && payment.recipient.to_string() == status.recipient
            && payment.memo == status.memo
    })
}

impl Client {
    /// Checks that a status is for the transfer that was asked for, or for the one that it repeats.
    pub(super) async fn checked_transfer(
        &self,
        id: RequestId,
        status: TransferStatus,
    ) -> Result<TransferStatus, Error> {
        if status.id == id {
            return Ok(status);
        }

        // After a restore, the original takes the place of its repetition. Only a transfer's own
        // closing shows that it is unpaid.
        let request = self.status(id).await.and_then(|request| own_intent(id, &request)).ok();
        let is_unpaid = matches!(status.state, TransferState::Void | TransferState::Failed);
        if !is_unpaid && request.as_ref().is_some_and(|it| is_same_transfer(it, &status)) {
            return Ok(status);
        }

        // The coordinator answers the id of a retry with its transfer.
        let retry = request.and_then(|it| RetryIntent::decode(&it.intent().raw_tx).ok());
        Err(match retry.map(|retry| RequestId::from_bytes(retry.transfer.digest())) {
            Some(transfer) => {
                malformed(format_args!("{id} is a retry; its transfer is {transfer}"))
            }
            None => Error::wrong_answer(format_args!("asked for transfer {id}, got {}", status.id)),
        })
    }

    /// Fetches and verifies the transaction that a status names, if it is still available. Also
    /// fetches the amount that it delivered.
    pub(super) async fn with_verified_transaction(
        &self,
        mut status: TransferStatus,
    ) -> Result<TransferStatus, Error> {
        self.add_received_amount(&mut status).await?;
        let hash = &status.transaction_hash;
        let mut signed = status.attempts.iter().filter(|it| it.state == State::Released);
        let named = signed.find(|it| it.transaction_hash == *hash);
        let Some(attempt) = named.filter(|_| !hash.is_empty()) else {
            return Ok(status);
        };
        let fetch = async {
            Ok((self.status(attempt.id).await?, self.reported_wallet(&status.wallet).await?))
        };
        match fetch.await {
            Ok((attempt, wallet)) => {
                status.is_transaction_verified = check_attempt(&status, attempt, &wallet)?;
            }
            // The attempt is archived, or the policy no longer has the wallet.
            Err(Error::Fix(_)) => {}
            Err(other) => return Err(other),
        }
        Ok(status)
    }
}

/// Checks that an attempt is signed, has the status's transaction hash and pays the transfer.
/// Returns false if nothing can be checked: the signature is not served yet or not to this caller, or
/// the wallet has changed since.
pub(super) fn check_attempt(
    transfer: &TransferStatus,
    attempt: Status,
    wallet: &Wallet,
) -> Result<bool, Error> {
    // A coordinator reads transfers from its store, but open requests from memory, which can lag.
    if attempt.withholds_signatures() || matches!(attempt.state, State::Reserved | State::Signing) {
        return Ok(false);
    }

    let signed = SignedIntent::decode(&transfer.signed_intent).map_err(Error::wrong_answer)?;
    let intent = signed.intent();
    if (wallet.key_id, &wallet.chain) != (intent.key_id, &intent.chain) {
        return Ok(false);
    }

    let payment = TransferIntent::decode(&intent.raw_tx).map_err(Error::wrong_answer)?;
    let chain = Chain::parse(&intent.chain).map_err(Error::wrong_answer)?;
    let raw = own_intent(attempt.id, &attempt)?.intent().raw_tx.clone();
    let claims = Attempt::decode(&raw).map_err(Error::wrong_answer)?.claims;
    let released = Released::check(attempt.id, attempt, wallet)?;
    let hash = implementation(chain.family()).transaction_hash(released.signed_tx());

    // The wallet's signature does not cover the claims, so the transaction itself must match too.
    let is_paid = claims.iter().any(|claim| claim.transfer.digest() == signed.digest())
        && wallet.decode(&raw).is_ok_and(|transaction| pays(&transaction, &payment));
    if hash.as_ref() == Some(&transfer.transaction_hash) && is_paid {
        return Ok(true);
    }
    let (hash, id) = (&transfer.transaction_hash, transfer.id);
    Err(Error::wrong_answer(format_args!("transaction {hash} does not pay transfer {id}")))
}

fn pays(transaction: &Transaction, payment: &TransferIntent) -> bool {
    let mint = token_address(payment.asset);
    let accounts = mint.into_iter().flat_map(|mint| token_accounts(payment.recipient, mint));
    let recipients: Vec<_> = accounts.chain([payment.recipient]).collect();
    transaction.transfers.iter().any(|it| {
        (it.asset, it.amount) == (payment.asset, payment.amount) && recipients.contains(&it.to)
    })
}
