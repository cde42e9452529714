//! Quota reservation before signing, for requests that the signers cannot reserve alone. The
//! coordinator asks all nodes for their remaining quota, has the largest possible group reserve the
//! request, and shows their reservation proofs to the signers.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::lineage::Sharing;
use quorate_node_state::id::RequestDigest;
use quorate_policy::amount::Amount;
use quorate_policy::division::Divisor;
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
    quotas: BTreeMap<u16, QuotaShare>,
    division: Option<Division>,
    /// The nodes that were asked for a proof in vain. They are left out if the others suffice.
    failed: BTreeSet<u16>,
}

/// The nodes that are to reserve a request, and their proofs so far.
struct Division {
    at_ms: u64,
    group: BTreeSet<u16>,
    proofs: BTreeMap<usize, Vec<u8>>,
}

impl QuotaReservation {
    fn is_done(&self) -> bool {
        let division = self.division.as_ref();
        division.is_some_and(|division| division.proofs.len() == division.group.len())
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
            failed: BTreeSet::new(),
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
        // A node did not answer or refused, or its remaining quota has decreased.
        let division = reservation.division.take();
        if let Some(Division { group, proofs, .. }) = &division {
            let failed = group.iter().filter(|node| !proofs.contains_key(&usize::from(**node)));
            reservation.failed.extend(failed);
        }
        if division.is_some() || reservation.asked_ms + QUOTA_QUERY_MS <= now_ms {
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
        let divisor = Divisor {
            holders: self.cluster.nodes.len() as u16,
            threshold: package.params().threshold().max(self.cluster.threshold),
        };
        let amount = Amount::from_u64(request.amount);
        let mut reliable = reservation.quotas.clone();
        reliable.retain(|node, _| !reservation.failed.contains(node));
        let Some((group, quota_share)) = divisor.divide(amount, &reliable).or_else(|| {
            reservation.failed.clear();
            divisor.divide(amount, &reservation.quotas)
        }) else {
            return false;
        };
        // Unlike the engine, a schedule can reshare to fewer members than must confirm a record.
        let record = key_record(package, &self.cluster.locals);
        for node in &group {
            let call = ReserveCall {
                record: record.clone(),
                sharing: Sharing::of(package),
                intent: request.intent.clone(),
                approvals: request.approvals.clone(),
                quota_share,
            };
            context.send((*node).into(), Body::Reserve(Box::new(call)));
        }
        reservation.division =
            Some(Division { at_ms: context.now_ms, group, proofs: BTreeMap::new() });
        true
    }

    pub(super) fn on_remaining_quota(
        &mut self,
        from: usize,
        digest: RequestDigest,
        remaining: QuotaShare,
    ) {
        if let Some(reservation) = self.reservations.get_mut(&digest) {
            reservation.quotas.insert(from as u16, remaining);
        }
    }

    pub(super) fn on_proof(&mut self, from: usize, digest: RequestDigest, proof: Vec<u8>) {
        let reservation = self.reservations.get_mut(&digest);
        let division = reservation.and_then(|reservation| reservation.division.as_mut());
        if let Some(division) = division.filter(|division| division.group.contains(&(from as u16)))
        {
            division.proofs.insert(from, proof);
        }
    }
}
