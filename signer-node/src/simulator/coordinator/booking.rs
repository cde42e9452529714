//! Quota reservation before signing, for signers with insufficient quota. The coordinator asks all
//! nodes for their remaining quota, divides the request among them, and shows their reservation
//! proofs to the signers.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::lineage::Sharing;
use quorate_policy::amount::Amount;
use quorate_policy::division::{Quorum, Rooms, divide};
use quorate_policy::part::Part;

use super::{Context, Coordinator, Outcome, PATIENCE_MS, SIGN_PATIENCE_MS};
use crate::simulator::calls::key_record;
use crate::simulator::wire::{Body, ReserveCall};

/// Time to wait for all nodes to report their remaining quota.
const QUOTA_QUERY_MS: u64 = 500;

/// The reservation state of one request. Nodes are identified by number.
pub(super) struct Booking {
    since_ms: u64,
    asked_ms: u64,
    rooms: BTreeMap<usize, Part>,
    division: Option<Division>,
}

/// The part that each node is to reserve.
struct Division {
    at_ms: u64,
    /// The chosen signers.
    signers: Vec<usize>,
    parts: BTreeMap<usize, Part>,
    vouchers: BTreeMap<usize, Vec<u8>>,
}

impl Booking {
    fn is_done(&self) -> bool {
        let division = self.division.as_ref();
        division.is_some_and(|division| division.vouchers.len() == division.parts.len())
    }

    /// Returns the signers, if they have been chosen.
    pub(super) fn signers(&self) -> Option<&[usize]> {
        self.division.as_ref().map(|division| division.signers.as_slice())
    }

    /// Returns the reservation proofs of all other nodes.
    pub(super) fn vouchers_for(&self, node: usize) -> Vec<Vec<u8>> {
        let all = self.division.iter().flat_map(|division| &division.vouchers);
        let others = all.filter(|(other, _)| **other != node);
        others.map(|(_, voucher)| voucher.clone()).collect()
    }
}

impl Coordinator {
    /// Starts a reservation after a signer has reported insufficient quota.
    pub(super) fn book(&mut self, digest: [u8; 32], context: &mut Context<'_>) {
        self.signings.remove(&digest);
        let booking = Booking {
            since_ms: context.now_ms,
            asked_ms: context.now_ms,
            rooms: BTreeMap::new(),
            division: None,
        };
        self.bookings.insert(digest, booking);
        self.query_quotas(digest, context);
    }

    fn query_quotas(&self, digest: [u8; 32], context: &mut Context<'_>) {
        for node in 0..self.cluster.nodes.len() {
            context.send(node, Body::QuotaQuery(digest));
        }
    }

    /// Returns whether a request's reservation allows signing; if not, advances the reservation.
    pub(super) fn is_booked(&mut self, digest: [u8; 32], context: &mut Context<'_>) -> bool {
        let Some(booking) = self.bookings.get_mut(&digest) else {
            return true;
        };
        if booking.is_done() {
            return true;
        }
        let now_ms = context.now_ms;
        let division = booking.division.as_ref();
        if division.is_some_and(|division| now_ms < division.at_ms + PATIENCE_MS) {
            return false;
        }
        let has_all = booking.rooms.len() == self.cluster.nodes.len();
        if division.is_none() && (has_all || booking.asked_ms + QUOTA_QUERY_MS <= now_ms) {
            let is_divided = self.choose(digest, context);
            if is_divided {
                return false;
            }
            if has_all {
                self.end(digest, Outcome::Failed("insufficient quota".to_owned()));
                return false;
            }
        }
        let Some(booking) = self.bookings.get_mut(&digest) else {
            return false;
        };
        if booking.since_ms + SIGN_PATIENCE_MS <= now_ms {
            self.end(digest, Outcome::Failed("reservation timed out".to_owned()));
            return false;
        }
        // A node did not answer, or its remaining quota has decreased.
        if booking.division.take().is_some() || booking.asked_ms + QUOTA_QUERY_MS <= now_ms {
            booking.asked_ms = now_ms;
            booking.rooms.clear();
        }
        self.query_quotas(digest, context);
        false
    }

    /// Asks nodes to reserve parts, if those that answered have enough quota for the request.
    fn choose(&mut self, digest: [u8; 32], context: &mut Context<'_>) -> bool {
        let (Some(package), Some(request)) = (&self.key, self.wanted.get(&digest)) else {
            return false;
        };
        let Some(booking) = self.bookings.get_mut(&digest) else {
            return false;
        };
        let threshold = package.params().threshold();
        let members = self.cluster.members_of(package);
        let there = members.iter().filter(|node| booking.rooms.contains_key(node));
        let quorum = Quorum {
            members: there.map(|node| *node as u16).collect(),
            threshold,
            highest: threshold.max(self.cluster.threshold),
        };
        let rooms = booking.rooms.iter();
        let rooms = Rooms {
            asked: Amount::from_u64(request.amount),
            rooms: rooms.map(|(node, room)| (*node as u16, *room)).collect(),
        };
        let Some(division) = divide(&quorum, &[rooms]) else {
            return false;
        };
        let parts = division.parts.into_iter().flatten().flatten();
        let parts: BTreeMap<usize, Part> = parts.map(|(node, part)| (node.into(), part)).collect();
        let signers = division.signers.into_iter().map(usize::from);
        let confirming = members.iter().map(|node| Arc::clone(&self.cluster.locals[*node]));
        let record = key_record(package, &Vec::from_iter(confirming.take(threshold.into())));
        for (node, part) in &parts {
            let call = ReserveCall {
                record: record.clone(),
                sharing: Sharing::of(package),
                intent: request.intent.clone(),
                approvals: request.approvals.clone(),
                part: *part,
            };
            context.send(*node, Body::Vouch(Box::new(call)));
        }
        booking.division = Some(Division {
            at_ms: context.now_ms,
            signers: signers.take(threshold.into()).collect(),
            parts,
            vouchers: BTreeMap::new(),
        });
        true
    }

    pub(super) fn on_room(&mut self, from: usize, digest: [u8; 32], room: Part) {
        if let Some(booking) = self.bookings.get_mut(&digest) {
            booking.rooms.insert(from, room);
        }
    }

    pub(super) fn on_voucher(&mut self, from: usize, digest: [u8; 32], voucher: Vec<u8>) {
        let booking = self.bookings.get_mut(&digest);
        let division = booking.and_then(|booking| booking.division.as_mut());
        if let Some(division) = division.filter(|division| division.parts.contains_key(&from)) {
            division.vouchers.insert(from, voucher);
        }
    }
}
