//! The nodes of the limits model, and the calls that a coordinator can make to them. Every node is
//! the real state, and its writes are durable at once.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::slice;
use std::sync::Arc;

use quorate_core::frost::Commitment;
use quorate_node_state::governance::decision::Decision;
use quorate_node_state::id::key_id_of;
use quorate_node_state::keyring::known_key::{position_of, sharing_of};
use quorate_node_state::keyring::record::{SharingRecord, append_sharing_record};
use quorate_node_state::limits::ledger::check::LimitRole;
use quorate_node_state::limits::proofs::Refund;
use quorate_node_state::time::{NowExt as _, WitnessedTime};
use quorate_policy::ledger::window_start;
use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::quota_share::QuotaShare;
use quorate_proto::link::ReservationProof;
use quorate_proto::non_signing::NonSigningSubject;
use rand_chacha::ChaCha20Rng;
use tonic::codegen::Bytes;

use super::policy::{LIMIT_COUNTERS, Limit, Payment, Request};
use crate::clock::{ClockSample, Now};
use crate::engine::active_share::{CommitmentRequest, EnvelopeForm};
use crate::engine::backup;
use crate::engine::identity::NodeIdentity;
use crate::simulator::calls::{KEY_NAME, PaymentCall, node_numbers};
use crate::simulator::dealer::{self, DealtSharing, Genesis};
use crate::simulator::key_change::KeyChange;
use crate::simulator::row_store::Rows;
use crate::simulator::state_node::{StateNode, VAULT, correct_reading, key_rows};
use crate::simulator::treasury::{CLUSTER, NOW};

/// The schema of a cluster's first policy, under which any member of a key signs.
pub(super) const FIRST_SCHEMA: u8 = 3;

/// The number of nodes, the cluster's threshold and the limit.
type ClusterParameters = (usize, u16, Limit);

thread_local! {
    static GENESES: RefCell<BTreeMap<ClusterParameters, Genesis>> = RefCell::default();
}

fn genesis((nodes, threshold, limit): ClusterParameters) -> Genesis {
    let create = || {
        let policy = limit.policy(FIRST_SCHEMA, None, &Vec::from_iter(0..nodes), NOW);
        dealer::genesis(nodes, threshold, &policy, NOW)
    };
    GENESES
        .with_borrow_mut(|all| all.entry((nodes, threshold, limit)).or_insert_with(create).clone())
}

struct Node {
    real: StateNode,
    /// Offset of its clock ahead of the true time.
    ahead_ms: u64,
    /// Its decisions on policies, which replication brings back after a restore.
    decisions: Vec<Rc<Decision>>,
}

pub(super) struct Cluster {
    /// The true time.
    pub(super) now_ms: u64,
    pub(super) limit: Limit,
    /// The schema of the next policy version.
    pub(super) schema: u8,
    /// The sharings of each key, by epoch.
    pub(super) sharings: Vec<Vec<Rc<DealtSharing>>>,
    nodes: Vec<Node>,
    /// The number of requests that [`Self::request`] has made.
    requests: u64,
    limit_counters: [LimitCounter; LIMIT_COUNTERS],
    /// The source of nonces.
    rng: ChaCha20Rng,
    /// The number of signature shares released, which identifies their packages.
    released: u64,
}

impl Cluster {
    /// Starts one node per clock offset, all of them quota holders. `keys` lists the members and
    /// the threshold of each key.
    pub(super) fn new(
        clock_offsets: &[u64],
        (threshold, limit): (u16, Limit),
        keys: &[(&[usize], u16)],
        rng: ChaCha20Rng,
    ) -> Self {
        let (identities, decision) = genesis((clock_offsets.len(), threshold, limit));
        let node = |(local, ahead_ms): (&Arc<NodeIdentity>, &u64)| {
            let mut real = StateNode::empty(local, NOW + ahead_ms);
            real.apply_decision(&decision);
            Node { real, ahead_ms: *ahead_ms, decisions: vec![Rc::clone(&decision)] }
        };
        let mut cluster = Self {
            now_ms: NOW,
            limit,
            schema: FIRST_SCHEMA,
            sharings: vec![Vec::new(); keys.len()],
            nodes: identities.iter().zip(clock_offsets).map(node).collect(),
            limit_counters: limit.limit_counters(),
            rng,
            released: 0,
            requests: 0,
        };
        for (key, (members, threshold)) in keys.iter().enumerate() {
            cluster.activate(key, *threshold, members);
        }
        cluster
    }

    pub(super) fn active(&self, key: usize) -> Rc<DealtSharing> {
        Rc::clone(self.sharings[key].last().unwrap())
    }

    /// Returns a new request that spends this input, or an unused one.
    pub(super) fn request(
        &mut self,
        key: usize,
        amounts: [u64; LIMIT_COUNTERS],
        input: Option<u64>,
    ) -> Request {
        self.requests += 1;
        let number = self.requests;
        let payment = Payment { number, input: input.unwrap_or(number), key, amounts };
        let lifetime = (self.now_ms, self.now_ms + self.limit.window_ms);
        Request::new(payment, &self.active(key).public, lifetime)
    }

    const fn reading(&self, node: &Node) -> ClockSample {
        correct_reading(self.now_ms + node.ahead_ms)
    }

    /// Returns a node and the time by its clock.
    fn node(&mut self, node: usize) -> (&mut StateNode, Now) {
        let Node { real, ahead_ms, .. } = &mut self.nodes[node];
        let now = real.trusted_now(self.now_ms + *ahead_ms);
        (real, now)
    }

    /// Advances the time. Then every node drops expired requests and archives their spending.
    pub(super) fn wait(&mut self, ms: u64) {
        self.now_ms += ms;
        for node in 0..self.nodes.len() {
            let (real, now) = self.node(node);
            real.expire(now);
            let ledger = real.state.limits.ledger();
            let finished = ledger.finished(usize::MAX);
            let changed = ledger.archive().with(&finished, now.witnessed_time()).unwrap();
            let effects = real.state.limits.archive(finished.len(), changed);
            real.commit(effects);
            real.state.limits.mark_archived();
        }
    }

    /// Gives a key its next sharing. Every node that knows the key, or receives a share, learns it.
    pub(super) fn activate(&mut self, key: usize, threshold: u16, members: &[usize]) {
        let sharing = DealtSharing::of(key, threshold, self.sharings[key].len() as u32, members);
        for node in 0..self.nodes.len() {
            let (real, now) = self.node(node);
            sharing.activate_at(node, real, now);
        }
        self.sharings[key].push(sharing);
    }

    /// Installs a policy that names these quota holders.
    pub(super) fn set_quota_holders(&mut self, holders: &[usize]) {
        self.set_quota_holders_hidden_from(holders, &[]);
    }

    /// Installs a policy that names these quota holders at all nodes but the `uninformed`, which
    /// exclude node 0. Then every node gets every attestation.
    pub(super) fn set_quota_holders_hidden_from(
        &mut self,
        holders: &[usize],
        uninformed: &[usize],
    ) {
        let previous = self.nodes[0].real.newest_policy();
        let policy = self.limit.policy(self.schema, Some(previous), holders, self.now_ms);
        let mut attestations = Vec::new();
        for node in 0..self.nodes.len() {
            if !uninformed.contains(&node) {
                let (real, now) = self.node(node);
                let decision = real.accept_policy(&policy, now);
                self.nodes[node].decisions.push(Rc::new(decision));
            }
            let (real, now) = self.node(node);
            attestations.push(real.attestation(now));
        }

        for node in 0..self.nodes.len() {
            let (real, now) = self.node(node);
            real.receive_attestations(&attestations, now);
        }
    }

    /// Names these quota holders, and waits until the earlier ones have left the window.
    pub(super) fn start_with_holders(&mut self, holders: &[usize]) {
        self.set_quota_holders(holders);
        self.wait(2 * self.limit.window_ms);
    }

    pub(super) fn restart(&mut self, node: usize) {
        let reading = self.reading(&self.nodes[node]);
        self.nodes[node].real.restart(reading);
    }

    /// Replaces a node's store with a backup of its active shares, and has its peers confirm them.
    pub(super) fn restore(&mut self, node: usize) {
        let (reading, mut rows) = (self.reading(&self.nodes[node]), Rows::default());
        let shares = (0..self.sharings.len()).filter_map(|key| self.active(key).share(node));
        let shares: Vec<_> = shares.collect();
        // A dealt share has no certificate, so the engine would refuse a backup of it.
        for share in &shares {
            let key = share.public().key_id();
            let place = position_of(share.public());
            let mut changes = key_rows(KEY_NAME, share, reading.wall_ms);
            let restored = SharingRecord::Restored { key, position: place, at_ms: reading.wall_ms };
            changes.push(append_sharing_record(&restored));
            rows.commit(changes, None).unwrap();
        }
        if shares.is_empty() {
            let id = self.nodes[node].real.local.node;
            let changes = backup::restored_keys(&VAULT, &id, &[], reading.wall_ms).unwrap();
            rows.commit(changes, None).unwrap();
        }
        let Node { real, decisions, .. } = &mut self.nodes[node];
        *real = StateNode::start(&real.local, rows, reading);
        decisions.iter().for_each(|decision| real.apply_decision(decision));
        let (about, challenge) = (real.local.node, real.state.keyring.challenge());
        let peers = self.nodes.iter().filter(|peer| peer.real.local.node != about);
        let attest = |peer: &Node| peer.real.state.keyring.attest(about, challenge);
        let attestations: Vec<_> = peers.map(attest).collect();
        let (real, now) = self.node(node);
        if let Some((change, rows)) =
            KeyChange::confirmation(&real.state.keyring, &attestations, now)
        {
            real.commit(rows);
            change.apply(&mut real.state);
        }
    }

    /// Returns a node's remaining quota for a request on each limit counter.
    pub(super) fn remaining_quota(
        &mut self,
        node: usize,
        request: &Request,
    ) -> [QuotaShare; LIMIT_COUNTERS] {
        let limit_counters = self.limit_counters.clone();
        let limit = self.limit.counted_amount();
        let (real, now) = self.node(node);
        limit_counters
            .map(|limit_counter| real.remaining_quota(&request.digest, &limit_counter, limit, now))
    }

    /// Returns a node's reservations in the current window of the first limit counter.
    pub(super) fn used(&mut self, node: usize) -> QuotaShare {
        let counter = self.limit_counters[0].clone();
        let (real, now) = self.node(node);
        let since_ms = now.witnessed(window_start(now.wall_ms, counter.window()));
        real.state.limits.ledger().used(&counter, WitnessedTime::from_ms(since_ms))
    }

    /// Asks a node to reserve these amounts and prove it. A node that does not know the key takes
    /// its record from `shown`.
    pub(super) fn reserve(
        &mut self,
        node: usize,
        request: &Request,
        shown: &DealtSharing,
        quota_shares: [QuotaShare; LIMIT_COUNTERS],
    ) -> Option<Bytes> {
        let quota_shares = self.limit_counters.iter().cloned().zip(quota_shares).collect();
        let (real, now) = self.node(node);
        let call = call_for(request, shown);
        let (proof, effects) =
            real.reserve_for_signers(&call, &shown.record, &quota_shares, now).ok()?;
        real.commit(effects);
        Some(proof.encode().into())
    }

    /// Returns a hostile node's proof that it has reserved an unlimited amount.
    pub(super) fn false_proof(&self, node: usize, request: &Request) -> Bytes {
        let (local, sharing) = (&self.nodes[node].real.local, self.active(request.payment.key));
        let mut quota_shares = self
            .limit_counters
            .each_ref()
            .map(|limit_counter| (limit_counter.digest(), QuotaShare::ENDLESS));
        quota_shares.sort_unstable();
        let mut proof = ReservationProof {
            intent: *request.digest.as_bytes(),
            node_id: *local.node.as_bytes(),
            key_id: request.intent.intent().key_id,
            sharing: position_of(&sharing.public),
            given_ms: self.now_ms,
            parts: quota_shares.to_vec(),
            signature: [0; 64],
        };
        proof.signature = local.identity.sign(&proof.digest(CLUSTER));
        proof.encode().into()
    }

    /// Asks a node for a nonce commitment.
    pub(super) fn commitment(&mut self, node: usize, sharing: &DealtSharing) -> Option<Commitment> {
        let boot_ms = self.reading(&self.nodes[node]).boot_ms;
        let StateNode { local, state, .. } = &self.nodes[node].real;
        let key_id = sharing.public.key_id();
        let key = state.keyring.signing_share(&key_id, sharing.epoch(), None).ok()?;
        let request = CommitmentRequest {
            count: 1,
            limit: usize::MAX,
            nonce_resets: 0,
            form: EnvelopeForm::Single,
        };
        let envelopes =
            key.commitments(&local.identity, &local.boot, boot_ms, request, &mut self.rng).unwrap();
        key.own_commitment(&envelopes[0])
    }

    /// Asks a node for a signature share, and returns whether it may release one. One invalid proof
    /// would fail the call, so the node is shown those that it accepts.
    pub(super) fn sign(
        &mut self,
        (node, signers): (usize, &[usize]),
        request: &Request,
        (sharing, commitment): (&DealtSharing, &Commitment),
        proofs: &[Bytes],
    ) -> bool {
        let (real, now) = self.node(node);
        let call = call_for(request, sharing);
        let is_valid = |proof: &&Bytes| {
            let verified = real.open_proofs(&call, &sharing.public, slice::from_ref(proof), now);
            verified.is_ok_and(|verified| verified.refusal.is_none())
        };
        let valid = Vec::from_iter(proofs.iter().filter(is_valid).cloned());
        self.sign_with_any_proofs((node, signers), request, (sharing, commitment), &valid)
    }

    /// Like [`Self::sign`], but shows the node all the proofs.
    pub(super) fn sign_with_any_proofs(
        &mut self,
        (node, signers): (usize, &[usize]),
        request: &Request,
        (sharing, commitment): (&DealtSharing, &Commitment),
        proofs: &[Bytes],
    ) -> bool {
        let boot_ms = self.reading(&self.nodes[node]).boot_ms;
        let mut package = [0; 32];
        package[..8].copy_from_slice(&self.released.to_be_bytes());
        let (real, now) = self.node(node);
        let call = call_for(request, sharing);
        let Ok(key) = real.share_for(&call) else {
            return false;
        };
        let public = key.share.public();
        let Ok(proofs) = real.open_proofs(&call, public, proofs, now) else {
            return false;
        };
        let role = LimitRole::Signer { signers: &node_numbers(signers), proofs: &proofs };
        let Ok(authorization) = real.authorize(&call, public, role, now) else {
            return false;
        };
        if key.take(commitment, boot_ms, 0).is_none() {
            return false;
        }
        let (approved, effects) = real.state.reserve(authorization, &[package], None, Vec::new());
        real.commit(effects);
        let is_released = real.state.check_unchanged(&approved, &key, now).is_ok();
        self.released += 1;
        is_released
    }

    /// Like [`Self::sign`], with the key's active sharing and a new commitment.
    pub(super) fn sign_now(
        &mut self,
        (node, signers): (usize, &[usize]),
        request: &Request,
        proofs: &[Bytes],
    ) -> bool {
        let sharing = self.active(request.payment.key);
        let commitment = self.commitment(node, &sharing).expect("a member has a share");
        self.sign((node, signers), request, (&sharing, &commitment), proofs)
    }

    /// Asks a node to commit not to sign a request, and returns whether it does.
    pub(super) fn commit_not_to_sign(&mut self, node: usize, request: &Request) -> bool {
        let sharing = sharing_of(&self.active(request.payment.key).public);
        let (real, now) = self.node(node);
        real.commit_not_to_sign(
            &NonSigningSubject { signed: request.intent.clone(), round: None },
            &sharing,
            now,
        )
        .is_ok()
    }

    /// Returns the non-signing commitment of a node that has given one, or is hostile. A
    /// node signs it for any sharing that the caller names.
    pub(super) fn non_signing_commitment(
        &self,
        node: usize,
        request: &Request,
        epoch: u32,
    ) -> Bytes {
        let key_id = key_id_of(request.intent.intent());
        self.nodes[node]
            .real
            .sign_non_signing_commitment(request.digest.into(), key_id, (epoch, 0))
            .into()
    }

    /// Asks a node for a refund, and returns whether it grants one.
    pub(super) fn refund(&mut self, node: usize, request: &Request, commitments: &[Bytes]) -> bool {
        let (real, now) = self.node(node);
        let Ok(Refund::Granted(effects)) =
            real.state.limits.refund(request.digest, commitments, now)
        else {
            return false;
        };
        real.commit(effects);
        true
    }
}

fn call_for<'a>(request: &'a Request, sharing: &DealtSharing) -> PaymentCall<'a> {
    PaymentCall { intent: &request.intent, approvals: &[], sharing: sharing_of(&sharing.public) }
}
