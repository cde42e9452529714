//! An initiator's signed request to sign one raw transaction from one wallet.
//!
//! This request is called an *intent*. In place of a transaction, it can also hold a message or a
//! transfer that a relayer pays later.

#[cfg(not(quorate_node_only))]
mod signing;

use super::message::is_message;
use super::payload::PayloadKind;
use super::types::Chain;
use crate::base::codec::{CodecError, Reader, Writer, is_identifier, is_printable};
use crate::base::digest::{self, Tag};
use crate::base::ed25519::verify_ed25519;
use crate::base::text::check_line;
use crate::base::wallet_selector::WalletSelector;

/// The longest raw transaction, in bytes.
pub const MAX_RAW_TX: usize = 1024 * 1024;
/// The longest idempotency key, in bytes.
pub const MAX_IDEMPOTENCY_KEY: usize = 128;
/// The longest note, in bytes.
pub const MAX_NOTE: usize = 256;
/// The longest encoding of a signed intent, in bytes.
pub const MAX_SIGNED: usize = MAX_RAW_TX.saturating_add(2048);
/// The longest time between creation and expiry of an intent, in milliseconds: 30 days.
pub const MAX_LIFETIME_MS: u64 = 30 * 24 * 3_600_000;

/// The longest `wallet` field, in bytes: an identifier and two child indices.
const MAX_WALLET: usize = 96;

/// The version byte of the encoding.
const VERSION: u8 = 1;

/// Error for an invalid intent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum IntentError {
    /// The encoding is malformed, or a field has an invalid value.
    #[error("malformed intent: {0}")]
    Codec(#[from] CodecError),
    /// It expires before it is created, or lives longer than 30 days.
    #[error("the intent must expire after its creation and within 30 days of it")]
    Lifetime,
    /// The signature is not the initiator's.
    #[error("the signature does not verify under the initiator's key")]
    Signature,
}

/// A request to sign one transaction. Its digest is the request id everywhere.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Intent {
    /// The target cluster; an identifier.
    pub cluster_id: String,
    /// The id of the signing key.
    pub key_id: [u8; 32],
    /// The wallet's id in the policy, an identifier. `ID/7` sends from the wallet's deposit address
    /// 7, and a further `/to/9` names deposit address 9 as the recipient.
    pub wallet: String,
    /// The chain, for example `solana:devnet`; an identifier.
    pub chain: String,
    /// The unsigned transaction (Solana: the serialised message), or a [message](crate::message); 1
    /// byte to 1 MiB.
    pub raw_tx: Vec<u8>,
    /// The requesting machine or person; an identifier.
    pub initiator: String,
    /// The caller's idempotency key, 1 to 128 printable ASCII bytes. One key never identifies two
    /// requests.
    pub idempotency_key: String,
    /// The creation time, in Unix milliseconds.
    pub created_ms: u64,
    /// The time from which it must not be signed, in Unix milliseconds.
    pub expires_ms: u64,
    /// A note for approvers: one line of up to 256 bytes, see [`crate::text`]; may be empty.
    pub note: String,
}

impl Intent {
    /// The canonical encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        Writer::new()
            .byte(VERSION)
            .bytes(self.cluster_id.as_bytes())
            .array(&self.key_id)
            .bytes(self.wallet.as_bytes())
            .bytes(self.chain.as_bytes())
            .bytes(&self.raw_tx)
            .bytes(self.initiator.as_bytes())
            .bytes(self.idempotency_key.as_bytes())
            .number(self.created_ms)
            .number(self.expires_ms)
            .bytes(self.note.as_bytes())
            .finish()
    }

    /// Decodes an intent. Never panics. A decoded intent encodes to the same bytes.
    ///
    /// # Errors
    /// [`IntentError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, IntentError> {
        let mut reader = Reader::new(bytes);
        let intent = Self::read(&mut reader)?;
        reader.finish()?;
        Ok(intent)
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, IntentError> {
        match reader.byte("version")? {
            VERSION => {}
            value => {
                return Err(CodecError::UnknownValue { field: "version", value }.into());
            }
        }

        let intent = Self {
            cluster_id: reader.identifier("cluster_id")?,
            key_id: reader.array("key_id")?,
            wallet: reader.text("wallet", MAX_WALLET)?,
            chain: reader.identifier("chain")?,
            raw_tx: reader.bytes("raw_tx", MAX_RAW_TX)?.to_vec(),
            initiator: reader.identifier("initiator")?,
            idempotency_key: reader.text("idempotency_key", MAX_IDEMPOTENCY_KEY)?,
            created_ms: reader.number("created_ms")?,
            expires_ms: reader.number("expires_ms")?,
            note: reader.line("note", MAX_NOTE)?,
        };
        intent.check()?;
        Ok(intent)
    }

    /// Checks that every field is within its bounds.
    ///
    /// # Errors
    /// [`IntentError::Codec`] naming the field, [`IntentError::Lifetime`].
    pub fn check(&self) -> Result<(), IntentError> {
        for (field, text) in [
            ("cluster_id", &self.cluster_id),
            ("chain", &self.chain),
            ("initiator", &self.initiator),
        ] {
            if !is_identifier(text) {
                return Err(CodecError::BadText { field }.into());
            }
        }
        WalletSelector::parse(&self.wallet).map_err(|_| CodecError::BadText { field: "wallet" })?;

        let key = &self.idempotency_key;
        let is_valid_key = is_printable(key) && !key.starts_with(' ') && !key.ends_with(' ');
        for (field, text, max, is_valid) in [
            ("idempotency_key", key, MAX_IDEMPOTENCY_KEY, is_valid_key),
            ("note", &self.note, MAX_NOTE, check_line(&self.note).is_ok()),
        ] {
            if text.len() > max {
                return Err(CodecError::TooLong { field, len: text.len(), max }.into());
            }
            if !is_valid {
                return Err(CodecError::BadText { field }.into());
            }
        }
        if self.idempotency_key.is_empty() {
            return Err(CodecError::BadText { field: "idempotency_key" }.into());
        }

        if self.raw_tx.is_empty() {
            return Err(CodecError::Truncated { field: "raw_tx" }.into());
        }
        if self.raw_tx.len() > MAX_RAW_TX {
            return Err(CodecError::TooLong {
                field: "raw_tx",
                len: self.raw_tx.len(),
                max: MAX_RAW_TX,
            }
            .into());
        }

        let latest = self.created_ms.saturating_add(MAX_LIFETIME_MS);
        if self.expires_ms <= self.created_ms || self.expires_ms > latest {
            return Err(IntentError::Lifetime);
        }
        Ok(())
    }

    /// The request id: the tagged hash of the encoding, 32 bytes.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        digest::hash(Tag::INTENT, &[&self.encode()])
    }

    /// Returns the tagged hash of the chain and the raw transaction, which is equal for two intents
    /// with the same transaction. Intents for the same message get different hashes, because a
    /// second signature on a message has no further effect. Transfers, attempts and retries also
    /// get a different hash for each intent.
    ///
    /// On Ethereum it does not cover the sender. Use
    /// [`LedgerView::duplicate`](crate::ledger::LedgerView::duplicate) to detect duplicates.
    #[must_use]
    pub fn raw_digest(&self) -> [u8; 32] {
        if PayloadKind::of(&self.raw_tx).is_some()
            || Chain::parse(&self.chain).is_ok_and(|chain| is_message(chain.family(), &self.raw_tx))
        {
            let chain = self.chain.as_bytes();
            let raw = self.raw_tx.as_slice();
            digest::hash(Tag::RAW_TRANSACTION, &[chain, raw, &self.digest()])
        } else {
            raw_digest(&self.chain, &self.raw_tx)
        }
    }
}

/// The tagged hash of a chain and a raw transaction.
pub(crate) fn raw_digest(chain: &str, raw_tx: &[u8]) -> [u8; 32] {
    digest::hash(Tag::RAW_TRANSACTION, &[chain.as_bytes(), raw_tx])
}

/// An intent with its initiator's signature. The intent is well-formed, but the signature is *not*
/// verified: that needs the initiator's key from the policy, see [`SignedIntent::verify`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedIntent {
    intent: Intent,
    digest: [u8; 32],
    signature: [u8; 64],
}

impl SignedIntent {
    /// Decodes. Never panics.
    ///
    /// # Errors
    /// [`IntentError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, IntentError> {
        let mut reader = Reader::new(bytes);
        let intent = Intent::read(&mut reader)?;
        let signature = reader.array("signature")?;
        reader.finish()?;
        let digest = intent.digest();
        Ok(Self { intent, digest, signature })
    }

    /// Encodes: the intent's encoding and the 64 bytes of the signature; at most [`MAX_SIGNED`]
    /// bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        Writer::new().array(&self.intent.encode()).array(&self.signature).finish()
    }

    /// The intent.
    #[must_use]
    pub const fn intent(&self) -> &Intent {
        &self.intent
    }

    /// The request id.
    #[must_use]
    pub const fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// The 64-byte signature, unverified.
    #[must_use]
    pub const fn signature(&self) -> &[u8; 64] {
        &self.signature
    }

    /// Verifies the signature under this Ed25519 key. The caller looks the key up in the policy
    /// under `intent().initiator`.
    ///
    /// # Errors
    /// [`IntentError::Signature`].
    pub fn verify(&self, initiator_key: &[u8; 32]) -> Result<(), IntentError> {
        if !verify_ed25519(initiator_key, &signed_hash(&self.digest), &self.signature) {
            return Err(IntentError::Signature);
        }
        Ok(())
    }
}

/// The 32 bytes the initiator's key signs: never the request id itself.
fn signed_hash(intent_digest: &[u8; 32]) -> [u8; 32] {
    digest::hash(Tag::INTENT_SIGNATURE, &[intent_digest])
}
