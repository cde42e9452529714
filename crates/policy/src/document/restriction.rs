//! A restriction: one deny, limit, delay or block list that holds beside the policy, under every version, until a version lifts it.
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
//! The text has no key by which anything could be allowed, and it is no version of the policy: it takes no number, voids no approval and
//! takes the place of nothing that waits. It is signed, kept and handed on as a version is, by the hash of its bytes.

mod in_force;

use core::fmt;
use std::collections::BTreeSet;

pub(crate) use self::in_force::{Blocked, InForce};
use super::compare::Value as Words;
use super::problem::Problems;
use super::reader::{Table, Value, shown};
use super::rule::{Destinations, Effect, Limit, Match, Rule, read_limit, read_match};
use super::{DocumentError, parse_toml};
use crate::chain::Address;
use crate::id::{ClusterId, PolicyId, RuleId, WalletId};
use crate::records::RecordId;
use crate::statement::{Common, PolicyConsent};
use crate::time::{Period, parse_utc};

/// How the text of a restriction begins, and that of no policy.
const BEGINNING: &str = "restriction = ";

/// The first line of a restriction.
pub const FIRST_LINE: &str = "restriction = 1";

/// The version that a consent to a restriction names. No policy has it.
pub const VERSION: u64 = 0;

/// The most bytes of a restriction that is no block list.
pub const MAX_RULE_BYTES: usize = 4 << 10;

/// The most bytes of a block list: it must fit one message between two nodes, beside their testimonies.
pub const MAX_LIST_BYTES: usize = 704 << 10;

/// The most addresses of one restriction. A longer list is several with one name.
pub const MAX_ADDRESSES: usize = 10_000;

/// The most characters of a reason or a source.
pub const MAX_LABEL: usize = 200;

/// A restriction that was read. Whether its signatures suffice is for a [`Book`](crate::records::Book).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restriction {
    /// The hash of its bytes, which a policy names to lift it.
    pub record: RecordId,
    /// The chain of policies that it restricts.
    pub policy_id: PolicyId,
    /// The cluster it is for.
    pub cluster_id: ClusterId,
    /// When its author says it was written, Unix milliseconds. It tells apart two that order the same.
    pub issued_ms: u64,
    /// Why, in printable ASCII.
    pub reason: Option<String>,
    /// What it orders.
    pub measure: Measure,
}

/// What a restriction orders. It is displayed in English.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Measure {
    /// Nothing is signed that names one of these addresses.
    BlockList(BlockList),
    /// A deny rule.
    Deny(Box<Rule>),
    /// A limit or a delay that applies to all that the policy allows the rule's wallets. The rule itself allows nothing.
    Bound(Box<Rule>),
}

/// Addresses with their origin.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockList {
    /// The list that they belong to.
    pub name: RuleId,
    /// Who published them, in printable ASCII.
    pub source: String,
    /// When, as `2026-12-01`.
    pub date: String,
    /// At least one, of any chains.
    pub addresses: BTreeSet<Address>,
}

impl Restriction {
    /// Whether a text is meant as a restriction and not as a version of the policy.
    #[must_use]
    pub fn is_one(bytes: &[u8]) -> bool {
        bytes.starts_with(BEGINNING.as_bytes())
    }

    /// Reads a restriction.
    ///
    /// # Errors
    /// Every fault with its line and path.
    pub fn parse(bytes: &[u8]) -> Result<Self, DocumentError> {
        parse_toml(bytes, MAX_LIST_BYTES, |table, problems| read(table, bytes, problems))
    }

    /// What its signer says.
    #[must_use]
    pub fn consent(&self, common: Common) -> PolicyConsent {
        PolicyConsent {
            common,
            policy_id: self.policy_id.to_string(),
            version: VERSION,
            policy: *self.record.as_bytes(),
        }
    }

    /// The addresses, if it is a block list.
    #[must_use]
    pub const fn block_list(&self) -> Option<&BlockList> {
        match &self.measure {
            Measure::BlockList(list) => Some(list),
            Measure::Bound(_) | Measure::Deny(_) => None,
        }
    }

    /// The rule, if it is no block list. Its name is `restriction:` and the first 16 digits of the record.
    #[must_use]
    pub fn rule(&self) -> Option<&Rule> {
        match &self.measure {
            Measure::BlockList(_) => None,
            Measure::Bound(rule) | Measure::Deny(rule) => Some(rule),
        }
    }
}

impl BlockList {
    /// How many of the addresses are Solana's, each of which stands for token accounts too.
    #[must_use]
    pub fn solana(&self) -> usize {
        let addresses = self.addresses.iter();
        addresses.filter(|one| one.solana().is_some()).count()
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
    let limit = table.optional("limit", p, read_limit);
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
            id,
            effect,
            matches,
            limits: Vec::from_iter(limit),
            require: Vec::new(),
            delay: delay.unwrap_or_default(),
            expires: None,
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
            let message = "a restriction has exactly one of deny, limit, delay and blocklist; wallet stands beside limit or delay";
            p.add(0, "", message);
            return None;
        }
    };
    if bytes.len() > MAX_RULE_BYTES && !matches!(measure, Measure::BlockList(_)) {
        let message = format!(
            "it has {} bytes; at most {MAX_RULE_BYTES} are allowed, and many addresses belong in a block list",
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
    let matches = read_match(value, problems)?;
    if matches.to == Destinations::Allowlist || !matches.fields.is_empty() {
        return value.fault("a deny names neither the allow-list nor fields", problems);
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

/// One text with an address on each line: a list of TOML would take several times the memory to read.
fn parse_addresses(text: &str) -> Result<BTreeSet<Address>, String> {
    if !(1..=MAX_ADDRESSES).contains(&text.lines().count()) {
        return Err(format!("a block list has 1 to {MAX_ADDRESSES} lines, each one address"));
    }
    let read = |line| Address::read(line).map_err(|error| format!("`{}`: {error}", shown(line)));
    text.lines().map(read).collect()
}

/// ` name a, b` for a key of a match that is there.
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
                    Some(limit) => write!(f, "{}", Words::Limit(limit.clone()))?,
                    None => write!(f, "a delay of {}", rule.delay)?,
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
        write_key(f, "contract", matches.contracts.as_ref())?;
        write_key(f, "selector", matches.selectors.as_ref())?;
        write_key(f, "type", matches.types.as_ref())?;
        let over = matches.amount_over.map(Words::Amount);
        over.map_or(Ok(()), |over| write!(f, "; over {over}"))
    }
}

impl fmt::Display for BlockList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, source, date, .. } = self;
        write!(f, "block list {name} (source {source:?}, dated {date})")
    }
}
