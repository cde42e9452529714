//! Collects the evidence from which a verifier decides whether the cluster is fit for funds.

use std::{sync::Arc, time::Duration};

use prost::bytes::Bytes;
use quorate_policy::document::relayer::relayers;
use quorate_proto::{
    v1::{
        BackupQuery, BackupStatement, FailedCheck, FitnessEvidence, NodeStatement, NodeStatus,
        node_query, node_reply,
    },
    verdict::name_nodes,
};
use tokio::{sync::Mutex, time::Instant};

use super::Supervisor;
use crate::{clock, links::Link, tasks::join_all};

/// The time for which a caller waits for a node, and for the store.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// The fewest days for which a node's certificate must still be valid.
const MIN_CERTIFICATE_DAYS: i64 = 14;

/// The time after the end of its lease for which a relayer counts as busy, and not as stopped.
const RELAYER_GRACE_MS: u64 = 30_000;

/// The pause between two queries for statements, for each key of the cluster.
const PAUSE_PER_KEY: Duration = Duration::from_micros(100);

/// Spaces out the queries of all callers. A node lists its keys under the lock that signing needs,
/// so the pause grows with their number.
#[derive(Default)]
pub(super) struct StatementQueue {
    next_turn: Mutex<Option<Instant>>,
}

impl StatementQueue {
    async fn wait_for_turn(&self, keys: usize) {
        let mut next_turn = self.next_turn.lock().await;
        if let Some(turn) = *next_turn {
            tokio::time::sleep_until(turn).await;
        }
        let pause = PAUSE_PER_KEY.saturating_mul(u32::try_from(keys).unwrap_or(u32::MAX));
        *next_turn = Instant::now().checked_add(pause);
    }
}

fn failed(reason: &str, message: String, hint: &str) -> FailedCheck {
    FailedCheck { reason: reason.to_owned(), message, hint: hint.to_owned() }
}

async fn statement(link: Arc<Link>, challenge: Bytes) -> Option<NodeStatement> {
    let query = node_query::Kind::Backups(BackupQuery { challenge });
    match link.query(query, ANSWER_TIMEOUT).await {
        Ok(node_reply::Kind::Backups(BackupStatement { report, signature })) => {
            Some(NodeStatement { node: link.index().into(), report, signature })
        }
        _ => None,
    }
}

impl Supervisor {
    /// Asks the connected nodes for their backup statements, and runs the coordinator's checks.
    pub(crate) async fn fitness_evidence(&self, challenge: Bytes) -> FitnessEvidence {
        let keys = self.key_lifecycle.keys().all().len();
        self.statement_queue.wait_for_turn(keys).await;

        let links = self.links.all().into_iter();
        let statements = join_all(links.map(|link| statement(link, challenge.clone())));
        let statements = statements.await.into_iter().flatten().collect();

        let readiness = self.readiness();
        let blockers = readiness.blockers.into_iter();
        let mut failed_checks = Vec::from_iter(
            blockers.map(|blocker| failed(&blocker.reason, blocker.message, &blocker.hint)),
        );
        if failed_checks.is_empty() && (readiness.spare_nodes < 0 || self.has_key_without_spare()) {
            let message = "no node is spare for some key or rule".to_owned();
            failed_checks.push(failed("no_spare", message, "see `quorate node status`"));
        }
        failed_checks.extend(self.check_nodes());
        failed_checks.extend(self.check_relayers().await);
        FitnessEvidence { statements, failed_checks }
    }

    /// Returns whether the loss of one more node would stop a key that does not need all members.
    fn has_key_without_spare(&self) -> bool {
        let policy = self.governance.policy().ok();
        let available = self.available_nodes(policy.as_deref(), false);
        self.key_lifecycle.keys().all().iter().filter(|key| !key.ended).any(|key| {
            let params = key.package.params();
            let members = self.available_members(key, &available).len();
            params.threshold() < params.parties() && members <= usize::from(params.threshold())
        })
    }

    fn check_nodes(&self) -> Vec<FailedCheck> {
        let nodes_where = |matches: fn(&NodeStatus) -> bool| {
            let mut links = self.links.all();
            links.retain(|link| link.status().is_some_and(|status| matches(&status)));
            name_nodes(links.iter().map(|link| link.index().into()))
        };

        let mut checks = Vec::new();
        if let Some(nodes) = nodes_where(|status| status.free_bytes < status.free_bytes_least) {
            let message = format!("writes fail or the disk is nearly full on {nodes}");
            checks.push(failed("node_storage", message, "check the host's disks and journal"));
        }
        if let Some(nodes) = nodes_where(|status| status.certificate_days < MIN_CERTIFICATE_DAYS) {
            let message =
                format!("the certificate expires within {MIN_CERTIFICATE_DAYS} days on {nodes}");
            checks.push(failed("certificate", message, "renew it with `quorate cert request`"));
        }
        checks
    }

    /// Reads the leases, because a relayer may poll another coordinator of the same store.
    async fn check_relayers(&self) -> Vec<FailedCheck> {
        let Ok(policy) = self.governance.policy() else { return Vec::new() };
        let since_ms = clock::now_ms().saturating_sub(RELAYER_GRACE_MS);
        let names =
            Vec::from_iter(relayers(policy.document()).map(|relayer| relayer.id.to_string()));
        let check = |name: String| async move {
            let lease = self.queries.transfer_store().has_lease(name.clone(), since_ms);
            if matches!(tokio::time::timeout(ANSWER_TIMEOUT, lease).await, Ok(Ok(true))) {
                return None;
            }
            Some(failed(
                "relayer",
                format!("relayer {name} is not polling"),
                "start it, or read its log",
            ))
        };
        join_all(names.into_iter().map(check)).await.into_iter().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::StatementQueue;

    #[tokio::test]
    async fn only_the_first_caller_passes_without_a_pause() {
        let queue = StatementQueue::default();
        // The pause for this many keys outlasts the test.
        let keys = 100_000_000;
        assert!(queue.wait_for_turn(keys).now_or_never().is_some());
        for _ in 0..2 {
            assert!(queue.wait_for_turn(keys).now_or_never().is_none());
        }
    }
}
