//! A node of the limits model: reservations, proofs, signing, non-signing commitments and refunds.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::amount::Amount;
use quorate_policy::bookings::Booking;
use quorate_policy::division::{most_believed, own_part};
use quorate_policy::meter::Meter;
use quorate_policy::part::Part;
use quorate_proto::link::Voucher;

use super::rule::Rule;
use super::{KEEP_MS, NONCE_MS, SKEW_MS, VOUCHER_MS};
use crate::simulator::quota::{LimitQuery, QuotaState, told};

/// A key and its committees.
#[derive(Clone, Debug)]
pub(super) struct Key {
    pub(super) number: u8,
    pub(super) threshold: u16,
    /// The members of every sharing so far; the last one is active.
    pub(super) sharings: Vec<Vec<usize>>,
}

impl Key {
    pub(super) const fn epoch(&self) -> usize {
        self.sharings.len() - 1
    }

    pub(super) fn members(&self) -> &[usize] {
        &self.sharings[self.epoch()]
    }
}

/// A request.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) name: [u8; 32],
    /// Shared by requests that are mutually exclusive on chain.
    pub(super) version: [u8; 32],
    pub(super) key: usize,
    /// The amount requested on each limit counter.
    pub(super) asked: Vec<Amount>,
    pub(super) made_ms: u64,
    pub(super) expires_ms: u64,
}

/// A request with the context that is the same for every node.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestContext<'a> {
    pub(super) request: &'a Request,
    pub(super) key: &'a Key,
    /// The number of nodes.
    pub(super) nodes: usize,
    /// The threshold of the cluster.
    pub(super) threshold: u16,
    pub(super) meters: &'a [Meter],
    pub(super) limit: Amount,
    /// The true time.
    pub(super) now_ms: u64,
}

impl RequestContext<'_> {
    /// Returns the higher of the key's and the cluster's threshold.
    pub(super) fn highest(&self) -> u16 {
        self.key.threshold.max(self.threshold)
    }
}

/// A node's state for a request, kept until after it expires.
#[derive(Clone, Debug, Default)]
struct RequestState {
    expires_ms: u64,
    /// A signature share may have been released.
    is_signed: bool,
    is_waived: bool,
    /// The sharings for which reservation proofs were issued.
    vouched: BTreeSet<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) keeper: QuotaState,
    /// Offset of its clock ahead of the true time.
    ahead_ms: u64,
    notes: BTreeMap<[u8; 32], RequestState>,
    broken: Option<Rule>,
}

impl Node {
    pub(super) fn new(number: usize, ahead_ms: u64, broken: Option<Rule>) -> Self {
        let keeper = QuotaState { number: number as u16, ..QuotaState::default() };
        Self { keeper, ahead_ms, notes: BTreeMap::new(), broken }
    }

    pub(super) fn keeps(&self, rule: Rule) -> bool {
        self.broken != Some(rule)
    }

    /// Applies a policy that names these quota holders.
    pub(super) fn name_keepers(&mut self, nodes: &BTreeSet<u16>, now_ms: u64) {
        self.keeper.keepers.change(now_ms + self.ahead_ms, nodes.clone());
    }

    /// Simulates a restore after disk loss. A backup holds no reservations.
    pub(super) fn restore(&mut self, now_ms: u64) {
        self.notes.clear();
        self.keeper.bookings = quorate_policy::bookings::Bookings::default();
        if self.keeps(Rule::NoQuotaAfterRestore) {
            self.keeper.history_start_ms = now_ms + self.ahead_ms;
        }
    }

    /// Returns the time up to which this node may have forgotten events.
    fn returned_ms(&self) -> u64 {
        match self.keeper.history_start_ms {
            0 => 0,
            history_start_ms => history_start_ms + SKEW_MS,
        }
    }

    /// Drops the state of requests that can no longer be signed. Their reservations remain.
    fn forget(&mut self, now_ms: u64) {
        let bookings = &mut self.keeper.bookings;
        self.notes.retain(|name, note| {
            let is_live = now_ms < note.expires_ms + KEEP_MS;
            if !is_live {
                bookings.settle(name);
            }
            is_live
        });
    }

    /// Returns this node's current time if the request may be signed at all.
    fn judge(&mut self, case: &RequestContext<'_>) -> Option<u64> {
        let now_ms = case.now_ms + self.ahead_ms;
        self.forget(now_ms);
        let note = self.notes.get(&case.request.name);
        let is_waived = note.is_some_and(|note| note.is_waived);
        // The node may have committed not to sign a request that predates its restore.
        let is_forgotten = case.request.made_ms <= self.keeper.history_start_ms
            && self.keeps(Rule::ForgottenCommitments);
        let is_live = now_ms < case.request.expires_ms;
        (!is_waived && !is_forgotten && is_live).then_some(now_ms)
    }

    /// Returns this node's quota share.
    fn share(&self, case: &RequestContext<'_>, asked: &LimitQuery<'_>) -> Part {
        let share = self.keeper.share(case.limit, asked);
        let now = self.keeper.keepers.at(asked.now_ms);
        let is_named = now.is_some_and(|now| now.contains(&self.keeper.number));
        match self.broken {
            Some(Rule::DividedByHolders) if !share.is_zero() => {
                Part::of(case.limit, case.key.members().len() as u16)
            }
            Some(Rule::LargestHolderCount) if !share.is_zero() => {
                Part::of(case.limit, now.map_or(1, BTreeSet::len) as u16)
            }
            Some(Rule::Newcomers) if is_named => {
                Part::of(case.limit, self.keeper.keepers.most(asked.since_ms(), asked.now_ms))
            }
            _ => share,
        }
    }

    /// Returns the remaining quota for a request on each limit counter.
    pub(super) fn rooms(&mut self, case: &RequestContext<'_>) -> Vec<Part> {
        let now_ms = case.now_ms + self.ahead_ms;
        self.forget(now_ms);
        let room = |meter| {
            let asked = asked(case, meter, now_ms);
            self.keeper.room(&asked, self.share(case, &asked))
        };
        case.meters.iter().map(room).collect()
    }

    /// Returns the largest reservation credited to any one node.
    fn most(&self, case: &RequestContext<'_>, asked: Amount) -> Part {
        match self.broken {
            Some(Rule::OnePartEach) => Part::of(asked, 1),
            Some(Rule::HigherThreshold) => most_believed(asked, case.key.threshold),
            _ => most_believed(asked, case.highest()),
        }
    }

    /// Reserves these parts, or the earlier reservation where that is larger, if the quota allows.
    fn book(
        &mut self,
        case: &RequestContext<'_>,
        parts: &[Part],
        now_ms: u64,
    ) -> Option<&mut RequestState> {
        let request = case.request;
        let mut booked = BTreeMap::new();
        for (meter, part) in case.meters.iter().zip(parts) {
            let asked = asked(case, meter, now_ms);
            let part = self.keeper.booked(&asked).max(*part);
            if part.is_zero() {
                continue;
            }
            if !self.keeper.fits(&asked, part, self.share(case, &asked)) {
                return None;
            }
            booked.insert(meter.clone(), part);
        }
        let before = self.keeper.bookings.booking(&request.name);
        let at_ms = match before {
            Some(before) if !self.keeps(Rule::ReservationRenewed) => before.at_ms,
            _ => now_ms,
        };
        let booking = Booking { at_ms, parts: booked, ..Booking::default() };
        self.keeper.bookings.book(request.name, request.version, booking);
        let note = self.notes.entry(request.name).or_default();
        note.expires_ms = request.expires_ms;
        Some(note)
    }

    /// Reserves parts of a request and returns the proof.
    pub(super) fn vouch(&mut self, case: &RequestContext<'_>, parts: &[Part]) -> Option<Voucher> {
        let now_ms = self.judge(case)?;
        let most = case.request.asked.iter().map(|one| self.most(case, *one));
        let parts: Vec<Part> =
            parts.iter().zip(most).map(|(part, most)| *part.min(&most)).collect();
        let epoch = case.key.epoch();
        self.book(case, &parts, now_ms)?.vouched.insert(epoch);
        let part = |meter| self.keeper.booked(&asked(case, meter, now_ms));
        let parts = case.meters.iter().map(part).collect();
        Some(voucher(self.keeper.number, case, parts, now_ms))
    }

    /// Releases a signature share if the rules allow it. The nonces were generated at
    /// `committed_ms` for the sharing of `epoch`.
    pub(super) fn sign(
        &mut self,
        case: &RequestContext<'_>,
        (committed_ms, epoch): (u64, usize),
        vouchers: &[&Voucher],
    ) -> bool {
        let Some(now_ms) = self.judge(case) else {
            return false;
        };
        let is_old = case.now_ms > committed_ms + NONCE_MS;
        if epoch != case.key.epoch() || (is_old && self.keeps(Rule::FreshNonces)) {
            return false;
        }
        let threshold = case.key.threshold;
        let believed =
            vouchers.iter().copied().filter(|voucher| self.believes(case, voucher, now_ms));
        let believed: Vec<&Voucher> = believed.collect();
        let own = |(meter, asked): (&Meter, &Amount)| {
            let most = self.most(case, *asked);
            let mut told = told(believed.iter().copied(), &meter.digest(), most);
            if !self.keeps(Rule::RemainderProved) {
                // Wrongly assume that the other signers will reserve their parts.
                let others = Part::of(*asked, threshold).times(threshold - 1);
                told = told.saturating_add(others);
            }
            own_part(*asked, threshold, told)
        };
        let parts: Vec<Part> = case.meters.iter().zip(&case.request.asked).map(own).collect();
        let booked = self.book(case, &parts, now_ms);
        booked.is_some_and(|note| {
            note.is_signed = true;
            true
        })
    }

    /// Returns whether this node now accepts a reservation proof for this request.
    fn believes(&self, case: &RequestContext<'_>, voucher: &Voucher, now_ms: u64) -> bool {
        let given_ms = voucher.given_ms;
        let is_fresh = now_ms <= given_ms + VOUCHER_MS && given_ms <= now_ms + SKEW_MS;
        let keepers = self.keeper.keepers.at(now_ms);
        let is_keeper = |keeper: &u16| voucher.node_id == [*keeper as u8; 32];
        voucher.intent == case.request.name
            && voucher.node_id != [self.keeper.number as u8; 32]
            && (voucher.sharing.0 as usize == case.key.epoch() || !self.keeps(Rule::OneSharing))
            && (is_fresh || !self.keeps(Rule::FreshProofs))
            && (self.returned_ms() == 0 || given_ms > self.returned_ms())
            && keepers.is_some_and(|keepers| keepers.iter().any(is_keeper))
    }

    /// Commits never to sign a request. Returns false if the node may already have signed it.
    pub(super) fn waive(&mut self, case: &RequestContext<'_>) -> bool {
        let (request, now_ms) = (case.request, case.now_ms + self.ahead_ms);
        self.forget(now_ms);
        let is_forgotten =
            request.expires_ms + KEEP_MS <= now_ms || request.made_ms <= self.returned_ms();
        let is_signed = |note: &RequestState| note.is_signed;
        let is_signed = self.notes.get(&request.name).is_some_and(is_signed);
        if is_forgotten || (is_signed && self.keeps(Rule::NoRefundAfterSigning)) {
            return false;
        }
        let note = self.notes.entry(request.name).or_default();
        note.expires_ms = request.expires_ms;
        note.is_waived = true;
        true
    }

    /// Handles the non-signing commitments of these nodes for a sharing. Refunds the reservation if
    /// no node is left that could sign the request.
    pub(super) fn give_back(
        &mut self,
        case: &RequestContext<'_>,
        epoch: usize,
        waived: &BTreeSet<usize>,
    ) {
        let members = &case.key.sharings[epoch];
        let left = |all: &[usize]| all.iter().filter(|node| !waived.contains(node)).count();
        let threshold = usize::from(case.key.threshold);
        let me = usize::from(self.keeper.number);
        let is_member = members.contains(&me);
        let is_over = match self.broken {
            // The remaining members are too few to sign, but only if no node lies.
            Some(Rule::AllMembersCommit) => left(members) < threshold,
            // The coordinator claims that the committing nodes are the members.
            Some(Rule::NonMemberNeedsAll) if !is_member => waived.len() >= threshold,
            _ if is_member => left(members) == 0,
            // A non-member requires commitments from all other nodes.
            _ => (0..case.nodes).all(|node| node == me || waived.contains(&node)),
        };
        let signed_stay = self.keeps(Rule::NoRefundAfterSigning);
        let all_stay = self.keeps(Rule::TwoSharingsStay);
        let Some(note) = self.notes.get_mut(&case.request.name) else {
            return;
        };
        let is_only = note.vouched.len() == 1 || !all_stay;
        let may_go = note.vouched.contains(&epoch) && is_only && !(note.is_signed && signed_stay);
        if is_over && may_go {
            note.vouched.clear();
            self.keeper.bookings.give_back(&case.request.name);
        }
    }
}

fn asked<'a>(case: &RequestContext<'a>, meter: &'a Meter, now_ms: u64) -> LimitQuery<'a> {
    LimitQuery { request: &case.request.name, version: &case.request.version, meter, now_ms }
}

/// Builds a node's reservation proof, with one part per limit counter.
pub(super) fn voucher(
    node: u16,
    case: &RequestContext<'_>,
    parts: Vec<Part>,
    given_ms: u64,
) -> Voucher {
    let names = case.meters.iter().map(Meter::digest);
    let mut parts: Vec<([u8; 32], Part)> = names.zip(parts).collect();
    parts.sort_unstable_by_key(|(name, _)| *name);
    Voucher {
        intent: case.request.name,
        node_id: [node as u8; 32],
        key_id: [case.key.number; 32],
        sharing: (case.key.epoch() as u32, 0),
        given_ms,
        parts,
        signature: [0; 64],
    }
}
