//! A restriction: one deny rule, limit, delay or block list that applies on top of every policy
//! version until a version lifts it.
//!
//! ```toml
//! restriction = 1
//! policy_id = "treasury-main"
//! cluster_id = "c-01"
//! issued = "2026-12-01T09:30:00Z"
//! reason = "alert 4711"
//! wallet = "eth"
//! delay = "2h"
//! ```
//!
//! The format cannot allow anything. A restriction is not a policy version: it has no version
//! number, invalidates no approval and replaces no pending version. Like a version, it is signed,
//! stored and replicated under the hash of its bytes.

pub mod in_force;
#[cfg(not(quorate_node_only))]
mod signing;

use core::fmt;
use std::collections::BTreeSet;

pub(crate) use self::in_force::{Blocked, InForce};
use super::amount_format::AmountFormat;
use super::notation::AmountContext;
use super::rule::{Effect, Limit, read_limit, read_match};
use super::words::Value as Words;
use super::{Destinations, Match, Rule, parse_toml};
use crate::base::id::{ClusterId, PolicyId, RuleId, WalletId};
use crate::base::problem::{DocumentError, Problems};
use crate::base::record_id::RecordId;
use crate::base::text::shown;
use crate::base::time::{Period, parse_utc};
use crate::base::toml_reader::{Table, Value};
use crate::chains::types::Address;

/// The prefix that distinguishes a restriction from a policy.
const BEGINNING: &str = "restriction = ";

/// The first line of a restriction.
pub const FIRST_LINE: &str = "restriction = 1";

/// The version number in a consent to a restriction. No policy version has it.
pub const VERSION: u64 = 0;

/// The maximum size of a restriction other than a block list, in bytes.
pub const MAX_RULE_BYTES: usize = 4 << 10;

/// The maximum size of a block list, in bytes. It must fit in one message between nodes, together
/// with their attestations.
pub const MAX_LIST_BYTES: usize = 704 << 10;

/// The maximum number of addresses in one restriction. A longer list is split into several
/// restrictions with the same name.
pub const MAX_ADDRESSES: usize = 10_000;

/// The maximum length of a reason or source, in characters.
pub const MAX_LABEL: usize = 200;

/// A parsed restriction. A [`RecordSet`](crate::records::RecordSet) checks its signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restriction {
    /// The hash of its bytes, which a policy names to lift it.
    pub record: RecordId,
    /// The policy that it restricts.
    pub policy_id: PolicyId,
    /// The cluster that it applies to.
    pub cluster_id: ClusterId,
    /// The issue time claimed by its author, in Unix milliseconds. It distinguishes otherwise
    /// identical restrictions.
    pub issued_ms: u64,
    /// The reason, in any script.
    pub reason: Option<String>,
    /// The measure that it imposes.
    pub measure: Measure,
}

/// The measure that a restriction imposes. `Display` writes it in English.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Measure {
    /// Blocks every request that mentions one of these addresses.
    BlockList(BlockList),
    /// A deny rule.
    Deny(Box<Rule>),
    /// A limit or delay on everything that the policy allows for the rule's wallets. The rule
    /// itself allows nothing.
    Bound(Box<Rule>),
}

/// Blocked addresses and their source.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockList {
    /// The name of the list.
    pub name: RuleId,
    /// The publisher, in any script.
    pub source: String,
    /// The publication date, such as `2026-12-01`.
    pub date: String,
    /// The addresses, on any chains; at least one.
    pub addresses: BTreeSet<Address>,
}

impl Restriction {
    /// Returns whether a text is a restriction rather than a policy version, judging by its prefix.
    #[must_use]
    pub fn is_one(bytes: &[u8]) -> bool {
        bytes.starts_with(BEGINNING.as_bytes())
    }

    /// Parses a restriction.
    ///
    /// # Errors
    /// Every problem with its line and path.
    pub fn parse(bytes: &[u8]) -> Result<Self, DocumentError> {
        parse_toml(bytes, MAX_LIST_BYTES, |table, problems| read(table, bytes, problems))
    }

    /// The addresses, if it is a block list.
    #[must_use]
    pub const fn block_list(&self) -> Option<&BlockList> {
        match &self.measure {
            Measure::BlockList(list) => Some(list),
            Measure::Bound(_) | Measure::Deny(_) => None,
        }
    }

    /// Returns the rule, or `None` for a block list. Its id is `restriction:` followed by the first
    /// 16 digits of the record id.
    #[must_use]
    pub fn rule(&self) -> Option<&Rule> {
        match &self.measure {
            Measure::BlockList(_) => None,
            Measure::Bound(rule) | Measure::Deny(rule) => Some(rule),
        }
    }
}

impl BlockList {
    /// Returns the number of Solana addresses. Each also covers its token accounts.
    #[must_use]
    pub fn solana(&self) -> usize {
        let addresses = self.addresses.iter();
        addresses.filter(|address| address.solana().is_some()).count()
    }
}

fn read(mut table: Table<'_, '_>, bytes: &[u8], p: &mut Problems<'_>) -> Option<Restriction> {
    let record = RecordId::of_text(bytes);
    let schema = table.required("restriction", p, |v, p| match v.number(p)? {
        1 if Restriction::is_one(bytes) => Some(()),
        _ => v.fault(format!("the first line must be `{FIRST_LINE}`"), p),
    });
    let policy_id = table.required("policy_id", p, |v, p| v.parsed(p, PolicyId::parse));
    let cluster_id = table.required("cluster_id", p, |v, p| v.parsed(p, ClusterId::parse));
    let issued_ms = table.required("issued", p, |v, p| v.parsed(p, parse_utc));
    let reason = table.optional("reason", p, |v, p| v.label(MAX_LABEL, p));

    let wallets = table.optional("wallet", p, |v, p| v.one_or_more(p, WalletId::parse));
    let limit = table.optional("limit", p, |v, p| read_limit(v, None, p));
    let delay = table.optional("delay", p, |v, p| match v.parsed(p, Period::parse)? {
        Period::ZERO => v.fault("delay must be longer than zero", p),
        delay => Some(delay),
    });
    let deny = table.optional("deny", p, read_deny);
    let list = table.optional("blocklist", p, read_list);
    table.finish(p);

    let short: String = record.to_string().chars().take(16).collect();
    let id = RuleId::parse(&format!("restriction:{short}")).ok()?;
    let rule = |effect, matches, limit: Option<Limit>, delay: Option<Period>| {
        Box::new(Rule {
            effect,
            matches,
            limits: Vec::from_iter(limit),
            delay: delay.unwrap_or_default(),
            ..Rule::requiring(id, Vec::new())
        })
    };

    let measure = match (wallets?, limit?, delay?, deny?, list?) {
        (None, None, None, None, Some(list)) => Measure::BlockList(list),
        (None, None, None, Some(deny), None) => Measure::Deny(rule(Effect::Deny, deny, None, None)),
        (wallets, limit, delay, None, None) if limit.is_some() != delay.is_some() => {
            let matches = Match { wallets, ..Match::default() };
            Measure::Bound(rule(Effect::Allow, matches, limit, delay))
        }
        _ => {
            let message = "a restriction must have exactly one of deny, limit, delay and blocklist; wallet is allowed only with limit or delay";
            p.add(0, "", message);
            return None;
        }
    };

    if bytes.len() > MAX_RULE_BYTES && !matches!(measure, Measure::BlockList(_)) {
        let message = format!(
            "the restriction has {} bytes; at most {MAX_RULE_BYTES} are allowed; use a block list for many addresses",
            bytes.len()
        );
        p.add(0, "", message);
    }

    schema?;
    Some(Restriction {
        record,
        policy_id: policy_id?,
        cluster_id: cluster_id?,
        issued_ms: issued_ms?,
        reason: reason?,
        measure,
    })
}

fn read_deny(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Match> {
    let matches = read_match(value, &AmountContext::base_units(), problems)?;
    if matches.to.is_list() {
        return value.fault("a deny restriction cannot name an address list", problems);
    }
    if matches.to == Destinations::Allowlist || !matches.fields.is_empty() {
        return value.fault("a deny restriction cannot use the allow-list or fields", problems);
    }
    Some(matches)
}

fn read_list(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<BlockList> {
    let mut table = value.table(problems)?;
    let name = table.required("name", problems, |v, p| v.parsed(p, RuleId::parse));
    let source = table.required("source", problems, |v, p| v.label(MAX_LABEL, p));
    let date = table.required("date", problems, |v, p| {
        v.parsed(p, |text| {
            parse_utc(&format!("{text}T00:00:00Z"))
                .map(|_| text.to_owned())
                .map_err(|_| "date must be a day such as \"2026-12-01\"")
        })
    });
    let addresses = table.required("addresses", problems, |v, p| v.parsed(p, parse_addresses));
    table.finish(problems);
    Some(BlockList { name: name?, source: source?, date: date?, addresses: addresses? })
}

/// Parses one address per line. A TOML array would take several times as much memory to parse.
fn parse_addresses(text: &str) -> Result<BTreeSet<Address>, String> {
    if !(1..=MAX_ADDRESSES).contains(&text.lines().count()) {
        return Err(format!(
            "a block list must have 1 to {MAX_ADDRESSES} lines, each with one address"
        ));
    }
    let read = |line| Address::read(line).map_err(|error| format!("`{}`: {error}", shown(line)));
    text.lines().map(read).collect()
}

/// Writes `; name a, b` if the match has this key.
fn write_key<T: fmt::Display>(
    f: &mut fmt::Formatter<'_>,
    name: &str,
    all: Option<&BTreeSet<T>>,
) -> fmt::Result {
    all.map_or(Ok(()), |all| {
        let all: Vec<String> = all.iter().map(T::to_string).collect();
        write!(f, "; {name} {}", all.join(", "))
    })
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Nodes write this text into their audit logs, so its periods keep the policy's syntax.
        self.write(&AmountFormat::default(), |period| period.to_string(), f)
    }
}

impl Measure {
    fn write(
        &self,
        format: &AmountFormat,
        period_text: fn(Period) -> String,
        f: &mut fmt::Formatter<'_>,
    ) -> fmt::Result {
        let matches = match self {
            Self::BlockList(list) => {
                return write!(f, "{} addresses on {list}", list.addresses.len());
            }
            Self::Deny(rule) if rule.matches == Match::default() => {
                return f.write_str("deny everything");
            }
            Self::Deny(rule) => {
                f.write_str("deny")?;
                &rule.matches
            }
            Self::Bound(rule) => {
                match rule.limits.first() {
                    Some(limit) => f.write_str(&format.limit(limit, period_text))?,
                    None => write!(f, "a delay of {}", period_text(rule.delay))?,
                }
                &rule.matches
            }
        };

        write_key(f, "wallet", matches.wallets.as_ref())?;
        write_key(f, "initiator", matches.initiators.as_ref())?;
        write_key(f, "kind", matches.kinds.as_ref())?;
        if let Destinations::Addresses(to) = &matches.to {
            write_key(f, "to", Some(to))?;
        }
        write_key(f, "asset", matches.assets.as_ref())?;
        write_key(f, "contract", matches.contracts.named())?;
        write_key(f, "selector", matches.selectors.named())?;
        write_key(f, "type", matches.types.as_ref())?;
        let over = matches.amount_over.map(|over| format.text(&Words::Amount(over)));
        over.map_or(Ok(()), |over| write!(f, "; over {over}"))
    }
}

impl fmt::Display for BlockList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, source, date, .. } = self;
        write!(f, "block list {name} (source {source:?}, dated {date})")
    }
}
