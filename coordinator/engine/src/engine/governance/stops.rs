//! Delivers a stop to the nodes, and decides whether it holds.
//!
//! A stop succeeds only if it has not ended and fewer than a threshold of nodes lack it, so that
//! they cannot sign without a node that enforces it. A failure undoes nothing.

use std::sync::Arc;

use quorate_policy::records::{GovernanceRecord, book::stops::StopError};
use quorate_proto::v1::{self, Failure, FailureCode, coordinator_frame, node_frame};

use super::{
    Governance,
    freeze::ACTION_TIMEOUT,
    now,
    policies::{INSTALL_TIMEOUT, off_runtime},
};
use crate::{
    links::{CallError, Link},
    tasks::join_all,
};

/// Returns the nodes that lack a record, each with the reason.
pub(super) fn failures(nodes: &[v1::NodePolicy]) -> impl Iterator<Item = (u32, &Failure)> {
    nodes.iter().filter_map(|node| Some((node.index, node.failure.as_ref()?)))
}

/// Returns the numbers of the nodes that lack a record.
pub(super) fn lacking(nodes: &[v1::NodePolicy]) -> Vec<u32> {
    failures(nodes).map(|(index, _)| index).collect()
}

/// Describes one of the [`failures`].
pub(super) fn describe_failure((index, failure): (u32, &Failure)) -> String {
    format!("node {index} lacks it: {}", failure.message)
}

/// Describes the nodes that have not stored a stop. One that answers `CONFLICT` has stored it.
fn undelivered(nodes: &[v1::NodePolicy]) -> impl Iterator<Item = String> {
    failures(nodes)
        .filter(|(_, failure)| failure.code() != FailureCode::Conflict)
        .map(describe_failure)
}

/// Converts the reason why a stop is not in force into a failure for the caller.
pub(super) fn stop_failure(error: StopError) -> Failure {
    Failure::new(FailureCode::Conflict, error.to_string()).hint(error.hint())
}

/// Builds the answer of a node that did not take a record. `None` is a response of the wrong type.
pub(super) fn failed_answer(link: &Link, error: Option<CallError>) -> v1::NodePolicy {
    let failure = match error {
        None => Failure::new(FailureCode::Malformed, CallError::WrongKind.to_string()),
        Some(CallError::Refused(failure, _)) => *failure,
        Some(error) => Failure::new(FailureCode::TimedOut, error.to_string()),
    };
    v1::NodePolicy { index: link.index().into(), state: None, failure: Some(failure) }
}

/// Sends a stop to one node. The answer has a failure unless the stop is in force there.
async fn send_stop(link: &Link, record: &GovernanceRecord) -> v1::NodePolicy {
    let v1::Record { document, statements } = record.into();
    let answer = match record {
        GovernanceRecord::Action(_) => link.call(
            coordinator_frame::Body::Action(v1::GovernanceAction { statements }),
            ACTION_TIMEOUT,
        ),
        GovernanceRecord::Policy(_) => {
            let install = v1::InstallPolicy { document, signatures: statements };
            link.call(coordinator_frame::Body::InstallPolicy(install), INSTALL_TIMEOUT)
        }
    };

    let state = match answer.await {
        Ok(node_frame::Body::PolicyState(state)) => Some(state),
        Ok(node_frame::Body::FreezeState(_)) => None,
        Ok(_) => return failed_answer(link, None),
        Err(error) => return failed_answer(link, Some(error)),
    };
    v1::NodePolicy { index: link.index().into(), state, failure: None }
}

/// Checks that fewer than `threshold` nodes lack a stop.
fn check_coverage(nodes: &[v1::NodePolicy], threshold: usize) -> Result<(), Failure> {
    let lacking = failures(nodes).count();
    if lacking < threshold {
        return Ok(());
    }

    let holders = nodes.iter().filter(|node| node.failure.is_none());
    let holders: Vec<String> = holders.map(|node| format!("node {}", node.index)).collect();
    let holders = if holders.is_empty() { "no node".to_owned() } else { holders.join(", ") };
    let message = format!(
        "the stop is in force at the coordinator and at {holders}, but {lacking} nodes lack it and {threshold} can sign"
    );

    // Nodes answer `CONFLICT` for an ended stop. Too few of them must not cause endless new stops.
    let ended = failures(nodes).filter(|(_, failure)| failure.code() == FailureCode::Conflict);
    let failure = if ended.count() >= threshold {
        Failure::new(FailureCode::Conflict, message)
            .hint("it has ended at those nodes; sign a new one")
    } else {
        Failure::new(FailureCode::Unavailable, message).hint(
            "send it again when those nodes are back, or deliver it on their hosts with `quorate node order`",
        )
    };
    Err(failure.reasons(failures(nodes).map(describe_failure)))
}

impl Governance {
    /// Sends a stored stop to every connected node. Returns the answer of every node that is not
    /// retired.
    ///
    /// The caller must not hold the administration lock: a hanging node must not delay other stops.
    ///
    /// # Errors
    /// `CONFLICT` if the stop has ended; `UNAVAILABLE` if a threshold of nodes lack it.
    pub(super) async fn deliver_stop(
        &self,
        record: GovernanceRecord,
    ) -> Result<Vec<v1::NodePolicy>, Failure> {
        let record = Arc::new(record);
        // A removal that fails for one recipient still removes the others, so the nodes need it.
        if record.address_kind().is_none() {
            self.check_stop(&record).await?;
        }

        let links = self.links.all();
        let answers = links.iter().map(|link| send_stop(link, &record));
        let nodes = self.with_absent_nodes(join_all(answers).await);

        self.check_stop(&record).await.map_err(|failure| failure.reasons(undelivered(&nodes)))?;
        check_coverage(&nodes, usize::from(self.cluster.threshold))?;
        Ok(nodes)
    }

    async fn check_stop(&self, record: &Arc<GovernanceRecord>) -> Result<(), Failure> {
        let records = self.records();
        let record = Arc::clone(record);
        let now = now();
        off_runtime(move || records.check_stop(&record, &now).map_err(stop_failure)).await
    }

    /// Adds a failure for each node that is neither retired nor among the answers, and sorts them.
    pub(super) fn with_absent_nodes(&self, mut nodes: Vec<v1::NodePolicy>) -> Vec<v1::NodePolicy> {
        let retired = self.records().retired_nodes(&now());
        for node in self.cluster.nodes.iter().filter(|node| !retired.contains(&node.index)) {
            let index = u32::from(node.index);
            if nodes.iter().all(|answer| answer.index != index) {
                let failure = Failure::new(FailureCode::NotYet, "the node is not connected")
                    .hint("it gets the record when it reconnects");
                nodes.push(v1::NodePolicy { index, state: None, failure: Some(failure) });
            }
        }
        nodes.sort_by_key(|answer| answer.index);
        nodes
    }
}
