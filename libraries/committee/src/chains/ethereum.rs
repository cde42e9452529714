//! Ethereum transactions, through alloy.

use alloy_consensus::{SignableTransaction, Transaction as _, TypedTransaction};
use alloy_network::{EthereumWallet, IntoWallet, TxSigner};
use alloy_primitives::{Address, Signature};
use async_trait::async_trait;

use super::account::{Account, only_item};
use super::declined;
use crate::{ChildKey, Committee, DerivationPath, Error, Request, Scheme};

const NO_CHAIN: &str = "the transaction has no chain id, so it would pay on every chain; set one";

/// One Ethereum account of a committee, from [`Committee::ethereum`]. Pass it to the `wallet` method
/// of alloy's provider builder, as the [front page](crate) does.
///
/// It signs whole transactions, and no bare hash. A failed call's error wraps this crate's [`Error`].
///
/// # Security
/// Set the nonce from your own record of the payment. If a provider chooses it, a repeat after a
/// lost answer is a second payment.
#[derive(Clone, Debug)]
pub struct EthereumSigner {
    account: Account,
    address: Address,
}

impl Committee {
    /// Returns the signer of the account at `path` of an ECDSA key. Needs the feature `alloy`.
    ///
    /// # Errors
    /// The key is unknown, or has another purpose.
    pub fn ethereum(&self, name: &str, path: DerivationPath) -> Result<EthereumSigner, Error> {
        let account = Account::new(self, name, Scheme::EcdsaKeccak256, path)?;
        Ok(EthereumSigner { address: address_of(&account.key)?, account })
    }
}

impl EthereumSigner {
    /// Gives the callbacks a [context](EthereumPayment::context), such as a withdrawal's id. Every
    /// host must then be started [with batches](crate::Host::with_batches).
    #[must_use]
    pub fn with_context(mut self, context: impl Into<Vec<u8>>) -> Self {
        self.account.context = context.into();
        self
    }

    /// The account's address.
    #[must_use]
    pub const fn address(&self) -> Address {
        self.address
    }
}

#[async_trait]
impl TxSigner<Signature> for EthereumSigner {
    fn address(&self) -> Address {
        self.address
    }

    async fn sign_transaction(
        &self,
        transaction: &mut dyn SignableTransaction<Signature>,
    ) -> alloy_signer::Result<Signature> {
        if transaction.chain_id().is_none() {
            return Err(alloy_signer::Error::other(Error::invalid(NO_CHAIN).not_sent()));
        }

        let signed = self.account.sign(transaction.encoded_for_signing()).await;
        let signed = signed.map_err(alloy_signer::Error::other)?;
        Ok(Signature::from_bytes_and_parity(&signed.to_bytes(), signed.recovery_id() == Some(1)))
    }
}

impl IntoWallet for EthereumSigner {
    type NetworkWallet = EthereumWallet;

    fn into_wallet(self) -> EthereumWallet {
        EthereumWallet::new(self)
    }
}

/// A proposed Ethereum transaction with its sender, from [`Request::ethereum`].
#[derive(Clone, Debug)]
pub struct EthereumPayment {
    sender: Address,
    transaction: TypedTransaction,
    context: Vec<u8>,
}

impl Request {
    /// Decodes a request for one Ethereum transaction. Needs the feature `alloy`.
    ///
    /// # Errors
    /// [`ErrorKind::Declined`](crate::ErrorKind::Declined) for any other request, for an encoding
    /// that is not canonical, and for a transaction without a chain id.
    pub fn ethereum(&self) -> Result<EthereumPayment, Error> {
        let (preimage, key) = only_item(self, Scheme::EcdsaKeccak256)?;
        let transaction = match TypedTransaction::decode_unsigned(&mut &*preimage) {
            Ok(transaction) if transaction.encoded_for_signing() == preimage => transaction,
            _ => return Err(declined("the item is not an unsigned Ethereum transaction")),
        };
        if transaction.chain_id().is_none() {
            return Err(declined(NO_CHAIN));
        }
        let context = self.context().to_vec();
        Ok(EthereumPayment { sender: address_of(&key)?, transaction, context })
    }
}

impl EthereumPayment {
    /// Requires exactly this sender and this transaction, with its chain, nonce, fees and data.
    ///
    /// # Errors
    /// [`ErrorKind::Declined`](crate::ErrorKind::Declined).
    pub fn require(
        &self,
        sender: Address,
        transaction: &dyn SignableTransaction<Signature>,
    ) -> Result<(), Error> {
        if self.sender != sender {
            return Err(declined(format!("the sender is {}, not {sender}", self.sender)));
        }
        if self.transaction.encoded_for_signing() != transaction.encoded_for_signing() {
            return Err(declined("the transaction differs from the expected one"));
        }
        Ok(())
    }

    /// The account that would pay, derived from this host's own key.
    #[must_use]
    pub const fn sender(&self) -> Address {
        self.sender
    }

    /// The transaction. **It does not contain its sender**, so prefer [`Self::require`] to comparing
    /// fields.
    #[must_use]
    pub const fn transaction(&self) -> &TypedTransaction {
        &self.transaction
    }

    /// The proposer's [claim](EthereumSigner::with_context), by which to look the payment up.
    #[must_use]
    pub fn context(&self) -> &[u8] {
        &self.context
    }
}

fn address_of(key: &ChildKey) -> Result<Address, Error> {
    let [_, point @ ..] = key.uncompressed_public_key().ok_or_else(|| {
        Error::invalid("an Ethereum account needs a secp256k1 key; use Purpose::Ecdsa")
    })?;
    Ok(Address::from_raw_public_key(&point))
}
