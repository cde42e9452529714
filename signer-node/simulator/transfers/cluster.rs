//! The nodes of the transfer model, and the calls that a coordinator can make to them. An honest node
//! is the real state, and its writes are durable at once. A hostile node agrees to everything.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_node_state::authorize::{Authorization, Candidate, ClosingEvidence, SigningEvidence};
use quorate_node_state::effects::Effects;
use quorate_node_state::governance::decision::Decision;
use quorate_node_state::id::{CeremonyId, IdempotencyKey, RequestDigest, SubjectId, key_id_of};
use quorate_node_state::keyring::known_key::{PreparedSharing, position_of, sharing_of};
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::refusal::NodeRefusal;
use quorate_node_state::requests::idempotency::sign_acknowledgement;
use quorate_node_state::requests::intents::SeenIntent;
use quorate_node_state::time::{WallTime, WitnessedTime};
use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::transfers::closing::{ClosingCommitment, verify_closing};
use quorate_proto::non_signing::NonSigningSubject;
use tonic::codegen::Bytes;

use super::requests::{Request, RequestBuilder, Transfer};
use super::rule::Rule;
use super::setting::Setting;
use crate::clock::Now;
use crate::simulator::calls::{PaymentCall, node_numbers};
use crate::simulator::dealer::{self, DealtSharing, Genesis};
use crate::simulator::idempotency::calls::{key_page, receive_key_page};
use crate::simulator::mutant::MutantGuard;
use crate::simulator::state_node::{StateNode, UNLIMITED, correct_reading};
use crate::simulator::treasury::{GENESIS_MS, NOW};

thread_local! {
    static GENESES: RefCell<BTreeMap<Setting, Genesis>> = RefCell::default();
}

fn genesis(setting: Setting) -> Genesis {
    let create = || {
        let policy = setting.policy(None, &Vec::from_iter(0..setting.holders), GENESIS_MS);
        dealer::genesis(setting.nodes, setting.threshold, &policy, GENESIS_MS)
    };
    GENESES.with_borrow_mut(|all| all.entry(setting).or_insert_with(create).clone())
}

/// A call for a signature share.
pub(super) struct SignCall<'a> {
    pub(super) request: &'a Request,
    pub(super) signers: &'a [usize],
    pub(super) acknowledgements: &'a [Bytes],
}

pub(super) struct Cluster {
    pub(super) setting: Setting,
    pub(super) now_ms: u64,
    pub(super) nodes: Vec<StateNode>,
    /// The sharing that the coordinator names in its calls.
    pub(super) sharing: Rc<DealtSharing>,
    /// Every set of quota holders so far, oldest first.
    pub(super) holder_sets: Vec<Vec<usize>>,
    /// The nodes that are down, each with the number of decisions that it has.
    down: BTreeMap<usize, usize>,
    /// The number of first-seen times that signers have verified.
    pub(super) verified_times: usize,
    /// The decisions on policies, which replication brings back after a loss.
    decisions: Vec<Rc<Decision>>,
    /// Numbers the requests and the signing packages.
    serial: u64,
}

impl Cluster {
    pub(super) fn new(setting: Setting) -> Self {
        let (identities, decision) = genesis(setting);
        let start = |local| StateNode::empty(local, GENESIS_MS);
        let mut cluster = Self {
            setting,
            now_ms: GENESIS_MS,
            nodes: identities.iter().map(start).collect(),
            sharing: DealtSharing::of(0, setting.threshold, 0, &Vec::from_iter(0..setting.members)),
            holder_sets: vec![(0..setting.holders).collect()],
            down: BTreeMap::new(),
            verified_times: 0,
            decisions: vec![decision],
            serial: 0,
        };
        (0..setting.nodes).for_each(|node| cluster.equip(node));
        cluster.now_ms = NOW;
        cluster
    }

    /// Gives a node with an empty store the policies and its share.
    fn equip(&mut self, node: usize) {
        self.decisions.iter().for_each(|decision| self.nodes[node].apply_decision(decision));
        self.activate_sharing(node);
    }

    /// Activates the current sharing at a node.
    fn activate_sharing(&mut self, node: usize) {
        let now = self.nodes[node].trusted_now(self.now_ms);
        self.sharing.activate_at(node, &mut self.nodes[node], now);
    }

    /// Returns a node and its time.
    pub(super) fn node(&mut self, node: usize) -> (&mut StateNode, Now) {
        let real = &mut self.nodes[node];
        let now = real.trusted_now(self.now_ms);
        (real, now)
    }

    pub(super) const fn is_hostile(&self, node: usize) -> bool {
        node < self.setting.hostile
    }

    pub(super) fn holders(&self) -> Vec<usize> {
        self.holder_sets.last().expect("a policy").clone()
    }

    fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|node| !self.down.contains_key(node)).collect()
    }

    fn check_running(&self, node: usize) -> Result<(), NodeRefusal> {
        if self.down.contains_key(&node) {
            return Err(NodeRefusal::unavailable("the node is down", "start it"));
        }
        Ok(())
    }

    /// Stops a node. It answers no call and receives no policy.
    pub(super) fn stop(&mut self, node: usize) {
        self.down.entry(node).or_insert(self.decisions.len());
    }

    /// Starts the stopped nodes, and gives them the policies that they have missed.
    pub(super) fn start_stopped(&mut self) {
        for (node, known) in core::mem::take(&mut self.down) {
            self.restart(node);
            self.decisions[known..].iter().for_each(|it| self.nodes[node].apply_decision(it));
        }
        self.wait(0);
        self.copy_idempotency_keys();
    }

    /// Starts the stopped nodes, and withholds the policies that they have missed.
    pub(super) fn start_stopped_uninformed(&mut self) {
        self.down.values_mut().for_each(|known| *known = self.decisions.len());
        self.start_stopped();
    }

    /// Returns a builder of the next request.
    pub(super) fn builder(&mut self, lifetime_ms: u64) -> RequestBuilder<'_> {
        self.serial += 1;
        let policy =
            self.nodes[self.running()[0]].state.governance.book().newest().expect("a policy");
        let (number, now_ms) = (self.serial, self.now_ms);
        RequestBuilder { public: &self.sharing.public, policy, number, now_ms, lifetime_ms }
    }

    /// Advances the time. Then every running node drops what has expired.
    pub(super) fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        for node in self.running() {
            let (real, now) = self.node(node);
            real.expire(now);
        }
    }

    pub(super) fn restart(&mut self, node: usize) {
        self.nodes[node].restart(correct_reading(self.now_ms));
    }

    /// Replaces a node's store with a new one that has only its share and the policies.
    pub(super) fn lose_store(&mut self, node: usize) {
        self.nodes[node] = StateNode::empty(&self.nodes[node].local, self.now_ms);
        self.equip(node);
        self.copy_idempotency_keys();
    }

    /// Installs a policy with the current setting and these quota holders.
    pub(super) fn set_holders(&mut self, holders: &[usize]) {
        let running = self.running();
        let previous = self.nodes[running[0]].newest_policy();
        let policy = self.setting.policy(Some(previous), holders, self.now_ms);
        let (first, now) = self.node(running[0]);
        let decision = first.accept_policy(&policy, now);
        running[1..].iter().for_each(|node| self.node(*node).0.apply_decision(&decision));
        self.holder_sets.push(holders.to_vec());
        self.decisions.push(Rc::new(decision));
        self.copy_idempotency_keys();
    }

    /// Gives every running node the attestations of all running nodes, but none of their records.
    pub(super) fn exchange_attestations(&mut self) {
        let mut attestations = Vec::new();
        for node in self.running() {
            let (real, now) = self.node(node);
            attestations.push(real.attestation(now));
        }
        for node in self.running() {
            let (real, now) = self.node(node);
            real.receive_attestations(&attestations, now);
        }
        self.copy_idempotency_keys();
    }

    /// Runs the catch-up of every node that lacks earlier idempotency keys.
    fn copy_idempotency_keys(&mut self) {
        let _intact = MutantGuard::new(None::<Rule>);
        let running = self.running();
        for &node in &running {
            loop {
                let (real, now) = self.node(node);
                let queries = real.state.plan_key_sync(now).unwrap_or_default().into_iter();
                let number = |peer| real.local.roster.index(&peer).expect("a known node").get();
                let next = queries
                    .map(|(peer, query)| (number(peer), query))
                    .rfind(|(peer, _)| running.contains(&(usize::from(*peer) - 1)));
                let Some((peer, query)) = next else {
                    break;
                };
                let (source, now) = self.node(usize::from(peer) - 1);
                let page = key_page(source, query, now);
                let (real, now) = self.node(node);
                receive_key_page(real, peer, &page, now);
            }
        }
    }

    /// Deals the next sharing, which only the `informed` nodes activate. Returns the previous one.
    pub(super) fn reshare(&mut self, members: &[usize], informed: &[usize]) -> Rc<DealtSharing> {
        let next = DealtSharing::of(0, self.setting.threshold, self.sharing.epoch() + 1, members);
        let previous = core::mem::replace(&mut self.sharing, next);
        informed.iter().for_each(|node| self.activate_sharing(*node));
        previous
    }

    /// Has a dealer vote for the current sharing, without learning of its certificate.
    pub(super) fn prepare_sharing(&mut self, node: usize) {
        let (public, keyring) = (&self.sharing.public, &mut self.nodes[node].state.keyring);
        let key = public.key_id();
        let prepared = PreparedSharing {
            sharing: public.sharing(),
            request: CeremonyId::from_bytes([0; 32]),
            holds: self.sharing.members.contains(&node),
            part: Vec::new(),
            package: Some(public.clone()),
            sealed: Vec::new(),
        };
        let lineage = keyring.get(&key).expect("a member").lineage.clone();
        keyring.add_prepared(key, None, lineage, position_of(public), prepared);
    }

    /// Announces a request to a node, and returns its acknowledgement.
    pub(super) fn announce(
        &mut self,
        node: usize,
        request: &Request,
    ) -> Result<Bytes, NodeRefusal> {
        self.check_running(node)?;
        if self.is_hostile(node) {
            let intent = RequestDigest::of(&request.signed);
            let now_ms = self.now_ms;
            let (first_seen_ms, witnessed_ms, expires_ms) = (now_ms, now_ms, u64::MAX);
            let seen = SeenIntent {
                intent,
                first_seen: WallTime::from_ms(first_seen_ms),
                witnessed_at: WitnessedTime::from_ms(witnessed_ms),
                expires_at: WallTime::from_ms(expires_ms),
                key: IdempotencyKey::from_bytes([0; 32]),
                is_raw: false,
            };
            return Ok(sign_acknowledgement(&*self.nodes[node].local, &seen, true));
        }
        let (real, now) = self.node(node);
        real.announce(&request.signed, now)
    }

    /// Asks a node to reserve quota for a request, and returns its reservation proof.
    pub(super) fn reserve(
        &mut self,
        node: usize,
        request: &Request,
        quota_shares: &BTreeMap<LimitCounter, QuotaShare>,
    ) -> Result<Bytes, NodeRefusal> {
        let shown = Rc::clone(&self.sharing);
        let call = PaymentCall {
            intent: &request.signed,
            approvals: &request.approvals,
            sharing: sharing_of(&shown.public),
        };
        let (real, now) = self.node(node);
        let (proof, effects) = real.reserve_for_signers(&call, &shown.record, quota_shares, now)?;
        real.commit(effects);
        Ok(proof.encode().into())
    }

    /// Takes every decision of an honest node that precedes a share. Nothing is recorded yet.
    pub(super) fn authorize(
        &mut self,
        node: usize,
        call: &SignCall<'_>,
    ) -> Result<Authorization, NodeRefusal> {
        let signers: Vec<_> = call.signers.iter().map(|it| self.nodes[*it].local.node).collect();
        let evidence = &SigningEvidence {
            approvals: &[],
            acknowledgements: call.acknowledgements,
            epoch: self.sharing.epoch(),
            sharing: None,
            replaced: &[],
            turn: 0,
        };
        let Request { signed, approvals, proofs, .. } = call.request;
        let (real, now) = self.node(node);
        let key = real.state.key_for(signed, evidence)?;
        let public = key.share.public();
        let proofs =
            real.state.limits.verify_proofs(now, signed, public, proofs, &mut Vec::new())?;
        let role = LimitRole::Signer { signers: &node_numbers(call.signers), proofs: &proofs };
        let candidate = Candidate { signed, approvals, evidence, public, role };
        let mut peer_times = Vec::new();
        let authorization = real.state.authorize(candidate, now, &mut peer_times);
        self.verified_times += peer_times.len();
        let (authorization, state) = (authorization?, &self.nodes[node].state);
        let acknowledgements = state.requests.acknowledgers(
            &RequestDigest::of_approved(authorization.approved()),
            call.acknowledgements,
        );
        state.check_acknowledged(&authorization, &acknowledgements, signers.into_iter())?;
        state.check_unchanged(authorization.approved(), &key, now)?;
        Ok(authorization)
    }

    /// Asks one node for a signature share.
    pub(super) fn share(&mut self, node: usize, call: &SignCall<'_>) -> Result<(), NodeRefusal> {
        self.check_running(node)?;
        if self.is_hostile(node) {
            return Ok(());
        }
        let authorization = self.authorize(node, call)?;
        self.serial += 1;
        let mut package = [0; 32];
        package[..8].copy_from_slice(&self.serial.to_be_bytes());
        let real = &mut self.nodes[node];
        let (_, effects) = real.state.reserve(authorization, &[package], None, Vec::new());
        real.commit(effects);
        Ok(())
    }

    /// Asks the signers in turn, until one refuses.
    pub(super) fn sign(&mut self, call: &SignCall<'_>) -> Result<(), NodeRefusal> {
        call.signers.iter().try_for_each(|node| self.share(*node, call))
    }

    /// Asks a node for a non-signing commitment, under the sharing that it takes to be active.
    pub(super) fn commit_not_to_sign(
        &mut self,
        node: usize,
        subject: &NonSigningSubject,
    ) -> Result<Vec<u8>, NodeRefusal> {
        self.check_running(node)?;
        let mut public = self.sharing.public.clone();
        if !self.is_hostile(node) {
            let (real, now) = self.node(node);
            if let Some(key) = real.state.keyring.get(&key_id_of(subject.signed.intent())) {
                public.clone_from(key.lineage.active());
            }
            real.commit_not_to_sign(subject, &sharing_of(&public), now)?;
        }
        let key_id = key_id_of(subject.signed.intent());
        let sharing = position_of(&public);
        Ok(self.nodes[node].sign_non_signing_commitment(SubjectId::of(subject), key_id, sharing))
    }

    /// Starts a closing at a node, and returns the rows that it has yet to write.
    pub(super) fn begin_closing(
        &mut self,
        node: usize,
        transfer: &Transfer,
    ) -> Result<Effects, NodeRefusal> {
        self.check_running(node)?;
        let ends = (0..).zip(transfer.ended.iter().cloned()).collect();
        let evidence = ClosingEvidence { ends, ..ClosingEvidence::default() };
        let (real, now) = self.node(node);
        real.state.begin_closing(&transfer.signed, &evidence, now, &UNLIMITED)
    }

    /// Asks a node for a closing commitment. That of a hostile node requires no quorum.
    pub(super) fn close(
        &mut self,
        node: usize,
        transfer: &Transfer,
    ) -> Result<Vec<u8>, NodeRefusal> {
        self.check_running(node)?;
        if self.is_hostile(node) {
            let commitment = ClosingCommitment {
                transfer: transfer.signed.digest(),
                signer: self.identity_key(node),
                is_observed: false,
                quorums: Vec::new(),
            };
            return Ok(commitment.sign(|hash| self.nodes[node].local.identity.sign(hash)));
        }
        let effects = self.begin_closing(node, transfer)?;
        let (real, now) = self.node(node);
        real.commit(effects);
        real.state.closing_commitment(&*real.local, &transfer.signed, now)
    }

    fn identity_key(&self, node: usize) -> [u8; 32] {
        *self.nodes[node].local.identity.public().as_bytes()
    }

    /// Returns whether a client accepts the commitments, if it has pinned the current quota holders
    /// or any earlier ones.
    pub(super) fn is_closed(&self, transfer: &Transfer, commitments: &[Vec<u8>]) -> bool {
        BTreeSet::from_iter(&self.holder_sets).into_iter().any(|holders| {
            let pinned = holders.iter().map(|node| self.identity_key(*node)).collect();
            verify_closing(&transfer.signed.digest(), commitments, &pinned, holders.len() / 2 + 1)
        })
    }
}
