//! Describes, for operators, how a node's governance state differs from the coordinator's.

use quorate_proto::v1;

use super::{Governance, now};

/// Maximum disagreements reported for one node.
const MAX_NAMED: usize = 8;

impl Governance {
    /// Returns one sentence for each difference, then what to do. Empty if there is no difference.
    pub(crate) fn differences(&self, status: &v1::NodeStatus) -> Vec<String> {
        let mut behind = Vec::new();
        let ours = self.policy_state();
        let theirs = status.policy.clone().unwrap_or_default();
        if ours.hash != theirs.hash {
            let message = match theirs.version {
                0 => "it has no policy".to_owned(),
                version if version == ours.version => {
                    format!("it follows another document of version {version}")
                }
                version => format!("it follows policy version {version}, not {}", ours.version),
            };
            behind.push(message);
        }

        let frozen = status.freeze.as_ref().is_some_and(|freeze| freeze.frozen);
        match (self.freeze_state().frozen, frozen) {
            (true, false) => behind.push("it does not know that signing is stopped".to_owned()),
            (false, true) => {
                behind.push("signing is stopped there by a freeze that was not lifted".to_owned());
            }
            _ => {}
        }

        for ours in self.suspended() {
            if status.suspended.iter().all(|theirs| theirs.record != ours.record) {
                behind.push(format!("it lacks a suspension of {}", ours.person));
            }
        }

        behind.extend(self.disagreements_with(status.index));
        behind.extend(self.overdue_certificate(status.index, &theirs));
        if !behind.is_empty() {
            let next = "nodes exchange records once a minute; if this lasts, see docs/runbooks/governance-disagreement.md";
            behind.push(next.to_owned());
        }
        behind
    }

    /// Describes the records that a node has applied and the coordinator has not, one sentence
    /// each.
    fn disagreements_with(&self, node: u32) -> Vec<String> {
        let records = self.records();
        let now = now();
        let mut replication = self.replication.lock();
        replication
            .disagreements
            .retain(|_, disagreement| !records.has_settled(disagreement, &now));

        let has_applied = |record| {
            replication.attestations.iter().any(|attestation| {
                u32::from(attestation.node) == node && attestation.entries.contains_key(record)
            })
        };
        replication
            .disagreements
            .values()
            .filter(|disagreement| has_applied(&disagreement.record))
            .take(MAX_NAMED)
            .map(|disagreement| {
                let kind = disagreement.kind.first_line();
                let record = disagreement.record;
                format!("it has applied {kind} {record}, which the coordinator has not accepted")
            })
            .collect()
    }
}
