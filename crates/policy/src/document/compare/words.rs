//! English rendering of differences. Translations use the same section and key ids.

use core::fmt;

use super::{Action, Difference, Direction, FieldChange, Signers, Value};
use crate::chain::Asset;
use crate::document::{Limit, Scope};
use crate::id::PersonId;
use crate::reading::grouped;

/// Every [`Difference::part`], with its English name.
pub const PARTS: &[(&str, &str)] = &[
    ("document", "document"),
    ("governance", "governance"),
    ("ledger", "ledger"),
    ("group", "options of group"),
    ("person", "person"),
    ("credential", "credential"),
    ("machine", "machine"),
    ("guardian", "guardian"),
    ("gate", "risk gate"),
    ("wallet", "wallet"),
    ("token", "token"),
    ("address", "allow-list entry"),
    ("rule", "rule"),
];

/// Every [`FieldChange::key`], with its English name.
pub const KEYS: &[(&str, &str)] = &[
    ("policy_id", "policy id"),
    ("cluster_id", "cluster"),
    ("not_before", "earliest start"),
    ("reinstate", "suspensions that it ends"),
    ("lift", "restrictions and block lists that it ends"),
    ("tighten.quorum", "signers of a tightening"),
    ("tighten.delay", "wait of a tightening"),
    ("loosen.quorum", "signers of a loosening"),
    ("loosen.delay", "wait of a loosening"),
    ("freeze.any_of", "groups that may freeze"),
    ("unfreeze.quorum", "signers who end a freeze"),
    ("unfreeze.delay", "wait before a freeze ends"),
    ("reshare.quorum", "signers of a reshare (if none, those of a loosening)"),
    ("export.quorum", "signers who may export a key"),
    ("nodes", "nodes that keep the limits"),
    ("names", "life of an idempotency key"),
    ("passkeys", "passkeys count"),
    ("synced_passkeys", "synced passkeys count"),
    ("user_verification", "security keys must verify their user"),
    ("groups", "groups"),
    ("key", "public key"),
    ("may_count_as_human", "counts beside people"),
    ("ask", "approvals where it asks for people"),
    ("timeout", "time to answer"),
    ("silence", "no answer counts as"),
    ("chain", "chain"),
    ("key_id", "signing key"),
    ("path", "derivation path"),
    ("kinds", "kinds of transfer"),
    ("max_fee", "highest fee"),
    ("max_replacement_fee", "highest fee of a replacement without new approvals"),
    ("refresh_every", "time between refreshes"),
    ("name", "name"),
    ("decimals", "decimals"),
    ("to", "address"),
    ("assets", "assets"),
    ("added", "date of entry"),
    ("usable_after", "end of the cool-off"),
    ("effect", "effect"),
    ("match.wallet", "wallets"),
    ("match.kind", "kinds of transfer"),
    ("match.to", "recipients"),
    ("match.initiator", "initiators"),
    ("match.asset", "assets"),
    ("match.amount_over", "amount above which it applies"),
    ("match.contract", "contracts"),
    ("match.selector", "functions"),
    ("match.type", "types of typed data"),
    ("match.fields", "bounds on typed data"),
    ("limits", "limits"),
    ("require", "approvals"),
    ("delay", "wait before signing"),
    ("expires", "expiry"),
];

fn english(table: &[(&str, &'static str)], name: &'static str) -> &'static str {
    let found = table.iter().find(|(known, _)| *known == name);
    found.map_or(name, |(_, words)| words)
}

fn list(values: &[Value]) -> String {
    if values.is_empty() {
        return "none".to_owned();
    }
    values.iter().map(Value::to_string).collect::<Vec<_>>().join(", ")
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
        let (removed, added) = (self.removed(), self.added());
        match (removed.is_empty(), added.is_empty()) {
            (true, true) => format!("now written as {}", list(&self.after)),
            (true, false) if !self.before.is_empty() => format!("now also {}", list(&added)),
            (false, true) if !self.after.is_empty() => format!("no longer {}", list(&removed)),
            _ => format!("was {}; now {}", list(&removed), list(&added)),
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
        self.fields.iter().try_for_each(|field| match self.action {
            Action::Added => write!(f, "; {}: {}", field.words(), list(&field.after)),
            Action::Changed => write!(f, ", {}: {}", field.words(), field.change()),
            Action::Removed => write!(f, "; {}: {}", field.words(), list(&field.before)),
        })
    }
}

impl fmt::Display for Signers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let people: Vec<&str> = self.people.iter().map(PersonId::as_str).collect();
        write!(f, "{} of {} ({})", self.min, self.group, people.join(", "))
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allowlist => f.write_str("the allow-list"),
            Self::Amount(amount) => write!(f, "{} base units", grouped(*amount, 0)),
            // This cannot be mistaken for a name, because names contain no spaces.
            Self::Any => f.write_str("all of them"),
            Self::Flag(true) => f.write_str("yes"),
            Self::Flag(false) => f.write_str("no"),
            Self::Limit(limit) => write_limit(limit, f),
            Self::Period(period) => write!(f, "{period}"),
            Self::Quorum(one) => write!(f, "{} of {}", one.min, one.group),
            Self::Text(text) => f.write_str(text),
        }
    }
}

fn write_limit(limit: &Limit, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let Limit { scope, window, asset, max, count } = limit;
    let count = count.map(|count| format!("{count} transactions"));
    let max = max.map(|max| Value::Amount(max).to_string());
    write!(f, "at most {}", Vec::from_iter(count.into_iter().chain(max)).join(" and "))?;
    match asset {
        Some(Asset::Native) => f.write_str(" of the native coin")?,
        Some(token) => write!(f, " of {token}")?,
        None => {}
    }
    f.write_str(match scope {
        Scope::Asset => " from all wallets",
        Scope::Destination => " per recipient",
        Scope::Tx => " per transaction",
        Scope::Wallet => " per wallet",
    })?;
    window.map_or(Ok(()), |window| write!(f, " in {window}"))
}
