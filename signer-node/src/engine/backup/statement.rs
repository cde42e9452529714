//! The node's signed report on its backups, from which a verifier decides whether the cluster is
//! fit for funds. It also confirms stops. It never touches the backup volume, which may hang.

use std::collections::BTreeSet;
use std::path::Path;

use prost::Message as _;
use quorate_node_state::id::SubjectId;
use quorate_node_state::keyring::known_key::{position_of, sharing_of};
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::records::{GovernanceRecord, Moment, RecordId};
use quorate_policy::statement::SignedStatement;
use quorate_proto::link::backups::{StopQuery, backup_digest, confirmation_digest};
use quorate_proto::states::ShareState;
use quorate_proto::v1::{BackupReport, BackupStatement, ShareBackup};

use super::source::BackupSource;
use crate::engine::identity::NodeIdentity;
use crate::engine::metrics::backups::BackupTimes;
use crate::engine::shared::SharedState;

/// Signs the report for a verifier's challenge. Without a `source`, it reports manual backups.
pub(crate) fn sign(
    challenge: &[u8],
    local: &NodeIdentity,
    source: Option<&BackupSource>,
    store: &Path,
    state: &SharedState,
) -> Result<BackupStatement, NodeRefusal> {
    let manual = if source.is_none() { BackupTimes::read(store) } else { BackupTimes::default() };
    let verified = source.map(BackupSource::verified).unwrap_or_default();
    let recovery_keys = source.iter().flat_map(|source| &source.settings().recipients);
    let check_age = verified.checked.map(|checked| checked.elapsed()).unwrap_or_default();
    let mut report = BackupReport {
        recovery_keys: recovery_keys.map(|key| key.to_vec().into()).collect(),
        check_age_ms: u64::try_from(check_age.as_millis()).unwrap_or(u64::MAX),
        is_beside_store: verified.is_beside_store,
        ..BackupReport::default()
    };

    let is_confirmed = StopQuery::named_in(challenge).is_some_and(|stop| is_in_force(stop, state));
    let digest = if is_confirmed { confirmation_digest } else { backup_digest };

    let mut state = state.lock();
    let now = state.now()?;
    let retired = state.retired_nodes(now);
    let nodes = local.roster.by_index().filter(|(_, node)| !retired.contains(node));
    report.nodes = nodes.map(|(index, _)| index.get().into()).collect();

    if let Ok(policy) = state.governance.active(&now) {
        let keys = policy.document().wallets().values().map(|wallet| wallet.key_id);
        report.wallet_keys =
            BTreeSet::from_iter(keys).iter().map(|key| key.to_vec().into()).collect();
        report.policy_hash = policy.hash().as_bytes().to_vec().into();
        report.policy_schema = policy.document().schema().into();
        report.policy_age_ms = now.wall_ms.saturating_sub(policy.effective_ms());
        report.is_policy_saved = verified.policy == Some(*policy.hash());
    }

    let keys = state.keyring.iter();
    for (key, known) in keys.filter(|(_, it)| it.share_state(&local.node) == ShareState::Active) {
        let public = known.lineage.active();
        let position = position_of(public);
        let is_verified = verified.shares.get(key).is_some_and(|it| it.position == position);
        report.shares.push(ShareBackup {
            key_id: key.as_bytes().to_vec().into(),
            key_name: known.name.clone(),
            sharing_id: sharing_of(public).id,
            members: public.params().parties().into(),
            age_ms: now.wall_ms.saturating_sub(known.active_since.as_ms()),
            is_saved: is_verified || manual.has(key, position),
        });
    }
    drop(state);

    let report = report.encode_to_vec();
    let digest = digest(local.cluster.cluster_id.as_str(), challenge, &report);
    let signature = local.identity.sign(&digest);
    Ok(BackupStatement { report: report.into(), signature: signature.to_vec().into() })
}

/// Returns whether a stop is stored and in force at this node.
fn is_in_force(stop: StopQuery<'_>, state: &SharedState) -> bool {
    let (records, now) = {
        let mut state = state.lock();
        let Ok(now) = state.now() else { return false };
        // A restart would lose a stop whose write has failed.
        if state.governance.has_unwritten() {
            return false;
        }
        (state.governance.shared(), Moment::from(now))
    };
    let holds =
        |record: &GovernanceRecord| record.is_stop() && records.check_stop(record, &now).is_ok();

    match stop {
        StopQuery::AnyFreeze => records.unlifted_freezes().next().is_some(),
        StopQuery::Record(id) => {
            let id = RecordId::from_bytes(*id);
            match records.accepted(&id) {
                // A policy version holds unless another one has replaced it while it waited.
                Some((record, _)) if record.version().is_some() => !records.vetoed().contains(&id),
                Some((record, _)) => holds(record),
                None => false,
            }
        }
        StopQuery::Suspension(bytes) => SignedStatement::decode(bytes)
            .is_ok_and(|signed| holds(&GovernanceRecord::Action(vec![signed]))),
        StopQuery::Rejection(id) => {
            state.lock().limits.ledger().is_non_signing_durable(&SubjectId::from_bytes(*id))
        }
    }
}
