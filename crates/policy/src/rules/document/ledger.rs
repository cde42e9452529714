//! The `[ledger]` table: the quota holders for windowed limits, and the retention of idempotency
//! keys.
//!
//! The *quota holders* are the nodes among which each rolling limit is divided.

use std::collections::BTreeSet;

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
}

impl Default for Ledger {
    fn default() -> Self {
        Self {
            quota_holders: None,
            key_retention: Period::parse(DEFAULT_KEY_RETENTION).unwrap_or_default(),
        }
    }
}

/// Parses the table. [`check_quota_holders`](crate::governance::check_quota_holders) checks that the cluster
/// has these nodes.
pub(super) fn read_ledger(value: &Value<'_, '_>, problems: &mut Problems<'_>) -> Option<Ledger> {
    let mut table = value.table(problems)?;
    let holders = table.optional("nodes", problems, |list, problems| {
        let nodes = read_nodes(list, problems)?;
        if nodes.len() < usize::from(MIN_THRESHOLD) {
            return list.fault(format!("name at least {MIN_THRESHOLD} nodes"), problems);
        }
        Some(nodes)
    });
    let key_retention = table.optional("names", problems, |v, p| v.parsed(p, Period::parse));
    table.finish(problems);

    Some(Ledger {
        quota_holders: holders?,
        key_retention: key_retention?.unwrap_or_else(|| Ledger::default().key_retention),
    })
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
