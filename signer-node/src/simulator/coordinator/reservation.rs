//! Quota reservation before signing, for signers with insufficient quota. The coordinator asks all
//! nodes for their remaining quota, divides the request among them, and shows their reservation
//! proofs to the signers.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::lineage::Sharing;
use quorate_node_state::id::RequestDigest;
use quorate_policy::amount::Amount;
use quorate_policy::division::{Quorum, RemainingQuotas, divide};
use quorate_policy::quota_share::QuotaShare;

use super::{Context, Coordinator, Outcome, PATIENCE_MS, SIGN_PATIENCE_MS};
use crate::simulator::calls::key_record;
use crate::simulator::wire::{Body, ReserveCall};

/// Time to wait for all nodes to report their remaining quota.
const QUOTA_QUERY_MS: u64 = 500;

/// The reservation state of one request. Nodes are identified by number.
pub(super) struct QuotaReservation {
    since_ms: u64,
    asked_ms: u64,
    quotas: BTreeMap<usize, QuotaShare>,
    division: Option<Division>,
}

/// The quota share that each node is to reserve.
struct Division {
    at_ms: u64,
    /// The chosen signers.
    signers: Vec<usize>,
    quota_shares: BTreeMap<usize, QuotaShare>,
    proofs: BTreeMap<usize, Vec<u8>>,
}

impl QuotaReservation {
    fn is_done(&self) -> bool {
        let division = self.division.as_ref();
        division.is_some_and(|division| division.proofs.len() == division.quota_shares.len())
    }

    /// Returns the signers, if they have been chosen.
    pub(super) fn signers(&self) -> Option<&[usize]> {
        self.division.as_ref().map(|division| division.signers.as_slice())
    }

    /// Returns the reservation proofs of all other nodes.
    pub(super) fn proofs_for(&self, node: usize) -> Vec<Vec<u8>> {
        let all = self.division.iter().flat_map(|division| &division.proofs);
        let others = all.filter(|(other, _)| **other != node);
        others.map(|(_, proof)| proof.clone()).collect()
    }
}

impl Coordinator {
    /// Starts a reservation after a signer has reported insufficient quota.
    pub(super) fn book(&mut self, digest: RequestDigest, context: &mut Context<'_>) {
        self.signings.remove(&digest);
        let reservation = QuotaReservation {
            since_ms: context.now_ms,
            asked_ms: context.now_ms,
            quotas: BTreeMap::new(),
            division: None,
        };
        self.reservations.insert(digest, reservation);
        self.query_quotas(digest, context);
    }

    fn query_quotas(&self, digest: RequestDigest, context: &mut Context<'_>) {
        for node in 0..self.cluster.nodes.len() {
            context.send(node, Body::QuotaQuery(digest));
        }
    }

    /// Returns whether a request's reservation allows signing; if not, advances the reservation.
    pub(super) fn is_reserved(&mut self, digest: RequestDigest, context: &mut Context<'_>) -> bool {
        let Some(reservation) = self.reservations.get_mut(&digest) else {
            return true;
        };
        if reservation.is_done() {
            return true;
        }
        let now_ms = context.now_ms;
        let division = reservation.division.as_ref();
        if division.is_some_and(|division| now_ms < division.at_ms + PATIENCE_MS) {
            return false;
        }
        let has_all = reservation.quotas.len() == self.cluster.nodes.len();
        if division.is_none() && (has_all || reservation.asked_ms + QUOTA_QUERY_MS <= now_ms) {
            let is_divided = self.choose(digest, context);
            if is_divided {
                return false;
            }
            if has_all {
                self.end(digest, Outcome::Failed("insufficient quota".to_owned()));
                return false;
            }
        }
        let Some(reservation) = self.reservations.get_mut(&digest) else {
            return false;
        };
        if reservation.since_ms + SIGN_PATIENCE_MS <= now_ms {
            self.end(digest, Outcome::Failed("reservation timed out".to_owned()));
            return false;
        }
        // A node did not answer, or its remaining quota has decreased.
        if reservation.division.take().is_some() || reservation.asked_ms + QUOTA_QUERY_MS <= now_ms
        {
            reservation.asked_ms = now_ms;
            reservation.quotas.clear();
        }
        self.query_quotas(digest, context);
        false
    }

    /// Asks nodes to reserve quota shares, if those that answered have enough quota for the
    /// request.
    fn choose(&mut self, digest: RequestDigest, context: &mut Context<'_>) -> bool {
        let (Some(package), Some(request)) = (&self.key, self.wanted.get(&digest)) else {
            return false;
        };
        let Some(reservation) = self.reservations.get_mut(&digest) else {
            return false;
        };
        let threshold = package.params().threshold();
        let members = self.cluster.members_of(package);
        let there = members.iter().filter(|node| reservation.quotas.contains_key(node));
        let quorum = Quorum {
            members: there.map(|node| *node as u16).collect(),
            threshold,
            highest: threshold.max(self.cluster.threshold),
        };
        let quotas = reservation.quotas.iter();
        let quotas = RemainingQuotas {
            asked: Amount::from_u64(request.amount),
            rooms: quotas.map(|(node, remaining)| (*node as u16, *remaining)).collect(),
        };
        let Some(division) = divide(&quorum, &[quotas]) else {
            return false;
        };
        let quota_shares = division.parts.into_iter().flatten().flatten();
        let quota_shares: BTreeMap<usize, QuotaShare> =
            quota_shares.map(|(node, quota_share)| (node.into(), quota_share)).collect();
        let signers = division.signers.into_iter().map(usize::from);
        let confirming = members.iter().map(|node| Arc::clone(&self.cluster.locals[*node]));
        let record = key_record(package, &Vec::from_iter(confirming.take(threshold.into())));
        for (node, quota_share) in &quota_shares {
            let call = ReserveCall {
                record: record.clone(),
                sharing: Sharing::of(package),
                intent: request.intent.clone(),
                approvals: request.approvals.clone(),
                quota_share: *quota_share,
            };
            context.send(*node, Body::Reserve(Box::new(call)));
        }
        reservation.division = Some(Division {
            at_ms: context.now_ms,
            signers: signers.take(threshold.into()).collect(),
            quota_shares,
            proofs: BTreeMap::new(),
        });
        true
    }

    pub(super) fn on_remaining_quota(
        &mut self,
        from: usize,
        digest: RequestDigest,
        remaining: QuotaShare,
    ) {
        if let Some(reservation) = self.reservations.get_mut(&digest) {
            reservation.quotas.insert(from, remaining);
        }
    }

    pub(super) fn on_proof(&mut self, from: usize, digest: RequestDigest, proof: Vec<u8>) {
        let reservation = self.reservations.get_mut(&digest);
        let division = reservation.and_then(|reservation| reservation.division.as_mut());
        if let Some(division) =
            division.filter(|division| division.quota_shares.contains_key(&from))
        {
            division.proofs.insert(from, proof);
        }
    }
}
