//! The values of a policy in English, for differences and restrictions.

use core::fmt;

use super::address_list::ListId;
use super::hours::Hours;
use super::{Limit, Requirement, Scope};
use crate::base::amount::{Amount, grouped};
use crate::base::time::Period;
use crate::chains::types::Asset;

/// One value of a key. `Display` writes it in English.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    quorate_node_only,
    expect(dead_code, unreachable_pub, reason = "a node writes only amounts and limits")
)]
pub enum Value {
    /// The entries of the allow-list.
    Allowlist,
    /// Base units.
    Amount(Amount),
    /// Everything matches.
    Any,
    /// Yes or no.
    Flag(bool),
    /// A limit of a rule.
    Limit(Limit),
    /// A duration.
    Period(Period),
    /// A number of approvals from a group.
    Quorum(Requirement),
    /// A name, address, key or timestamp. It is never translated.
    Text(String),
    /// A wait that starts with the approvals.
    AfterApprovals(Period),
    /// The approvals of either of two groups.
    Either(Requirement, Requirement),
    /// No approval lets a payment exceed the budget.
    HardCap,
    /// A wait that starts with the submission, and needs no approval.
    WithoutApproval(Period),
    /// The entries of an address list.
    List(ListId),
    /// The working hours of a rule.
    Hours(Hours),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Allowlist => f.write_str("the allow-list"),
            Self::Amount(amount) => write!(f, "{} base units", grouped(*amount, 0)),
            // This cannot be mistaken for a name, because names contain no spaces.
            Self::Any => f.write_str("any (unrestricted)"),
            Self::AfterApprovals(period) => {
                write!(f, "a wait of {} after the approvals", period.in_words())
            }
            Self::Either(first, other) => {
                write!(
                    f,
                    "either {} of {} or {} of {}",
                    first.min, first.group, other.min, other.group
                )
            }
            Self::HardCap => f.write_str("denied (hard cap)"),
            Self::Hours(hours) => write!(f, "{hours} ({})", hours.zone_rule()),
            Self::List(list) => write!(f, "address list {list}"),
            Self::Flag(true) => f.write_str("yes"),
            Self::Flag(false) => f.write_str("no"),
            Self::Limit(limit) => f.write_str(&limit_text(limit, None, Period::in_words)),
            Self::Period(period) => f.write_str(&period.in_words()),
            Self::Quorum(quorum) => write!(f, "{} of {}", quorum.min, quorum.group),
            Self::Text(text) => f.write_str(text),
            Self::WithoutApproval(period) => {
                write!(f, "a wait of {}, without approval", period.in_words())
            }
        }
    }
}

/// Describes a limit. `with_unit` is its maximum with a unit, which also names the asset.
pub(in crate::rules::document) fn limit_text(
    limit: &Limit,
    with_unit: Option<String>,
    period_text: fn(Period) -> String,
) -> String {
    let Limit { scope, window, asset, max, count } = limit;
    let count =
        count.map(|count| format!("{count} transaction{}", if count == 1 { "" } else { "s" }));
    let asset = match asset {
        Some(_) if with_unit.is_some() => String::new(),
        Some(Asset::Native) => " of the native coin".to_owned(),
        Some(token) => format!(" of {token}"),
        None => String::new(),
    };
    let max = with_unit.or_else(|| max.map(|max| Value::Amount(max).to_string()));
    let most = Vec::from_iter(count.into_iter().chain(max)).join(" and ");

    let scope = match scope {
        Scope::Asset => " from all wallets on each chain",
        Scope::Destination => " per recipient on each chain",
        Scope::Tx => " per transaction",
        Scope::Wallet => " per wallet",
    };
    let window = window.map(|window| format!(" in {}", period_text(window))).unwrap_or_default();
    format!("at most {most}{asset}{scope}{window}")
}
