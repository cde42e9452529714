//! A model of the coordinator: it collects messages, resends and retries. Safety does not depend on
//! it.
//!
//! Its tasks and collected parts are durable. Work in progress is in memory and restarts after a
//! crash.

mod reservation;
pub(crate) mod reshare;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use quorate_core::dkg::DkgCertificate;
use quorate_core::frost::robust::{self, Action};
use quorate_core::frost::{Package, Signature, wire};
use quorate_core::id::{Attempt, KeyId, NodeId, RequestId};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::lineage::Sharing;
use quorate_node_state::id::{CeremonyId, RequestDigest};
use quorate_policy::chain::Chain;
use quorate_policy::transaction;
use quorate_proto::convert::wallet_keys::PackageKeys;

use crate::simulator::cluster::Cluster;
use crate::simulator::memo;
use crate::simulator::node::signing_request;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::treasury::Request;
use crate::simulator::wire::{Address, Body, NewKey, RunKind, RunName, SignCall};

/// Interval between checks of work in progress.
pub(crate) const PULSE_MS: u64 = 250;
/// Time to wait for a signature share before asking other signers.
const PATIENCE_MS: u64 = 1_000;
/// Time to wait for a key generation before retrying with a new request.
const KEY_PATIENCE_MS: u64 = 6_000;
/// Time limit for one signature.
const SIGN_PATIENCE_MS: u64 = 15_000;

/// Maximum number of commitments that a malicious coordinator keeps.
const MAX_KEPT_COMMITMENTS: usize = 32;

/// A job for the coordinator.
#[derive(Clone, Debug)]
pub(crate) enum Task {
    /// Generate a key, retrying until it succeeds.
    MakeKey(NewKey),
    /// Sign this request.
    Sign(Box<Request>),
    /// Replace the shares of the key.
    Reshare(reshare::Change),
}

/// The result of a job.
#[derive(Clone, Debug)]
pub(crate) enum Outcome {
    Key,
    Reshared,
    Signed(RequestDigest, Signature),
    Failed(String),
}

/// The coordinator's interface to the simulation.
pub(crate) struct Context<'a> {
    pub(crate) now_ms: u64,
    pub(crate) dice: &'a mut SeededRng,
    pub(crate) out: &'a mut Vec<(Address, Body)>,
    /// Approved reshares, with their approval times.
    pub(crate) orders: &'a mut BTreeMap<CeremonyId, u64>,
    /// Nodes that the coordinator blames.
    pub(crate) accused: &'a mut Vec<NodeId>,
}

impl Context<'_> {
    fn send(&mut self, node: usize, body: Body) {
        self.out.push((Address::Node(node), body));
    }
}

/// A key generation in progress.
#[derive(Clone, Debug)]
struct KeyGeneration {
    order: NewKey,
    since_ms: u64,
}

/// The nodes' reports about one key generation request; durable.
#[derive(Clone, Debug, Default)]
struct KeyReports {
    members: Vec<usize>,
    parts: BTreeMap<usize, Vec<u8>>,
    /// The parts have been verified as a certificate.
    is_complete: bool,
    active: BTreeSet<usize>,
    package: Option<PublicKeyPackage>,
}

struct Signing {
    request: Request,
    /// The sharing to sign with.
    package: PublicKeyPackage,
    robust: robust::Coordinator,
    packages: BTreeMap<Attempt, Package>,
    envelopes: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Number of unused commitments, by node.
    spare: BTreeMap<usize, usize>,
    /// Nodes that have permanently refused this request.
    refused: BTreeSet<usize>,
    asked_ms: u64,
    since_ms: u64,
}

pub(crate) struct Coordinator {
    cluster: Rc<Cluster>,
    /// A malicious coordinator shows one request's commitments to the signers of another, and uses
    /// commitments of replaced sharings.
    is_malicious: bool,
    /// Commitments that a malicious coordinator keeps, with their authors.
    kept_commitments: Vec<(usize, Vec<u8>)>,
    // Durable.
    template: Option<NewKey>,
    wanted: BTreeMap<RequestDigest, Request>,
    requests: BTreeMap<CeremonyId, KeyReports>,
    /// The key that schedules use: the first that became complete.
    pub(crate) key: Option<PublicKeyPackage>,
    reshares: reshare::Reshares,
    outcomes: Vec<Outcome>,
    // Lost in a crash.
    making: Option<KeyGeneration>,
    signings: BTreeMap<RequestDigest, Signing>,
    /// Requests whose signers had insufficient quota.
    reservations: BTreeMap<RequestDigest, reservation::QuotaReservation>,
}

impl Coordinator {
    pub(crate) fn new(cluster: &Rc<Cluster>, is_malicious: bool) -> Self {
        Self {
            cluster: Rc::clone(cluster),
            is_malicious,
            kept_commitments: Vec::new(),
            template: None,
            wanted: BTreeMap::new(),
            requests: BTreeMap::new(),
            key: None,
            reshares: reshare::Reshares::default(),
            outcomes: Vec::new(),
            making: None,
            signings: BTreeMap::new(),
            reservations: BTreeMap::new(),
        }
    }

    /// Registers a pregenerated key.
    pub(crate) fn adopt(
        &mut self,
        request: CeremonyId,
        members: &[usize],
        package: &PublicKeyPackage,
        parts: &[Vec<u8>],
    ) {
        let collected = KeyReports {
            members: members.to_vec(),
            parts: members.iter().copied().zip(parts.iter().cloned()).collect(),
            is_complete: true,
            active: members.iter().copied().collect(),
            package: Some(package.clone()),
        };
        self.requests.insert(request, collected);
        self.key = Some(package.clone());
        self.know(package.clone());
    }

    pub(crate) fn begin(&mut self, task: Task) {
        match task {
            Task::MakeKey(template) => self.template = Some(template),
            Task::Reshare(change) => self.reshares.want(change),
            Task::Sign(request) => {
                self.wanted.insert(RequestDigest::of(&request.intent), *request);
            }
        }
    }

    /// Returns the outcomes since the last call.
    pub(crate) fn finished(&mut self) -> Vec<Outcome> {
        std::mem::take(&mut self.outcomes)
    }

    /// Returns whether no work is left.
    pub(crate) fn is_idle(&self) -> bool {
        self.template.is_none() && self.wanted.is_empty() && self.reshares.is_idle()
    }

    /// Makes the coordinator honest from now on.
    pub(crate) fn become_honest(&mut self) {
        self.is_malicious = false;
        self.start_over();
    }

    /// Forgets what is not on disk.
    pub(crate) fn crash(&mut self) {
        self.making = None;
        self.start_over();
        self.reshares.crash();
    }

    /// Discards signing and reservation progress, so that open requests start again.
    fn start_over(&mut self) {
        self.signings.clear();
        self.reservations.clear();
    }

    pub(crate) fn on_pulse(&mut self, context: &mut Context<'_>) {
        if let Some(template) = self.template.clone() {
            self.make_key(&template, context);
        }
        let digests: Vec<RequestDigest> = self.wanted.keys().copied().collect();
        for digest in digests {
            self.sign(digest, context);
        }
        self.certify(context);
        self.ask_again(context);
        self.reshare_pulse(context);
    }

    /// Queries the members of keys that not all members have reported as active.
    fn ask_again(&self, context: &mut Context<'_>) {
        let mut silent = BTreeSet::new();
        for collected in self.requests.values() {
            let is_done = collected.active.len() == collected.members.len();
            let is_begun = self.key.is_none() || collected.package.is_some();
            if is_begun && !is_done {
                silent.extend(collected.members.iter().copied());
            }
        }
        for node in silent {
            context.send(node, Body::Query);
        }
    }

    pub(crate) fn receive(&mut self, from: usize, body: Body, context: &mut Context<'_>) {
        match body {
            Body::Part { request, part } => {
                if let Some(collected) = self.requests.get_mut(&request) {
                    let is_new = collected.parts.get(&from) != Some(&part);
                    collected.is_complete &= !is_new;
                    collected.parts.insert(from, part);
                    if is_new {
                        self.certify(context);
                    }
                }
            }
            Body::Active { request, package } => self.on_active(from, request, &package),
            Body::Failed { run, .. } => match run.kind {
                RunKind::Generate => self.on_failed(run),
                RunKind::Reshare => self.on_reshare_failed(run),
            },
            Body::ResharePart { digest, part } => self.on_reshare_part(from, digest, part, context),
            Body::Standing { key, place, holds, certificate } => {
                self.on_standing(from, key, (place, holds), &certificate);
            }
            Body::Commitments { key, digest, list } => {
                self.on_commitments(from, key, digest, &list, context);
            }
            Body::Share { digest, attempt, envelope } => {
                self.on_share(digest, attempt, &envelope, context);
            }
            Body::Refused { digest, lacks_quota: true, .. }
                if !self.reservations.contains_key(&digest)
                    && self.signings.contains_key(&digest) =>
            {
                self.book(digest, context);
            }
            Body::Refused { digest, attempt, is_final, .. } => {
                self.on_refusal(from, digest, attempt, is_final, context);
            }
            Body::RemainingQuota { digest, remaining } => {
                self.on_remaining_quota(from, digest, remaining);
            }
            Body::Proof { digest, proof } => self.on_proof(from, digest, proof),
            _ => {}
        }
    }

    fn make_key(&mut self, template: &NewKey, context: &mut Context<'_>) {
        if self.key.is_some() {
            self.template = None;
            self.making = None;
            self.outcomes.push(Outcome::Key);
            return;
        }
        let is_late = |making: &KeyGeneration| making.since_ms + KEY_PATIENCE_MS <= context.now_ms;
        if self.making.as_ref().is_none_or(is_late) {
            // A share from an earlier attempt may wait for its certificate forever, so each attempt
            // has its own request.
            let order = NewKey {
                request: CeremonyId::from_bytes(context.dice.bytes()),
                ..template.clone()
            };
            self.requests.insert(
                order.request,
                KeyReports { members: order.members.clone(), ..KeyReports::default() },
            );
            self.making = Some(KeyGeneration { order, since_ms: context.now_ms });
        }
        if let Some(making) = &self.making {
            let done = self.requests.get(&making.order.request);
            for node in making.order.members.clone() {
                if done.is_none_or(|done| !done.parts.contains_key(&node)) {
                    context.send(node, Body::NewKey(making.order.clone()));
                }
            }
        }
    }

    /// Sends complete certificates to the members that have not confirmed them.
    fn certify(&mut self, context: &mut Context<'_>) {
        for (request, collected) in &mut self.requests {
            if collected.members.is_empty() || collected.parts.len() < collected.members.len() {
                continue;
            }
            if collected.active.len() == collected.members.len() {
                continue;
            }
            if !collected.is_complete {
                let roster = self.cluster.roster(&collected.members);
                let parts = collected.parts.values();
                if DkgCertificate::from_parts(&roster, parts).is_err() {
                    continue;
                }
                collected.is_complete = true;
            }
            for node in &collected.members {
                if !collected.active.contains(node) {
                    let body = Body::Certify {
                        request: *request,
                        parts: collected.parts.values().cloned().collect(),
                    };
                    context.send(*node, body);
                }
            }
        }
    }

    fn on_active(&mut self, from: usize, request: CeremonyId, package: &[u8]) {
        let Some(collected) = self.requests.get_mut(&request) else {
            return;
        };
        let Some(package) = memo::package(package) else {
            return;
        };
        collected.active.insert(from);
        collected.package.get_or_insert_with(|| package.clone());
        if self.key.is_none() && collected.active.len() == collected.members.len() {
            self.key = Some(package.clone());
            self.know(package);
        }
    }

    fn on_failed(&mut self, run: RunName) {
        if self.making.as_ref().is_some_and(|making| making.order.request == run.request) {
            self.making = None;
        }
    }

    /// Returns whether all members of every complete key have confirmed it, except those that lost
    /// a disk.
    pub(crate) fn is_settled(&self, lost: &BTreeSet<usize>) -> bool {
        let is_known = |collected: &KeyReports| {
            let mut members = collected.members.iter();
            collected.package.is_none()
                || members.all(|node| collected.active.contains(node) || lost.contains(node))
        };
        self.requests.values().all(is_known) && self.is_everybody_there()
    }

    fn sign(&mut self, digest: RequestDigest, context: &mut Context<'_>) {
        if !self.is_reserved(digest, context) {
            return;
        }
        let (Some(newest), Some(request)) = (self.key.clone(), self.wanted.get(&digest)) else {
            return;
        };
        let now = context.now_ms;
        let Some(signing) = self.signings.get_mut(&digest) else {
            // A malicious coordinator may request signature shares from a replaced sharing.
            let past = self.past(context.dice);
            let is_past = past.is_some();
            let package = past.unwrap_or(newest);
            let key = package.key_id();
            let spare = usize::from(package.params().threshold()) - 1;
            let members = self.cluster.members_of(&package);
            let signing = start(package, request.clone(), &members, context);
            self.signings.insert(digest, signing);
            let kept_commitments = if is_past { self.kept_commitments.clone() } else { Vec::new() };
            // Replay one commitment fewer than the threshold: the targeted node supplies the last.
            let mut kept = BTreeSet::new();
            for (from, bytes) in kept_commitments {
                if kept.len() < spare && kept.insert(from) {
                    self.on_commitments(from, key, digest, &[bytes], context);
                }
            }
            return;
        };
        if signing.since_ms + SIGN_PATIENCE_MS <= now {
            self.end(digest, Outcome::Failed("signing timed out".to_owned()));
            return;
        }
        if signing.asked_ms + PATIENCE_MS <= now {
            signing.asked_ms = now;
            let package = &signing.package;
            let silent = signing.robust.waiting_for();
            let mut actions = Vec::new();
            for index in silent.iter().filter_map(|node| package.index_of(node)) {
                actions.extend(signing.robust.on_silence(index).unwrap_or_default());
            }
            let key = package.key_id();
            for node in self.cluster.members_of(package) {
                // The node may hold a newer sharing whose report was lost.
                context.send(node, Body::Query);
                if signing.spare.get(&node).is_none_or(|spare| *spare == 0) {
                    context.send(node, Body::Prepare { key, digest });
                }
            }
            self.act(digest, actions, context);
        }
    }

    fn end(&mut self, digest: RequestDigest, outcome: Outcome) {
        self.wanted.remove(&digest);
        self.signings.remove(&digest);
        self.reservations.remove(&digest);
        self.outcomes.push(outcome);
    }

    fn on_commitments(
        &mut self,
        from: usize,
        key: KeyId,
        digest: RequestDigest,
        list: &[Vec<u8>],
        context: &mut Context<'_>,
    ) {
        let Some(signing) = self.signings.get_mut(&digest) else {
            return;
        };
        let package = &signing.package;
        if package.key_id() != key {
            return;
        }
        let roster = self.cluster.roster_of(package);
        let mut actions = Vec::new();
        if signing.spare.get(&from).is_some_and(|spare| *spare > 1) {
            return;
        }
        for bytes in list {
            let Ok(opened) = wire::open_commitment(&roster, package, bytes) else {
                continue;
            };
            if opened.node == self.cluster.nodes[from] {
                if self.is_malicious && self.kept_commitments.len() < MAX_KEPT_COMMITMENTS {
                    self.kept_commitments.push((from, bytes.clone()));
                }
                signing.envelopes.insert(opened.commitment.encode(), bytes.clone());
                *signing.spare.entry(from).or_default() += 1;
                let more = signing.robust.on_commitment(opened.index, opened.commitment);
                actions.extend(more.unwrap_or_default());
            }
        }
        self.act(digest, actions, context);
    }

    fn on_share(
        &mut self,
        digest: RequestDigest,
        attempt: u32,
        envelope: &[u8],
        context: &mut Context<'_>,
    ) {
        let Some(signing) = self.signings.get_mut(&digest) else {
            return;
        };
        let key = &signing.package;
        let attempt = Attempt(attempt);
        let Some(package) = signing.packages.get(&attempt) else {
            return;
        };
        let roster = self.cluster.roster_of(key);
        let request = RequestId::from_bytes(*digest.as_bytes());
        let Ok((index, share)) = wire::open_share(&roster, package, request, attempt, envelope)
        else {
            return;
        };
        let actions = signing.robust.on_share(index, attempt, share);
        self.act(digest, actions.unwrap_or_default(), context);
    }

    fn on_refusal(
        &mut self,
        from: usize,
        digest: RequestDigest,
        attempt: u32,
        is_final: bool,
        context: &mut Context<'_>,
    ) {
        let Some(signing) = self.signings.get_mut(&digest) else {
            return;
        };
        let key = &signing.package;
        if is_final {
            signing.refused.insert(from);
            let left = key.nodes().len() - signing.refused.len();
            if left < usize::from(key.params().threshold()) {
                return self.end(digest, Outcome::Failed("refused".to_owned()));
            }
        }
        if !signing.packages.contains_key(&Attempt(attempt)) {
            return;
        }
        if let Some(index) = key.index_of(&self.cluster.nodes[from]) {
            let actions = signing.robust.on_silence(index);
            self.act(digest, actions.unwrap_or_default(), context);
        }
    }

    fn act(&mut self, digest: RequestDigest, actions: Vec<Action>, context: &mut Context<'_>) {
        for action in actions {
            match action {
                Action::Done(signature) => {
                    self.end(digest, Outcome::Signed(digest, signature));
                    return;
                }
                Action::Exclude { node, .. } => context.accused.push(node),
                Action::Ask { attempt, package } => self.ask(digest, attempt, *package, context),
            }
        }
    }

    fn ask(
        &mut self,
        digest: RequestDigest,
        attempt: Attempt,
        package: Package,
        context: &mut Context<'_>,
    ) {
        let other =
            self.wanted.values().find(|other| RequestDigest::of(&other.intent) != digest).cloned();
        let Some(signing) = self.signings.get_mut(&digest) else {
            return;
        };
        let sharing = Sharing::of(&signing.package);
        signing.asked_ms = context.now_ms;
        let sealed = |index| {
            let commitment = package.commitment(index).unwrap().encode();
            signing.envelopes[&commitment].clone()
        };
        let call = SignCall {
            key: package.key_id(),
            intent: signing.request.intent.clone(),
            approvals: signing.request.approvals.clone(),
            commitments: package.signers().keys().map(|index| sealed(*index)).collect(),
            attempt: attempt.0,
            sharing,
            proofs: Vec::new(),
        };
        let reservation = self.reservations.get(&digest);
        for node in package.signers().values() {
            let Some(to) = self.cluster.place(node) else {
                continue;
            };
            if let Some(spare) = signing.spare.get_mut(&to) {
                *spare = spare.saturating_sub(1);
            }
            let mut call = call.clone();
            call.proofs =
                reservation.map_or_else(Vec::new, |reservation| reservation.proofs_for(to));
            let mut calls = vec![call.clone()];
            if let Some(other) = other.as_ref().filter(|_| self.is_malicious) {
                calls.push(SignCall {
                    intent: other.intent.clone(),
                    approvals: other.approvals.clone(),
                    ..call
                });
                if context.dice.chance(500) {
                    calls.reverse();
                }
            }
            for call in calls {
                context.send(to, Body::Sign(Box::new(call)));
            }
        }
        signing.packages.insert(attempt, package);
    }
}

/// Announces a request to all members and asks them for commitments.
fn start(
    package: PublicKeyPackage,
    request: Request,
    members: &[usize],
    context: &mut Context<'_>,
) -> Signing {
    let intent = request.intent.intent();
    let chain = Chain::parse(&intent.chain).unwrap();
    let decoded = transaction::decode(chain, &intent.raw_tx, &PackageKeys(&package), &[]);
    let task = decoded.expect("a request that decodes").tasks.remove(0);
    let wanted = signing_request(package.purpose(), &task);
    let key = package.key_id();
    let digest = RequestDigest::of(&request.intent);
    for node in members {
        context.send(*node, Body::Announce(Box::new(request.intent.clone())));
        context.send(*node, Body::Prepare { key, digest });
    }
    let robust = robust::Coordinator::new(package.clone(), wanted).expect("a key of this purpose");
    Signing {
        request,
        package,
        robust,
        packages: BTreeMap::new(),
        envelopes: BTreeMap::new(),
        spare: BTreeMap::new(),
        refused: BTreeSet::new(),
        asked_ms: context.now_ms,
        since_ms: context.now_ms,
    }
}
