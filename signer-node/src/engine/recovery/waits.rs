//! Describes what and whom a restored or joining node waits for, in each of its three stages.
//!
//! First its peers or its operator vouch for its policy. Then its peers confirm that its shares are
//! current. Last, it copies the idempotency keys of earlier requests. Any node may also wait for the
//! members of a replaced list of quota holders.

use std::collections::BTreeSet;

use quorate_policy::records::book::catch_up::Obstacle;
use quorate_proto::states::RecoveryStage;
use quorate_proto::v1::{FailureCode, RecoveryWait};

use super::Recovery;
use crate::engine::revert::RECOVER;

fn flags(nodes: &BTreeSet<u16>) -> String {
    nodes.iter().map(|node| format!(" --without {node}")).collect()
}

impl Recovery {
    /// Names the nodes that keep a replaced list of quota holders open here, if there are any.
    pub(crate) fn wait_for_holders(&self) -> Option<RecoveryWait> {
        let mut state = self.state.lock();
        let now = state.now().ok()?;
        let awaited = state.limits.awaited_holders(&state.governance, now);
        (!awaited.is_empty()).then(|| RecoveryWait {
            node: self.local.index.get().into(),
            stage: RecoveryStage::QuotaHolders.to_string(),
            peers: awaited.into_iter().map(u32::from).collect(),
            cause: "the earlier quota holders stay in force, and new ones do not count, until each earlier one has attested the change".to_owned(),
            remedy: "start those nodes; if their operators confirm that they are gone or erased, retire them with `quorate node retire`".to_owned(),
        })
    }

    /// Returns the reasons for the stage that this node is in; none once it has caught up.
    pub(crate) fn waits(&self) -> Vec<RecoveryWait> {
        let wait = |stage: RecoveryStage, peers: &BTreeSet<u16>, cause: String, remedy: String| {
            RecoveryWait {
                node: self.local.index.get().into(),
                stage: stage.to_string(),
                peers: peers.iter().map(|node| (*node).into()).collect(),
                cause,
                remedy,
            }
        };

        if self.state.lock().is_reverted() {
            let cause = "its disk was reverted, so it has forgotten what it signed".to_owned();
            let remedy = self.revert.remedy();
            return vec![wait(RecoveryStage::Governance, &BTreeSet::new(), cause, remedy)];
        }

        if self.awaits_governance() {
            let obstacles = self.progress().obstacles.clone();
            let causes: Vec<String> = obstacles.iter().map(ToString::to_string).collect();
            let cause = format!("nobody has vouched for its policy: {}", causes.join("; "));
            let remedy = match obstacles.last() {
                Some(held @ Obstacle::HeldTightening(_)) => held.remedy(),
                _ => format!(
                    "start the other nodes; if too few of them have kept their stores, run on its host, with the hash of the policy in force from the governors' own records: {RECOVER}"
                ),
            };
            let peers = obstacles.iter().filter_map(Obstacle::node).collect();
            return vec![wait(RecoveryStage::Governance, &peers, cause, remedy)];
        }

        let mut state = self.state.lock();
        let Ok(now) = state.now() else { return Vec::new() };
        if let Some((name, peers, refusal)) =
            state.keyring.unconfirmed_key(&state.retired_nodes(now))
        {
            let remedy = if refusal.code() == FailureCode::NeedCertificate {
                format!(
                    "restore this node again from a backup of the newer epoch, or run `quorate key refresh {name} --dealers NODES` with a threshold of members that have its shares; if too few have them, follow docs/runbooks/backups-outdated.md"
                )
            } else if refusal.code() == FailureCode::Unknown {
                "restore the other members from backups that have this key; if there are none, keep its backup and restore this node again without it".to_owned()
            } else if peers.is_empty() {
                format!(
                    "restore more members; to count a node again that --without has named, run without that flag: {RECOVER}"
                )
            } else {
                format!(
                    "start or restore them; if they are lost, run on its host: {RECOVER}{}",
                    flags(&peers)
                )
            };
            let cause = format!("its share of key {name} is not confirmed: {refusal}");
            return vec![wait(RecoveryStage::Sharing, &peers, cause, remedy)];
        }

        let peers = state.requests.awaited_sources();
        if peers.is_empty() || state.knows_all_keys(now) {
            return Vec::new();
        }
        let cause =
            "it has not copied the earlier idempotency keys, so its acknowledgements do not count";
        let remedy = format!(
            "start or restore them; if they are lost, retire them with `quorate node retire`, and run on its host: {RECOVER}{}",
            flags(&peers)
        );
        vec![wait(RecoveryStage::IdempotencyKeys, &peers, cause.to_owned(), remedy)]
    }
}
