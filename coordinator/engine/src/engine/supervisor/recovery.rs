//! Follows restored and joining nodes while they catch up.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use quorate_proto::v1::{RecoveryQuery, RecoveryWait, RecoveryWaits};

use super::Supervisor;
use crate::{
    links::{Link, RecoveryStreams},
    tasks::join_all,
};

/// The interval at which the nodes' statuses are examined.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The time for which a caller waits for a node's answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

impl Supervisor {
    #[must_use]
    pub fn recovery_streams(&self) -> RecoveryStreams {
        self.recovery.clone()
    }

    /// Asks every connected node what it waits for.
    pub(crate) async fn recovery_waits(&self) -> RecoveryWaits {
        let ask = |link: Arc<Link>| async move {
            let asked = self.recovery.ask(&link, RecoveryQuery {});
            let answer = tokio::time::timeout(ANSWER_TIMEOUT, asked).await.ok().flatten();
            // A node speaks only for itself.
            let node = link.index().into();
            let waits = answer.unwrap_or_default().waits;
            waits.into_iter().map(move |wait| RecoveryWait { node, ..wait })
        };
        let answers = join_all(self.links.all().into_iter().map(ask)).await;
        RecoveryWaits { waits: answers.into_iter().flatten().collect() }
    }

    /// Exchanges records as soon as a node begins to attest them. After a total loss, that is how
    /// the coordinator gets its policy.
    pub(super) async fn follow_recoveries(self: Arc<Self>) {
        let follow = async {
            let mut digests = BTreeMap::new();
            loop {
                tokio::time::sleep(POLL_INTERVAL).await;
                let mut has_changed = false;
                for link in self.links.all() {
                    let Some(status) = link.status() else { continue };
                    let before = if status.catching_up.is_empty() {
                        digests.remove(&link.index())
                    } else {
                        digests.insert(link.index(), status.records.clone())
                    };
                    has_changed |= before.is_some_and(|before| before != status.records);
                }

                if has_changed {
                    for link in self.links.all() {
                        self.governance.sync_records(&link).await;
                    }
                }
            }
        };
        self.stopping.run_until_cancelled(follow).await;
    }
}
