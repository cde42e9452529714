//! Limits: what nodes have booked, from their disks, and what was signed because of it.

use std::collections::BTreeMap;

use quorate_policy::amount::Amount;
use quorate_policy::ledger::window_start;
use quorate_policy::part::Part;
use quorate_policy::time::Period;
use quorate_proto::link::Voucher;

use super::{Broken, Checks};
use crate::disk::Image;
use crate::node::booked;
use crate::treasury::{LIFETIME, LIMIT, WINDOW, meter};
use crate::wire::short;

/// What honest nodes have booked of a signature at least is counted in these parts: every threshold divides them.
const PARTS: u64 = 6;

/// What was seen of limits.
#[derive(Default)]
pub(super) struct Limits {
    /// What every honest node has booked, where something that relies on it has left: when, of which request, how much.
    booked: BTreeMap<usize, BTreeMap<[u8; 32], (u64, Part)>>,
    /// Requests that may have a signature: when, what leaves, and how much of it honest nodes have booked at least.
    signable: BTreeMap<[u8; 32], (u64, u64, u64)>,
    /// When nodes last came back with another disk.
    lost: BTreeMap<usize, u64>,
}

impl Limits {
    pub(super) fn on_lost(&mut self, node: usize, now_ms: u64) {
        self.lost.insert(node, now_ms);
    }
}

/// Whether something counts in every window that ends now. All that is booked for a request is booked within its life: sums are over
/// windows that are shorter by that.
fn is_recent(at_ms: u64, now_ms: u64) -> bool {
    at_ms > window_start(now_ms, Period::from_ms(WINDOW - LIFETIME))
}

impl Checks {
    /// A node says what it has booked.
    pub(super) fn on_voucher(
        &mut self,
        from: usize,
        digest: &[u8; 32],
        voucher: &[u8],
        (disk, now_ms): (&Image, u64),
    ) -> Result<(), Broken> {
        self.figures.vouchers += 1;
        let voucher = Voucher::decode(voucher).expect("of an honest node");
        if voucher.part(&meter().digest()) > booked(disk, digest, &meter()) {
            return Err(format!("node {from} vouched for more than its disk has"));
        }
        self.on_booked(from, digest, disk, now_ms)
    }

    /// Something leaves that relies on what a node has booked: together with all else that is its part of the limit at most, and nothing
    /// where it cannot know what it has let through before.
    pub(super) fn on_booked(
        &mut self,
        from: usize,
        digest: &[u8; 32],
        disk: &Image,
        now_ms: u64,
    ) -> Result<(), Broken> {
        self.figures.checks += 1;
        let part = booked(disk, digest, &meter());
        let lost = self.limits.lost.get(&from);
        if !part.is_zero() && lost.is_some_and(|lost_ms| now_ms < lost_ms + WINDOW) {
            return Err(format!(
                "node {from} booked {} when its limits count as used up",
                short(digest)
            ));
        }
        let all = self.limits.booked.entry(from).or_default();
        all.insert(*digest, (now_ms, part));
        let recent = all.values().filter(|(at_ms, _)| is_recent(*at_ms, now_ms));
        let sum = recent.fold(Part::ZERO, |sum, (_, part)| sum.saturating_add(*part));
        let nodes = self.cluster.nodes.len() as u16;
        if sum.times(nodes) > Part::of(Amount::from_u64(LIMIT), 1) {
            return Err(format!("node {from} let {sum} go within the window"));
        }
        Ok(())
    }

    /// All honest signers of a package have let their shares out: what leaves is booked, and all that left is within the limit.
    pub(super) fn on_signable(
        &mut self,
        digest: &[u8; 32],
        (amount, threshold): (u64, u64),
        now_ms: u64,
    ) -> Result<(), Broken> {
        let least = self.least(threshold);
        let booked = self.limits.booked.values();
        let parts = booked.filter_map(|all| all.get(digest));
        let sum = parts.fold(Part::ZERO, |sum, (_, part)| sum.saturating_add(*part));
        if sum.times(PARTS as u16) < Part::of(Amount::from_u64(amount), 1).times(least as u16) {
            return Err(format!(
                "{sum} are booked of {amount} for {}, which may be signed",
                short(digest)
            ));
        }
        let signable = &mut self.limits.signable;
        signable.entry(*digest).or_insert((now_ms, amount, least));
        let recent = signable.values().filter(|(at_ms, ..)| is_recent(*at_ms, now_ms));
        let sum: u64 = recent.map(|(_, amount, least)| amount * least).sum();
        let nodes = self.cluster.nodes.len() as u64;
        if sum * nodes > PARTS * LIMIT * (nodes - self.traitors.len() as u64) {
            return Err(format!("{sum} sixths left within the window of a limit of {LIMIT}"));
        }
        Ok(())
    }

    /// Who relies on vouchers believes each liar one part of the higher threshold; where nobody does, the honest ones among the signers
    /// have booked their shares.
    fn least(&self, threshold: u64) -> u64 {
        let liars = self.traitors.len() as u64;
        let highest = threshold.max(self.threshold);
        let shown = PARTS / highest * (highest - liars);
        let own = PARTS / threshold * (threshold - liars.min(threshold - 1));
        shown.min(own)
    }
}
