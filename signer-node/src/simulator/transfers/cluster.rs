//! The nodes of the transfer model, and the calls that a coordinator can make to them. An honest node
//! is the real state, and its writes are durable at once. A hostile node agrees to everything.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::lineage::Lineage;
use quorate_policy::records::Origin;
use quorate_proto::internal::waivers::WaiverSubject;
use quorate_proto::link::Waiver;
use tonic::codegen::Bytes;

use super::requests::{Request, RequestBuilder};
use super::rule::Rule;
use super::setting::Setting;
use crate::clock::Now;
use crate::engine::identity::NodeIdentity;
use crate::engine::state::authorize::{Authorization, Candidate, SigningEvidence};
use crate::engine::state::governance::decision::Decision;
use crate::engine::state::keyring::known_key::{PreparedSharing, place_of, sharing_of};
use crate::engine::state::limits::ledger::check::LimitRole;
use crate::engine::state::requests::idempotency::sign_acknowledgement;
use crate::engine::state::requests::intents::SeenIntent;
use crate::failure::Refusal;
use crate::simulator::dealer::{DealtSharing, cluster_identities};
use crate::simulator::idempotency::calls::{key_page, receive_key_page};
use crate::simulator::key_change::KeyChange;
use crate::simulator::mutant::MutantGuard;
use crate::simulator::row_store::Rows;
use crate::simulator::state_node::{StateNode, correct_reading};
use crate::simulator::treasury::{CLUSTER, GENESIS_MS, NOW, first_decision};

/// The identities of a cluster, and its first policy.
type Genesis = (Vec<Arc<NodeIdentity>>, Rc<Decision>);

thread_local! {
    static GENESES: RefCell<BTreeMap<Setting, Genesis>> = RefCell::default();
}

fn genesis(setting: Setting) -> Genesis {
    let create = || {
        let identities = cluster_identities(setting.nodes, setting.threshold);
        let policy = setting.policy(None, &Vec::from_iter(0..setting.holders), GENESIS_MS);
        let decision = first_decision(&identities[0].cluster, &policy, GENESIS_MS);
        (identities, Rc::new(decision))
    };
    GENESES.with_borrow_mut(|all| all.entry(setting).or_insert_with(create).clone())
}

/// A call for a signature share.
pub(super) struct SignCall<'a> {
    pub(super) request: &'a Request,
    pub(super) signers: &'a [usize],
    pub(super) receipts: &'a [Bytes],
}

pub(super) struct Cluster {
    pub(super) setting: Setting,
    pub(super) now_ms: u64,
    pub(super) nodes: Vec<StateNode>,
    pub(super) sharing: Rc<DealtSharing>,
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
        let start = |local| StateNode::start(local, Rows::default(), correct_reading(GENESIS_MS));
        let mut cluster = Self {
            setting,
            now_ms: GENESIS_MS,
            nodes: identities.iter().map(start).collect(),
            sharing: DealtSharing::of(0, setting.threshold, 0, &Vec::from_iter(0..setting.members)),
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
    pub(super) fn activate_sharing(&mut self, node: usize) {
        let (public, share) = (self.sharing.public.clone(), self.sharing.share(node));
        let (real, now) = self.node(node);
        let keyring = &real.state.keyring;
        let is_new = !keyring.contains_key(public.key_id().as_bytes());
        if share.is_some() || !is_new {
            let lineage = Lineage::new(public, share.is_some());
            let (change, rows) = KeyChange::activation(keyring, (lineage, share), is_new, now);
            real.commit(rows);
            change.apply(&mut real.state);
        }
    }

    /// Returns a node and its time.
    pub(super) fn node(&mut self, node: usize) -> (&mut StateNode, Now) {
        let real = &mut self.nodes[node];
        let now = real.now(correct_reading(self.now_ms)).expect("a correct clock is trusted");
        (real, now)
    }

    pub(super) const fn is_hostile(&self, node: usize) -> bool {
        node < self.setting.hostile
    }

    /// Returns a builder of the next request.
    pub(super) fn builder(&mut self, lifetime_ms: u64) -> RequestBuilder<'_> {
        self.serial += 1;
        let policy = self.nodes[0].state.governance.book().newest().expect("a policy");
        let (number, now_ms) = (self.serial, self.now_ms);
        RequestBuilder { public: &self.sharing.public, policy, number, now_ms, lifetime_ms }
    }

    /// Advances the time. Then every node drops what has expired.
    pub(super) fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        for node in 0..self.nodes.len() {
            let (real, now) = self.node(node);
            real.expire(now);
        }
    }

    pub(super) fn restart(&mut self, node: usize) {
        self.nodes[node].restart(correct_reading(self.now_ms));
    }

    /// Replaces a node's store with a new one that has only its share and the policies.
    pub(super) fn lose_store(&mut self, node: usize) {
        let reading = correct_reading(self.now_ms);
        self.nodes[node] = StateNode::start(&self.nodes[node].local, Rows::default(), reading);
        self.equip(node);
        self.copy_idempotency_keys();
    }

    /// Installs a policy that names these quota holders.
    pub(super) fn set_holders(&mut self, holders: &[usize]) {
        let newest = self.nodes[0].state.governance.book().newest().expect("a policy");
        let previous = (newest.document().version(), *newest.hash());
        let policy = self.setting.policy(Some(previous), holders, self.now_ms);
        let (first, now) = self.node(0);
        let decision = first.install_policy(&policy, Origin::Coordinator, now).unwrap();
        (1..self.nodes.len()).for_each(|node| self.node(node).0.apply_decision(&decision));
        self.decisions.push(Rc::new(decision));
        self.copy_idempotency_keys();
    }

    /// Runs the catch-up of every node that lacks earlier idempotency keys.
    fn copy_idempotency_keys(&mut self) {
        let _intact = MutantGuard::new(None::<Rule>);
        for node in 0..self.nodes.len() {
            loop {
                let (real, now) = self.node(node);
                let Some((peer, query)) = real.state.plan_key_sync(now).and_then(|mut it| it.pop())
                else {
                    break;
                };
                let peer = real.local.roster.index(&peer).expect("a node of the cluster").get();
                let (source, now) = self.node(usize::from(peer) - 1);
                let page = key_page(source, query, now);
                let (real, now) = self.node(node);
                receive_key_page(real, peer, &page, now);
            }
        }
    }

    pub(super) fn reshare(&mut self, members: &[usize]) {
        self.sharing =
            DealtSharing::of(0, self.setting.threshold, self.sharing.epoch() + 1, members);
        (0..self.nodes.len()).for_each(|node| self.activate_sharing(node));
    }

    /// Has a dealer vote for the current sharing, without learning of its certificate.
    pub(super) fn prepare_sharing(&mut self, node: usize) {
        let (public, keyring) = (&self.sharing.public, &mut self.nodes[node].state.keyring);
        let key = *public.key_id().as_bytes();
        let prepared = PreparedSharing {
            sharing: *public.sharing().as_bytes(),
            request: [0; 32],
            holds: self.sharing.members.contains(&node),
            part: Vec::new(),
            package: Some(public.clone()),
            sealed: Vec::new(),
        };
        let lineage = keyring.get(&key).expect("a member").lineage.clone();
        keyring.add_prepared(key, None, lineage, place_of(public), prepared);
    }

    /// Announces a request to a node, and returns its acknowledgement.
    pub(super) fn announce(&mut self, node: usize, request: &Request) -> Result<Bytes, Refusal> {
        if self.is_hostile(node) {
            let (intent, now_ms) = (request.signed.digest(), self.now_ms);
            let (first_seen_ms, witnessed_ms, expires_ms) = (now_ms, now_ms, u64::MAX);
            let seen =
                SeenIntent { intent, first_seen_ms, witnessed_ms, expires_ms, name: [0; 32] };
            return Ok(sign_acknowledgement(&self.nodes[node].local, &seen, true));
        }
        let (real, now) = self.node(node);
        real.announce(&request.signed, now)
    }

    /// Takes every decision of an honest node that precedes a share. Nothing is recorded yet.
    pub(super) fn authorize(
        &mut self,
        node: usize,
        call: &SignCall<'_>,
    ) -> Result<Authorization, Refusal> {
        let signers: Vec<_> = call.signers.iter().map(|it| self.nodes[*it].local.node).collect();
        let evidence = &SigningEvidence {
            approvals: &[],
            receipts: call.receipts,
            epoch: self.sharing.epoch(),
            sharing: None,
            replaced: &[],
            turn: 0,
        };
        let ((real, now), Request { signed, approvals, .. }) = (self.node(node), call.request);
        let key = real.state.key_for(signed, evidence)?;
        let (public, role) = (key.share.public(), LimitRole::Signer(&[]));
        let candidate = Candidate { signed, approvals, evidence, public, role };
        let mut peer_times = Vec::new();
        let authorization = real.state.authorize(candidate, now, &mut peer_times);
        self.verified_times += peer_times.len();
        let (authorization, state) = (authorization?, &self.nodes[node].state);
        let receipts =
            state.requests.receipt_signers(authorization.approved.digest(), call.receipts);
        state.check_acknowledged(&authorization, &receipts, signers.into_iter())?;
        state.check_unchanged(&authorization.approved, &key, now)?;
        Ok(authorization)
    }

    /// Asks one node for a signature share.
    pub(super) fn share(&mut self, node: usize, call: &SignCall<'_>) -> Result<(), Refusal> {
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
    pub(super) fn sign(&mut self, call: &SignCall<'_>) -> Result<(), Refusal> {
        call.signers.iter().try_for_each(|node| self.share(*node, call))
    }

    /// Asks a node for a non-signing commitment.
    pub(super) fn waive(
        &mut self,
        node: usize,
        subject: &WaiverSubject,
    ) -> Result<Vec<u8>, Refusal> {
        let sharing = Rc::clone(&self.sharing);
        if !self.is_hostile(node) {
            let (real, now) = self.node(node);
            real.waive(subject, &sharing_of(&sharing.public), now)?;
        }
        let local = &self.nodes[node].local;
        let mut waiver = Waiver {
            intent: subject.id(),
            node_id: *local.node.as_bytes(),
            key_id: subject.signed.intent().key_id,
            sharing: place_of(&sharing.public),
            signature: [0; 64],
        };
        waiver.signature = local.identity.sign(&waiver.digest(CLUSTER));
        Ok(waiver.encode())
    }
}
