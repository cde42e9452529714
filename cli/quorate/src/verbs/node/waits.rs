//! Shows what and whom nodes wait for, after a restore, a join or a change of the quota holders.

use quorate_client::Client;
use quorate_proto::{
    states::{KeyStatus, RecoveryStage, ShareState, Stateful as _},
    v1::{KeyHolder, KeyInfo, NodeInfo, RecoveryWait},
};
use serde_json::{Value, json};

use crate::{fail::Fail, output::printable};

/// The most characters of a node's explanation that are shown.
const MAX_SHOWN: usize = 2_000;

/// The time that nodes get to report a new sharing, in milliseconds: two default heartbeats.
const REPORT_DELAY_MS: u64 = 10_000;

/// Sanitises a node's explanation, which is longer than [`printable`] allows.
pub(crate) fn one_line(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(MAX_SHOWN).collect()
}

/// Returns whether a member reports that it has no share of the key's epoch, not even a prepared
/// one.
fn is_outdated(holder: &KeyHolder, key: &KeyInfo) -> bool {
    if !holder.member {
        return false;
    }
    let Some(state) = &holder.state else { return false };
    let is_prepared = state.prepared.iter().any(|prepared| prepared.sharing == key.sharing);
    state.is(ShareState::Lost) || (state.epoch < key.epoch && !is_prepared)
}

fn outdated_share_wait(node: u32, key: &KeyInfo) -> RecoveryWait {
    let name = &key.name;
    let epoch = key.epoch;
    let threshold = key.threshold;
    RecoveryWait {
        node,
        stage: RecoveryStage::Sharing.to_string(),
        peers: Vec::new(),
        cause: format!(
            "it has no share of epoch {epoch} of key {name}, and only {} of the {threshold} needed shares are connected",
            key.nodes.len()
        ),
        remedy: format!(
            "start any member that is away, or restore this node from a backup of epoch {epoch}; if too few members have that epoch, return to an older one as in docs/runbooks/backups-outdated.md"
        ),
    }
}

/// The waits of all connected nodes.
pub(crate) struct Waits(Vec<RecoveryWait>);

impl Waits {
    pub(crate) async fn fetch(client: &Client) -> Result<Self, Fail> {
        Ok(Self(client.recovery_waits().await?))
    }

    /// Adds a wait for each node whose outdated share keeps a key from signing. Nodes that were all
    /// restored from outdated backups confirm each other, so only the coordinator's keys show this.
    pub(crate) fn add_outdated_shares(&mut self, keys: &[KeyInfo], now_ms: u64) {
        let cannot_sign = |key: &&KeyInfo| {
            key.is(KeyStatus::Active)
                && now_ms.saturating_sub(key.since_ms) >= REPORT_DELAY_MS
                && u32::try_from(key.nodes.len()).is_ok_and(|shares| shares < key.threshold)
        };
        for key in keys.iter().filter(cannot_sign) {
            for holder in key.holders.iter().filter(|holder| is_outdated(holder, key)) {
                // A node has one wait: that of its earliest stage.
                self.0.retain(|wait| {
                    let is_later = wait.is(RecoveryStage::IdempotencyKeys)
                        || wait.is(RecoveryStage::QuotaHolders);
                    wait.node != holder.node || !is_later
                });
                if self.0.iter().all(|wait| wait.node != holder.node) {
                    self.0.push(outdated_share_wait(holder.node, key));
                }
            }
        }
    }

    fn of(&self, node: &NodeInfo) -> impl Iterator<Item = &RecoveryWait> {
        self.0.iter().filter(|wait| wait.node == node.index)
    }

    /// The lines below a node's status.
    pub(crate) fn lines(&self, node: &NodeInfo) -> String {
        let lines = self.of(node).map(|wait| {
            let stage = match wait.state() {
                Some(RecoveryStage::Governance) => "stage 1 of 3, governance",
                Some(RecoveryStage::Sharing) => "stage 2 of 3, sharing",
                Some(RecoveryStage::IdempotencyKeys) => "stage 3 of 3, idempotency keys",
                Some(RecoveryStage::QuotaHolders) => "change of the quota holders",
                None => &wait.stage,
            };
            let peers: Vec<String> = wait.peers.iter().map(|peer| format!("node {peer}")).collect();
            let peers = if peers.is_empty() {
                String::new()
            } else {
                format!(", waits for {}", peers.join(" and "))
            };
            let cause = one_line(&wait.cause);
            let remedy = one_line(&wait.remedy);
            format!("  {}{peers}: {cause}\n    next: {remedy}\n", printable(stage))
        });
        lines.collect()
    }

    /// Adds the field `waits_for` to a node's JSON object.
    pub(crate) fn add_to(&self, mut object: Value, node: &NodeInfo) -> Value {
        let waits = self.of(node).map(|wait| {
            json!({"stage": wait.stage, "nodes": wait.peers, "cause": wait.cause, "remedy": wait.remedy})
        });
        if let Value::Object(fields) = &mut object {
            fields.insert("waits_for".to_owned(), waits.collect());
        }
        object
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::{KeyState, PreparedState, Sharing};

    use super::*;

    /// A 2-of-3 key at epoch 1, whose members report these states and epochs.
    fn key(reports: [(ShareState, u32); 3]) -> KeyInfo {
        let mut key = KeyInfo {
            name: "hot".to_owned(),
            state: KeyStatus::Active.to_string(),
            epoch: 1,
            sharing: Some(Sharing { epoch: 1, ..Sharing::default() }),
            threshold: 2,
            ..KeyInfo::default()
        };
        for (node, (share, epoch)) in (1..).zip(reports) {
            if share == ShareState::Active && epoch == key.epoch {
                key.nodes.push(node);
            }
            let state = Some(KeyState { state: share.to_string(), epoch, ..KeyState::default() });
            key.holders.push(KeyHolder { node, index: node, state, connected: true, member: true });
        }
        key
    }

    fn waiting_nodes(key: KeyInfo, now_ms: u64) -> Vec<u32> {
        let mut waits = Waits(Vec::new());
        waits.add_outdated_shares(&[key], now_ms);
        assert!(waits.0.iter().all(|wait| wait.remedy.contains("backups-outdated.md")));
        waits.0.iter().map(|wait| wait.node).collect()
    }

    #[test]
    fn outdated_shares_are_shown_only_if_they_keep_a_key_from_signing() {
        let (current, old, lost) =
            ((ShareState::Active, 1), (ShareState::Active, 0), (ShareState::Lost, 1));
        assert_eq!(waiting_nodes(key([old, old, old]), REPORT_DELAY_MS), [1, 2, 3]);
        assert_eq!(waiting_nodes(key([current, lost, old]), REPORT_DELAY_MS), [2, 3]);
        assert!(waiting_nodes(key([current, current, lost]), REPORT_DELAY_MS).is_empty());
    }

    #[test]
    fn nodes_that_are_about_to_activate_a_sharing_are_not_outdated() {
        let mut key = key([(ShareState::Active, 0); 3]);
        assert!(waiting_nodes(key.clone(), 0).is_empty());

        let prepared = PreparedState { sharing: key.sharing.clone(), ..PreparedState::default() };
        for state in key.holders.iter_mut().filter_map(|holder| holder.state.as_mut()) {
            state.prepared.push(prepared.clone());
        }
        assert!(waiting_nodes(key, REPORT_DELAY_MS).is_empty());
    }
}
