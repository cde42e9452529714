//! The coordinator's copy of the governance records in memory, and the policy in force.
//!
//! A *governance record* is a signed document, such as a policy version, or a signed action, such
//! as a freeze. A change builds a new set of records, stores it, and only then replaces the set
//! here.

use std::sync::Arc;

use parking_lot::{RwLock, RwLockReadGuard};
use prost::bytes::Bytes;
use quorate_coordinator_store::store::{OrderRow, PolicyRow};
use quorate_policy::{
    cluster::ClusterFile,
    governance::{GovernanceError, Installed},
    quota_holders::QuotaHolderHistory,
    records::{Acceptance, GovernanceRecord, Moment, RecordError, RecordSet},
};
use quorate_proto::v1::{Failure, FailureCode};

use super::{is_address_record, no_policy, signed_document};
use crate::{
    engine::governance::{
        decode_statement,
        quota_holders::{ClusterFiles, history},
    },
    error::RunError,
};

/// The governance records in memory: the policy chain, freezes and suspended credentials.
#[derive(Debug)]
pub(in crate::engine::governance) struct RecordCache(RwLock<CacheState>);

#[derive(Debug)]
pub(super) struct CacheState {
    pub(super) records: Arc<RecordSet>,
    /// Cache of the policy in force. Reset when another policy takes effect or a credential is
    /// suspended.
    current: Option<Arc<Installed>>,
    /// The policy versions and restrictions.
    pub(super) rows: Vec<PolicyRow>,
    cluster_files: ClusterFiles,
    /// Derived from the records and `cluster_files`. No list in it is closed.
    quota_holders: Arc<QuotaHolderHistory>,
}

fn mismatch(message: impl core::fmt::Display) -> RunError {
    RunError::Mismatch(format!("its policies: {message}"))
}

/// Decodes the stored documents and actions, each with the time and the result of its acceptance.
fn decode_records(
    documents: &[(PolicyRow, Bytes)],
    actions: &[OrderRow],
) -> Result<Vec<(GovernanceRecord, Moment, Option<Acceptance>)>, RunError> {
    let decode_acceptance = |bytes: &Bytes| {
        Acceptance::decode(bytes)
            .map_err(|error| mismatch(format!("a stored acceptance does not decode: {error}")))
    };

    let mut decoded = Vec::new();
    for (row, acceptance) in documents {
        let signed = signed_document(&row.document, &row.signatures);
        let signed = signed.map_err(|failure| mismatch(failure.message))?;
        let at = Moment::of_wall(row.installed_ms);
        decoded.push((GovernanceRecord::Policy(signed), at, decode_acceptance(acceptance)?));
    }

    for row in actions {
        let statements = row.statements.iter().map(|bytes| decode_statement(bytes));
        let statements = statements.collect::<Result<Vec<_>, _>>().ok();
        let actions = GovernanceRecord::stored(statements.unwrap_or_default());
        if actions.is_empty() {
            let message = "a stored order does not decode";
            return Err(RunError::Mismatch(message.to_owned()));
        }
        let at = Moment::of_wall(row.accepted_ms);
        let acceptance = decode_acceptance(&row.state)?;
        decoded.extend(actions.into_iter().map(|action| (action, at, acceptance.clone())));
    }
    Ok(decoded)
}

/// Checks that restored records have lost no policy, and belong to this cluster.
fn check_restored(records: &RecordSet, cluster: &ClusterFile) -> Result<(), RunError> {
    // If a document cannot be parsed, do not fall back to its predecessor, which may permit
    // more.
    let lost = records.left_out().find(|(_, error)| match error {
        RecordError::Policy(GovernanceError::Document(_)) => true,
        RecordError::Policy(_) => records.newest().is_none(),
        _ => false,
    });
    if let Some((_, error)) = lost {
        return Err(mismatch(error));
    }

    if let Some(newest) = records.newest()
        && *newest.document().cluster_id() != cluster.cluster_id
    {
        let found = newest.document().cluster_id();
        let expected = &cluster.cluster_id;
        return Err(mismatch(format!("they are for cluster {found}, this is {expected}")));
    }
    Ok(())
}

impl RecordCache {
    /// Restores the records from stored rows.
    ///
    /// # Errors
    /// [`RunError::Mismatch`] if no policy follows from the cluster file, or one cannot be parsed.
    pub(in crate::engine::governance) fn load(
        cluster: &ClusterFile,
        rows: Vec<(PolicyRow, Bytes)>,
        actions: &[OrderRow],
        cluster_files: ClusterFiles,
    ) -> Result<Self, RunError> {
        let decoded = decode_records(&rows, actions)?;
        let records = RecordSet::restore(cluster.clone(), decoded).requiring_certificates();
        check_restored(&records, cluster)?;

        let mut state = CacheState {
            records: Arc::new(records),
            current: None,
            rows: rows
                .into_iter()
                .map(|(row, _)| row)
                .filter(|row| !is_address_record(row))
                .collect(),
            cluster_files,
            quota_holders: Arc::default(),
        };
        state.update_derived();
        Ok(Self(RwLock::new(state)))
    }

    /// Replaces the records with the stored ones, after another coordinator has added to them.
    ///
    /// # Errors
    /// `VERSION` if this build cannot read one of them.
    pub(in crate::engine::governance) fn reload(
        &self,
        cluster: &ClusterFile,
        rows: Vec<(PolicyRow, Bytes)>,
        actions: &[OrderRow],
    ) -> Result<(), Failure> {
        let cluster_files = self.state().cluster_files.clone();
        let read = Self::load(cluster, rows, actions, cluster_files).map_err(|error| {
            Failure::new(FailureCode::Version, error.to_string()).hint("upgrade this coordinator")
        })?;
        *self.0.write() = read.0.into_inner();
        Ok(())
    }

    pub(super) fn state(&self) -> RwLockReadGuard<'_, CacheState> {
        self.0.read()
    }

    /// Returns the current and past quota holders, without the closings of lists.
    pub(in crate::engine::governance) fn quota_holders(&self) -> Arc<QuotaHolderHistory> {
        Arc::clone(&self.state().quota_holders)
    }

    /// Returns the policy in force.
    ///
    /// # Errors
    /// `NOT_YET` before the first one.
    pub(in crate::engine::governance) fn in_force(
        &self,
        now_ms: u64,
    ) -> Result<Arc<Installed>, Failure> {
        let now = Moment::of_wall(now_ms);
        {
            let state = self.state();
            let found = state.records.in_force(&now).ok_or_else(no_policy)?;
            if let Some(current) = &state.current
                && current.hash() == found.hash()
            {
                return Ok(Arc::clone(current));
            }
        }

        let mut state = self.0.write();
        let found = state.records.in_force(&now).ok_or_else(no_policy)?;
        let current = Arc::new(found.clone());
        state.current = Some(Arc::clone(&current));
        Ok(current)
    }

    /// Returns the current records.
    pub(in crate::engine::governance) fn snapshot(&self) -> Arc<RecordSet> {
        Arc::clone(&self.state().records)
    }

    /// Replaces the records and adds the rows of new policies.
    pub(super) fn replace(&self, records: RecordSet, rows: Vec<PolicyRow>) {
        let mut state = self.0.write();
        state.records = Arc::new(records);
        state.rows.retain(|old| rows.iter().all(|new| new.hash != old.hash));
        state.rows.extend(rows);
        state.update_derived();
    }
}

impl CacheState {
    /// Updates the values that are derived from the records.
    fn update_derived(&mut self) {
        self.current = None;
        self.quota_holders = Arc::new(history(&self.cluster_files, self.records.versions()));
    }
}
