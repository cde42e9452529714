//! The result of one pass of the sweeper.
//!
//! An *account* is a wallet's id, or `ID/7` for its deposit address (*child*) 7.

use std::collections::BTreeMap;

use quorate_client::{TransferStatus, transfer::funded::FundedAddress};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};

use super::{SweepError, keys::is_open};

/// The reason that a balance above its threshold is not swept in a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SkipReason {
    /// The address has block-listed funds or an unexplained gain.
    Marked,
    /// A transfer from it is on its way.
    OpenTransfer,
    /// Its coins must first pay for the sweeps of its tokens.
    TokensFirst,
    /// The amount would be below its fee cap.
    FeeTooHigh,
    /// It is swept, which the books do not show yet.
    AlreadySwept,
    /// An earlier sweep has failed, and the pause after it has not passed.
    FailedEarlier,
    /// The pass has no room for it.
    Deferred,
}

/// The kind of a transfer that the sweeper makes.
#[derive(Clone, Copy, Debug)]
pub enum SweepKind {
    /// From one deposit address to the main address.
    Address,
    /// One Bitcoin transfer that sweeps this many deposit addresses.
    Consolidation(usize),
    /// From the main address to this vault.
    VaultMove(Address),
}

/// A sweep that a pass has submitted, or in a dry run would submit.
#[derive(Debug)]
pub struct Sweep {
    /// The funds that it moves.
    pub kind: SweepKind,
    /// The sending account. That of a consolidation is the wallet's id.
    pub account: String,
    /// The coin or token.
    pub asset: Asset,
    /// For a consolidation, the balance of its addresses according to the books.
    pub amount: Amount,
    /// The amount with its unit.
    pub amount_text: String,
    /// `None` in a dry run.
    pub status: Option<TransferStatus>,
}

impl Sweep {
    /// Returns whether the sweep has stopped without a transaction.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        let Some(status) = &self.status else { return false };
        !is_open(status) && status.transaction_hash.is_empty()
    }
}

/// An error that kept a wallet or a deposit address from being swept.
#[derive(Debug)]
pub struct SweepFailure {
    /// The wallet or the address.
    pub account: String,
    /// The cause. It does not show that the transfer is unpaid.
    pub error: SweepError,
}

/// The sweeps of a pass, and the reasons against the others.
#[derive(Debug, Default)]
pub struct Summary {
    /// The new transfers.
    pub sweeps: Vec<Sweep>,
    /// The skipped accounts, once for each asset.
    pub skipped: BTreeMap<SkipReason, Vec<String>>,
    /// The errors, in the order in which they occurred.
    pub failures: Vec<SweepFailure>,
    /// The wallets of which the books have no entry.
    pub wallets_without_rows: Vec<String>,
}

impl Summary {
    pub(super) fn skip(&mut self, reason: SkipReason, wallet: &str, child: u32) {
        self.skip_account(reason, format!("{wallet}/{child}"));
    }

    pub(super) fn skip_account(&mut self, reason: SkipReason, account: String) {
        self.skipped.entry(reason).or_default().push(account);
    }

    pub(super) fn skip_all(
        &mut self,
        reason: SkipReason,
        wallet: &str,
        addresses: &[FundedAddress],
    ) {
        for address in addresses {
            self.skip(reason, wallet, address.child);
        }
    }

    pub(super) fn add_failure(&mut self, account: &str, error: SweepError) {
        self.failures.push(SweepFailure { account: account.to_owned(), error });
    }
}
