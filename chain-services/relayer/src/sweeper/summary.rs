//! The result of one pass of the sweeper, as text and JSON.
//!
//! An *account* is a wallet's id, or `ID/7` for its deposit address (*child*) 7. A *consolidation*
//! is one Bitcoin transfer that sweeps many addresses.

use std::collections::BTreeMap;

use quorate_client::{TransferStatus, transfer::funded::FundedAddress};
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use serde_json::{Value, json};

use super::keys::is_open;
use crate::{
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::transfer::unproven,
};

/// The most skipped addresses that the text names for one reason.
const MAX_NAMED: usize = 50;

/// The reason that a balance above its threshold is not swept in a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SkipReason {
    Marked,
    OpenTransfer,
    TokensFirst,
    FeeTooHigh,
    AlreadySwept,
    FailedEarlier,
    Deferred,
}

impl SkipReason {
    /// Returns its name in JSON.
    const fn name(self) -> &'static str {
        match self {
            Self::Marked => "marked",
            Self::OpenTransfer => "open_transfer",
            Self::TokensFirst => "tokens_first",
            Self::FeeTooHigh => "fee_too_high",
            Self::AlreadySwept => "already_swept",
            Self::FailedEarlier => "failed_earlier",
            Self::Deferred => "deferred",
        }
    }

    const fn description(self) -> &'static str {
        match self {
            Self::Marked => {
                "block-listed funds or an unexplained gain; review them, then use `--amount all`"
            }
            Self::OpenTransfer => "a transfer is on its way",
            Self::TokensFirst => "the coins pay for the address's tokens first",
            Self::FeeTooHigh => "the amount would be below its fee cap",
            Self::AlreadySwept => "already sent, which the books do not show yet",
            Self::FailedEarlier => {
                "an earlier sweep failed, and is tried again later; see `quorate transfer list`"
            }
            Self::Deferred => "left for a later pass",
        }
    }
}

/// A sweep that a pass has submitted, or in a dry run would submit.
pub(super) struct Sweep {
    /// The sending account. That of a consolidation is the wallet's id.
    pub(super) wallet: String,
    pub(super) asset: Asset,
    /// For a consolidation, the balance of its addresses according to the books.
    pub(super) amount: Amount,
    pub(super) amount_text: String,
    pub(super) address_count: usize,
    /// The recipient, if it is a move to a vault.
    pub(super) vault: Option<Address>,
    /// `None` in a dry run.
    pub(super) status: Option<TransferStatus>,
}

impl Sweep {
    /// Returns whether the sweep has stopped without a transaction.
    pub(super) fn is_denied(&self) -> bool {
        let Some(status) = &self.status else { return false };
        !is_open(status) && status.transaction_hash.is_empty()
    }

    fn outcome(&self) -> &'static str {
        match &self.status {
            None => "planned",
            Some(_) if self.is_denied() => "denied",
            Some(_) => "submitted",
        }
    }

    fn line(&self) -> String {
        let mut line = format!("{:<9} {:<16} {}", self.outcome(), self.wallet, self.amount_text);

        let is_consolidation = !self.wallet.contains('/');
        if let Some(vault) = self.vault {
            line += &format!(" to vault {vault}");
        } else if is_consolidation {
            let noun = if self.address_count == 1 { "address" } else { "addresses" };
            line += &format!(" from {} deposit {noun}", self.address_count);
        }

        if let Some(status) = &self.status {
            line += &format!("  {}", status.id);
            if let Some(reason) = status.reasons.first() {
                line += &format!("  {}", reason.message);
            }
        }
        printable(&line)
    }

    fn json(&self) -> Value {
        let status = self.status.as_ref();
        json!({
            "wallet": self.wallet,
            "asset": self.asset.to_string(),
            "amount": self.amount.to_string(),
            "amount_text": self.amount_text,
            "addresses": self.address_count,
            "vault": self.vault.map(|vault| vault.to_string()),
            "outcome": self.outcome(),
            "transfer_id": status.map(|status| status.id.to_string()),
            "detail": status.map(|status| &status.detail),
        })
    }
}

/// An error that kept a wallet or a deposit address from being swept.
struct SweepFailure {
    account: String,
    fail: Fail,
}

/// The sweeps of a pass, and the reasons against the others.
#[derive(Default)]
pub(super) struct Summary {
    sweeps: Vec<Sweep>,
    /// The skipped accounts, once for each asset.
    skipped: BTreeMap<SkipReason, Vec<String>>,
    failures: Vec<SweepFailure>,
    /// The wallets of which the books have no entry.
    wallets_without_rows: Vec<String>,
}

impl Summary {
    pub(super) fn add(&mut self, sweep: Sweep) {
        self.sweeps.push(sweep);
    }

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

    pub(super) fn add_failure(&mut self, account: &str, fail: Fail) {
        // An error must not get the exit code of a denial, because it does not prove one.
        self.failures.push(SweepFailure { account: account.to_owned(), fail: unproven(fail) });
    }

    pub(super) fn add_wallet_without_rows(&mut self, wallet: &str) {
        self.wallets_without_rows.push(wallet.to_owned());
    }

    pub(super) fn reply(&self, is_dry_run: bool) -> Reply {
        Reply::new(self.text(), self.json(is_dry_run)).exit(self.exit())
    }

    fn text(&self) -> String {
        let mut lines: Vec<String> = self.sweeps.iter().map(Sweep::line).collect();
        for (reason, accounts) in &self.skipped {
            lines.push(format!("{:<9} {}: {}", "skipped", accounts.len(), reason.description()));
            lines.push(format!("{:<9} {}", "", list_accounts(accounts)));
        }
        for SweepFailure { account, fail } in &self.failures {
            lines.push(printable(&format!("{:<9} {account:<16} {}", "failed", fail.message)));
        }
        for wallet in &self.wallets_without_rows {
            lines.push(format!(
                "the books have no rows of wallet {wallet}; \
                 if it has deposits, check that the watcher runs"
            ));
        }

        if lines.is_empty() {
            return "no deposit address is above its threshold, and no wallet above a ceiling"
                .to_owned();
        }
        lines.join("\n")
    }

    fn json(&self, is_dry_run: bool) -> Value {
        let sweeps: Vec<Value> = self.sweeps.iter().map(Sweep::json).collect();

        let mut skipped_counts = BTreeMap::new();
        let mut skipped_addresses = BTreeMap::new();
        for (reason, accounts) in &self.skipped {
            skipped_counts.insert(reason.name(), accounts.len());
            skipped_addresses.insert(reason.name(), accounts);
        }

        let mut failures = Vec::new();
        for SweepFailure { account, fail } in &self.failures {
            failures.push(json!({"wallet": account, "message": fail.message}));
        }

        json!({
            "sweeps": sweeps,
            "skipped": skipped_counts,
            "skipped_addresses": skipped_addresses,
            "failures": failures,
            "wallets_without_rows": self.wallets_without_rows,
            "dry_run": is_dry_run,
        })
    }

    fn exit(&self) -> Exit {
        if let Some(first) = self.failures.first() {
            first.fail.exit
        } else if self.sweeps.iter().any(Sweep::is_denied) {
            Exit::Denied
        } else {
            Exit::Done
        }
    }
}

/// Lists the first [`MAX_NAMED`] accounts.
fn list_accounts(accounts: &[String]) -> String {
    let mut names: Vec<&str> = accounts.iter().take(MAX_NAMED).map(String::as_str).collect();
    if accounts.len() > MAX_NAMED {
        names.push("and more, which --json lists");
    }
    names.join(", ")
}
