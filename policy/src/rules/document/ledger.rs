//! The `[ledger]` table: the quota holders for windowed limits, the acknowledgements of transfers,
//! and the retention of idempotency keys.
//!
//! The *quota holders* are the nodes among which each rolling limit is divided. A quorum of them
//! *acknowledges* each transaction that pays a transfer. Two *strict* quorums share an honest node,
//! and two majorities may not.

use std::collections::BTreeSet;

use super::Document;
use crate::base::cluster::{MAX_NODES, MIN_THRESHOLD};
use crate::base::problem::Problems;
use crate::base::time::Period;
use crate::base::toml_reader::Value;

/// The default retention period of idempotency keys.
const DEFAULT_KEY_RETENTION: &str = "365d";

/// The table `[ledger]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ledger {
    /// The node indices of the quota holders, at least two; `None` means all nodes.
    pub(super) quota_holders: Option<BTreeSet<u16>>,
    /// The retention period of idempotency keys.
    pub(super) key_retention: Period,
    /// Whether it has `acknowledgements = "majority"`.
    pub(super) accepts_majority: bool,
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            quota_holders: None,
            key_retention: Period::parse(DEFAULT_KEY_RETENTION).unwrap_or_default(),
            accepts_majority: false,
        }
    }
}

impl Document {
    /// Returns whether a node may release signature shares. With attested holders only a quota holder
    /// may: nobody waits for any other node to learn of a new list, so it could sign under an old one.
    #[must_use]
    pub fn may_sign(&self, node: u16) -> bool {
        let holders = self.quota_holders().filter(|_| self.has_attested_holders());
        !self.retired_nodes.contains(&node) && holders.is_none_or(|holders| holders.contains(&node))
    }

    /// Returns whether `[ledger]` chooses majority acknowledgements, which needs schema 4.
    #[must_use]
    pub const fn accepts_majority(&self) -> bool {
        self.ledger.accepts_majority
    }

    /// Returns whether every transfer needs strict acknowledgements, as is the default from schema
    /// 4 on. In earlier schemas only a rule can demand them.
    #[must_use]
    pub const fn has_strict_transfers(&self) -> bool {
        self.has_safe_meanings() && !self.accepts_majority()
    }
}

/// Parses the table. [`check_quota_holders`](crate::governance::check_quota_holders) checks that the cluster
/// has these nodes.
pub(super) fn read_ledger(
    value: &Value<'_, '_>,
    has_safe_meanings: bool,
    problems: &mut Problems<'_>,
) -> Option<Ledger> {
    let mut table = value.table(problems)?;
    let holders = table.optional("nodes", problems, |list, problems| {
        let nodes = read_nodes(list, problems)?;
        if nodes.len() < usize::from(MIN_THRESHOLD) {
            return list.fault(format!("name at least {MIN_THRESHOLD} nodes"), problems);
        }
        Some(nodes)
    });
    let key_retention = table.optional("names", problems, |v, p| v.parsed(p, Period::parse));
    let is_strict = table.optional("acknowledgements", problems, |value, problems| {
        if !has_safe_meanings {
            return value.fault("this key needs schema 4; run `quorate policy upgrade`", problems);
        }
        value.parsed(problems, parse_is_strict)
    });
    table.finish(problems);

    Some(Ledger {
        quota_holders: holders?,
        key_retention: key_retention?.unwrap_or_else(|| Ledger::default().key_retention),
        accepts_majority: is_strict? == Some(false),
    })
}

/// Parses a value of `acknowledgements`.
pub(super) fn parse_is_strict(text: &str) -> Result<bool, &'static str> {
    match text {
        "majority" => Ok(false),
        "strict" => Ok(true),
        _ => Err("acknowledgements must be \"majority\" or \"strict\""),
    }
}

/// Reads a list of node indices.
pub(super) fn read_nodes(
    list: &Value<'_, '_>,
    problems: &mut Problems<'_>,
) -> Option<BTreeSet<u16>> {
    list.set(problems, |item, problems| {
        let known = u16::try_from(item.number(problems)?).ok();
        match known.filter(|node| (1..=MAX_NODES).contains(&usize::from(*node))) {
            Some(node) => Some(node),
            None => item.fault(format!("a node index must be from 1 to {MAX_NODES}"), problems),
        }
    })
}
