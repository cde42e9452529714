//! Distributed key generation: starts it on all members and keeps its certificate for nodes that
//! missed it.
//!
//! The coordinator cannot influence the key. It collects the signed parts of the certificate and
//! stores them before it distributes them. It trusts a public key package only if `threshold` nodes
//! report the same one for the certified key, since at least one of them is honest.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    sync::Arc,
    time::Duration,
};

use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    store::{KeyRow, KeyStage, KeyStep},
};
use quorate_core::{
    dkg::DkgCertificate,
    id::{Params, PartyIndex, Purpose, RequestId},
    roster::{Member, Roster},
};
use quorate_proto::{
    convert::protocol,
    states::{CeremonyStage, Stateful as _},
    v1::{self, Failure, FailureCode, coordinator_frame},
};
use tokio::sync::mpsc;

pub(super) use self::ceremony::Ceremonies;
use self::ceremony::{Ceremony, NodeProgress};
use super::KeyLifecycle;
use crate::{clock, keys::Key, links::Link};

mod ceremony;
mod list;
mod recovery;

/// Capacity of a progress queue. A slow caller does not delay the generation.
const PROGRESS_QUEUE: usize = 256;
/// Timeout for a node to answer the start of a generation or to activate a key.
const NODE_TIMEOUT: Duration = Duration::from_secs(10);
/// Time that an import's members get to finish after its dealer has disconnected.
const DEALER_GRACE: Duration = Duration::from_secs(5);
/// Maximum length of a key's name, in bytes.
const NAME_BYTES: usize = 64;

/// The progress messages for the caller of `CreateKey`.
pub(crate) type Progress = mpsc::Receiver<v1::DkgProgress>;

/// Returns the id of the request that started a key generation.
const fn request_id_of(row: &KeyRow) -> RequestId {
    RequestId::from_bytes(row.request_id)
}

fn stage(stage: CeremonyStage) -> v1::DkgProgress {
    v1::DkgProgress { stage: stage.to_string(), ..Default::default() }
}

impl KeyLifecycle {
    /// Relays a broadcast from an import's dealer to the connected members, which authenticate it.
    ///
    /// The last broadcast may arrive after every member has confirmed its share; it is then
    /// dropped.
    ///
    /// # Errors
    /// `UNKNOWN` if there is no such import, or it was aborted.
    pub(crate) fn relay_import(&self, message: &v1::ImportMessage) -> Result<(), Failure> {
        let request_id = protocol::request_id("request_id", &message.request_id).ok();
        let row = match request_id.and_then(|id| self.ceremonies.rows().get(&id).cloned()) {
            Some(row) if row.imported && row.stage != KeyStage::Aborted => row,
            _ => {
                return Err(Failure::new(FailureCode::Unknown, "no such import is in progress")
                    .hint("start a new import"));
            }
        };
        if row.stage != KeyStage::Running {
            return Ok(());
        }

        for index in self.committee(&row) {
            let body = coordinator_frame::Body::ImportMessage(message.clone());
            if self.links.get(index).is_none_or(|link| link.tell(body).is_err()) {
                tracing::warn!(node = index, "failed to relay an import message");
            }
        }
        Ok(())
    }

    /// Starts a key generation on all members.
    ///
    /// # Errors
    /// `MALFORMED` for an invalid name, scheme or threshold; `CONFLICT` if the name is in use;
    /// `UNAVAILABLE` unless every member is connected.
    pub(crate) async fn create_key(
        self: &Arc<Self>,
        request: v1::CreateKeyRequest,
    ) -> Result<Progress, Failure> {
        let row = self.read_key_request(&request)?;
        let _one_at_a_time = self.governance.lock_administration().await;
        self.abort_abandoned(&row.name).await;
        if self.ceremonies.is_name_taken(&row.name) {
            return Err(Failure::new(FailureCode::Conflict, "a key of this name exists")
                .hint("choose another name"));
        }

        let numbers = self.committee(&row);
        let absent: Vec<u16> =
            numbers.iter().copied().filter(|index| self.links.get(*index).is_none()).collect();
        if !absent.is_empty() {
            let message =
                format!("all its nodes must be connected to make a key; missing: {absent:?}");
            return Err(Failure::new(FailureCode::Unavailable, message)
                .hint("start the missing nodes, then try again"));
        }

        self.store.add_key(row.clone()).await.map_err(from_store)?;
        tracing::info!(
            name = row.name,
            scheme = row.scheme,
            generation = hex::encode(row.request_id),
            "key generation started"
        );
        self.ceremonies.record(row.clone());

        let members: Vec<Arc<Link>> =
            numbers.iter().filter_map(|index| self.links.get(*index)).collect();
        let boots = members.iter().map(|link| (link.index(), *link.boot_id())).collect();
        let progress_queue = self.ceremonies.open(request_id_of(&row), boots);
        let (caller, progress) = mpsc::channel(PROGRESS_QUEUE);
        for link in members {
            self.start_on(link, &row, request.import.clone());
        }

        let ceremony = Ceremony::new(row, caller);
        let timeout = Some(self.config.links.dkg_timeout);
        self.tasks.spawn(Arc::clone(self).run_ceremony(ceremony, progress_queue, timeout));
        Ok(progress)
    }

    /// Validates a request for a key, and returns the row of its generation.
    fn read_key_request(&self, request: &v1::CreateKeyRequest) -> Result<KeyRow, Failure> {
        let malformed = |message: &str| {
            Failure::new(FailureCode::Malformed, message).hint("correct it and try again")
        };

        let allowed = |byte: u8| {
            byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"._:-".contains(&byte)
        };
        if request.name.is_empty()
            || request.name.len() > NAME_BYTES
            || !request.name.bytes().all(allowed)
        {
            return Err(malformed("a key's name has 1 to 64 of a-z, 0-9, '.', '_', ':' and '-'"));
        }
        if Purpose::parse(&request.scheme).is_none() {
            return Err(malformed("the scheme must be bip340, ecdsa, ecdsa-raw or ed25519"));
        }

        let mut nodes = self.read_nodes(&request.nodes)?;
        let members: Vec<u16> = self.links.members().map(PartyIndex::get).collect();
        // The dealer of an import has chosen the committee already.
        let may_choose = request.nodes.is_empty() && request.import.is_none();
        if may_choose && members.len() < self.links.roster().len() {
            nodes = members;
        } else if nodes.is_empty() {
            self.check_not_retired(self.links.roster().by_index().map(|(index, _)| index.get()))?;
        }
        self.check_not_retired(nodes.iter().copied())?;

        let parties = if nodes.is_empty() { self.links.roster().len() } else { nodes.len() };
        let parties = u16::try_from(parties).unwrap_or(u16::MAX);
        let asked = u16::try_from(request.threshold)
            .map_err(|_| malformed("the threshold is too large"))?;
        let threshold = if asked == 0 { self.cluster.threshold } else { asked };
        Params::new(threshold, parties)
            .map_err(|_| malformed("the threshold must be from 2 to the number of nodes"))?;
        let all_nodes = Vec::from_iter(self.links.members().map(PartyIndex::get));
        let committee = if nodes.is_empty() { &all_nodes } else { &nodes };
        self.governance.check_committee_can_sign(committee, threshold)?;

        let mut request_id = [0; 32];
        // The id starts with the time, because a node restored from a backup refuses generations
        // requested before the restore.
        let (time, random) = request_id.split_at_mut(8);
        time.copy_from_slice(&clock::now_ms().to_be_bytes());
        getrandom::fill(random).map_err(|_| {
            Failure::new(FailureCode::Unavailable, "failed to generate a request id")
                .hint("try again")
        })?;

        Ok(KeyRow {
            request_id,
            name: request.name.clone(),
            scheme: request.scheme.clone(),
            threshold,
            stage: KeyStage::Running,
            created_ms: clock::now_ms(),
            package: Bytes::new(),
            parts: BTreeMap::new(),
            nodes,
            imported: request.import.is_some(),
        })
    }

    /// Refuses a retired node as a member or dealer of a key.
    pub(super) fn check_not_retired(
        &self,
        mut nodes: impl Iterator<Item = u16>,
    ) -> Result<(), Failure> {
        if let Some(node) = nodes.find(|node| self.links.is_retired(*node)) {
            let message = format!("node {node} is retired");
            return Err(Failure::new(FailureCode::Denied, message)
                .hint("name the nodes explicitly, without it"));
        }
        Ok(())
    }

    /// Validates the requested node numbers. Returns them ascending, or empty for all nodes.
    fn read_nodes(&self, asked: &[u32]) -> Result<Vec<u16>, Failure> {
        let numbers: Option<BTreeSet<u16>> =
            asked.iter().map(|number| u16::try_from(*number).ok()).collect();
        let known = |number: &u16| {
            PartyIndex::new(*number).is_ok_and(|index| self.links.roster().node_id(index).is_some())
        };
        match numbers {
            Some(numbers) if numbers.len() == asked.len() && numbers.iter().all(known) => {
                if numbers.len() == self.links.roster().len() {
                    return Ok(Vec::new());
                }
                Ok(numbers.into_iter().collect())
            }
            _ => Err(Failure::new(
                FailureCode::Malformed,
                "the nodes must be distinct numbers of the cluster file",
            )
            .hint("correct it and try again")),
        }
    }

    /// Returns the numbers of the nodes that generate a key, ascending.
    fn committee(&self, row: &KeyRow) -> Vec<u16> {
        if row.nodes.is_empty() {
            let all = self.links.roster().by_index();
            all.map(|(index, _)| index.get()).collect()
        } else {
            row.nodes.clone()
        }
    }

    /// Returns the roster of those nodes with their indices in the key: 1, 2, and so on.
    fn committee_roster(&self, row: &KeyRow) -> Result<Roster, Failure> {
        let cluster = self.links.roster();
        let members = self
            .committee(row)
            .into_iter()
            .zip(1_u16..)
            .map(|(number, index)| {
                let node = cluster.node_id(PartyIndex::new(number).ok()?)?;
                let index = PartyIndex::new(index).ok()?;
                Some(Member { index, ..*cluster.get(&node)? })
            })
            .collect::<Option<Vec<_>>>();
        members.and_then(|members| Roster::new(members).ok()).ok_or_else(|| {
            let message = "the nodes of the key are not in the cluster file";
            Failure::new(FailureCode::Internal, message).hint("see the cluster file")
        })
    }

    /// Starts a generation's session on one node, in the background.
    fn start_on(self: &Arc<Self>, link: Arc<Link>, row: &KeyRow, import: Option<v1::Import>) {
        let start = v1::StartDkg {
            name: row.name.clone(),
            scheme: row.scheme.clone(),
            threshold: u32::from(row.threshold),
            request_id: Bytes::copy_from_slice(&row.request_id),
            attempt: 0,
            deadline_ms: self.config.links.round_timeout_ms(),
            nodes: row.nodes.iter().copied().map(u32::from).collect(),
            import,
        };

        let lifecycle = Arc::clone(self);
        let request_id = start.request_id.clone();
        self.tasks.spawn(async move {
            // A successful answer is routed like any other progress message.
            if let Err(error) =
                link.call(coordinator_frame::Body::StartDkg(start), NODE_TIMEOUT).await
            {
                let failure = Failure::new(
                    FailureCode::Unavailable,
                    format!("node {}: {error}", link.index()),
                )
                .hint("see its log");
                let aborted = v1::DkgProgress {
                    request_id,
                    failure: Some(failure),
                    ..stage(CeremonyStage::Aborted)
                };
                lifecycle.ceremonies.route_progress(link.index(), aborted);
            }
        });
    }

    /// Drives a generation until its key is active or it is aborted. A resumed generation has no
    /// timeout.
    async fn run_ceremony(
        self: Arc<Self>,
        mut ceremony: Ceremony,
        mut progress_queue: mpsc::Receiver<NodeProgress>,
        timeout: Option<Duration>,
    ) {
        let request_id = request_id_of(&ceremony.row);
        let end = async {
            match timeout {
                Some(timeout) => tokio::time::sleep(timeout).await,
                None => std::future::pending().await,
            }
        };
        tokio::pin!(end);

        // The dealer of an import is its caller. A resumed generation has no caller.
        let has_dealer = ceremony.row.imported && timeout.is_some();
        let caller_gone = ceremony.caller_gone();
        let dealer_gone = async {
            caller_gone.await;
            tokio::time::sleep(DEALER_GRACE).await;
        };
        tokio::pin!(dealer_gone);

        let result = loop {
            match self.advance_ceremony(&mut ceremony).await {
                Ok(ControlFlow::Break(())) => break Ok(()),
                Ok(ControlFlow::Continue(())) => {}
                Err(failure) => break Err(failure),
            }
            tokio::select! {
                () = self.stopping.cancelled() => return,
                () = &mut end => break Err(self.timeout_failure(&ceremony)),
                () = &mut dealer_gone, if has_dealer && ceremony.parts.is_empty() => {
                    let message = "the dealer disconnected during the import";
                    let failure = Failure::new(FailureCode::Aborted, message);
                    break Err(failure.hint("import the key again"));
                }
                received = progress_queue.recv() => {
                    // The key was recovered from the nodes' history in the meantime.
                    let Some((index, progress)) = received else { return };
                    if let Err(failure) = self.record_dkg_progress(&mut ceremony, index, progress).await {
                        break Err(failure);
                    }
                }
            }
        };

        self.ceremonies.close(&request_id);
        if let Err(failure) = result {
            self.abort_generation(&ceremony.row, &failure.message).await;
            let aborted = stage(CeremonyStage::Aborted);
            ceremony.report(v1::DkgProgress { failure: Some(failure), ..aborted });
        }
    }

    fn timeout_failure(&self, ceremony: &Ceremony) -> Failure {
        let missing: Vec<u16> = self
            .committee(&ceremony.row)
            .into_iter()
            .filter(|index| !ceremony.parts.contains_key(index))
            .collect();
        let message =
            format!("the key generation timed out; no certificate part from nodes {missing:?}");
        let hint = "these nodes may be waiting for a peer: check the logs of all members, then create a new key";
        Failure::new(FailureCode::TimedOut, message).hint(hint)
    }

    /// Records a node's progress. An abort before the node has sent its certificate part ends the
    /// generation.
    async fn record_dkg_progress(
        &self,
        ceremony: &mut Ceremony,
        index: u16,
        progress: v1::DkgProgress,
    ) -> Result<(), Failure> {
        // Ignore non-members: they may not contribute a part, vote for a package or abort.
        if !self.committee(&ceremony.row).contains(&index) {
            return Ok(());
        }

        if !progress.certificate_part.is_empty() {
            ceremony.parts.entry(index).or_insert_with(|| progress.certificate_part.clone());
        }
        if !progress.public_package.is_empty() {
            ceremony.packages.insert(index, progress.public_package.clone());
        }

        if !progress.said.is_empty() {
            ceremony.report(progress);
            return Ok(());
        }
        if !progress.is(CeremonyStage::Aborted) {
            // The final stage is reported once, at the end, for all nodes together.
            let shown = if progress.is(CeremonyStage::Active) {
                CeremonyStage::Certified.to_string()
            } else {
                progress.stage.clone()
            };
            ceremony.report(v1::DkgProgress { stage: shown, ..Default::default() });
            return Ok(());
        }

        if !progress.evidence.is_empty() {
            self.record_evidence(Some(index), None, progress.evidence).await;
        }
        if ceremony.parts.contains_key(&index) {
            return Ok(());
        }

        let failure = progress.failure.unwrap_or_default();
        let message = format!("node {index} aborted: {}", failure.message);
        let mut abort = Failure::new(failure.code(), message)
            .hint("check the named nodes, then create a new key");
        abort.culprits = failure.culprits;
        abort.reasons = failure.reasons;
        Err(abort)
    }

    /// Advances the generation as far as the collected messages allow. Breaks once the key is
    /// active.
    async fn advance_ceremony(
        self: &Arc<Self>,
        ceremony: &mut Ceremony,
    ) -> Result<ControlFlow<()>, Failure> {
        if ceremony.certified.is_none() {
            self.certify_if_complete(ceremony).await?;
        }
        let Some(package) = ceremony.agreed_package() else {
            return Ok(ControlFlow::Continue(()));
        };

        let row = self.step_generation(&ceremony.row, KeyStep::Activate(package)).await?;
        let key = Key::read(&row).map_err(from_store)?.map(Arc::new);
        self.ceremonies.record(row);
        let Some(key) = key else { return Ok(ControlFlow::Continue(())) };

        tracing::info!(name = key.row.name, key = %key.package.key_id(), "key active");
        self.keys.insert(Arc::clone(&key));
        for link in self.links.all() {
            self.signing.refill(&key, &link);
        }

        ceremony.report(v1::DkgProgress {
            key_id: Bytes::copy_from_slice(key.id().as_bytes()),
            public_key: Bytes::copy_from_slice(&key.public_key),
            public_package: key.row.package.clone(),
            ..stage(CeremonyStage::Active)
        });
        Ok(ControlFlow::Break(()))
    }

    /// Verifies, stores and distributes the certificate, once every member has sent its part.
    async fn certify_if_complete(&self, ceremony: &mut Ceremony) -> Result<(), Failure> {
        let roster = &self.committee_roster(&ceremony.row)?;
        if ceremony.parts.len() < roster.len() {
            return Ok(());
        }

        let parts: Vec<&[u8]> = ceremony.parts.values().map(AsRef::as_ref).collect();
        let certificate = DkgCertificate::from_parts(roster, parts).map_err(|error| {
            Failure::new(FailureCode::Aborted, format!("the certificate is invalid: {error}"))
                .hint("create a new key")
        })?;

        if ceremony.row.stage == KeyStage::Running {
            let step = KeyStep::Certify(ceremony.parts.clone());
            ceremony.row = self.step_generation(&ceremony.row, step).await?;
            self.ceremonies.record(ceremony.row.clone());
        }

        ceremony.certified = Some(certificate.key_id());
        ceremony.report(stage(CeremonyStage::Certified));
        for link in self.links.all() {
            self.send_dkg_certificate(link, &ceremony.row);
        }
        Ok(())
    }

    /// Stores a step of a generation, and returns its new row.
    async fn step_generation(&self, row: &KeyRow, step: KeyStep) -> Result<KeyRow, Failure> {
        self.store.step_key(row.request_id, step, clock::now_ms()).await.map_err(from_store)
    }

    /// Stores a generation as aborted, and stops its sessions. They would otherwise block the name,
    /// and other ceremonies that create pair setups, until their round times out.
    async fn abort_generation(&self, row: &KeyRow, reason: &str) {
        tracing::error!(name = row.name, reason, "key generation ended without a key");
        match self.store.step_key(row.request_id, KeyStep::Abort, clock::now_ms()).await {
            Ok(row) => self.ceremonies.record(row),
            Err(error) => {
                tracing::error!(%error, "failed to store the end of a key generation");
                return;
            }
        }

        for link in self.committee(row).into_iter().filter_map(|index| self.links.get(index)) {
            self.stop_on(link, row);
        }
    }

    /// Stops a generation's session on one node. `StopReshare` names it by its request id.
    fn stop_on(&self, link: Arc<Link>, row: &KeyRow) {
        let key_id = Bytes::copy_from_slice(&row.request_id);
        let stop = v1::StopReshare { key_id, epoch: 0, attempt: 0 };
        self.tasks.spawn(async move {
            // A node that misses this stops at the next generation of the name.
            let _undelivered =
                link.call(coordinator_frame::Body::StopReshare(stop), NODE_TIMEOUT).await;
        });
    }

    /// Sends a node all parts of a certificate. Its answer is routed like any other progress
    /// message.
    fn send_dkg_certificate(&self, link: Arc<Link>, row: &KeyRow) {
        let certificate = v1::DkgCertificate {
            request_id: Bytes::copy_from_slice(&row.request_id),
            parts: row.parts.values().cloned().collect(),
        };
        self.tasks.spawn(async move {
            let call = link.call(coordinator_frame::Body::DkgCertificate(certificate), NODE_TIMEOUT);
            if let Err(error) = call.await {
                tracing::warn!(node = link.index(), %error, "failed to send the certificate; will retry");
            }
        });
    }
}
