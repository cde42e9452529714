//! Reshares: new shares of an existing key, for the same committee or another one.
//!
//! A *sharing* is one set of shares of a key, and its *position* is its epoch and attempt number.
//! The *dealers* distribute new shares from their old ones. Each participant stores the result as
//! *prepared* and signs it, and the signatures form the *certificate* that activates it. A key's
//! *lineage* is this node's record of its sharings and of the certificates that link them. *Proofs
//! of possession* show that the signers held shares, and not only identity keys.
//!
//! The coordinator cannot decide who holds a key. This node rebuilds the request from its own key
//! record and cluster file. It continues only if enough approvers signed that request's digest, or
//! if the request is a plain refresh that is due under the policy.

mod activate;
mod driver;
mod gates;
mod permit;
mod setups;
mod statement_cache;

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_audit::Kind;
use quorate_core::dkg::PairStatus;
use quorate_core::id::{KeyId, NodeId};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::known::Known;
use quorate_core::lineage::Lineage;
use quorate_core::reshare::{Certificate, Request, Resharing, Setup};
use quorate_node_state::id::{CeremonyId, read_key_id};
use quorate_node_state::keyring::known_key::{KnownKey, position_of, sharing_of};
use quorate_node_state::keyring::record::SharingPosition;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::time::TimeSpan;
use quorate_policy::governance::MAX_STATEMENTS;
use quorate_policy::statement::{SignedStatement, Statement};
use quorate_proto::convert::array;
use quorate_proto::states::CeremonyStage;
use quorate_proto::v1::{
    Chain, ChainQuery, FailureCode, NodeFrame, ReshareProgress, StartReshare, StopReshare,
    node_frame,
};
use rand_core::UnwrapErr;

use self::statement_cache::StatementCache;
use super::session::SessionRunner;
use super::{is_name_taken, is_valid_key_name};
use crate::config::Limits;
use crate::engine::audit::AuditLog;
use crate::engine::ceremony_table::SessionSlot;
use crate::engine::identity::NodeIdentity;
use crate::engine::metrics::calls::CallMetrics;
use crate::engine::pairs::Pairs;
use crate::engine::pairs::table::PairTable;
use crate::engine::peers::Peers;
use crate::engine::pools::Pools;
use crate::engine::shared::SharedState;
use crate::engine::status::StatusReporter;
use crate::engine::time::HostTime;
use crate::seal::Vault;

/// Maximum length of the certificate chain in a call.
const MAX_CHAIN: usize = 4_096;

/// A reshare that this node has approved.
struct ApprovedReshare {
    request: Request,
    digest: CeremonyId,
    key: KeyId,
    position: SharingPosition,
    /// The number of failed pair checks with each peer at the time of approval.
    strikes: BTreeMap<NodeId, u32>,
    /// The key record to add once this node has signed; `None` if the key is already known.
    newcomer: Option<KnownKey>,
    /// Timeout of one round.
    timeout: TimeSpan,
    /// Set if it is part of a batch of reshares that run in lockstep.
    is_batched: bool,
}

/// Builds the progress report of a reshare.
fn progress(approved: &ApprovedReshare, stage: CeremonyStage) -> ReshareProgress {
    ReshareProgress {
        request_id: approved.digest.as_bytes().to_vec().into(),
        key_id: approved.key.as_bytes().to_vec().into(),
        epoch: approved.position.0,
        attempt: approved.position.1,
        stage: stage.to_string(),
        ..ReshareProgress::default()
    }
}

/// Returns the position of the sharing that a request creates.
fn position_of_request(request: &Request) -> SharingPosition {
    (request.epoch().0, request.attempt().0)
}

/// Reshares keys, and activates certified sharings.
pub(crate) struct Resharer {
    statement_cache: Mutex<StatementCache>,
    local: Arc<NodeIdentity>,
    limits: Arc<Limits>,
    vault: Arc<Vault>,
    time: Arc<HostTime>,
    metrics: Arc<CallMetrics>,
    audit: Arc<AuditLog>,
    peers: Arc<Peers>,
    pools: Arc<Pools>,
    pairs: Arc<Pairs>,
    status: Arc<StatusReporter>,
    sessions: Arc<SessionRunner>,
    state: Arc<SharedState>,
}

impl Resharer {
    #[expect(clippy::too_many_arguments, reason = "one argument for each dependency")]
    pub(crate) fn new(
        local: &Arc<NodeIdentity>,
        limits: &Arc<Limits>,
        vault: &Arc<Vault>,
        time: &Arc<HostTime>,
        metrics: &Arc<CallMetrics>,
        audit: &Arc<AuditLog>,
        peers: &Arc<Peers>,
        pools: &Arc<Pools>,
        pairs: &Arc<Pairs>,
        status: &Arc<StatusReporter>,
        sessions: &Arc<SessionRunner>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            statement_cache: Mutex::default(),
            local: Arc::clone(local),
            limits: Arc::clone(limits),
            vault: Arc::clone(vault),
            time: Arc::clone(time),
            metrics: Arc::clone(metrics),
            audit: Arc::clone(audit),
            peers: Arc::clone(peers),
            pools: Arc::clone(pools),
            pairs: Arc::clone(pairs),
            status: Arc::clone(status),
            sessions: Arc::clone(sessions),
            state: Arc::clone(state),
        })
    }

    pub(crate) async fn start_reshare(
        self: &Arc<Self>,
        call: StartReshare,
    ) -> Result<ReshareProgress, NodeRefusal> {
        let request = self.read_request(&call.request)?;
        let key = request.key_id();
        if let Some(answer) = self.existing_progress(&request) {
            return Ok(answer);
        }

        self.state.check_space()?;
        let needs_pairs = request.active().purpose().needs_pairs();
        let makes_pairs = needs_pairs && self.makes_pairs(&request);
        // An earlier attempt whose stop this node missed would block the pair setups until it times
        // out.
        let (epoch, attempt) = position_of_request(&request);
        if makes_pairs && let Some(earlier) = attempt.checked_sub(1) {
            self.state.lock().ceremonies.stop_reshares_through(&key, (epoch, earlier));
        }
        let start_guard = self.sessions.wait_for_capacity(true, makes_pairs).await;
        let approved = self.approve(&call, &request)?;

        let me = self.local.node;
        let makes_pairs = needs_pairs && self.makes_pairs(&approved.request);
        let pairs = if needs_pairs && approved.request.is_member(&me) {
            self.statuses_among(&approved.request)
        } else {
            BTreeMap::new()
        };
        let setups = PairTable::names(&pairs);
        let setup = Setup {
            request: approved.request.clone(),
            me,
            share: self.dealt_share(&key, &approved.request, !call.statements.is_empty())?,
            pairs,
        };

        let boot_ms = self.time.boot_ms()?;
        let identity = Arc::clone(&self.local.identity);
        let rng = &mut UnwrapErr(getrandom::SysRng);
        let start = if approved.is_batched && self.limits.reshare_batches {
            Resharing::start_batched
        } else {
            Resharing::start
        };
        let started = start(setup, identity, rng, boot_ms, approved.timeout.as_ms());
        let (mut session, step) = started.map_err(NodeRefusal::malformed)?;

        let slot = SessionSlot {
            request: approved.digest,
            attempt: approved.position.1,
            name: String::new(),
            reshare: Some((key, approved.position)),
            pairs: makes_pairs,
            peers: approved.request.participants(),
            dealer: None,
        };
        let inbox = self.sessions.open_slot(slot)?;
        self.join_lockstep(&approved);
        drop(start_guard);

        let answer = progress(&approved, CeremonyStage::Round1);
        let begun = self.sessions.begin(&**self, &approved, &mut session, step).await;
        let effects = match begun {
            Ok(effects) => effects,
            Err(refusal) => {
                self.sessions.close_slot(&approved.digest);
                return Err(refusal);
            }
        };

        tracing::info!(
            %key, epoch = approved.position.0, attempt = approved.position.1, "reshare started"
        );
        self.audit.note_key(Kind::CEREMONY, "reshare-start", &key, Some(approved.position));

        let drive = Arc::clone(&self.sessions).drive(
            Arc::clone(self),
            session,
            approved,
            setups,
            inbox,
            effects,
        );
        tokio::spawn(Box::pin(drive));
        Ok(answer)
    }

    /// Decodes a request, without revalidating what this node already knows about the key and its
    /// peers.
    fn read_request(&self, bytes: &[u8]) -> Result<Request, NodeRefusal> {
        let key = Request::key_of(bytes).map_err(NodeRefusal::malformed)?;
        let active = {
            let state = self.state.lock();
            let known_key = state.keyring.get(&key);
            known_key.map(|known_key| known_key.lineage.active().clone())
        };
        let known = Known::NOTHING.roster(&self.local.roster);
        let known = active.iter().fold(known, Known::package);
        Request::decode_known(bytes, &known).map_err(NodeRefusal::malformed)
    }

    /// Returns the progress of a reshare that is running, prepared or complete.
    fn existing_progress(&self, request: &Request) -> Option<ReshareProgress> {
        let key = request.key_id();
        let position = position_of_request(request);
        let digest = CeremonyId::from_bytes(request.digest());
        let state = self.state.lock();
        let progress_at = |stage: CeremonyStage| ReshareProgress {
            request_id: digest.as_bytes().to_vec().into(),
            key_id: key.as_bytes().to_vec().into(),
            epoch: position.0,
            attempt: position.1,
            stage: stage.to_string(),
            ..ReshareProgress::default()
        };

        if let Some(known_key) = state.keyring.get(&key) {
            if position_of(known_key.lineage.active()) >= position {
                return Some(self.active_reshare(known_key));
            }
            let stored = known_key.prepared.get(&position);
            if let Some(stored) = stored.filter(|stored| stored.request == digest) {
                return Some(ReshareProgress {
                    part: self.local.signed_vote(stored).into(),
                    holds: stored.holds,
                    sharing: Some(quorate_proto::v1::Sharing {
                        epoch: position.0,
                        attempt: position.1,
                        id: stored.sharing.as_bytes().to_vec().into(),
                    }),
                    ..progress_at(CeremonyStage::Prepared)
                });
            }
        }

        state.ceremonies.is_running(&digest).then(|| progress_at(CeremonyStage::Round1))
    }

    /// Returns the progress report for a key whose certificate is durable here.
    fn active_reshare(&self, known_key: &KnownKey) -> ReshareProgress {
        let public = known_key.lineage.active();
        let certificate = known_key.lineage.chain().last().map(Certificate::encode);
        ReshareProgress {
            key_id: public.key_id().as_bytes().to_vec().into(),
            epoch: public.epoch().0,
            attempt: public.attempt().0,
            stage: CeremonyStage::Active.to_string(),
            sharing: Some(sharing_of(public)),
            holds: known_key.lineage.holds_active(),
            certificate: certificate.unwrap_or_default().into(),
            ..ReshareProgress::default()
        }
    }

    /// Evaluates a request against this node's own state.
    fn approve(
        &self,
        call: &StartReshare,
        request: &Request,
    ) -> Result<ApprovedReshare, NodeRefusal> {
        let local = &self.local;
        if !request.participants().contains(&local.node) {
            return Err(NodeRefusal::malformed("this node takes no part in the reshare"));
        }
        if call.statements.len() > MAX_STATEMENTS {
            return Err(NodeRefusal::malformed("an order has at most 64 statements"));
        }
        if !request.has_possession_proofs() {
            return Err(NodeRefusal::new(
                FailureCode::Version,
                "this node requires proofs of possession, and the reshare request has none",
                "upgrade the coordinators and every node that takes part, then order the reshare again",
            ));
        }

        let statements = self.statement_cache.lock().read(&call.statements);
        let statements = statements.map_err(NodeRefusal::malformed)?;
        let key = request.key_id();
        let newcomer = {
            let known = self.state.lock().keyring.contains_key(&key);
            if known { None } else { Some(self.newcomer(call, &statements)?) }
        };

        let mut state = self.state.lock();
        let now = state.now()?;
        let known_key = match (&newcomer, state.keyring.get(&key)) {
            (_, Some(known_key)) => known_key,
            (Some(known_key), None) => known_key,
            (None, None) => return Err(NodeRefusal::unknown("the key")),
        };
        known_key.in_use()?;
        let lineage = &known_key.lineage;
        self.check_active(lineage.active(), request)?;

        let rebuilt = self.permit(&state, now, known_key, request, &statements)?;
        lineage
            .admit(&rebuilt, &local.node)
            .map_err(|refusal| NodeRefusal::denied(refusal.to_string()))?;

        let strikes = self.pairs.read().strikes();
        let is_batched = match statements.first().map(SignedStatement::statement) {
            Some(Statement::Reshare(order)) => order.plan.keys.len() > 1,
            // A policy requests the refresh of each key separately.
            _ => state.ceremonies.has_reshares(),
        };
        let max_timeout_ms = self.limits.dkg_deadline_ms;
        Ok(ApprovedReshare {
            digest: CeremonyId::from_bytes(rebuilt.digest()),
            key,
            position: position_of_request(&rebuilt),
            request: rebuilt,
            strikes,
            newcomer,
            timeout: TimeSpan::from_ms(call.deadline_ms.min(max_timeout_ms).max(1_000)),
            is_batched,
        })
    }

    /// Refuses a request that does not start from the active sharing, and reports which side lacks
    /// certificates.
    fn check_active(
        &self,
        active: &PublicKeyPackage,
        request: &Request,
    ) -> Result<(), NodeRefusal> {
        let own = position_of(active);
        let asked = position_of(request.active());
        if asked == own {
            return Ok(());
        }

        let (code, message) = if asked > own {
            (
                FailureCode::NeedCertificate,
                "the reshare starts from a sharing that this node does not know",
            )
        } else {
            (
                FailureCode::StaleSharing,
                "the reshare starts from a sharing that is not the active one",
            )
        };
        let hint = "bring all participants to the same sharing first";
        Err(NodeRefusal::new(code, message, hint).with_sharing(sharing_of(active)))
    }

    /// Builds the record of a key that is new to this node from the chain in the call, which the
    /// signed order authenticates.
    fn newcomer(
        &self,
        call: &StartReshare,
        statements: &[SignedStatement],
    ) -> Result<KnownKey, NodeRefusal> {
        let chain = call.chain.as_ref();
        let chain = chain.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        // Verifying a long chain is expensive, so require a signed order first.
        self.check_order(statements)?;
        if statements.is_empty() {
            return Err(NodeRefusal::new(
                FailureCode::NotAuthorised,
                "this node has no record of the key; joining its committee requires a signed order",
                "have the order signed",
            ));
        }

        if !is_valid_key_name(&call.name) || chain.certificates.len() > MAX_CHAIN {
            return Err(NodeRefusal::malformed("invalid key name or certificate chain"));
        }
        let base = PublicKeyPackage::decode(&chain.base).map_err(NodeRefusal::malformed)?;
        let certificates = chain
            .certificates
            .iter()
            .map(|bytes| Certificate::decode(bytes).map_err(NodeRefusal::malformed));
        let certificates: Vec<_> = certificates.collect::<Result<_, _>>()?;
        let lineage = Lineage::adopt(base, certificates, &self.local.node)
            .map_err(|refusal| NodeRefusal::denied(refusal.to_string()))?;

        self.check_name(&call.name, &lineage.key_id())?;

        let request = array("key request", &call.key_request).map_err(NodeRefusal::malformed)?;
        let request = CeremonyId::from_bytes(request);
        let parts = chain.base_parts.iter().map(|part| part.to_vec()).collect();
        let now = self.state.lock().last_wall_time();
        Ok(KnownKey::new(call.name.clone(), request, Vec::new(), parts, lineage, now))
    }

    /// Refuses a key that is new to this node if another key has its name. A signed order does not
    /// rule that out: a coordinator needs none to generate a key among the nodes that lack the name.
    fn check_name(&self, name: &str, key: &KeyId) -> Result<(), NodeRefusal> {
        if is_name_taken(&self.state, name, key) {
            return Err(NodeRefusal::new(
                FailureCode::Conflict,
                format!("another key on this node has the name {name}"),
                "find out who created that key, and reshare without this node or replace it",
            ));
        }
        Ok(())
    }

    /// Returns this node's share of the active sharing if it is a dealer. An unconfirmed restored
    /// share is dealt only on a signed order, which names the sharing: the reshare fails unless all
    /// dealers agree on it.
    fn dealt_share(
        &self,
        key: &KeyId,
        request: &Request,
        ordered: bool,
    ) -> Result<Option<Arc<quorate_core::keys::KeyShare>>, NodeRefusal> {
        if !request.is_dealer(&self.local.node) {
            return Ok(None);
        }

        let state = self.state.lock();
        let unconfirmed = state.keyring.get(key).is_some_and(|known_key| known_key.unconfirmed);
        let share = if ordered || !unconfirmed { state.keyring.share(key) } else { None };
        let share = share.ok_or_else(|| {
            NodeRefusal::new(
                FailureCode::ShareLost,
                "this node has no confirmed share of the active sharing to deal from",
                "choose other dealers",
            )
        })?;
        Ok(Some(Arc::clone(&share.share)))
    }

    /// Returns whether the reshare creates pair setups. Only one such session may run at a time.
    fn makes_pairs(&self, request: &Request) -> bool {
        let me = self.local.node;
        let pairs = self.pairs.read();
        let mut peers = request.roster().nodes().filter(|node| *node != me);
        request.is_member(&me)
            && (request.fresh_pairs() || peers.any(|peer| pairs.reusable(&peer).is_none()))
    }

    /// Returns the state of this node's pair setup with each member of the new committee.
    fn statuses_among(&self, request: &Request) -> BTreeMap<NodeId, PairStatus> {
        let mut statuses = self.pairs.read().statuses();
        statuses.retain(|peer, _| request.is_member(peer));
        statuses
    }

    /// Stops a running attempt. A prepared sharing is kept.
    pub(crate) fn stop_reshare(&self, call: &StopReshare) -> Result<ReshareProgress, NodeRefusal> {
        let key = read_key_id(&call.key_id)?;
        let position = (call.epoch, call.attempt);
        let mut state = self.state.lock();
        state.ceremonies.stop_reshare(&key, position);
        let known_key = state.keyring.get(&key);
        let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        Ok(self.active_reshare(known_key))
    }

    /// Returns the public certificate chain of a key.
    pub(crate) fn chain_of(&self, call: &ChainQuery) -> Result<Chain, NodeRefusal> {
        let key = read_key_id(&call.key_id)?;
        let state = self.state.lock();
        let known_key = state.keyring.get(&key);
        let known_key = known_key.ok_or_else(|| NodeRefusal::unknown("the key"))?;
        let certificates = known_key.lineage.chain().iter();
        let chain = Chain {
            key_id: call.key_id.clone(),
            base: known_key.lineage.base().encode().into(),
            base_parts: known_key.parts.iter().map(|part| part.clone().into()).collect(),
            certificates: certificates.map(|certificate| certificate.encode().into()).collect(),
            name: known_key.name.clone(),
            key_request: known_key.request.as_bytes().to_vec().into(),
            imported: state.ceremonies.is_imported(&known_key.request),
        };

        let frame = NodeFrame {
            body: Some(node_frame::Body::Chain(chain.clone())),
            ..NodeFrame::default()
        };
        frame.check().map_err(|error| {
            NodeRefusal::unavailable(
                format!("the chain of the key does not fit into one answer: {error}"),
                "move what the key holds to a new key",
            )
        })?;
        Ok(chain)
    }
}
