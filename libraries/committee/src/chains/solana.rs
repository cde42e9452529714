//! Solana transactions, through the Solana SDK's crates.

use solana_message::VersionedMessage;
use solana_pubkey::Pubkey;
use solana_signature::Signature;
use solana_signer::{Signer, SignerError};
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::task::block_in_place;

use super::account::{Account, only_item};
use super::declined;
use crate::{ChildKey, Committee, DerivationPath, Error, Request, Scheme};

/// One Solana account of a committee, from [`Committee::solana`].
///
/// It implements Solana's [`Signer`], so `Transaction::try_sign` accepts it. That trait blocks its
/// thread, has no timeout, and needs Tokio's multi-threaded runtime. In asynchronous code, prefer
/// [`Self::sign`].
///
/// # Security
/// The same payment with a new blockhash is a second payment, until the old blockhash has expired.
#[derive(Clone, Debug)]
pub struct SolanaSigner {
    account: Account,
    address: Pubkey,
    runtime: Handle,
}

impl Committee {
    /// Returns the signer of the account at `path` of an Ed25519 key. Needs the feature `solana`.
    ///
    /// # Errors
    /// The key is unknown, or has another purpose.
    pub fn solana(&self, name: &str, path: DerivationPath) -> Result<SolanaSigner, Error> {
        let account = Account::new(self, name, Scheme::Ed25519, path)?;
        Ok(SolanaSigner { address: address_of(&account.key)?, account, runtime: self.runtime() })
    }
}

impl SolanaSigner {
    /// Gives the callbacks a [context](SolanaPayment::context), such as a withdrawal's id. Every
    /// host must then be started [with batches](crate::Host::with_batches).
    #[must_use]
    pub fn with_context(mut self, context: impl Into<Vec<u8>>) -> Self {
        self.account.context = context.into();
        self
    }

    /// The account's address.
    #[must_use]
    pub const fn address(&self) -> Pubkey {
        self.address
    }

    /// Signs a transaction's message.
    ///
    /// # Errors
    /// As [`Committee::sign`].
    pub async fn sign(&self, message: &VersionedMessage) -> Result<Signature, Error> {
        let bytes =
            wincode::serialize(message).map_err(|error| Error::invalid(error).not_sent())?;
        Ok(self.account.sign(bytes).await?.to_bytes().into())
    }
}

impl Signer for SolanaSigner {
    fn try_pubkey(&self) -> Result<Pubkey, SignerError> {
        Ok(self.address)
    }

    fn try_sign_message(&self, message: &[u8]) -> Result<Signature, SignerError> {
        // Blocking the only thread of a runtime would stop the host, or panic.
        let is_single = |runtime: &Handle| runtime.runtime_flavor() != RuntimeFlavor::MultiThread;
        if is_single(&self.runtime) || Handle::try_current().as_ref().is_ok_and(is_single) {
            let problem = "this call needs a multi-threaded runtime; await SolanaSigner::sign";
            return Err(SignerError::Custom(Error::invalid(problem).not_sent().to_string()));
        }

        let signed = block_in_place(|| self.runtime.block_on(self.account.sign(message.to_vec())));
        Ok(signed.map_err(|error| SignerError::Custom(error.to_string()))?.to_bytes().into())
    }

    fn is_interactive(&self) -> bool {
        false
    }
}

/// A proposed Solana message with the account that would sign it, from [`Request::solana`].
#[derive(Clone, Debug)]
pub struct SolanaPayment {
    sender: Pubkey,
    message: VersionedMessage,
    context: Vec<u8>,
}

impl Request {
    /// Decodes a request for one Solana transaction. Needs the feature `solana`.
    ///
    /// # Errors
    /// [`ErrorKind::Declined`](crate::ErrorKind::Declined) for any other request, for an encoding
    /// that is not canonical, and for a message that does not need this account's signature.
    pub fn solana(&self) -> Result<SolanaPayment, Error> {
        let (preimage, key) = only_item(self, Scheme::Ed25519)?;
        let is_canonical = |message: &VersionedMessage| {
            message.sanitize().is_ok() && wincode::serialize(message).is_ok_and(|it| it == preimage)
        };
        let message = match wincode::deserialize(preimage) {
            Ok(message) if is_canonical(&message) => message,
            _ => return Err(declined("the item is not the message of a Solana transaction")),
        };

        let sender = address_of(&key)?;
        let position = message.static_account_keys().iter().position(|account| *account == sender);
        if !position.is_some_and(|position| message.is_signer(position)) {
            return Err(declined(format!("the message needs no signature of {sender}")));
        }
        Ok(SolanaPayment { sender, message, context: self.context().to_vec() })
    }
}

impl SolanaPayment {
    /// Requires exactly this signing account and this message, with its blockhash.
    ///
    /// # Errors
    /// [`ErrorKind::Declined`](crate::ErrorKind::Declined).
    pub fn require(&self, sender: Pubkey, message: &VersionedMessage) -> Result<(), Error> {
        if self.sender != sender {
            return Err(declined(format!("the sender is {}, not {sender}", self.sender)));
        }
        if self.message != *message {
            return Err(declined("the message differs from the expected one"));
        }
        Ok(())
    }

    /// The account that would sign, derived from this host's own key.
    #[must_use]
    pub const fn sender(&self) -> Pubkey {
        self.sender
    }

    /// The message. Only its blockhash ties it to a cluster.
    #[must_use]
    pub const fn message(&self) -> &VersionedMessage {
        &self.message
    }

    /// The proposer's [claim](SolanaSigner::with_context), by which to look the payment up.
    #[must_use]
    pub fn context(&self) -> &[u8] {
        &self.context
    }
}

fn address_of(key: &ChildKey) -> Result<Pubkey, Error> {
    Pubkey::try_from(key.public_key.as_slice())
        .map_err(|_| Error::invalid("a Solana account needs an Ed25519 key; use Purpose::Ed25519"))
}
