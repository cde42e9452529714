//! Aborts, completes or recovers key generations interrupted by a restart, a lost link or a lost
//! store.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::store::{KeyRow, KeyStage, KeyStep};
use quorate_core::id::{KeyId, RequestId};
use quorate_proto::{
    convert::protocol,
    states::{CeremonyStage, ShareState, Stateful as _},
    v1::{self, Failure, FailureCode},
};
use tokio::sync::mpsc;

use super::{ceremony::Ceremony, request_id_of, stage};
use crate::{clock, engine::key_lifecycle::KeyLifecycle, links::Link};

/// Time that a node may be disconnected before its key generations are aborted.
const RECONNECT_GRACE: Duration = Duration::from_secs(5);
/// Age below which a generation is left to the coordinator that started it, in milliseconds.
const ABANDONED_AFTER_MS: u64 = 10_000;
/// Age up to which an aborted generation may still run on a node that was away, in milliseconds.
const MAY_RUN_MS: u64 = 600_000;

/// Converts a node's reported key state into a progress message.
fn part_of(state: &v1::KeyState) -> v1::DkgProgress {
    v1::DkgProgress {
        request_id: state.request_id.clone(),
        certificate_part: state.certificate_part.clone(),
        ..stage(CeremonyStage::Round3)
    }
}

impl KeyLifecycle {
    /// Resumes generations that a restart interrupted. Missing messages arrive as nodes connect.
    pub(in crate::engine) fn resume_ceremonies(self: &Arc<Self>) {
        let open: Vec<KeyRow> = self
            .ceremonies
            .rows()
            .values()
            .filter(|row| matches!(row.stage, KeyStage::Running | KeyStage::Certified))
            .filter(|row| !self.ceremonies.has_listener(&request_id_of(row)))
            .cloned()
            .collect();
        for row in open {
            self.complete(row);
        }
    }

    /// Waits for the missing messages of a generation that is no longer running on the nodes.
    fn complete(self: &Arc<Self>, row: KeyRow) {
        let progress_queue = self.ceremonies.open(request_id_of(&row), BTreeMap::new());
        // There is no caller to inform; `ListKeys` shows the result.
        let (no_caller, _) = mpsc::channel(1);
        let ceremony = Ceremony::new(row, no_caller);
        self.tasks.spawn(Arc::clone(self).run_ceremony(ceremony, progress_queue, None));
    }

    /// Aborts the generations whose session on this node is lost, because the node is still
    /// disconnected or has restarted.
    pub(in crate::engine) fn end_lost_sessions(&self, index: u16) {
        let link = self.links.get(index);
        for request_id in self.ceremonies.lost(index, link.as_ref().map(|link| link.boot_id())) {
            let failure =
                Failure::new(FailureCode::Unavailable, "it disconnected during the key generation")
                    .hint("create a new key");
            let aborted = v1::DkgProgress {
                request_id: Bytes::copy_from_slice(request_id.as_bytes()),
                failure: Some(failure),
                ..stage(CeremonyStage::Aborted)
            };
            self.ceremonies.route_progress(index, aborted);
        }
    }

    /// Stops the generations that may have been aborted while this node was disconnected.
    pub(in crate::engine) fn stop_aborted_generations(&self, link: &Arc<Link>) {
        for row in self.ceremonies.rows().values().filter(|row| row.stage == KeyStage::Aborted) {
            let is_recent = clock::now_ms().abs_diff(row.created_ms) < MAY_RUN_MS;
            if is_recent && self.committee(row).contains(&link.index()) {
                self.stop_on(Arc::clone(link), row);
            }
        }
    }

    /// Aborts the abandoned generations, whose names and sessions would block a new one of this
    /// name. Should the nodes finish one after all, it is resumed. The caller holds the
    /// administration lock.
    pub(super) async fn abort_abandoned(&self, name: &str) {
        let is_running = |row: &&KeyRow| row.stage == KeyStage::Running;
        let running: Vec<KeyRow> =
            self.ceremonies.rows().values().filter(is_running).cloned().collect();
        for row in running {
            // One that this coordinator has not taken over belongs to another that still runs.
            let is_due = row.name == name || self.ceremonies.has_listener(&request_id_of(&row));
            if is_due && self.is_abandoned(&row) {
                self.ceremonies.close(&request_id_of(&row));
                self.abort_generation(&row, "it was interrupted, and a new key is requested").await;
            }
        }
    }

    /// Returns whether a running generation has lost its coordinator and has made no key.
    fn is_abandoned(&self, row: &KeyRow) -> bool {
        let is_recent = clock::now_ms().abs_diff(row.created_ms) < ABANDONED_AFTER_MS;
        if is_recent || self.ceremonies.needs_no_recovery(&request_id_of(row)) {
            return false;
        }

        // The key exists only if every member has stored a share, and a restored store may not
        // know that they have.
        let members = self.committee(row);
        let has_status =
            |index: &u16| self.links.get(*index).and_then(|link| link.status()).is_some();
        let reports = self.reports_of(&row.request_id);
        members.iter().all(has_status)
            && reports.len() < members.len()
            && reports.values().all(|report| report.is(ShareState::Pending))
    }

    /// Calls [`Self::end_lost_sessions`] after the node has had time to reconnect.
    pub(in crate::engine) async fn end_lost_sessions_later(self: Arc<Self>, index: u16) {
        tokio::select! {
            () = tokio::time::sleep(RECONNECT_GRACE) => self.end_lost_sessions(index),
            () = self.stopping.cancelled() => {}
        }
    }

    /// Recovers a generation that enough nodes report but the store lacks, because the store was
    /// lost or restored from an older copy.
    ///
    /// It is completed like an interrupted generation, so only what all members certified is
    /// trusted. A key that was refreshed or reshared since is recovered from its history instead,
    /// because its original members may be gone for good.
    async fn recover_generation(self: &Arc<Self>, state: &v1::KeyState) {
        if !self.is_corroborated(state) {
            return;
        }

        let request = v1::CreateKeyRequest {
            name: state.name.clone(),
            scheme: state.scheme.clone(),
            threshold: state.threshold,
            nodes: state.nodes.clone(),
            import: None,
        };
        let Ok(mut row) = self.read_key_request(&request) else {
            return;
        };
        let Ok(request_id) = state.request_id.as_ref().try_into() else {
            return;
        };
        row.request_id = request_id;

        let reports = self.reports_of(&state.request_id);
        let members: Vec<_> = reports.keys().filter_map(|index| self.links.get(*index)).collect();
        // Check every reported key id: honest members know nothing about an invented one.
        let key_ids: BTreeSet<KeyId> = reports
            .values()
            .filter_map(|report| protocol::key_id("key_id", &report.key_id).ok())
            .collect();
        for key_id in &key_ids {
            row.imported |= self.is_reported_imported(key_id, &members, row.threshold).await;
        }

        let _one_at_a_time = self.governance.lock_administration().await;
        if self.ceremonies.has(&request_id_of(&row)) {
            return;
        }
        if let Err(error) = self.store.add_key(row.clone()).await {
            tracing::error!(name = row.name, %error, "failed to recover a key from the nodes");
            return;
        }
        tracing::warn!(name = row.name, "the nodes have a key that the store lacks; recovering it");
        self.complete_with_nodes(row);
    }

    /// Resumes a generation that the coordinator aborted but the nodes finished among themselves:
    /// they received the last certificate part, while its sender disconnected before it reached the
    /// coordinator.
    async fn resume(self: &Arc<Self>, state: &v1::KeyState, request_id: RequestId) {
        if !self.is_corroborated(state) {
            return;
        }

        let _one_at_a_time = self.governance.lock_administration().await;
        // In the meantime it may have been resumed, or its name reused.
        if self.ceremonies.is_name_taken(&state.name) {
            return;
        }

        let resumed = self.store.step_key(*request_id.as_bytes(), KeyStep::Resume, clock::now_ms());
        match resumed.await {
            Ok(row) => {
                tracing::warn!(
                    name = row.name,
                    "the nodes finished a key generation that the coordinator had aborted; resuming it"
                );
                self.complete_with_nodes(row);
            }
            Err(error) => {
                tracing::error!(name = state.name, %error, "failed to recover a key from the nodes");
            }
        }
    }

    /// Returns whether enough nodes report the same generation, and its key has not been refreshed
    /// or reshared since.
    fn is_corroborated(&self, state: &v1::KeyState) -> bool {
        let agrees = |other: &&v1::KeyState| {
            other.name == state.name
                && other.scheme == state.scheme
                && other.threshold == state.threshold
                && other.nodes == state.nodes
        };
        let threshold = usize::try_from(state.threshold).unwrap_or(usize::MAX);
        let needed = threshold.max(usize::from(self.cluster.threshold));

        let reports = self.reports_of(&state.request_id);
        reports.values().all(|report| report.epoch == 0)
            && reports.values().filter(agrees).count() >= needed
    }

    /// Returns each node's reported state of a generation.
    fn reports_of(&self, request_id: &[u8]) -> BTreeMap<u16, v1::KeyState> {
        let reports = self.links.all().into_iter().filter_map(|link| {
            let status = link.status()?;
            let report = status.keys.iter().find(|state| state.request_id == request_id)?;
            Some((link.index(), report.clone()))
        });
        reports.collect()
    }

    /// Completes a generation, starting from what the nodes have reported so far.
    fn complete_with_nodes(self: &Arc<Self>, row: KeyRow) {
        let reports = self.reports_of(&row.request_id);
        self.ceremonies.record(row.clone());
        self.complete(row);
        for (index, report) in reports {
            self.ceremonies.route_progress(index, part_of(&report));
        }
    }

    /// Sends a node the certificates it lacks, and advances generations that wait for it. Runs
    /// periodically, so a failed delivery is retried.
    pub(in crate::engine) async fn send_certificates(self: &Arc<Self>, link: &Arc<Link>) {
        let status = link.status();
        for state in status.iter().flat_map(|status| &status.keys) {
            let Ok(request_id) = protocol::request_id("request_id", &state.request_id) else {
                continue;
            };

            let is_done = |row: &KeyRow| match row.stage {
                KeyStage::Active => !state.is(ShareState::Pending),
                KeyStage::Aborted => state.is(ShareState::Pending),
                KeyStage::Running | KeyStage::Certified => false,
            };
            let row = match self.ceremonies.rows().get(&request_id) {
                Some(row) if is_done(row) => continue,
                row => row.cloned(),
            };
            let Some(row) = row else {
                self.recover_generation(state).await;
                continue;
            };

            match row.stage {
                KeyStage::Running => self.ceremonies.route_progress(link.index(), part_of(state)),
                KeyStage::Certified | KeyStage::Active => {
                    self.send_dkg_certificate(Arc::clone(link), &row);
                }
                KeyStage::Aborted => self.resume(state, request_id).await,
            }
        }
    }
}
