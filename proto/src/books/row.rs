//! One change of one balance.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::SignedAmount;

/// The mark of both rows of an *own payment*: one from a watched address to a deposit address.
pub const OWN_PAYMENT_MARK: &str = "internal";

/// The cause of a row.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum RowKind {
    /// The balance from before the address was in the books.
    Opening,
    /// Spendable funds from an address that is not watched, or from an own payment.
    Deposit,
    /// Funds that cannot be spent, or not yet.
    Held,
    /// Funds sent to an address that is not watched, or in an own payment.
    Withdrawal,
    /// Either side of a transfer from a deposit address to a main address.
    Sweep,
    /// Either side of a transfer of gas from a main address to its deposit address.
    TopUp,
    /// Either side of any other transfer between watched addresses, or a gain in the address's own
    /// transaction.
    Internal,
    /// A transaction's fee.
    Fee,
    /// Coins locked in a Solana account, or returned from one.
    Rent,
    /// A change in the balance of a rebasing token.
    Adjustment,
    /// A difference from the chain's balance whose cause was not found.
    Unexplained,
    /// A kind that a newer watcher has written. It counts in balances, and is never credited.
    #[default]
    #[serde(other)]
    Unknown,
}

impl RowKind {
    /// Every kind that a watcher writes, in the order of a statement's summary.
    pub const ALL: &'static [Self] = &[
        Self::Opening,
        Self::Deposit,
        Self::Held,
        Self::Withdrawal,
        Self::Sweep,
        Self::TopUp,
        Self::Internal,
        Self::Fee,
        Self::Rent,
        Self::Adjustment,
        Self::Unexplained,
    ];

    /// Returns its name in a page.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Opening => "opening",
            Self::Deposit => "deposit",
            Self::Held => "held",
            Self::Withdrawal => "withdrawal",
            Self::Sweep => "sweep",
            Self::TopUp => "top_up",
            Self::Internal => "internal",
            Self::Fee => "fee",
            Self::Rent => "rent",
            Self::Adjustment => "adjustment",
            Self::Unexplained => "unexplained",
            Self::Unknown => "unknown",
        }
    }

    /// Returns the kind with this name, or else [`Self::Unknown`].
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        Self::ALL.iter().copied().find(|kind| kind.as_str() == name).unwrap_or_default()
    }
}

impl fmt::Display for RowKind {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(self.as_str())
    }
}

/// A final change of one address's balance of one asset. It is never edited; a correction is a
/// further row.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Row {
    /// 64 hexadecimal digits, unique in a book. A deposit has the `movement_id` of its webhooks.
    pub id: String,
    /// The cause.
    pub kind: RowKind,
    /// The chain, such as `ethereum:1`.
    pub chain: String,
    /// The block's height, or Solana's slot. A later row can name an earlier block.
    pub block: u64,
    /// The block's time.
    pub time_ms: u64,
    /// The wallet selector: `ID`, or `ID/7` for deposit address 7.
    pub wallet: String,
    /// The watched address.
    pub address: String,
    /// The asset, as in the policy.
    pub asset: String,
    /// The change, in base units.
    pub amount: SignedAmount,
    /// The transaction, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transaction_hash: Option<String>,
    /// The request for which the nodes signed that transaction, in hexadecimal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request_id: Option<String>,
    /// The sender of a gain or the recipient of a loss, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub counterparty: Option<String>,
    /// Warnings, such as `block_list`, `lookalike` or `unscreened`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub marks: Vec<String>,
    /// The id of the row that this one cancels. It has that row's kind and the opposite amount.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverses: Option<String>,
    /// The block's hash, for coins from contracts. Their id depends on the height, so only the hash
    /// shows that the chain has moved them to another block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block_hash: Option<String>,
}

impl Row {
    /// Returns whether it is a deposit to credit, once per [`Self::id`], to the owner of
    /// [`Self::address`]. Check [`Self::marks`] against your own rules first.
    #[must_use]
    pub fn is_creditable(&self) -> bool {
        self.kind == RowKind::Deposit && self.amount.is_positive() && self.reverses.is_none()
    }

    /// Returns whether it is a side of a payment from a watched address to a deposit address.
    #[must_use]
    pub fn is_own_payment(&self) -> bool {
        matches!(self.kind, RowKind::Deposit | RowKind::Withdrawal)
            && self.has_mark(OWN_PAYMENT_MARK)
    }

    /// Returns the wallet's id.
    #[must_use]
    pub fn wallet_id(&self) -> &str {
        self.wallet.split_once('/').map_or(&self.wallet, |(id, _)| id)
    }

    /// Returns the index of the deposit address, or `None` for another address of the wallet.
    #[must_use]
    pub fn child(&self) -> Option<u32> {
        self.wallet.split_once('/')?.1.parse().ok()
    }

    /// Returns whether it has this mark.
    #[must_use]
    pub fn has_mark(&self, mark: &str) -> bool {
        self.marks.iter().any(|present| present == mark)
    }
}
