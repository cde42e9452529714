//! English rendering of differences. Translations use the same section and key ids.

use core::fmt;

use super::{Action, Difference, Direction, FieldChange};
use crate::base::id::WalletId;
use crate::rules::document::amount_format::AmountFormat;
use crate::rules::document::words::Value;

/// Every [`Difference::part`], with its English name.
pub const PARTS: &[(&str, &str)] = &[
    ("document", "document"),
    ("governance", "governance"),
    ("ledger", "ledger"),
    ("group", "options for group"),
    ("person", "person"),
    ("credential", "credential"),
    ("machine", "machine"),
    ("guardian", "guardian"),
    ("gate", "risk gate"),
    ("relayer", "relayer"),
    ("observer", "observer"),
    ("wallet", "wallet"),
    ("smart_account", "smart account"),
    ("token", "token"),
    ("address", "allow-list entry"),
    ("address_list", "address list"),
    ("rule", "rule"),
    ("budget", "budget"),
    ("price", "price of"),
];

/// Every [`FieldChange::key`], with its English name.
pub const KEYS: &[(&str, &str)] = &[
    ("schema", "schema"),
    ("policy_id", "policy id"),
    ("cluster_id", "cluster"),
    ("not_before", "valid from"),
    ("reinstate", "suspensions lifted"),
    ("lift", "restrictions and block lists lifted"),
    ("retired_nodes", "permanently retired nodes"),
    ("tighten.quorum", "tightening quorum"),
    ("tighten.delay", "tightening delay"),
    ("loosen.quorum", "loosening quorum"),
    ("loosen.delay", "loosening delay"),
    ("freeze.any_of", "groups that may freeze"),
    ("unfreeze.quorum", "unfreeze quorum"),
    ("unfreeze.delay", "unfreeze delay"),
    ("reshare.quorum", "reshare quorum (if none, the loosening quorum)"),
    ("export.quorum", "key export quorum"),
    ("nodes", "quota holders"),
    ("names", "idempotency key retention"),
    (
        "ledger.acknowledgements",
        "acknowledgements of all transfers (if none, strict from schema 4 on)",
    ),
    ("passkeys", "passkeys accepted"),
    ("synced_passkeys", "synced passkeys accepted"),
    ("user_verification", "user verification required on security keys"),
    ("groups", "groups"),
    ("key", "public key"),
    ("may_count_as_human", "counts as a human approver"),
    ("top_ups_only", "may only send gas to deposit addresses"),
    ("ask", "approvals required when it answers ask"),
    ("timeout", "response timeout"),
    ("silence", "default answer on timeout"),
    ("retry_approvals", "approvals for retrying a transfer that may already be paid"),
    ("observers", "observers who together can allow a retry without approvals"),
    ("cancellations", "cancellations per wallet"),
    ("chain", "chain"),
    ("key_id", "signing key"),
    ("path", "derivation path"),
    ("children", "deposit addresses (sweeps to the main address are exempt from limits)"),
    ("max_change_index", "highest index of a change address"),
    ("vaults", "vaults (payments to them are exempt from limits and budgets)"),
    ("kinds", "kinds of transfer (transfer includes stake and own_account)"),
    ("max_fee", "maximum fee"),
    ("max_replacement_fee", "maximum replacement fee without new approvals"),
    ("fee_allowance", "amount counted for fees that a transaction does not bound"),
    ("refresh_every", "refresh interval"),
    ("name", "name"),
    ("decimals", "decimals"),
    ("entry_point", "entry point"),
    ("to", "address"),
    ("assets", "assets"),
    ("added", "date added"),
    ("usable_after", "usable after"),
    ("chains", "chains"),
    ("add.quorum", "quorum for additions"),
    ("add.delay", "delay of additions"),
    ("remove", "groups that may remove entries (if none, those that may freeze)"),
    ("effect", "effect"),
    ("match.wallet", "wallets"),
    ("match.kind", "kinds of transfer (transfer includes stake and own_account)"),
    ("match.to", "recipients"),
    ("match.initiator", "initiators"),
    ("match.initiator.group", "initiators are whoever is in group"),
    ("match.asset", "assets"),
    ("match.amount_over", "applies to amounts over"),
    ("match.contract", "contracts"),
    ("match.selector", "functions"),
    ("match.function", "function signature"),
    ("match.code_hash", "hashes of contract creation code"),
    ("match.domain", "typed data domains"),
    ("match.type", "typed data types"),
    ("match.fields", "field and argument bounds"),
    ("transfers", "transfers of the function"),
    ("limits", "limits"),
    ("require", "approvals"),
    ("delay", "signing delay"),
    ("delay_from", "signing delay starts at (if none, submission)"),
    ("expires", "expiry"),
    ("hours", "signing hours"),
    (
        "acknowledgements",
        "acknowledgements of this rule's transfers (before schema 4; if none, a majority)",
    ),
    ("match.except_to", "exempt recipients"),
    ("per", "counted separately for each (if none, one total)"),
    ("unit", "counted asset, on all its chains"),
    ("currency", "all assets, at their ceiling prices in"),
    ("each", "most in one request"),
    ("max", "most in the window"),
    ("count", "most payments in the window"),
    ("window", "rolling window"),
    ("other_assets", "other assets and unknown calls are exempt"),
    ("above", "beyond the budget"),
    ("ceiling", "ceiling for budgets"),
];

fn english(table: &[(&str, &'static str)], name: &'static str) -> &'static str {
    let found = table.iter().find(|(known, _)| *known == name);
    found.map_or(name, |(_, words)| words)
}

pub(super) fn list(format: &AmountFormat, values: &[Value]) -> String {
    if values.is_empty() {
        return "none".to_owned();
    }
    values.iter().map(|value| format.text(value)).collect::<Vec<_>>().join(", ")
}

impl Action {
    /// `added`, `changed` or `removed`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Changed => "changed",
            Self::Removed => "removed",
        }
    }
}

impl Direction {
    /// `loosens`, `neutral` or `tightens`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Loosens => "loosens",
            Self::Neutral => "neutral",
            Self::Tightens => "tightens",
        }
    }
}

impl FieldChange {
    /// The English name of the key.
    #[must_use]
    pub fn words(&self) -> &'static str {
        english(KEYS, self.key)
    }

    /// Describes the change. Unchanged list items are omitted so that they do not hide it.
    fn change(&self) -> String {
        let removed = self.removed();
        let added = self.added();
        let [old, new] = &self.formats;
        match (removed.is_empty(), added.is_empty()) {
            (true, true) => format!("now written as {}", list(new, &self.after)),
            (true, false) if !self.before.is_empty() => format!("now also {}", list(new, &added)),
            (false, true) if !self.after.is_empty() => format!("no longer {}", list(old, &removed)),
            _ => format!("was {}; now {}", list(old, &removed), list(new, &added)),
        }
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.action {
            Action::Added if self.name.is_empty() => "",
            Action::Added => "new ",
            Action::Changed => "",
            Action::Removed => "removed ",
        })?;
        f.write_str(english(PARTS, self.part))?;
        if !self.name.is_empty() {
            write!(f, " {}", self.name)?;
        }
        if self.fields.iter().any(|field| field.key == "limits") && !self.wallets.is_empty() {
            let noun = if self.wallets.len() == 1 { "wallet" } else { "wallets" };
            let names = Vec::from_iter(self.wallets.iter().map(WalletId::as_str));
            write!(f, " ({noun} {})", names.join(", "))?;
        }
        self.fields.iter().try_for_each(|field| {
            let [old, new] = &field.formats;
            match self.action {
                Action::Added => write!(f, "; {}: {}", field.words(), list(new, &field.after)),
                Action::Changed => write!(f, ", {}: {}", field.words(), field.change()),
                Action::Removed => write!(f, "; {}: {}", field.words(), list(old, &field.before)),
            }
        })
    }
}
