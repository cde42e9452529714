//! The coordinator's side of reshares: starts attempts, collects certificate parts, and brings all
//! nodes to the same sharing.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::id::{Attempt, KeyId, NodeId, RequestId};
use quorate_core::keys::PublicKeyPackage;
use quorate_core::lineage::{Learned, Lineage, Sharing};
use quorate_core::reshare::{Certificate, Proposal, Request};
use quorate_node_state::id::CeremonyId;

use super::{Context, Coordinator, Outcome};
use crate::simulator::memo;
use crate::simulator::seeded_rng::SeededRng;
use crate::simulator::wire::{Body, ReshareCall, RunName};

/// Time limit of one attempt.
const ATTEMPT_MS: u64 = 5_000;
/// Maximum number of attempts.
const ATTEMPTS: u32 = 6;

/// A requested reshare.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// The new committee; the first has index 1.
    pub(crate) members: Vec<usize>,
    pub(crate) threshold: u16,
    /// Nodes that deal only if there are too few other dealers.
    pub(crate) absent: BTreeSet<usize>,
    /// The time of approval by operators.
    pub(crate) issued_ms: u64,
}

/// One attempt; durable.
#[derive(Clone, Debug)]
struct ReshareAttempt {
    request: Request,
    /// The call sent to its participants.
    call: ReshareCall,
    parts: BTreeMap<usize, Vec<u8>>,
}

/// The key's lineage, and the attempts to extend it.
#[derive(Default)]
pub(super) struct Reshares {
    lineage: Option<Lineage>,
    wanted: Option<Change>,
    attempts: BTreeMap<CeremonyId, ReshareAttempt>,
    current: Option<(CeremonyId, u64)>,
    count: u32,
    failures: u32,
    /// The next attempt number of each epoch; it never decreases.
    next: BTreeMap<u32, u32>,
    /// The epoch and attempt that each node last reported.
    standing: BTreeMap<usize, Option<(u32, u32)>>,
    /// Nodes that have reported holding no share of the active sharing.
    without: BTreeSet<usize>,
}

impl Reshares {
    pub(super) fn want(&mut self, change: Change) {
        self.wanted = Some(change);
        self.count = 0;
        self.failures = 0;
        self.current = None;
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.wanted.is_none()
    }

    /// Forgets what is not on disk.
    pub(super) fn crash(&mut self) {
        self.current = None;
        self.standing.clear();
    }
}

impl Coordinator {
    /// Returns the active sharing, as far as the coordinator knows.
    pub(crate) fn active(&self) -> Option<&PublicKeyPackage> {
        self.reshares.lineage.as_ref().map(Lineage::active)
    }

    /// Returns a replaced sharing at random, if the coordinator is malicious.
    pub(super) fn past(&self, dice: &mut SeededRng) -> Option<PublicKeyPackage> {
        let chain = self.reshares.lineage.as_ref()?.chain();
        if !self.is_malicious || chain.is_empty() || !dice.chance(500) {
            return None;
        }
        Some(dice.pick(chain).request().active().clone())
    }

    /// Returns whether the last reshare kept the committee and its threshold.
    pub(crate) fn was_refresh(&self) -> bool {
        let lineage = self.reshares.lineage.as_ref();
        let last = lineage.and_then(|lineage| lineage.chain().last());
        last.is_some_and(|last| {
            let request = last.request();
            let before: BTreeSet<NodeId> = request.active().nodes().values().copied().collect();
            before == request.roster().nodes().collect()
                && request.active().params().threshold() == request.threshold()
        })
    }

    /// Returns the public package of the key's first sharing.
    pub(crate) fn first_key(&self) -> Option<&PublicKeyPackage> {
        self.reshares.lineage.as_ref().map(Lineage::base)
    }

    pub(super) fn know(&mut self, base: PublicKeyPackage) {
        self.reshares.lineage = Some(Lineage::new(base, false));
    }

    pub(super) fn reshare_pulse(&mut self, context: &mut Context<'_>) {
        let Some(change) = self.reshares.wanted.clone() else {
            return self.send_certificates(context);
        };
        let late =
            self.reshares.current.is_none_or(|(_, since)| since + ATTEMPT_MS <= context.now_ms);
        if late || self.reshares.failures > 0 {
            if self.reshares.count >= ATTEMPTS {
                self.reshares.wanted = None;
                self.outcomes.push(Outcome::Failed("reshare timed out".to_owned()));
                return;
            }
            self.propose(&change, context);
        }
        self.call(context);
        self.hand_out_parts(context);
        self.send_certificates(context);
    }

    fn propose(&mut self, change: &Change, context: &mut Context<'_>) {
        let reshares = &mut self.reshares;
        let Some(lineage) = &reshares.lineage else {
            return;
        };
        let active = lineage.active().clone();
        let holders = self.cluster.members_of(&active);
        let able = |node: &usize| !reshares.without.contains(node);
        let present: Vec<usize> = holders
            .iter()
            .copied()
            .filter(|node| !change.absent.contains(node))
            .filter(able)
            .collect();
        let holders: Vec<usize> = holders.iter().copied().filter(able).collect();
        let needed = usize::from(active.params().threshold());
        if holders.len() < needed {
            return;
        }
        let from = if present.len() >= needed { &present } else { &holders };
        let spare = (from.len() - needed) as u64;
        let count = needed + context.dice.below(spare + 1) as usize;
        let dealers = context.dice.some(from, count);
        let epoch = active.epoch().0 + 1;
        let next = reshares.next.entry(epoch).or_insert(0);
        // A malicious coordinator reuses an attempt number or picks an old one.
        let attempt = if self.is_malicious && context.dice.chance(400) {
            Attempt(context.dice.below(u64::from(*next) + 1) as u32)
        } else {
            *next += 1;
            Attempt(*next - 1)
        };
        // A later attempt may have fewer members.
        let mut members = change.members.clone();
        if reshares.count > 1
            && members.len() > usize::from(change.threshold)
            && context.dice.chance(300)
        {
            members.remove(context.dice.place(members.len()));
        }
        let identity = |node: &usize| self.cluster.identities[*node].public();
        let request = Request::new(Proposal {
            active,
            dealers: dealers.iter().map(identity).collect(),
            roster: self.cluster.roster(&members),
            threshold: change.threshold,
            attempt,
            fresh_pairs: false,
            request_id: RequestId::from_bytes(context.dice.bytes()),
        });
        let request = request.expect("a valid request").with_possession_proofs();
        let digest = CeremonyId::from_bytes(request.digest());
        // A malicious coordinator also requests unapproved reshares.
        if !self.is_malicious || context.dice.chance(750) {
            context.orders.insert(digest, change.issued_ms);
        }
        reshares.count += 1;
        reshares.failures = 0;
        reshares.current = Some((digest, context.now_ms));
        let call = ReshareCall {
            request: request.encode(),
            base: lineage.base().encode(),
            chain: lineage.chain().iter().map(Certificate::encode).collect(),
        };
        let attempted = ReshareAttempt { request, call, parts: BTreeMap::new() };
        reshares.attempts.insert(digest, attempted);
    }

    /// Sends the current attempt to the participants that have not returned their part.
    fn call(&self, context: &mut Context<'_>) {
        let reshares = &self.reshares;
        let Some((digest, _)) = reshares.current else {
            return;
        };
        let Some(attempted) = reshares.attempts.get(&digest) else {
            return;
        };
        for node in self.cluster.places(attempted.request.participants()) {
            if !attempted.parts.contains_key(&node) {
                context.send(node, Body::Reshare(Box::new(attempted.call.clone())));
            }
        }
    }

    /// Sends complete sets of parts to all participants, so that those with a prepared share can
    /// finish.
    fn hand_out_parts(&self, context: &mut Context<'_>) {
        let Some(active) = self.active() else { return };
        for attempted in self.reshares.attempts.values() {
            let request = &attempted.request;
            let is_next = *request.active() == *active;
            if !is_next || attempted.parts.len() < request.participants().len() {
                continue;
            }
            let Some(sharing) = attempted.sharing() else {
                continue;
            };
            let parts: Vec<Vec<u8>> = attempted.parts.values().cloned().collect();
            for node in self.cluster.places(request.participants()) {
                let body =
                    Body::ReshareParts { key: request.key_id(), sharing, parts: parts.clone() };
                context.send(node, body);
            }
        }
    }

    /// Returns the holders of the active sharing and of its predecessor.
    fn concerned(&self) -> BTreeSet<usize> {
        let last = self.reshares.lineage.as_ref().and_then(|lineage| lineage.chain().last());
        last.map(|last| {
            let old = last.request().active().nodes().values().copied();
            let new: Vec<NodeId> = last.request().roster().nodes().collect();
            self.cluster.places(old.chain(new))
        })
        .unwrap_or_default()
    }

    /// Sends the certificates to nodes that have not reached the active sharing.
    fn send_certificates(&self, context: &mut Context<'_>) {
        let Some(lineage) = &self.reshares.lineage else {
            return;
        };
        let now = lineage.sharing();
        let place = (now.epoch.0, now.attempt.0);
        for node in self.concerned() {
            match self.reshares.standing.get(&node) {
                Some(None) => {}
                Some(Some(at)) if *at >= place => {}
                _ => {
                    for certificate in lineage.chain() {
                        let body = Body::Activate {
                            key: lineage.key_id(),
                            certificate: certificate.encode(),
                        };
                        context.send(node, body);
                    }
                }
            }
        }
    }

    pub(super) fn is_everybody_there(&self) -> bool {
        let Some(lineage) = &self.reshares.lineage else {
            return true;
        };
        let now = lineage.sharing();
        let place = (now.epoch.0, now.attempt.0);
        self.concerned().iter().all(|node| match self.reshares.standing.get(node) {
            Some(Some(at)) => *at >= place,
            Some(None) => true,
            None => false,
        })
    }

    pub(super) fn on_reshare_part(
        &mut self,
        from: usize,
        digest: CeremonyId,
        part: Vec<u8>,
        context: &mut Context<'_>,
    ) {
        let Some(attempted) = self.reshares.attempts.get_mut(&digest) else {
            return;
        };
        let is_new = attempted.parts.insert(from, part).is_none();
        if is_new && attempted.parts.len() == attempted.request.participants().len() {
            self.hand_out_parts(context);
        }
    }

    pub(super) fn on_standing(
        &mut self,
        from: usize,
        key: KeyId,
        (place, holds): (Option<(u32, u32)>, bool),
        certificate: &[u8],
    ) {
        let me = NodeId::from_bytes([0; 32]);
        let Some(lineage) =
            self.reshares.lineage.as_mut().filter(|lineage| lineage.key_id() == key)
        else {
            return;
        };
        self.reshares.standing.insert(from, place);
        if holds {
            self.reshares.without.remove(&from);
        } else {
            self.reshares.without.insert(from);
        }
        let own = lineage.sharing();
        if place.is_none_or(|place| place <= (own.epoch.0, own.attempt.0)) {
            return;
        }
        let Ok(certificate) = memo::certificate(certificate) else {
            return;
        };
        if let Ok(Learned::Activated(_)) = lineage.learn(certificate, &me) {
            self.key = Some(lineage.active().clone());
            if self.reshares.wanted.take().is_some() {
                self.outcomes.push(Outcome::Reshared);
            }
            self.reshares.current = None;
            // Requests begun under the old sharing start again.
            self.start_over();
        }
    }

    pub(super) fn on_reshare_failed(&mut self, run: RunName) {
        if self.reshares.current.is_some_and(|(digest, _)| digest == run.request) {
            self.reshares.failures += 1;
        }
    }
}

impl ReshareAttempt {
    /// Returns the sharing that the parts certify.
    fn sharing(&self) -> Option<Sharing> {
        let part = self.parts.values().next()?;
        sharing_of(&self.request, part)
    }
}

/// Returns the sharing that a certificate part of this request certifies.
pub(crate) fn sharing_of(request: &Request, part: &[u8]) -> Option<Sharing> {
    let body = body_of(part)?;
    let id: [u8; 32] = body.get(33..65)?.try_into().ok()?;
    Some(Sharing {
        epoch: request.epoch(),
        attempt: request.attempt(),
        id: quorate_core::id::SharingId::from_bytes(id),
    })
}

/// Returns the body of an envelope.
fn body_of(envelope: &[u8]) -> Option<&[u8]> {
    let at = 2 + usize::from(*envelope.get(1)?) + 32 + 1 + 32 + 32 + 4;
    let end = envelope.len().checked_sub(64)?;
    envelope.get(at..end)
}
