//! The highest `max_change_index` that each wallet ever had.
//!
//! Coins stay at a change address after the bound is lowered or removed, so the earlier policy
//! versions count too, including those that this watcher never saw in force.

use std::collections::BTreeMap;

use quorate_chain_access::driver::Digest;
use quorate_client::{Client, Error, Fix, admin::Wallet};
use quorate_policy::document::{Document, change_bound::max_change_index_of};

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

    /// Reads the active policy, its unread predecessors and a pending successor. After an error, the
    /// next call resumes.
    pub(super) async fn update(&mut self, client: &Client, active: &Document) -> Result<(), Error> {
        // The key needs schema 3, and no later version can lower the schema.
        if active.schema() < 3 {
            return Ok(());
        }

        self.add(active);
        for version in self.read_version.saturating_add(1)..active.version() {
            match fetch(client, version).await? {
                Some(earlier) => self.add(&earlier),
                None => tracing::warn!(
                    version,
                    "cannot read an earlier policy version; if it had a higher max_change_index, set that value again"
                ),
            }
            self.read_version = version;
        }
        self.read_version = active.version();

        // A higher bound is watched during its delay, before any change can go there.
        if !self.highest.is_empty()
            && let Some(pending) = fetch(client, active.version().saturating_add(1)).await?
        {
            self.add(&pending);
        }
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

/// Returns a policy version, unless the coordinator lacks it or this build cannot parse it.
async fn fetch(client: &Client, version: u64) -> Result<Option<Document>, Error> {
    match client.policy(version).await {
        Ok(info) => Ok(Document::parse(&info.document).ok()),
        Err(Error::Fix(Fix::Unknown { .. })) => Ok(None),
        Err(error) => Err(error),
    }
}
