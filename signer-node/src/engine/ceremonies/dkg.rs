//! Distributed key generation. Drives the protocol session, writes before it sends, and never drops
//! a share that may be needed.
//!
//! A session lives only in memory. Its id enters the replay log before its first message leaves, so
//! a session lost in a crash never runs again. The share is sealed and stored before this node
//! signs the certificate, and is kept until the certificate arrives, however late.
//!
//! The *certificate* holds every member's signature on the result. The *replay log* stores the id
//! of each session that this node has joined, and refuses a repeated one.

mod driver;
mod import;

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::dkg::{KeyGeneration, Setup};
use quorate_core::id::{Attempt, Params, PartyIndex, Purpose, RequestId};
use quorate_core::roster::{Member, Roster};
use quorate_node_state::id::CeremonyId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::{NowExt as _, TimeSpan, WallTime};
use quorate_proto::states::CeremonyStage;
use quorate_proto::v1::{DkgCertificate, DkgProgress, FailureCode, StartDkg};
use rand_core::UnwrapErr;

use super::is_valid_key_name;
use super::session::SessionRunner;
use crate::config::Limits;
use crate::engine::audit::AuditLog;
use crate::engine::ceremony_table::SessionSlot;
use crate::engine::ceremony_table::record::DkgRequest;
use crate::engine::identity::NodeIdentity;
use crate::engine::pairs::Pairs;
use crate::engine::pairs::table::PairTable;
use crate::engine::peers::Peers;
use crate::engine::shared::SharedState;
use crate::engine::time::HostTime;
use crate::seal::Vault;

/// Maximum time by which a request may be ahead of this node's clock.
const MAX_AHEAD: TimeSpan = TimeSpan::from_minutes(10);

fn progress(order: &DkgRequest, stage: CeremonyStage) -> DkgProgress {
    DkgProgress {
        request_id: order.request.as_bytes().to_vec().into(),
        stage: stage.to_string(),
        ..DkgProgress::default()
    }
}

/// Generates and imports keys.
pub(crate) struct KeyGenerator {
    /// Name and public key of the import that this node's operator allows; empty for none.
    import: String,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    vault: Arc<Vault>,
    time: Arc<HostTime>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    pairs: Arc<Pairs>,
    sessions: Arc<SessionRunner>,
    state: Arc<SharedState>,
}

impl KeyGenerator {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        import: String,
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        vault: &Arc<Vault>,
        time: &Arc<HostTime>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
        pairs: &Arc<Pairs>,
        sessions: &Arc<SessionRunner>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            import,
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            vault: Arc::clone(vault),
            time: Arc::clone(time),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
            pairs: Arc::clone(pairs),
            sessions: Arc::clone(sessions),
            state: Arc::clone(state),
        })
    }

    /// Starts a key generation or import. A repeated call returns the progress of the first.
    pub(crate) async fn start_dkg(
        self: &Arc<Self>,
        call: StartDkg,
    ) -> Result<DkgProgress, NodeRefusal> {
        let order = self.read_request(&call)?;
        if let Some(answer) = self.existing_progress(&order) {
            return Ok(answer);
        }

        let timeout = call.deadline_ms.min(self.limits.dkg_deadline_ms).max(1_000);
        let local = &self.local;
        let roster = self.committee(&order.nodes)?;
        {
            let mut state = self.state.lock();
            let now = state.now()?;
            state.check_not_retired(now, roster.nodes())?;
        }

        // The coordinator starts a name again only after it has aborted the earlier generation.
        let replaced = self.state.lock().ceremonies.replaced_by(&order);
        for request in replaced {
            self.stop(&request);
        }

        let parties = u16::try_from(roster.len()).unwrap_or(u16::MAX);
        let start_guard = self.sessions.wait_for_capacity(false, order.purpose.needs_pairs()).await;
        let pairs = if order.purpose.needs_pairs() {
            self.pairs.pair_statuses(&roster)?
        } else {
            BTreeMap::new()
        };
        let setups = PairTable::names(&pairs);

        let params = Params::new(order.threshold, parties).map_err(NodeRefusal::malformed)?;
        let peers = roster.nodes().collect();
        let import = call.import.as_ref().map(|import| self.allowed_import(&order.name, import));
        let import = import.transpose()?;
        let dealer = import.as_ref().map(|import| import.dealer.node_id());
        let setup = Setup {
            roster,
            me: local.node,
            purpose: order.purpose,
            params,
            request_id: RequestId::from_bytes(*order.request.as_bytes()).named(&order.name),
            attempt: Attempt(order.attempt),
            pairs,
        };

        let boot_ms = self.time.boot_ms()?;
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let identity = Arc::clone(&local.identity);
        let started = match import {
            None => KeyGeneration::start(setup, identity, rng, boot_ms, timeout),
            Some(import) => KeyGeneration::import(setup, import, identity, rng, boot_ms, timeout),
        };
        let (mut session, step) = started.map_err(NodeRefusal::malformed)?;

        self.check_new_key(&order)?;
        let inbox = self.sessions.open_slot(SessionSlot {
            request: order.request,
            attempt: order.attempt,
            name: order.name.clone(),
            reshare: None,
            pairs: order.purpose.needs_pairs(),
            peers,
            dealer,
        })?;
        drop(start_guard);

        let effects = match self.sessions.begin(&**self, &order, &mut session, step).await {
            Ok(effects) => effects,
            Err(refusal) => {
                self.sessions.close_slot(&order.request);
                return Err(refusal);
            }
        };

        tracing::info!(request = %order.request, name = %order.name, "key generation started");
        self.audit.note_generation(&order.request, &order.name, None);
        let answer = progress(&order, CeremonyStage::Round1);
        tokio::spawn(Arc::clone(&self.sessions).drive(
            Arc::clone(self),
            session,
            order,
            setups,
            inbox,
            effects,
        ));
        Ok(answer)
    }

    /// Stops a generation as its timeout would, keeping a pending share. Returns false if none is
    /// running under this request id.
    pub(crate) fn stop(&self, request: &CeremonyId) -> bool {
        let Some(name) = self.state.lock().ceremonies.stop_generation(request) else {
            return false;
        };
        let reason = "the coordinator has ended the key generation";
        tracing::warn!(%request, %name, reason, "key generation aborted");
        let refusal = NodeRefusal::new(FailureCode::Aborted, reason, "create the key again");
        self.audit.note_generation_failed(request, &name, &refusal);
        true
    }

    fn read_request(&self, call: &StartDkg) -> Result<DkgRequest, NodeRefusal> {
        let purpose = Purpose::parse(&call.scheme).ok_or_else(|| {
            NodeRefusal::malformed("the scheme must be bip340, ecdsa, ecdsa-raw or ed25519")
        })?;
        if !is_valid_key_name(&call.name) {
            return Err(NodeRefusal::malformed("a key's name has 1 to 64 of a-z 0-9 . _ : -"));
        }
        let threshold = u16::try_from(call.threshold).unwrap_or(u16::MAX);
        let min_threshold = self.local.cluster.threshold;
        if threshold < min_threshold {
            let message = format!("threshold {threshold} is below the cluster's {min_threshold}");
            return Err(NodeRefusal::new(
                FailureCode::NotAuthorised,
                message,
                "the cluster file sets the lowest threshold",
            ));
        }

        let request = CeremonyId::read(&call.request_id)?;
        let number = |node: &u32| u16::try_from(*node).unwrap_or(u16::MAX);
        let mut nodes: Vec<u16> = call.nodes.iter().map(number).collect();
        if nodes.is_empty() {
            nodes = self.local.cluster.nodes.iter().map(|node| node.index).collect();
        }
        Ok(DkgRequest {
            name: call.name.clone(),
            request,
            attempt: call.attempt,
            purpose,
            threshold,
            nodes,
            imported: call.import.is_some(),
        })
    }

    /// The committee of a key: nodes of the cluster file in ascending order, this one among them.
    fn committee(&self, nodes: &[u16]) -> Result<Roster, NodeRefusal> {
        let local = &self.local;
        let member = |(index, number): (u16, &u16)| {
            let node = local.roster.node_id(PartyIndex::new(*number).ok()?)?;
            let member = local.roster.get(&node)?;
            Some(Member {
                index: PartyIndex::new(index).ok()?,
                identity: member.identity,
                exchange: member.exchange,
            })
        };
        let members: Option<Vec<Member>> = (1..).zip(nodes).map(member).collect();
        let members =
            members.ok_or_else(|| NodeRefusal::malformed("the committee names an unknown node"))?;

        let roster = Roster::new(members).map_err(NodeRefusal::malformed)?;
        if !nodes.is_sorted() || roster.get(&local.node).is_none() {
            return Err(NodeRefusal::malformed(
                "the committee must be in ascending order and include this node",
            ));
        }
        Ok(roster)
    }

    /// Returns the progress of a request that is running or already complete.
    fn existing_progress(&self, order: &DkgRequest) -> Option<DkgProgress> {
        let state = self.state.lock();
        if let Some(known) = state.keyring.values().find(|known| known.request == order.request) {
            return Some(Self::active_progress(known));
        }
        state
            .ceremonies
            .is_running_attempt(&order.request, order.attempt)
            .then(|| progress(order, CeremonyStage::Round1))
    }

    /// Checks the timestamp in a request id, on which all nodes agree. A restored node has lost its
    /// replay log, so rerunning an older session could make it equivocate.
    fn check_age(&self, request: &CeremonyId) -> Result<(), NodeRefusal> {
        let mut state = self.state.lock();
        let now = state.now()?;
        // A request id starts with its creation time, in Unix milliseconds.
        let stamp = request.as_bytes().first_chunk().copied().unwrap_or_default();
        let requested_at = WallTime::from_ms(u64::from_be_bytes(stamp));
        if requested_at > now.wall_time() + MAX_AHEAD {
            return Err(NodeRefusal::malformed(
                "the time in the request id lies ahead of this node's clock",
            ));
        }

        match state.keyring.origin() {
            Some(origin) if requested_at <= origin.restored_at => Err(NodeRefusal::new(
                FailureCode::Stale,
                "this node was restored from a backup after the key was requested",
                "use a fresh request id",
            )),
            _ => Ok(()),
        }
    }

    /// Checks the key limit, that nothing of this request is left over, and that the name is free.
    /// The node confirms key names to approvers, so a name must identify one key.
    fn check_new_key(&self, order: &DkgRequest) -> Result<(), NodeRefusal> {
        self.check_age(&order.request)?;
        let state = self.state.lock();
        let keys = state.keyring.key_count().saturating_add(state.ceremonies.uncertified_count());
        if u64::try_from(keys).unwrap_or(u64::MAX) >= self.limits.keys {
            return Err(NodeRefusal::unavailable(
                "too many keys",
                "retire some, or raise limits.keys",
            ));
        }

        let is_taken = state.keyring.values().any(|known| known.name == order.name);
        if is_taken || state.ceremonies.is_generating(&order.name) {
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                "a key with this name exists or is being generated on this node",
                "choose another name",
            ));
        }
        // The share may be part of a key by now; only its certificate is still missing.
        if state.ceremonies.uncertified(&order.request).is_some() {
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                "a share of this request waits for its certificate",
                "submit the certificate, or use a fresh request id",
            ));
        }
        Ok(())
    }

    /// Activates a pending share with its certificate: each member's signature on the result.
    pub(crate) async fn certify(&self, call: DkgCertificate) -> Result<DkgProgress, NodeRefusal> {
        let request = CeremonyId::read(&call.request_id)?;
        let parts: Vec<Vec<u8>> = call.parts.iter().map(|part| part.to_vec()).collect();
        let done = self.finish(&request, &parts).await?;
        // A session still waiting for a certificate part is now redundant.
        self.sessions.close_slot(&request);
        Ok(done)
    }
}
