//! Query and result types of the payment search.
//!
//! The index is updated in batches, so that no payment waits for it. It can be rebuilt entirely
//! from the requests.

use std::sync::Arc;

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain, Kind},
    document::Document,
    id::WalletId,
    intent::Intent,
    transaction::WalletKeys,
};

pub use self::{address_part::AddressPart, status::PaymentStatus};
use super::{Record, RequestId, lists::ListCursor};
use crate::state::State;

mod address_part;
mod status;
pub(super) mod terms;

/// Maximum length of the search text, in bytes.
pub const MAX_TEXT: usize = 256;

/// Maximum number of words in the search text.
pub const MAX_WORDS: usize = 32;

/// Maximum number of payments on a page.
pub const MAX_LIMIT: u32 = 500;

/// Default number of payments on a page.
const DEFAULT_LIMIT: u32 = 100;

/// A payment search. All given conditions must hold; recipient, asset and amount must hold for the
/// same transfer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Search {
    /// Words of note, idempotency key or initiator, in any case and order, each whole or at least
    /// its first 3 characters; or at least the first 8 digits of a request id; or a transaction
    /// hash; or a recipient, or an [`AddressPart`] of one.
    pub text: Option<String>,
    /// Submitted at or after this time, Unix milliseconds.
    pub from_ms: Option<u64>,
    /// Submitted before this time, Unix milliseconds.
    pub until_ms: Option<u64>,
    /// Of this wallet.
    pub wallet: Option<String>,
    /// With a request in this state.
    pub state: Option<State>,
    /// With this status.
    pub status: Option<PaymentStatus>,
    /// On this chain.
    pub chain: Option<Chain>,
    /// To this address, or on Solana to a token account derived from it.
    pub recipient: Option<Address>,
    /// Of this asset.
    pub asset: Option<Asset>,
    /// Minimum amount, in base units.
    pub min_amount: Option<Amount>,
    /// Maximum amount, in base units.
    pub max_amount: Option<Amount>,
    /// After this cursor.
    pub after: Option<ListCursor>,
    /// Page size, capped at [`MAX_LIMIT`]; 0 means 100.
    pub limit: u32,
    /// Lists each payment once, under its primary version, instead of listing every request. A
    /// relayer's cancellation is no payment.
    pub group_versions: bool,
    /// Other meanings of `text`, such as a recipient's name. A payment also matches the text if it
    /// has the chain, recipient, asset and amount of one of them.
    #[doc(hidden)]
    pub alternatives: Vec<Self>,
}

/// An invalid search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{field} {why}")]
#[non_exhaustive]
pub struct BadSearch {
    /// The field of [`Search`].
    pub field: &'static str,
    /// The reason why it is invalid.
    pub why: &'static str,
}

impl Search {
    /// Validates the search.
    ///
    /// # Errors
    /// [`BadSearch`] for the first invalid field.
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
            0 => DEFAULT_LIMIT,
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
    /// The cursor for the next page. Only its absence means that there are no more results.
    pub next: Option<ListCursor>,
    /// Whether the page ended at its work limit or at the end of the indexed range. It may then be
    /// short or empty.
    pub partial: bool,
    /// The position of each payment in the list, for merging it with another.
    #[doc(hidden)]
    pub places: Vec<ListCursor>,
}

/// A request as listed in search results.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Payment {
    /// Digest of the intent.
    pub id: RequestId,
    /// State of the request.
    pub state: State,
    /// Status of the payment.
    pub status: PaymentStatus,
    /// Wallet of the intent.
    pub wallet: String,
    /// Chain of the intent, if it names one.
    pub chain: Option<Chain>,
    /// The initiator's name.
    pub initiator: String,
    /// Idempotency key of the request.
    pub idempotency_key: String,
    /// The initiator's note.
    pub note: String,
    /// Time of submission, Unix milliseconds.
    pub created_ms: u64,
    /// Time of the last change, Unix milliseconds.
    pub updated_ms: u64,
    /// Expiry time, Unix milliseconds.
    pub expires_ms: u64,
    /// Transfers in transaction order; empty if the transaction cannot be decoded.
    pub transfers: Vec<Transfer>,
    /// Approvers of this request and of its signed versions with the same transfers, sorted.
    pub approvers: Vec<String>,
    /// All versions of the payment, including this request, oldest first.
    pub versions: Vec<Version>,
    /// Requests that share a nonce or an outpoint with this one and are not versions of its
    /// payment.
    pub conflicts_with: Vec<RequestId>,
}

impl Payment {
    /// Describes the payment that a retry would repeat.
    #[doc(hidden)]
    #[must_use]
    pub fn of_retry(
        record: &Record,
        intent: &Intent,
        asset: Asset,
        to: Address,
        amount: Amount,
    ) -> Self {
        Self {
            id: record.id,
            state: record.state,
            status: PaymentStatus::of(record.state, None),
            wallet: intent.wallet.clone(),
            chain: Chain::parse(&intent.chain).ok(),
            initiator: intent.initiator.clone(),
            idempotency_key: intent.idempotency_key.clone(),
            note: intent.note.clone(),
            created_ms: record.status.created_ms,
            updated_ms: record.status.updated_ms,
            expires_ms: record.expires_ms,
            transfers: vec![Transfer { kind: Kind::Transfer, asset, to, amount }],
            approvers: Vec::new(),
            versions: Vec::new(),
            conflicts_with: Vec::new(),
        }
    }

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

/// One transfer out of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Transfer {
    /// The kind of transfer.
    pub kind: Kind,
    /// The asset.
    pub asset: Asset,
    /// The recipient.
    pub to: Address,
    /// The amount, in base units.
    pub amount: Amount,
}

impl Transfer {
    /// Returns whether it is a transfer of zero coins, as in a cancellation or a consolidation.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.kind == Kind::Transfer && self.amount.is_zero()
    }
}

/// Looks up a key's public data by key ID, which is needed to decode transactions.
pub type KeyFinder = Arc<dyn Fn(&[u8; 32]) -> Option<Arc<dyn WalletKeys>> + Send + Sync>;

/// The policy that the index has parsed last, with its hash.
pub(super) type LastPolicy = Mutex<Option<(Bytes, Arc<Document>)>>;

/// Progress of the payment index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Indexed {
    /// The newest requests are missing.
    Behind,
    /// Old requests are missing; a page that reaches them is [partial](Found::partial).
    Newest,
    /// All requests are indexed.
    All,
}
