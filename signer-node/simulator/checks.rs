//! Invariants, checked from outside the nodes after every step. `bug.rs` matches on the messages.

mod limits;
mod sharings;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use quorate_core::dkg::{DkgCertificate, Pending};
use quorate_core::evidence;
use quorate_core::frost::{self, Package, SigningRequest, Tweak};
use quorate_core::id::{NodeId, PartyIndex, Purpose};
use quorate_core::keys::KeyShare;
use quorate_node_state::id::{CeremonyId, RequestDigest};
use quorate_policy::chain::Chain;
use quorate_policy::transaction;
use quorate_proto::convert::wallet_keys::PackageKeys;
use rand_chacha::ChaCha20Rng;

use crate::simulator::cluster::Cluster;
use crate::simulator::counters::Counters;
use crate::simulator::disk::{DiskImage, Table};
use crate::simulator::node::{NodeEvent, Released};
use crate::simulator::schedule::Schedule;
use crate::simulator::treasury::{Request, RequestKind};
use crate::simulator::wire::{Body, RunKind, short};

/// The description of a violated invariant.
pub(crate) type Violation = String;

/// A signing attempt. Its signature may exist once all its honest signers have released their
/// shares.
#[derive(Debug)]
struct SigningAttempt {
    digest: RequestDigest,
    signers: BTreeSet<usize>,
    released: BTreeSet<usize>,
}

/// A generated key, or a key generation in progress.
#[derive(Debug, Default)]
struct ObservedKey {
    members: Vec<usize>,
    parts: BTreeMap<usize, Vec<u8>>,
    is_checked: bool,
}

pub(crate) struct Checks {
    cluster: Rc<Cluster>,
    malicious: BTreeSet<usize>,
    threshold: u64,
    requests: BTreeMap<RequestDigest, (RequestKind, u64)>,
    wanted: BTreeMap<RequestDigest, Request>,
    /// The package digest for which each nonce commitment was used.
    nonces: BTreeMap<Vec<u8>, [u8; 32]>,
    attempted: BTreeMap<[u8; 32], SigningAttempt>,
    limits: limits::Limits,
    keys: BTreeMap<CeremonyId, ObservedKey>,
    sharings: sharings::Sharings,
    /// Nodes that have lost a disk.
    lost: BTreeSet<usize>,
    /// Subsets of shares whose ability to sign has been checked.
    signed: BTreeSet<([u8; 32], Vec<usize>)>,
    rng: ChaCha20Rng,
    pub(crate) counters: Counters,
}

impl Checks {
    pub(crate) fn new(cluster: &Rc<Cluster>, schedule: &Schedule, rng: ChaCha20Rng) -> Self {
        Self {
            cluster: Rc::clone(cluster),
            malicious: schedule.malicious.clone(),
            threshold: schedule.threshold.into(),
            requests: BTreeMap::new(),
            wanted: BTreeMap::new(),
            nonces: BTreeMap::new(),
            attempted: BTreeMap::new(),
            limits: limits::Limits::default(),
            keys: BTreeMap::new(),
            sharings: sharings::Sharings::default(),
            lost: BTreeSet::new(),
            signed: BTreeSet::new(),
            rng,
            counters: Counters::default(),
        }
    }

    /// Returns the nodes that have lost a disk.
    pub(crate) const fn lost(&self) -> &BTreeSet<usize> {
        &self.lost
    }

    /// Records a submitted request.
    pub(crate) fn on_request(&mut self, request: &Request) {
        let known = (request.kind, request.amount);
        self.requests.insert(RequestDigest::of(&request.intent), known);
        self.wanted.insert(RequestDigest::of(&request.intent), request.clone());
    }

    /// Checks an outgoing message, if its sender is honest.
    pub(crate) fn on_send(
        &mut self,
        from: usize,
        body: &Body,
        disk: &DiskImage,
        now_ms: u64,
    ) -> Result<(), Violation> {
        if self.malicious.contains(&from) {
            return Ok(());
        }
        if let Body::Peer { envelope, .. } = body
            && self.cluster.place(&author_of(envelope)) != Some(from)
        {
            return Ok(());
        }
        match body {
            Body::NewKey(_) => Ok(()),
            Body::Peer { run, envelope } if run.kind == RunKind::Generate => {
                if kind_of(envelope) == b"DKG/R3" && is_certificate(envelope) {
                    return self.on_part(from, run.request, envelope, disk);
                }
                if kind_of(envelope) == b"DKG/R1" {
                    let session = &envelope[2 + 6..2 + 6 + 32];
                    if !disk.has(Table::Replay, session) {
                        return Err(format!(
                            "node {from} joined a session that is not recorded on its disk"
                        ));
                    }
                }
                Ok(())
            }
            Body::Part { request, part } => self.on_part(from, *request, part, disk),
            Body::Proof { digest, proof } => self.on_proof(from, digest, proof, (disk, now_ms)),
            body => self.on_reshare_send(from, body, disk),
        }
    }

    /// Registers a pregenerated key.
    pub(crate) fn adopt(&mut self, request: CeremonyId, members: &[usize], parts: &[Vec<u8>]) {
        let made = ObservedKey {
            members: members.to_vec(),
            parts: members.iter().copied().zip(parts.iter().cloned()).collect(),
            is_checked: true,
        };
        self.keys.insert(request, made);
    }

    /// Records the members of a requested key.
    pub(crate) fn on_order(&mut self, request: CeremonyId, members: &[usize]) {
        self.keys
            .entry(request)
            .or_insert_with(|| ObservedKey { members: members.to_vec(), ..ObservedKey::default() });
    }

    fn on_part(
        &mut self,
        from: usize,
        request: CeremonyId,
        part: &[u8],
        disk: &DiskImage,
    ) -> Result<(), Violation> {
        self.counters.checks += 1;
        let known = self.keys.get(&request).and_then(|made| made.parts.get(&from));
        if known.is_some_and(|known| known == part) && disk.has(Table::Pending, request.as_bytes())
        {
            return Ok(());
        }
        let held = disk.get(Table::Pending, request.as_bytes());
        let held = held.and_then(|bytes| Pending::dangerous_from_bytes(bytes).ok());
        if held.is_none_or(|pending| pending.own_part() != part) {
            return Err(format!(
                "node {from} certified key {} whose share is not on its disk",
                short(&request)
            ));
        }
        let made = self.keys.entry(request).or_default();
        if let Some(before) = made.parts.insert(from, part.to_vec())
            && before != part
        {
            return Err(format!("node {from} certified two keys for one request"));
        }
        Ok(())
    }

    /// Checks, after an honest node's disk has changed, that no certified share is missing.
    pub(crate) fn on_disk(&mut self, node: usize, disk: &DiskImage) -> Result<(), Violation> {
        if self.malicious.contains(&node) {
            return Ok(());
        }
        self.counters.checks += 1;
        for (request, made) in &self.keys {
            let is_gone =
                made.parts.contains_key(&node) && !disk.has(Table::Pending, request.as_bytes());
            if is_gone && !self.first_share_may_go(node, request, disk) {
                return Err(format!("node {node} has lost its share of key {}", short(request)));
            }
        }
        self.on_sharings(node, disk)
    }

    /// Checks that every key that may be complete signs with every quorum of its members, using
    /// only their disks.
    pub(crate) fn check_keys(&mut self, disks: &[&DiskImage]) -> Result<(), Violation> {
        let generated_share: Vec<CeremonyId> = self
            .keys
            .iter_mut()
            .filter(|(_, made)| !made.is_checked && made.is_complete(&self.malicious))
            .map(|(request, made)| {
                made.is_checked = true;
                *request
            })
            .collect();
        for request in generated_share {
            self.counters.dkgs += 1;
            self.check_key(&request, disks)?;
        }
        self.check_newest(disks)
    }

    fn check_key(&mut self, request: &CeremonyId, disks: &[&DiskImage]) -> Result<(), Violation> {
        let made = &self.keys[request];
        let honest: Vec<usize> =
            made.members.iter().copied().filter(|node| !self.malicious.contains(node)).collect();
        // Malicious nodes have their correct parts on disk, whatever they sent.
        let mut parts = Vec::new();
        for node in &made.members {
            let bytes = disks[*node].get(Table::Pending, request.as_bytes());
            let Some(pending) = bytes.and_then(|bytes| Pending::dangerous_from_bytes(bytes).ok())
            else {
                return Ok(());
            };
            parts.push(pending.own_part().to_vec());
        }
        let roster = self.cluster.roster(&made.members);
        if DkgCertificate::from_parts(&roster, &parts).is_err() {
            return Ok(());
        }
        let mut shares = BTreeMap::new();
        for node in honest {
            let bytes = disks[node].get(Table::Pending, request.as_bytes()).expect("checked above");
            let pending = Pending::dangerous_from_bytes(bytes).expect("checked above");
            let output = pending.finish(&parts);
            let output = output.map_err(|error| format!("the share of node {node}: {error}"))?;
            shares.insert(node, Arc::new(output.share));
        }
        self.check_shares(request.as_bytes(), &shares)
    }

    /// Checks that every threshold subset of the shares signs under the same public key.
    fn check_shares(
        &mut self,
        name: &[u8; 32],
        shares: &BTreeMap<usize, Arc<KeyShare>>,
    ) -> Result<(), Violation> {
        let Some(first) = shares.values().next() else {
            return Ok(());
        };
        let package = first.public().clone();
        if let Some((node, _)) = shares.iter().find(|(_, share)| *share.public() != package) {
            return Err(format!(
                "node {node} has a different public package for key {}",
                short(name)
            ));
        }
        let holders: Vec<usize> = shares.keys().copied().collect();
        for subset in subsets(&holders, package.params().threshold().into()) {
            if !self.signed.insert((*name, subset.clone())) {
                continue;
            }
            self.counters.subsets += 1;
            self.counters.checks += 1;
            let chosen: Vec<&KeyShare> = subset.iter().map(|node| &*shares[node]).collect();
            sign_with(&chosen, &mut self.rng).map_err(|why| {
                format!("nodes {subset:?} cannot sign with key {}: {why}", short(name))
            })?;
        }
        Ok(())
    }

    /// Checks an event that an honest node reports.
    pub(crate) fn on_note(
        &mut self,
        from: usize,
        note: &NodeEvent,
        disk: &DiskImage,
        now_ms: u64,
    ) -> Result<(), Violation> {
        if self.malicious.contains(&from) {
            return Ok(());
        }
        match note {
            NodeEvent::Trace(_) => Ok(()),
            NodeEvent::Released(released) => self.on_released(from, released, disk, now_ms),
            NodeEvent::Accused { culprits, fault, evidence, members } => {
                self.counters.accused += culprits.len() as u64;
                self.on_accused(culprits, &format!("node {from} ({fault})"))?;
                let Some(bytes) = evidence else { return Ok(()) };
                let roster = self.cluster.roster(members);
                match evidence::verify(&roster, bytes) {
                    Ok((culprit, _)) if culprits.contains(&culprit) => Ok(()),
                    other => Err(format!("the evidence of node {from} verifies as {other:?}")),
                }
            }
        }
    }

    /// Checks that a signature belongs to a submitted request and verifies under the original key.
    pub(crate) fn on_signature(
        &mut self,
        digest: &RequestDigest,
        signature: &[u8; 64],
    ) -> Result<(), Violation> {
        self.counters.signatures += 1;
        self.counters.checks += 1;
        let Some(request) = self.wanted.get(digest) else {
            return Err("a signature was produced for an unknown request".to_owned());
        };
        let package = &request.package;
        let chain = Chain::parse(&request.intent.intent().chain).expect("a chain");
        let decoded =
            transaction::decode(chain, &request.intent.intent().raw_tx, &PackageKeys(package), &[]);
        let decoded = decoded.map_err(|error| error.to_string())?;
        if decoded.tasks[0].is_signed_by(&PackageKeys(package), signature) {
            Ok(())
        } else {
            Err("a signature does not verify under the key".to_owned())
        }
    }

    /// Checks that no honest member is blamed.
    pub(crate) fn on_accused(&self, culprits: &[NodeId], by: &str) -> Result<(), Violation> {
        for node in culprits.iter().filter_map(|node| self.cluster.place(node)) {
            if !self.malicious.contains(&node) {
                return Err(format!("honest node {node} is blamed by {by}"));
            }
        }
        Ok(())
    }

    fn on_released(
        &mut self,
        from: usize,
        released: &Released,
        disk: &DiskImage,
        now_ms: u64,
    ) -> Result<(), Violation> {
        self.counters.shares += 1;
        self.counters.checks += 1;
        let request = short(&released.digest);
        // Only requests that the policy allows are signed.
        let Some((kind, amount)) = self.requests.get(&released.digest).copied() else {
            return Err(format!("node {from} signed unknown request {request}"));
        };
        if !kind.may_be_signed() {
            return Err(format!("node {from} signed {request}, which is {kind:?}"));
        }
        if limits::ledger_rows(disk).all(|row| row.key() != released.row) {
            return Err(format!("node {from} signed {request} without a ledger row on its disk"));
        }
        // Only the highest certified sharing on the node's disk signs.
        let place = self.sharings.place(from, &released.key);
        if place != (released.epoch, released.attempt) {
            return Err(format!(
                "node {from} signed {request} with a share of {}.{} when {place:?} was active",
                released.epoch, released.attempt
            ));
        }
        self.check_floor(from, &released.key, place)?;
        // No nonce is used twice.
        let used = self.nonces.insert(released.commitment.clone(), released.package);
        if used.is_some() {
            return Err(format!("node {from} used a nonce twice, the second time for {request}"));
        }
        self.on_reserved(from, &released.digest, disk, now_ms)?;
        let cluster = &self.cluster;
        let attempted = self.attempted.entry(released.package).or_insert_with(|| SigningAttempt {
            digest: released.digest,
            signers: cluster.places(released.signers.iter().copied()),
            released: BTreeSet::new(),
        });
        attempted.released.insert(from);
        let malicious = &self.malicious;
        let mut missing = attempted.signers.difference(&attempted.released);
        if missing.all(|node| malicious.contains(node)) {
            let digest = attempted.digest;
            self.on_signable(&digest, amount, now_ms)?;
        }
        Ok(())
    }
}

impl ObservedKey {
    fn is_complete(&self, malicious: &BTreeSet<usize>) -> bool {
        let mut honest = self.members.iter().filter(|node| !malicious.contains(node));
        !self.members.is_empty() && honest.all(|node| self.parts.contains_key(node))
    }
}

/// Returns the kind label of an envelope.
fn kind_of(envelope: &[u8]) -> &[u8] {
    &envelope[2..2 + usize::from(envelope[1])]
}

/// Returns the signer of an envelope. Nodes also relay the envelopes of others.
fn author_of(envelope: &[u8]) -> NodeId {
    let at = 2 + usize::from(envelope[1]) + 32 + 1;
    NodeId::from_bytes(envelope[at..at + 32].try_into().expect("32 bytes"))
}

/// Returns whether a round 3 message is a certificate part rather than a complaint.
fn is_certificate(envelope: &[u8]) -> bool {
    let body = 2 + usize::from(envelope[1]) + 32 + 1 + 32 + 32 + 4;
    envelope.get(body) == Some(&1)
}

/// Returns all subsets of this size.
pub(crate) fn subsets(of: &[usize], size: usize) -> Vec<Vec<usize>> {
    if size == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for (at, first) in of.iter().enumerate() {
        for mut rest in subsets(&of[at + 1..], size - 1) {
            rest.insert(0, *first);
            all.push(rest);
        }
    }
    all
}

/// Signs with these shares and verifies the signature under the key.
fn sign_with(shares: &[&KeyShare], rng: &mut ChaCha20Rng) -> Result<(), String> {
    let package = shares[0].public();
    let tweak = match package.purpose() {
        Purpose::Bip340 => Tweak::PlainBip340,
        _ => Tweak::None,
    };
    let request = SigningRequest::new(package.purpose(), b"still here".to_vec(), tweak);
    let request = request.map_err(|error| error.to_string())?;
    let (mut nonces, mut commitments) = (Vec::new(), BTreeMap::new());
    for share in shares {
        let (secret, public) = frost::commit(share, rng).map_err(|error| error.to_string())?;
        nonces.push(secret);
        commitments.insert(share.index(), public);
    }
    let package =
        Package::new(package, commitments, &request).map_err(|error| error.to_string())?;
    let mut answers: BTreeMap<PartyIndex, _> = BTreeMap::new();
    for (share, nonces) in shares.iter().zip(nonces) {
        let answer = frost::sign(nonces, share, &package).map_err(|error| error.to_string())?;
        answers.insert(share.index(), answer);
    }
    frost::aggregate(&package, &answers).map_err(|error| error.to_string())?;
    Ok(())
}
