//! The highest `max_change_index` that each wallet ever had.
//!
//! Coins stay at a change address after the bound is lowered or removed, so the earlier policy
//! versions count too, including those that this watcher never saw in force.

use std::collections::BTreeMap;

use quorate_client::{Client, Error, Fix, admin::Wallet};
use quorate_policy::{document::Document, internal::deposit::max_change_index_of};

use crate::{chains::driver::Digest, programs::cluster::parse_policy};

/// The highest bounds in the policy versions that have been read.
#[derive(Default)]
pub(super) struct ChangeBounds {
    /// By key id and path, because a renamed wallet keeps its addresses.
    highest: BTreeMap<(Digest, Vec<u32>), u32>,
    /// All versions up to this one have been read.
    read_version: u64,
}

impl ChangeBounds {
    pub(super) fn of(&self, wallet: &Wallet) -> Option<u32> {
        self.highest.get(&(wallet.key_id, wallet.path.indices().to_vec())).copied()
    }

    /// Reads the active policy and its unread predecessors. After an error, the next call resumes.
    pub(super) async fn update(&mut self, client: &Client, active: &Document) -> Result<(), Error> {
        self.add(active);
        for version in self.read_version.saturating_add(1)..active.version() {
            match client.policy(version).await {
                Ok(earlier) => self.add(&parse_policy(&earlier.document)?),
                Err(Error::Fix(Fix::Unknown { .. })) => {
                    tracing::warn!(
                        version,
                        "the coordinator lacks a policy version; its max_change_index is ignored"
                    );
                }
                Err(error) => return Err(error),
            }
            self.read_version = version;
        }
        self.read_version = active.version();
        Ok(())
    }

    fn add(&mut self, policy: &Document) {
        for wallet in policy.wallets().values() {
            if let Some(bound) = max_change_index_of(policy, &wallet.id) {
                let highest = self.highest.entry((wallet.key_id, wallet.path.clone())).or_default();
                *highest = bound.max(*highest);
            }
        }
    }
}
