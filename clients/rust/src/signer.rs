//! Drop-in replacements for a local signing key.
//!
//! A [`Signer`] submits a transaction, waits until the policy is satisfied (approvals, delays,
//! limits) and returns the verified signature. The submodules adapt it to each chain's libraries:
//!
//! | feature | module | interface |
//! |---|---|---|
//! | `alloy` | `signer::ethereum` | `alloy_signer::Signer`, `alloy_network::TxSigner` |
//! | `bitcoin` | `signer::bitcoin` | signing and finalising a `bitcoin::Psbt` |
//! | `solana` | `signer::solana` | `solana_signer::Signer`, as asynchronous methods |
//!
//! # Security
//! Only whole transactions and messages are signed, and every node decodes them independently.
//! Opaque payloads, such as a bare digest, fail with [`crate::Fix::Blind`] before anything is sent.

#[cfg(feature = "bitcoin")]
pub mod bitcoin;
#[cfg(feature = "alloy")]
pub mod ethereum;
#[cfg(feature = "solana")]
pub mod solana;

use std::{fmt, sync::Arc, time::Duration};

use ed25519_dalek::SigningKey;
use quorate_policy::{
    chain::Chain,
    digest::{Tag, hash},
    initiator::InitiatorKey,
};

use crate::{
    admin::Wallet,
    connect::Client,
    error::Error,
    input,
    order::Order,
    pay_once::KeyConflict,
    status::RequestId,
    verify::{Released, own_intent},
};

/// The default time to wait for a signature.
pub const DEFAULT_PATIENCE: Duration = Duration::from_secs(120);

/// A signer for one wallet and one initiator. Cheap to clone.
#[derive(Clone)]
pub struct Signer {
    client: Client,
    wallet: Wallet,
    initiator: String,
    key: Arc<dyn InitiatorKey>,
    patience: Duration,
    note: String,
    prefix: String,
}

impl Signer {
    /// Creates a signer for a wallet of the active policy. `initiator` and `key` identify the
    /// requesting machine or person.
    ///
    /// # Errors
    /// As [`Client::wallet`], because the signer's address needs the nodes' confirmation. It needs
    /// no backups.
    pub async fn new(
        client: Client,
        wallet: &str,
        initiator: impl Into<String>,
        key: SigningKey,
    ) -> Result<Self, Error> {
        Self::new_with(client, wallet, initiator, Arc::new(key)).await
    }

    /// Like [`Self::new`], with an external key.
    ///
    /// # Errors
    /// As [`Self::new`].
    pub async fn new_with(
        client: Client,
        wallet: &str,
        initiator: impl Into<String>,
        key: Arc<dyn InitiatorKey>,
    ) -> Result<Self, Error> {
        let wallet = client.confirmed_wallet(wallet).await?;
        Ok(Self {
            client,
            wallet,
            initiator: initiator.into(),
            key,
            patience: DEFAULT_PATIENCE,
            note: String::new(),
            prefix: "tx-".to_owned(),
        })
    }

    /// Sets the time to wait for a signature. After a timeout, calling again with the same
    /// transaction resumes waiting for the same request.
    #[must_use]
    pub const fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// Sets the note that approvers see next to the decoded transaction.
    #[must_use]
    pub fn with_note(mut self, note: impl Into<String>) -> Self {
        self.note = note.into();
        self
    }

    /// The prefix of idempotency keys; the rest is the transaction's digest. Under another prefix
    /// the same transaction is a separate request. A Solana message with an open blockhash can then
    /// be paid twice.
    #[must_use]
    pub fn with_prefix(mut self, prefix: impl Into<String>) -> Self {
        self.prefix = prefix.into();
        self
    }

    /// The wallet, with the key and address that a threshold of nodes confirm.
    #[must_use]
    pub const fn wallet(&self) -> &Wallet {
        &self.wallet
    }

    /// Submits a transaction, waits until the policy is satisfied, and returns the verified
    /// signature.
    ///
    /// The same bytes are the same request, in this process and after a restart: two calls never
    /// count twice against a limit, for as long as the policy keeps idempotency keys (`names` in
    /// `[ledger]`). Equal bytes of two Ethereum accounts are two requests, but the second account's
    /// is found again only until the first is archived: give each account its own prefix if retries
    /// can come that late.
    ///
    /// # Errors
    /// [`Error::Ask`] if approvals or a delay are outstanding at the timeout, [`crate::Fix::Denied`] if
    /// the policy denies it. [`crate::Fix::Conflict`] when the earlier request cannot be read, as after it
    /// was archived: it may have been paid.
    pub async fn sign(&self, raw_tx: Vec<u8>) -> Result<Released, Error> {
        self.request(&raw_tx, None).await
    }

    /// As [`sign`](Self::sign), for a new version of request `replaced`, such as a fee bump.
    ///
    /// # Errors
    /// As [`Client::replace`].
    pub async fn replace(&self, replaced: RequestId, raw_tx: Vec<u8>) -> Result<Released, Error> {
        self.request(&raw_tx, Some(replaced)).await
    }

    /// Tries the idempotency key of the bytes alone first, because earlier releases used it and a
    /// retry must find their request. The key that includes the account is the fallback.
    async fn request(&self, raw_tx: &[u8], replaced: Option<RequestId>) -> Result<Released, Error> {
        // Normalise first, so that every input format gives the same idempotency key.
        let raw_tx = input::read(raw_tx, &self.wallet)?.raw_tx;
        let outcome = self.send(&self.order(&raw_tx, &[&raw_tx]), replaced).await?;
        if let Err(conflict) = &outcome
            && self.is_of_other_account(conflict.holder).await?
        {
            let (chain, key) = (self.wallet.chain.as_bytes(), &self.wallet.public_key);
            let order = self.order(&raw_tx, &[&raw_tx, chain, key]);
            return Ok(self.send(&order, replaced).await??);
        }
        Ok(outcome?)
    }

    /// An order whose idempotency key is derived from `identity`.
    fn order(&self, raw_tx: &[u8], identity: &[&[u8]]) -> Order {
        let digest = hex::encode(hash(Tag::RAW_TRANSACTION, identity));
        let key = format!("{}{}", self.prefix, digest.get(..32).unwrap_or(&digest));
        let mut order = Order::new(&self.wallet.id, raw_tx.to_vec(), key, &self.initiator);
        order.note.clone_from(&self.note);
        order
    }

    async fn send(
        &self,
        order: &Order,
        replaced: Option<RequestId>,
    ) -> Result<Result<Released, KeyConflict>, Error> {
        let (client, patience) = (&self.client, self.patience);
        let prepared = client.prepare_with(order, &*self.key).await?;
        if let Some(replaced) = replaced {
            return client.try_replace(replaced, &prepared, patience).await;
        }
        match client.try_submit_or_find(&prepared).await? {
            Ok(status) => client.wait(status.id, patience).await.map(Ok),
            Err(conflict) => Ok(Err(conflict)),
        }
    }

    /// Returns whether a request is another account's. One that cannot be read, or whose wallet is
    /// gone, may be this account's own.
    async fn is_of_other_account(&self, id: RequestId) -> Result<bool, Error> {
        // On other chains the bytes name the payer, so equal bytes are one payment.
        if !matches!(Chain::parse(&self.wallet.chain), Ok(Chain::Ethereum(_))) {
            return Ok(false);
        }
        let own = &self.wallet;
        match self.wallet_of(id).await {
            Ok(other) if other.public_key.is_empty() => Ok(false),
            Ok(other) => Ok(other.chain != own.chain || other.public_key != own.public_key),
            Err(Error::Fix(_)) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn wallet_of(&self, id: RequestId) -> Result<Wallet, Error> {
        let signed = own_intent(id, &self.client.status(id).await?)?;
        self.client.reported_wallet(&signed.intent().wallet).await
    }
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Signer({} for {}, {})", self.initiator, self.wallet.id, self.wallet.address)
    }
}

/// The error for a blind-signing attempt.
#[cfg(any(feature = "alloy", feature = "solana"))]
const fn blind(what: &'static str) -> crate::Fix {
    crate::Fix::Blind { what }
}
