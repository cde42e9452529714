//! Search over payments: what can be asked, and what is found.
//!
//! The index follows the requests in batches, so that no payment waits for it. It holds nothing that cannot be made again from them.

use std::sync::Arc;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain, Kind},
    id::WalletId,
    transaction::WalletKeys,
};

use super::{RequestId, lists::Place};
use crate::state::State;

pub(super) mod terms;

/// The longest text, in bytes.
pub const MAX_TEXT: usize = 256;

/// The most words of a text.
pub const MAX_WORDS: usize = 32;

/// Payments on one page at most.
pub const MAX_LIMIT: u32 = 500;

/// Payments on a page that does not say how many.
const USUAL_LIMIT: u32 = 100;

/// Which payments a page shows. All that is given must hold; recipient, asset and amount for one and the same transfer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Search {
    /// Whole words of note, idempotency key or initiator, in any case and order; or at least the first 8 digits of a request id; or a
    /// recipient.
    pub text: Option<String>,
    /// Submitted at this moment or later, Unix milliseconds.
    pub from_ms: Option<u64>,
    /// Submitted before this moment, Unix milliseconds.
    pub until_ms: Option<u64>,
    /// Of this wallet.
    pub wallet: Option<String>,
    /// Standing here.
    pub state: Option<State>,
    /// On this chain.
    pub chain: Option<Chain>,
    /// To this address, or on Solana to a token account that follows from it.
    pub recipient: Option<Address>,
    /// Of this asset.
    pub asset: Option<Asset>,
    /// Of at least so many base units.
    pub min_amount: Option<Amount>,
    /// Of at most so many base units.
    pub max_amount: Option<Amount>,
    /// Following this place.
    pub after: Option<Place>,
    /// At most so many, and never more than [`MAX_LIMIT`]; 0 is 100.
    pub limit: u32,
    /// Lists each payment once, under its primary version, instead of listing every request.
    pub group_versions: bool,
}

/// A search that cannot be meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {why}")]
#[non_exhaustive]
pub struct BadSearch {
    /// The field of [`Search`].
    pub field: &'static str,
    /// What is wrong with it.
    pub why: &'static str,
}

impl Search {
    /// Whether it is within its bounds.
    ///
    /// # Errors
    /// The first field that is not.
    pub fn check(&self) -> Result<(), BadSearch> {
        let text = self.text.as_deref().unwrap_or_default();
        let (field, why) = if text.len() > MAX_TEXT {
            ("text", "is longer than 256 bytes")
        } else if terms::words(text).len() > MAX_WORDS {
            ("text", "has more than 32 words")
        } else if self.wallet.iter().any(|name| WalletId::parse(name).is_err()) {
            ("wallet", "is not 1 to 64 characters of a-z 0-9 . _ : -")
        } else if self.until_ms.is_some() && self.until_ms < self.from_ms {
            ("until_ms", "is before the earliest time")
        } else if self.max_amount.is_some() && self.max_amount < self.min_amount {
            ("max_amount", "is below the smallest amount")
        } else {
            return Ok(());
        };
        Err(BadSearch { field, why })
    }

    pub(super) fn page_size(&self) -> u32 {
        match self.limit {
            0 => USUAL_LIMIT,
            limit => limit.min(MAX_LIMIT),
        }
    }
}

/// One page of payments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// Newest first.
    pub payments: Vec<Payment>,
    /// Where the next page goes on. Only its absence says that there is no more.
    pub next: Option<Place>,
    /// The page ends because a bound of its work was reached, or the end of what is indexed so far. It may be short or empty.
    pub partial: bool,
}

/// What a list shows of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Payment {
    /// Digest of the intent.
    pub id: RequestId,
    /// Where it stands.
    pub state: State,
    /// Wallet of the intent.
    pub wallet: String,
    /// Chain of the intent, if it names one.
    pub chain: Option<Chain>,
    /// Who submitted it.
    pub initiator: String,
    /// The initiator's own name for it.
    pub idempotency_key: String,
    /// What the initiator wrote.
    pub note: String,
    /// When it was submitted, Unix milliseconds.
    pub created_ms: u64,
    /// When it last changed, Unix milliseconds.
    pub updated_ms: u64,
    /// When it may no longer be signed, Unix milliseconds.
    pub expires_ms: u64,
    /// In the order of the transaction; none if that does not decode.
    pub transfers: Vec<Transfer>,
    /// Approvers of this request and of its signed versions with the same transfers, sorted.
    pub approvers: Vec<String>,
    /// All versions of the payment, including this request, oldest first.
    pub versions: Vec<Version>,
    /// Requests that share a nonce or an outpoint with this one and are not versions of its payment.
    pub conflicts_with: Vec<RequestId>,
}

impl Payment {
    /// Returns the entry of this request among the versions.
    #[must_use]
    pub fn own_version(&self) -> Option<&Version> {
        self.versions.iter().find(|version| version.id == self.id)
    }
}

/// One request of a payment: the original, a fee bump or a cancellation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Version {
    /// Digest of the intent.
    pub id: RequestId,
    /// State of the request.
    pub state: State,
    /// Idempotency key of the request.
    pub idempotency_key: String,
    /// Time of submission, Unix milliseconds.
    pub created_ms: u64,
    /// Transfers of this version.
    pub transfers: Vec<Transfer>,
    /// Hash of the signed transaction.
    pub transaction_hash: Option<String>,
    /// Approvers of this version, or of `approvals_from`, sorted.
    pub approvers: Vec<String>,
    /// The earlier version whose approvals this one inherited.
    pub approvals_from: Option<RequestId>,
}

/// One movement out of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transfer {
    /// What sort of movement.
    pub kind: Kind,
    /// What moves.
    pub asset: Asset,
    /// Who is credited.
    pub to: Address,
    /// How much, in base units.
    pub amount: Amount,
}

impl Transfer {
    /// Returns whether it is a transfer of zero coins, as in a cancellation or a consolidation.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.kind == Kind::Transfer && self.amount.is_zero()
    }
}

/// The public side of the key with this id, without which no transaction can be decoded.
pub type KeyFinder = Arc<dyn Fn(&[u8; 32]) -> Option<Arc<dyn WalletKeys>> + Send + Sync>;

/// How far the index has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Indexed {
    /// The newest requests are missing.
    Behind,
    /// Old requests are missing; a page that gets to them is [partial](Found::partial).
    Newest,
    /// None is missing.
    All,
}
