//! Counts the shares of a key that the nodes report, and their backups. The CLI and the console
//! decide from these counts whether the key's addresses are safe to fund.

use std::collections::BTreeMap;

use prost::bytes::Bytes;
use quorate_policy::{chain::Chain, installed::networks::is_test_network};

use super::MAX_CHECK_AGE_MS;
use crate::v1::BackupReport;

/// A node's signed report of its key share and of the share's backup.
#[derive(Debug)]
struct Share {
    sharing_id: Bytes,
    /// The recovery keys of its automatic backup.
    recovery_keys: Vec<Bytes>,
    is_backed_up: bool,
}

/// The active shares in the nodes' verified reports.
#[derive(Debug)]
pub struct ReportedShares {
    /// By key id, one for each node.
    shares: BTreeMap<Bytes, Vec<Share>>,
    cluster_threshold: u16,
    has_accepted_recovery_key: bool,
}

/// Too few backups to rebuild a key.
#[derive(Clone, Copy, Debug)]
pub struct BackupShortage {
    /// The most backups that combine.
    pub backed_up: usize,
    /// The number of shares that rebuild the key.
    pub needed: u16,
}

impl ReportedShares {
    /// Collects the shares. `accepted` is the recovery key of the accepted founding file.
    #[must_use]
    pub fn new(
        reports: &[BackupReport],
        cluster_threshold: u16,
        accepted: Option<&[u8; 32]>,
    ) -> Self {
        let mut shares = BTreeMap::<Bytes, Vec<Share>>::new();
        for report in reports {
            let are_backups_usable = are_backups_usable(report, accepted);
            // A dishonest node could list a key twice.
            let by_key: BTreeMap<_, _> =
                report.shares.iter().map(|share| (&share.key_id, share)).collect();
            for (key_id, share) in by_key {
                shares.entry(key_id.clone()).or_default().push(Share {
                    sharing_id: share.sharing_id.clone(),
                    recovery_keys: report.recovery_keys.clone(),
                    is_backed_up: share.is_saved && are_backups_usable,
                });
            }
        }
        Self { shares, cluster_threshold, has_accepted_recovery_key: accepted.is_some() }
    }

    /// Returns the number of nodes that hold a share of a key.
    #[must_use]
    pub fn holders(&self, key_id: &[u8]) -> usize {
        self.shares.get(key_id).map_or(0, Vec::len)
    }

    /// Returns the shortage if funds on a chain could be lost with the nodes. A test network needs
    /// no backups.
    #[must_use]
    pub fn backup_shortage(
        &self,
        key_id: &[u8],
        key_threshold: u16,
        chain: Chain,
    ) -> Option<BackupShortage> {
        let needed = key_threshold.max(self.cluster_threshold);
        let backed_up = self.shares.get(key_id).map_or(0, |shares| self.count_backups(shares));
        if is_test_network(chain) || backed_up >= usize::from(needed) {
            return None;
        }
        Some(BackupShortage { backed_up, needed })
    }

    /// Returns the most backups that combine: those of one sharing, for one recovery key.
    fn count_backups(&self, shares: &[Share]) -> usize {
        let backed_up = || shares.iter().filter(|share| share.is_backed_up);
        let combine = |share: &Share, other: &Share| {
            share.sharing_id == other.sharing_id
                && (self.has_accepted_recovery_key || share.recovery_keys == other.recovery_keys)
        };
        let counts =
            backed_up().map(|share| backed_up().filter(|other| combine(share, other)).count());
        counts.max().unwrap_or(0)
    }
}

/// Returns whether a node's backups were checked recently and are for the accepted recovery key. A
/// report does not name the recovery key of manual backups.
fn are_backups_usable(report: &BackupReport, accepted: Option<&[u8; 32]>) -> bool {
    let has_key = |key: &[u8; 32]| report.recovery_keys.iter().any(|listed| listed[..] == key[..]);
    report.check_age_ms <= MAX_CHECK_AGE_MS
        && (report.recovery_keys.is_empty() || accepted.is_none_or(has_key))
}
