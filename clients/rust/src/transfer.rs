//! Transfers: one call sends "25 USDC to X", and a relayer builds, broadcasts and tracks the
//! transaction.
//!
//! ```no_run
//! use std::{path::Path, time::Duration};
//!
//! use quorate_client::{Client, Error, Options, Transfer, TransferState};
//!
//! # async fn pay(key: &ed25519_dalek::SigningKey) -> Result<(), Error> {
//! let options = Options::beside(Path::new("custody/cluster.toml"), "client");
//! let client = Client::connect(&options).await?;
//!
//! let recipient = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
//! let transfer = Transfer::new("eth-hot", "25 USDC", recipient, "withdrawal-777", "backend");
//!
//! // After any error, make the same call again: one idempotency key is one transfer.
//! let id = client.send_transfer(&transfer, key).await?.id;
//! let status = client.wait_for_transfer(id, Duration::from_secs(1800)).await?;
//! match status.state {
//!     TransferState::Final => println!("paid in {}", status.transaction_hash),
//!     TransferState::Void | TransferState::Failed => println!("not paid: {}", status.detail),
//!     _ => println!("may still be paid: {}", status.detail),
//! }
//! # Ok(()) }
//! ```
//!
//! A transfer is void or failed only if the commitments of the cluster file's nodes prove it.
//!
//! A transfer is also a request with the same id, so approvers use [`Client::review`] and
//! [`Client::decide`].

mod closing;
mod follow;
#[doc(hidden)]
pub mod funded;
mod pins;
#[doc(hidden)]
pub mod quotes;
mod rounds;
mod status;
#[doc(hidden)]
pub mod sweeps;
mod verify;

use std::time::Duration;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
    document::units::{Units, written::WrittenAmount},
    initiator::InitiatorKey,
    intent::SignedIntent,
    pasted::parse_bare,
    payload::TransferIntent,
    statement::{Cancel, SignedStatement, Statement},
    wallet_selector::WalletSelector,
};
use quorate_proto::v1;

use self::closing::distrust_denial;
pub use self::{
    closing::CLOSING_UNVERIFIED,
    follow::{Balance, TransferPage, TransferQuery},
    pins::NodePins,
    status::{TransferAttempt, TransferState, TransferStatus},
};
use crate::{
    admin::Wallet,
    connect::{BoxedCall, Client},
    error::{Error, Fix},
    order::{Order, Prepared, malformed, unsigned},
    requests::{initiator_common, now_ms, with_retries},
    status::RequestId,
};

/// Units that would give a far too large fee cap if they were read as whole coins.
const SUBUNITS: [&str; 11] = [
    "wei", "kwei", "mwei", "gwei", "lamport", "lamports", "sat", "sats", "satoshi", "satoshis",
    "sun",
];

/// The default time in which a transfer must be approved and signed.
const DEFAULT_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// A transfer before the initiator signs it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Transfer {
    /// The wallet's id in the policy, or a [selector](crate::deposit) such as `deposits/7`.
    pub wallet: String,
    /// The amount with its unit, such as `25 USDC`. Every node checks its conversion to base units.
    ///
    /// In a sweep to the main address, `all` stands for the sender's coins less the fee cap and
    /// required deposits, and `all USDC` for its balance of that asset. The relayer reports the
    /// balance, and the number is signed.
    pub amount: String,
    /// The recipient's address. If it is empty, `deposits/7` pays the wallet's main address and
    /// `deposits/to/7` pays that deposit address.
    pub recipient: String,
    /// The idempotency key. It identifies one payment; never reuse it for another.
    pub idempotency_key: String,
    /// The initiator's id in the policy.
    pub initiator: String,
    /// The memo or destination tag that goes on the chain; empty for none.
    pub memo: String,
    /// The highest fee with its unit, such as `0.002 ETH`; empty for the wallet's default. For a
    /// sweep from a deposit address to the main address, the default is lowered to five times the
    /// fee that the relayer reports.
    pub fee_cap: String,
    /// An optional one-line note for the approvers.
    pub note: String,
    /// The time after which nothing more is signed. A transaction that is signed by then can still
    /// be confirmed later. If it is the default of one day, the policy's delay is added. Any other
    /// value must include that delay.
    pub lifetime: Duration,
}

impl Transfer {
    /// Creates a transfer with the wallet's default fee cap and a lifetime of one day.
    pub fn new(
        wallet: impl Into<String>,
        amount: impl Into<String>,
        recipient: impl Into<String>,
        idempotency_key: impl Into<String>,
        initiator: impl Into<String>,
    ) -> Self {
        Self {
            wallet: wallet.into(),
            amount: amount.into(),
            recipient: recipient.into(),
            idempotency_key: idempotency_key.into(),
            initiator: initiator.into(),
            memo: String::new(),
            fee_cap: String::new(),
            note: String::new(),
            lifetime: DEFAULT_LIFETIME,
        }
    }

    fn may_have_quoted_terms(&self) -> bool {
        let is_from_child = WalletSelector::parse(&self.wallet).is_ok_and(|it| it.child.is_some());
        (is_from_child && self.fee_cap.is_empty()) || sweeps::unit_of_all(&self.amount).is_some()
    }

    /// Builds the payload from the caller's own input. Only the asset and the base units come from
    /// the coordinator, and nodes check those against the stated amount.
    fn payload(
        &self,
        wallet: &Wallet,
        recipient: Address,
        prepared: &v1::PreparedTransfer,
    ) -> Result<Vec<u8>, Error> {
        let wrong = |what| Error::wrong_answer(format_args!("the prepared transfer has {what}"));
        if prepared.recipient != recipient.to_string() {
            return Err(wrong("another recipient"));
        }
        let fee_cap = self.fee_cap_in_base_units(wallet)?;
        if prepared.fee_cap != fee_cap.map(|cap| cap.to_string()).unwrap_or_default() {
            return Err(wrong("another fee cap"));
        }

        let payload = TransferIntent {
            asset: Asset::parse(&prepared.asset).map_err(|_| wrong("an invalid asset"))?,
            amount: Amount::parse(&prepared.amount).map_err(|_| wrong("an invalid amount"))?,
            stated_amount: self.amount.clone(),
            recipient,
            memo: self.memo.clone(),
            fee_cap,
            authorization: Vec::new(),
        }
        .encode();

        TransferIntent::decode(&payload).map_err(malformed)?;
        Ok(payload)
    }

    fn fee_cap_in_base_units(&self, wallet: &Wallet) -> Result<Option<Amount>, Error> {
        if self.fee_cap.is_empty() {
            return Ok(None);
        }
        let chain = Chain::parse(&wallet.chain).map_err(malformed)?;
        let (_, decimals) = Units::new(&[], [chain]).unit(Asset::Native).map_err(malformed)?;
        let invalid = |error| malformed(format_args!("fee cap: {error}"));
        let cap = WrittenAmount::parse(&self.fee_cap).map_err(invalid)?;
        // The policy may rename the coin, so any other symbol is read as the whole coin.
        let symbol = cap.symbol().unwrap_or_default();
        if SUBUNITS.iter().any(|subunit| symbol.eq_ignore_ascii_case(subunit)) {
            return Err(malformed("fee cap: write it in whole coins, such as \"0.002 ETH\""));
        }
        cap.in_unit(symbol, decimals).map(Some).map_err(invalid)
    }
}

impl Client {
    /// Signs and submits a transfer, and returns its status without waiting.
    ///
    /// Repeating the call in any process returns the first transfer or a conflict, for as long as
    /// the cluster keeps idempotency keys (by default a year). A denied transfer is not an error;
    /// its state is [`Void`](TransferState::Void).
    ///
    /// # Errors
    /// [`Fix::Conflict`] if the idempotency key is in use and this call does not match its request,
    /// which may be paid. [`Error::Retry`] if the outcome is not known: repeat the call.
    pub async fn send_transfer(
        &self,
        transfer: &Transfer,
        key: &dyn InitiatorKey,
    ) -> Result<TransferStatus, Error> {
        match self.send_transfer_once(transfer, key).await {
            // A concurrent call may have signed other quoted terms, which this one now takes over.
            Err(Error::Fix(Fix::Conflict { .. })) if transfer.may_have_quoted_terms() => {
                self.send_transfer_once(transfer, key).await
            }
            result => result,
        }
    }

    fn send_transfer_once<'a>(
        &'a self,
        transfer: &'a Transfer,
        key: &'a dyn InitiatorKey,
    ) -> BoxedCall<'a, TransferStatus> {
        Box::pin(async move {
            match self.prepare_transfer(transfer, key).await {
                Ok(prepared) => self.submit_transfer(&prepared).await,
                Err(refusal) => {
                    let (initiator, key) = (&transfer.initiator, &transfer.idempotency_key);
                    let earlier = self.earlier_transfer(initiator, key, &refusal).await?;
                    Err(key_conflict(&earlier, &refusal))
                }
            }
        })
    }

    /// Returns the transfer that has the key of a refused call, or else the refusal. A repeated call
    /// can be refused although the first one was paid, such as after a policy change.
    async fn earlier_transfer(
        &self,
        initiator: &str,
        idempotency_key: &str,
        refusal: &Error,
    ) -> Result<TransferStatus, Error> {
        if matches!(refusal, Error::Retry(_) | Error::Stop(_) | Error::Fix(Fix::Conflict { .. })) {
            return Err(refusal.clone());
        }
        match self.transfer_by_key(initiator, idempotency_key).await {
            Err(Error::Fix(Fix::Unknown { .. } | Fix::Malformed { .. })) => {
                Err(distrust_denial(refusal.clone()))
            }
            found => found,
        }
    }

    /// Builds and signs a transfer without submitting it.
    ///
    /// # Errors
    /// [`Error::Fix`] for an unknown wallet or an invalid field, [`Error::Stop`] if the coordinator
    /// changes the recipient or the fee cap.
    pub async fn prepare_transfer(
        &self,
        transfer: &Transfer,
        key: &dyn InitiatorKey,
    ) -> Result<Prepared, Error> {
        // Nodes check only a stated amount that is not empty.
        if transfer.amount.is_empty() {
            return Err(malformed("the amount is empty; write it as in \"25 USDC\""));
        }

        let wallet = self.reported_wallet(&transfer.wallet).await?;
        let recipient = self.recipient_of(transfer).await?;
        let completed = Box::pin(self.complete_transfer(transfer, recipient)).await?;
        let transfer = completed.as_ref().map_or(transfer, |it| &it.transfer);

        let draft = v1::TransferDraft {
            wallet: transfer.wallet.clone(),
            amount: transfer.amount.clone(),
            recipient: recipient.to_string(),
            fee_cap: transfer.fee_cap.clone(),
        };
        let prepared = with_retries(|| {
            let draft = draft.clone();
            self.call_transfers(|mut api| async move { api.prepare_transfer(draft).await })
        })
        .await?;

        if let Some((asset, amount)) = completed.as_ref().and_then(|it| it.payment)
            && (asset.to_string() != prepared.asset || amount.to_string() != prepared.amount)
        {
            return Err(Error::wrong_answer("the prepared transfer has another asset or amount"));
        }
        let payload = transfer.payload(&wallet, recipient, &prepared)?;

        let mut order =
            Order::new(&transfer.wallet, payload, &transfer.idempotency_key, &transfer.initiator);
        order.note.clone_from(&transfer.note);
        order.lifetime = transfer.lifetime;
        if order.lifetime == DEFAULT_LIFETIME {
            let extending =
                self.extend_default_lifetime(order.lifetime, &order.wallet, &order.initiator);
            order.lifetime = Box::pin(extending).await?;
        }
        order.sign_with(self.cluster_id(), &wallet, key, now_ms()).await
    }

    /// Parses the recipient, or derives the one that the selector implies from the confirmed wallet.
    async fn recipient_of(&self, transfer: &Transfer) -> Result<Address, Error> {
        let selector = WalletSelector::parse(&transfer.wallet).map_err(malformed)?;
        let text = match (transfer.recipient.as_str(), selector.child, selector.to_child) {
            ("", _, Some(child)) => {
                self.confirmed_wallet(&format!("{}/{child}", selector.wallet)).await?.address
            }
            ("", Some(_), None) => self.confirmed_wallet(selector.wallet).await?.address,
            ("", None, None) => return Err(malformed("the recipient is empty")),
            (given, ..) => given.to_owned(),
        };
        parse_bare(&text).map_err(|cause| malformed(format_args!("the recipient {cause}")))
    }

    /// Submits a signed transfer. If its idempotency key already has a transfer of the same
    /// payment, returns that one, whose id differs from [`Prepared::id`].
    ///
    /// # Errors
    /// As [`send_transfer`](Self::send_transfer).
    pub async fn submit_transfer(&self, prepared: &Prepared) -> Result<TransferStatus, Error> {
        let signed = SignedIntent::decode(prepared.as_bytes()).map_err(malformed)?;
        TransferIntent::decode(&signed.intent().raw_tx).map_err(malformed)?;
        let status = match self.submit_payload(prepared).await {
            Ok(status) => status,
            Err(refusal) => {
                let (initiator, key) =
                    (&signed.intent().initiator, &signed.intent().idempotency_key);
                let earlier = self.earlier_transfer(initiator, key, &refusal).await?;
                if verify::is_same_transfer(&signed, &earlier) {
                    return Ok(earlier);
                }
                return Err(key_conflict(&earlier, &refusal));
            }
        };
        if !verify::is_same_transfer(&signed, &status) {
            return Err(Error::wrong_answer("the status is for another payment"));
        }
        self.with_verified_transaction(status).await
    }

    fn submit_payload<'a>(&'a self, prepared: &'a Prepared) -> BoxedCall<'a, TransferStatus> {
        Box::pin(async move {
            let answer = with_retries(|| {
                let request =
                    v1::SubmitRequest { signed_intent: prepared.as_bytes().to_vec().into() };
                self.call_transfers(|mut api| async move { api.submit_transfer(request).await })
            });
            self.read_transfer(answer.await?).await
        })
    }

    /// Stops a transfer, and succeeds if it is then [`Void`](TransferState::Void) or
    /// [`Failed`](TransferState::Failed).
    ///
    /// # Errors
    /// [`Fix::NotAuthorised`] for anybody but its initiator. [`Fix::Conflict`] if it is not closed:
    /// the coordinator has nothing more signed, but a signed transaction can still be confirmed.
    pub async fn cancel_transfer(
        &self,
        id: RequestId,
        initiator: &str,
        key: &dyn InitiatorKey,
    ) -> Result<TransferStatus, Error> {
        // Fails for the id of any other request.
        self.transfer(id).await?;
        let common = initiator_common(self.cluster_id(), initiator)?;
        let statement = Statement::Cancel(Cancel { common, request: *id.as_bytes() });
        let signed = SignedStatement::sign_with(&statement, key).await;
        let signed = signed.map_err(|error| unsigned(&error))?;
        self.cancel(id, &signed).await.map_err(distrust_denial)?;
        let status = self.transfer(id).await?;
        if !status.is_closing_verified {
            let message =
                format!("transfer {id} is not closed and may still be paid; follow its state");
            return Err(Fix::Conflict { message }.into());
        }
        Ok(status)
    }
}

fn key_conflict(earlier: &TransferStatus, refusal: &Error) -> Error {
    let TransferStatus { id, state, idempotency_key, .. } = earlier;
    let message = format!(
        "idempotency key {idempotency_key} belongs to request {id}, a transfer in state {state}; follow that transfer. This call is invalid: {refusal}"
    );
    Fix::Conflict { message }.into()
}

#[cfg(test)]
mod tests;
