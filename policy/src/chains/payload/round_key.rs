//! The conflict key of a round in a form that people can look up on the chain.
//!
//! ```text
//! nonce:SENDER:NUMBER      coin:TXID:INDEX      marker:ADDRESS      transaction:ID:BYTES
//! ```
//!
//! Numbers are decimal; ids and bytes are lower-case hexadecimal. Each key has one spelling.
//!
//! An *attempt* is a relayer's transaction for an approved transfer. All attempts of one *round*
//! share a *conflict key*, which the chain lets only one transaction use, so at most one of them
//! pays. EVM chains use a nonce, Bitcoin a coin, Solana a marker account and Tron the transaction
//! itself. Approvers see the key when they are asked to allow a new round.

use core::fmt;

use hex::FromHex as _;

use super::{PayloadError, round_id};
use crate::chains::conflict::ConflictKey;
use crate::chains::intent::SignedIntent;
use crate::chains::types::{Address, Chain};

/// The longest text of a key, in bytes.
pub(super) const MAX_TEXT: usize = 2048;

/// The conflict key that all attempts of one round share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RoundKey {
    /// The nonce of an account.
    Nonce {
        /// The account.
        sender: Address,
        /// The number of its transaction.
        nonce: u64,
    },
    /// An output that every attempt spends.
    Coin {
        /// The id of the transaction that created it, in the byte order of explorers.
        txid: [u8; 32],
        /// Its index in that transaction.
        vout: u32,
    },
    /// The account that every attempt of every round creates.
    Marker(Address),
    /// The only transaction of the round.
    Transaction {
        /// Its id.
        id: [u8; 32],
        /// Its unsigned bytes. They state its expiry, which no explorer can show if the transaction
        /// was never broadcast.
        raw: Vec<u8>,
    },
}

impl RoundKey {
    /// Parses the text of a key.
    ///
    /// # Errors
    /// [`PayloadError`].
    pub fn parse(text: &str) -> Result<Self, PayloadError> {
        let key = Self::parse_any_spelling(text).filter(|key| key.to_string() == text);
        key.ok_or(PayloadError::Invalid("invalid conflict key"))
    }

    fn parse_any_spelling(text: &str) -> Option<Self> {
        if text.len() > MAX_TEXT {
            return None;
        }

        let (kind, value) = text.split_once(':')?;
        let hash = |text: &str| <[u8; 32]>::from_hex(text).ok();
        Some(match (kind, value.rsplit_once(':')) {
            ("nonce", Some((sender, nonce))) => {
                Self::Nonce { sender: Address::parse(sender).ok()?, nonce: nonce.parse().ok()? }
            }
            ("coin", Some((txid, vout))) => {
                Self::Coin { txid: hash(txid)?, vout: vout.parse().ok()? }
            }
            ("marker", _) => Self::Marker(Address::parse(value).ok()?),
            ("transaction", Some((id, raw))) => {
                Self::Transaction { id: hash(id)?, raw: hex::decode(raw).ok()? }
            }
            _ => return None,
        })
    }

    /// Returns the digest by which attempts and observers' statements name it, or `None` for a
    /// transfer on an unknown chain.
    #[must_use]
    pub fn digest(&self, transfer: &SignedIntent, round: u8) -> Option<[u8; 32]> {
        let chain = Chain::parse(&transfer.intent().chain).ok()?;
        Some(match *self {
            Self::Nonce { sender, nonce } => {
                ConflictKey::Nonce { chain, account: sender, nonce }.digest()
            }
            Self::Coin { txid, vout } => {
                ConflictKey::Outpoint { chain, txid: hex::encode(txid), vout }.digest()
            }
            Self::Marker(_) => round_id(&transfer.digest(), round),
            Self::Transaction { id, .. } => id,
        })
    }

    /// Returns whether this key is valid for the transfer on its chain. The digest of a marker or a
    /// transaction does not cover all that approvers are shown, so those keys are derived again and
    /// compared. A chain that derives no key uses a nonce or a coin.
    pub(crate) fn fits(&self, chain: Chain, transfer: &SignedIntent, sender: Address) -> bool {
        let derive =
            |raw: &[u8]| chain.implementation().transfers()?.round_key(transfer, sender, raw);
        match self {
            Self::Nonce { .. } | Self::Coin { .. } => derive(&[]).is_none(),
            Self::Marker(_) => derive(&[]).as_ref() == Some(self),
            Self::Transaction { raw, .. } => derive(raw).as_ref() == Some(self),
        }
    }

    /// Returns the time from which the chain refuses the round's only transaction, in Unix
    /// milliseconds; `None` for other keys.
    #[must_use]
    pub fn expires_ms(&self, chain: Chain) -> Option<u64> {
        match self {
            Self::Transaction { raw, .. } => Some(chain.implementation().validity(raw)?.until_ms),
            Self::Nonce { .. } | Self::Coin { .. } | Self::Marker(_) => None,
        }
    }
}

impl fmt::Display for RoundKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nonce { sender, nonce } => write!(f, "nonce:{sender}:{nonce}"),
            Self::Coin { txid, vout } => write!(f, "coin:{}:{vout}", hex::encode(txid)),
            Self::Marker(address) => write!(f, "marker:{address}"),
            Self::Transaction { id, raw } => {
                write!(f, "transaction:{}:{}", hex::encode(id), hex::encode(raw))
            }
        }
    }
}
