//! Limit invariants: compares the reservations on the nodes' disks with what was signed.

use std::collections::BTreeMap;

use quorate_node_state::id::RequestDigest;
use quorate_node_state::limits::ledger::row::LedgerRow;
use quorate_policy::amount::Amount;
use quorate_policy::ledger::window_start;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::time::Period;
use quorate_proto::link::ReservationProof;

use super::{Checks, Violation};
use crate::simulator::disk::DiskImage;
use crate::simulator::treasury::{LIFETIME, LIMIT, WINDOW, limit_counter};
use crate::simulator::wire::short;
use crate::store::Table;

/// Observed reservations and signatures.
#[derive(Default)]
pub(super) struct Limits {
    /// Reservations behind a released share or proof, by honest node and request: time and amount.
    reserved: BTreeMap<usize, BTreeMap<RequestDigest, (u64, QuotaShare)>>,
    /// Requests that may have a signature: time and amount.
    signable: BTreeMap<RequestDigest, (u64, u64)>,
    /// The time of each node's last disk replacement.
    lost: BTreeMap<usize, u64>,
}

impl Limits {
    pub(super) fn on_lost(&mut self, node: usize, now_ms: u64) {
        self.lost.insert(node, now_ms);
    }
}

/// Returns whether a time falls in every window that ends now. A request's reservations are all
/// made within its lifetime, so sums use a window shortened by that lifetime.
fn is_recent(at_ms: u64, now_ms: u64) -> bool {
    at_ms > window_start(now_ms, Period::from_ms(WINDOW - LIFETIME))
}

/// Returns the ledger rows on a disk, oldest first.
pub(super) fn ledger_rows(disk: &DiskImage) -> impl Iterator<Item = LedgerRow> {
    let rows = disk.state.rows(Table::Ledger).into_iter();
    rows.map(|row| LedgerRow::decode(&row.body).expect("a stored row decodes"))
}

/// Returns a request's reservation as stored on a disk.
fn reserved(disk: &DiskImage, digest: &RequestDigest) -> QuotaShare {
    match ledger_rows(disk).filter(|row| row.subject() == (*digest).into()).last() {
        Some(LedgerRow::Reserved(reservation)) => reservation.booking().part(&limit_counter()),
        _ => QuotaShare::ZERO,
    }
}

impl Checks {
    /// Checks a reservation proof against the sender's disk.
    pub(super) fn on_proof(
        &mut self,
        from: usize,
        digest: &RequestDigest,
        proof: &[u8],
        (disk, now_ms): (&DiskImage, u64),
    ) -> Result<(), Violation> {
        self.counters.proofs += 1;
        let proof = ReservationProof::decode(proof).expect("an honest node's proof decodes");
        if proof.part(&limit_counter().digest()) > reserved(disk, digest) {
            return Err(format!("node {from} proved a larger reservation than its disk holds"));
        }
        self.on_reserved(from, digest, disk, now_ms)
    }

    /// Checks the reservation behind a released share or proof. The node's total must stay within
    /// its quota share, and it may reserve nothing for one window after losing its disk.
    pub(super) fn on_reserved(
        &mut self,
        from: usize,
        digest: &RequestDigest,
        disk: &DiskImage,
        now_ms: u64,
    ) -> Result<(), Violation> {
        self.counters.checks += 1;
        let quota_share = reserved(disk, digest);
        let lost = self.limits.lost.get(&from);
        if !quota_share.is_zero() && lost.is_some_and(|lost_ms| now_ms < lost_ms + WINDOW) {
            return Err(format!(
                "node {from} reserved for {} while its quota counts as exhausted",
                short(digest)
            ));
        }
        let all = self.limits.reserved.entry(from).or_default();
        all.insert(*digest, (now_ms, quota_share));
        let recent = all.values().filter(|(at_ms, _)| is_recent(*at_ms, now_ms));
        let sum =
            recent.fold(QuotaShare::ZERO, |sum, (_, quota_share)| sum.saturating_add(*quota_share));
        let nodes = self.cluster.nodes.len() as u16;
        if sum.times(nodes) > QuotaShare::of(Amount::from_u64(LIMIT), 1) {
            return Err(format!(
                "node {from} reserved {sum} within the window, more than its quota share"
            ));
        }
        Ok(())
    }

    /// Checks a request whose honest signers have all released their shares: the honest nodes have
    /// together reserved `1 / N` of it for each of them, and the total signed is within the limit.
    pub(super) fn on_signable(
        &mut self,
        digest: &RequestDigest,
        amount: u64,
        now_ms: u64,
    ) -> Result<(), Violation> {
        let reserved = self.limits.reserved.values();
        let quota_shares = reserved.filter_map(|all| all.get(digest));
        let sum = quota_shares
            .fold(QuotaShare::ZERO, |sum, (_, quota_share)| sum.saturating_add(*quota_share));
        let nodes = self.cluster.nodes.len() as u16;
        let honest = nodes - self.malicious.len() as u16;
        if sum < QuotaShare::of(Amount::from_u64(amount), nodes).times(honest) {
            return Err(format!(
                "{sum} is reserved of {amount} for {}, which may be signed",
                short(digest)
            ));
        }

        let signable = &mut self.limits.signable;
        signable.entry(*digest).or_insert((now_ms, amount));
        let recent = signable.values().filter(|(at_ms, _)| is_recent(*at_ms, now_ms));
        let sum: u64 = recent.map(|(_, amount)| amount).sum();
        if sum > LIMIT {
            return Err(format!("{sum} was signed within the window, with a limit of {LIMIT}"));
        }
        Ok(())
    }
}
