//! Key generations that a restart, a lost link or a lost store interrupted: ended, completed, or taken up again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_proto::v1::{self, FailureCode};
use tokio::sync::mpsc;

use super::{ceremony::Ceremony, refuse, stage};
use crate::{
    clock,
    engine::key_lifecycle::KeyLifecycle,
    links::Link,
    store::{KeyRow, KeyStage, KeyStep},
};

/// How long a node may be away before the key generations it takes part in are given up.
const COME_BACK: Duration = Duration::from_secs(5);

/// What a node's status says of a generation, as progress.
fn part_of(state: &v1::KeyState) -> v1::DkgProgress {
    v1::DkgProgress {
        request_id: state.request_id.clone(),
        certificate_part: state.certificate_part.clone(),
        ..stage("round3")
    }
}

impl KeyLifecycle {
    /// Goes on with generations that a restart interrupted; what is missing comes as nodes connect.
    pub(in crate::engine) fn resume_ceremonies(self: &Arc<Self>) {
        let open: Vec<KeyRow> = self
            .ceremonies
            .rows()
            .values()
            .filter(|row| matches!(row.stage, KeyStage::Running | KeyStage::Certified))
            .filter(|row| !self.ceremonies.is_heard(&row.request_id))
            .cloned()
            .collect();
        for row in open {
            self.complete(row);
        }
    }

    /// Waits for what is missing of a generation that nodes have finished or will not finish.
    fn complete(self: &Arc<Self>, row: KeyRow) {
        let heard = self.ceremonies.open(row.request_id, BTreeMap::new());
        // Nobody listens; ListKeys shows how it ends.
        let (out, _) = mpsc::channel(1);
        self.tasks.spawn(Arc::clone(self).run_ceremony(Ceremony::new(row, out), heard, None));
    }

    /// Ends the generations whose session on this node is gone: the node has not come back, or not as it was.
    pub(in crate::engine) fn end_lost_sessions(&self, index: u16) {
        let link = self.links.get(index);
        for request_id in self.ceremonies.lost(index, link.as_ref().map(|link| link.boot_id())) {
            let failure = refuse(
                FailureCode::Unavailable,
                "it left during the key generation",
                "ask for a new key",
            );
            let aborted = v1::DkgProgress {
                request_id: Bytes::copy_from_slice(&request_id),
                failure: Some(failure),
                ..stage("aborted")
            };
            self.ceremonies.hear(index, aborted);
        }
    }

    /// As [`KeyLifecycle::end_lost_sessions`], after a node had time to come back.
    pub(in crate::engine) async fn end_lost_sessions_later(self: Arc<Self>, index: u16) {
        tokio::select! {
            () = tokio::time::sleep(COME_BACK) => self.end_lost_sessions(index),
            () = self.stopping.cancelled() => {}
        }
    }

    /// Takes up a generation that the store does not know but enough nodes do: the store was lost or is an older copy.
    ///
    /// It is then completed like an interrupted generation, so nothing is believed that is not certified by all nodes. A key that was
    /// refreshed or reshared since is left to its history: the nodes that made it may be gone for good.
    async fn adopt(self: &Arc<Self>, state: &v1::KeyState) {
        if !self.is_borne_out(state) {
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
        let claims = self.claims(&state.request_id);
        let members: Vec<_> =
            claims.iter().filter_map(|(index, _)| self.links.get(*index)).collect();
        // Each name that is claimed: under a made-up one the honest members would know nothing.
        let names: BTreeSet<[u8; 32]> =
            claims.iter().filter_map(|(_, claim)| claim.key_id.as_ref().try_into().ok()).collect();
        for name in &names {
            row.imported |= self.is_said_imported(name, &members, row.threshold).await;
        }
        let _one_at_a_time = self.governance.lock_administration().await;
        if self.ceremonies.rows().contains_key(&row.request_id) {
            return;
        }
        if let Err(error) = self.store.add_key(row.clone()).await {
            tracing::error!(name = row.name, %error, "a key that the nodes have was not taken up");
            return;
        }
        tracing::warn!(
            name = row.name,
            "the nodes have a key that the store does not know; taking it up"
        );
        self.complete_with_nodes(row);
    }

    /// Goes on with a generation that was given up here while the nodes finished it among themselves: its last part had reached them, and
    /// was lost on its way here with the node that sent it.
    async fn resume(self: &Arc<Self>, state: &v1::KeyState, request_id: [u8; 32]) {
        if !self.is_borne_out(state) {
            return;
        }
        let _one_at_a_time = self.governance.lock_administration().await;
        // Meanwhile it may have been taken up already, or the name be in use.
        let free = {
            let rows = self.ceremonies.rows();
            let mut named = rows.values().filter(|row| row.name == state.name);
            named.all(|row| row.stage == KeyStage::Aborted)
        };
        if !free {
            return;
        }
        let resumed = self.store.step_key(request_id, KeyStep::Resume, clock::now_ms());
        match resumed.await {
            Ok(row) => {
                tracing::warn!(
                    name = row.name,
                    "nodes have finished a key generation that was given up here; going on with it"
                );
                self.complete_with_nodes(row);
            }
            Err(error) => {
                tracing::error!(name = state.name, %error, "a key that the nodes have was not taken up");
            }
        }
    }

    /// Whether enough nodes say the same of a generation, and its key has not been refreshed or reshared since.
    fn is_borne_out(&self, state: &v1::KeyState) -> bool {
        let same = |other: &v1::KeyState| {
            (&other.name, &other.scheme, other.threshold, &other.nodes)
                == (&state.name, &state.scheme, state.threshold, &state.nodes)
        };
        let claims = self.claims(&state.request_id);
        let threshold = usize::try_from(state.threshold).unwrap_or(usize::MAX);
        claims.iter().all(|(_, claim)| claim.epoch == 0)
            && claims.iter().filter(|(_, claim)| same(claim)).count()
                >= threshold.max(usize::from(self.cluster.threshold))
    }

    /// What the nodes say of a generation.
    fn claims(&self, request_id: &Bytes) -> Vec<(u16, v1::KeyState)> {
        let links = self.links.all().into_iter();
        let claims = links.filter_map(|link| {
            let status = link.status()?;
            let mut states = status.keys.iter();
            let claim = states.find(|state| state.request_id == *request_id)?;
            Some((link.index(), claim.clone()))
        });
        claims.collect()
    }

    /// Takes up a generation with what the nodes have said of it so far.
    fn complete_with_nodes(self: &Arc<Self>, row: KeyRow) {
        let claims = self.claims(&Bytes::copy_from_slice(&row.request_id));
        self.ceremonies.note(row.clone());
        self.complete(row);
        for (index, claim) in claims {
            self.ceremonies.hear(index, part_of(&claim));
        }
    }

    /// Brings a node's keys up to date, and generations that wait for it. Done again and again: a node that could not take a certificate in
    /// once takes it the next time.
    pub(in crate::engine) async fn send_certificates(self: &Arc<Self>, link: &Arc<Link>) {
        let status = link.status();
        for state in status.iter().flat_map(|status| &status.keys) {
            let Ok(request_id) = <[u8; 32]>::try_from(state.request_id.as_ref()) else {
                continue;
            };
            let is_done = |row: &KeyRow| {
                let pending = state.state == "pending";
                row.stage == KeyStage::Active && !pending
                    || row.stage == KeyStage::Aborted && pending
            };
            let row = match self.ceremonies.rows().get(&request_id) {
                Some(row) if is_done(row) => continue,
                row => row.cloned(),
            };
            let Some(row) = row else {
                self.adopt(state).await;
                continue;
            };
            match row.stage {
                KeyStage::Running => self.ceremonies.hear(link.index(), part_of(state)),
                KeyStage::Certified => self.hand_certificate(Arc::clone(link), &row),
                KeyStage::Active => self.hand_certificate(Arc::clone(link), &row),
                KeyStage::Aborted => self.resume(state, request_id).await,
            }
        }
    }
}
