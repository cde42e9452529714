//! The in-memory copy of this node's stored quota reservations.
//!
//! Reservations are dated in witnessed time, which cannot be set, so setting the wall clock ahead
//! frees no quota. A reservation for a share that may have been released is never refunded.
//!
//! Only requests that may still change stay in memory. A day after a request expires, it is removed
//! together with its rows, and the same transaction adds its spending to the totals of its scopes;
//! see `archive`.
//!
//! A *reservation* is the part of a request's amount that counts against this node's part of a
//! limit. It is made for a signature share, or for a *reservation proof* that lets other nodes
//! sign. A *non-signing commitment* is a promise never to sign a request. A *conflict key*, such as
//! an account nonce, can be used once on its chain, so requests that share one are *versions* of
//! one transaction. `intent` is always the digest of a request.

mod archive;
pub mod check;
pub mod row;
pub(crate) mod totals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_policy::limit_counter::LimitCounter;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::reservations::{QuotaReservation, QuotaReservations, Totals};

use self::archive::Archive;
use self::row::{LedgerRow, ProofScope, Reservation};
use crate::id::{RequestDigest, SubjectId};
use crate::rows::{Change, Lookup, RowError, Table};
use crate::time::{TimeSpan, WallTime, WitnessedTime};

/// A span that is longer than any policy window (366 days). Older reservations do not count.
pub(crate) const MAX_WINDOW: TimeSpan = TimeSpan::from_days(367);

/// Retention of an intent's entry after its expiry, when it can no longer be signed.
pub(crate) const ENTRY_RETENTION: TimeSpan = TimeSpan::from_days(1);

/// Interval between removals of reservations that are outside every window.
const PRUNE_INTERVAL: TimeSpan = TimeSpan::from_days(1);

/// The entry of one intent, kept while it may still change.
#[derive(Clone, Debug)]
struct RequestEntry {
    /// The digest of the raw transaction.
    raw: [u8; 32],
    /// The digests of its conflict keys.
    conflicts: Vec<[u8; 32]>,
    /// The hashes of the signing packages for which a share may have been released.
    packages: BTreeSet<[u8; 32]>,
    /// The divisor of its last row.
    divisor: u16,
    /// The sharings for which this node has issued a reservation proof.
    proof_scopes: Vec<ProofScope>,
}

/// A raw transaction digest, the account nonce that identifies its sender if known, and a request.
type RawIndexKey = ([u8; 32], Option<[u8; 32]>, RequestDigest);

impl RequestEntry {
    /// Returns the entry's key in `Ledger::by_raw`. An account nonce is a raw request's only
    /// conflict key. An attempt has more, but its raw digest is unique.
    fn raw_index_key(&self, intent: RequestDigest) -> RawIndexKey {
        let nonce = match self.conflicts.as_slice() {
            [nonce] => Some(*nonce),
            _ => None,
        };
        (self.raw, nonce, intent)
    }
}

/// The request that holds a conflict key on a chain.
#[derive(Clone, Copy, Debug)]
struct ConflictHolder {
    /// The last request that reserved it.
    request: RequestDigest,
    /// The time until which any version of the request can be signed.
    expires_at: WallTime,
    version: [u8; 32],
}

/// Finished requests that are versions of one transaction.
#[derive(Clone, Debug, Default)]
pub struct FinishedRequests {
    /// Their reservation, which counts until it is outside every window.
    reservation: Option<QuotaReservation>,
    /// The changes that remove their rows.
    removals: Vec<Change>,
    /// The number of shares released for them.
    shares: u64,
}

/// The refundability of a request's reservation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RefundStatus {
    /// Nothing is reserved.
    Nothing,
    /// Not refundable: a share may have been released, or proofs were issued for two sharings.
    Stays,
    /// Refundable with the non-signing commitments of these members.
    Refundable(ProofScope),
}

/// The progress of storing a non-signing commitment, which may be signed only once it is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    Pending,
    Durable,
}

/// All reservations of this node.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    /// The requests that have a reservation, by their digests.
    requests: BTreeMap<RequestDigest, RequestEntry>,
    /// The index for duplicate detection. Sweeps of many deposit addresses can share one digest.
    by_raw: BTreeSet<RawIndexKey>,
    /// The number of each request's last row, kept even after a refund.
    last_row_numbers: BTreeMap<RequestDigest, u32>,
    /// The holder of each conflict key.
    conflict_holders: BTreeMap<[u8; 32], ConflictHolder>,
    by_expiry: BTreeSet<(WallTime, SubjectId)>,
    /// Requests and rounds that this node will not sign, and whether that is durable.
    non_signing: BTreeMap<SubjectId, Durability>,
    reservations: QuotaReservations,
    /// The number of signature shares released for requests that are not archived yet.
    shares: u64,
    /// Spending before this time is unknown, because it was lost with a store.
    /// It is the greatest time until the restored node is cleared to sign.
    lost_at: Option<WitnessedTime>,
    /// Spending before this time is unknown, because this node had not joined yet.
    joined_at: Option<WitnessedTime>,
    /// The time at which outdated reservations were last removed.
    pruned_at: Option<WitnessedTime>,
    /// The keys of each request's rows.
    keys: BTreeMap<SubjectId, BTreeSet<Vec<u8>>>,
    /// Finished requests that still have live versions, by version id.
    waiting: BTreeMap<[u8; 32], FinishedRequests>,
    /// The queue of requests to archive.
    finished: VecDeque<FinishedRequests>,
    /// Archived spending that still counts.
    archive: Archive,
}

impl Ledger {
    /// Applies a row.
    pub(crate) fn record(&mut self, row: &LedgerRow) {
        self.load(row.key(), row);
    }

    /// Applies a stored row under its own key, which differs for rows of earlier builds.
    pub(crate) fn load(&mut self, key: Vec<u8>, row: &LedgerRow) {
        self.keys.entry(row.subject()).or_default().insert(key);
        match row {
            LedgerRow::Reserved(reservation) => {
                self.last_row_numbers.insert(reservation.intent, reservation.number);
                self.reserve(reservation);
            }
            LedgerRow::NonSigning { subject, expires_at } => {
                self.non_signing.insert(*subject, Durability::Durable);
                self.by_expiry.insert((*expires_at, *subject));
            }
            LedgerRow::Refunded { intent, number } => {
                self.last_row_numbers.insert(*intent, *number);
                self.forget(intent, QuotaReservations::give_back);
            }
        }
    }

    fn reserve(&mut self, reservation: &Reservation) {
        let request = self.requests.entry(reservation.intent).or_insert_with(|| RequestEntry {
            raw: reservation.raw,
            conflicts: reservation.conflicts.clone(),
            packages: BTreeSet::new(),
            divisor: 0,
            proof_scopes: Vec::new(),
        });

        request.divisor = reservation.divisor;
        if let Some(package) = reservation.package {
            request.packages.insert(package);
            self.shares = self.shares.saturating_add(1);
        }
        if let Some(proof_scope) = &reservation.proof_scope
            && !request.proof_scopes.contains(proof_scope)
        {
            request.proof_scopes.push(proof_scope.clone());
        }

        self.by_raw.insert(request.raw_index_key(reservation.intent));
        // The request takes over its conflict keys. Versions of one transaction hold them until the
        // latest of their expiries.
        for conflict_key in &reservation.conflicts {
            let before = self.conflict_holders.get(conflict_key);
            let before = before.filter(|holder| holder.version == reservation.version);
            let holder = ConflictHolder {
                request: reservation.intent,
                expires_at: before.map_or(reservation.expires_at, |holder| {
                    holder.expires_at.max(reservation.expires_at)
                }),
                version: reservation.version,
            };
            self.conflict_holders.insert(*conflict_key, holder);
        }

        self.by_expiry.insert((reservation.expires_at, reservation.intent.into()));
        let request = *reservation.intent.as_bytes();
        self.reservations.book(request, reservation.version, reservation.booking());
    }

    /// Removes an intent's entry, and applies `release` to its reservations: `give_back` refunds
    /// them, and `settle` makes them final.
    fn forget(&mut self, intent: &RequestDigest, release: fn(&mut QuotaReservations, &[u8; 32])) {
        release(&mut self.reservations, intent.as_bytes());
        let Some(request) = self.requests.remove(intent) else {
            return;
        };

        self.by_raw.remove(&request.raw_index_key(*intent));
        for conflict_key in &request.conflicts {
            if self
                .conflict_holders
                .get(conflict_key)
                .is_some_and(|holder| holder.request == *intent)
            {
                self.conflict_holders.remove(conflict_key);
            }
        }
    }

    /// Adds the reservations that a store of an earlier build inherited, each under its own id.
    pub(crate) fn inherit(&mut self, reservations: Vec<QuotaReservation>) {
        for (number, reservation) in (0_u64..).zip(reservations) {
            let mut id = [0xff; 32];
            if let Some(prefix) = id.first_chunk_mut() {
                *prefix = number.to_be_bytes();
            }
            self.reservations.book(id, id, reservation);
            self.reservations.settle(&id);
        }
        // They stay in rows of another table, and are reloaded at every start.
        drop(self.reservations.take_closed());
    }

    /// Counts windows that begin before this time as exhausted, because the store was lost.
    pub(crate) const fn mark_lost_before(&mut self, time: WitnessedTime) {
        self.lost_at = time.nonzero();
    }

    /// Counts windows that begin before this time as exhausted, because this node had not joined
    /// yet.
    pub(crate) fn mark_unknown_before(&mut self, time: WitnessedTime) {
        self.joined_at = self.joined_at.max(time.nonzero());
    }

    /// Returns the time before which this node may have made commitments that were lost with its
    /// store; `None` if it has never lost the store.
    pub(crate) const fn lost_at(&self) -> Option<WitnessedTime> {
        self.lost_at
    }

    /// Returns the time before which all spending is unknown; `None` if all is known.
    pub fn unknown_before(&self) -> Option<WitnessedTime> {
        self.lost_at.max(self.joined_at)
    }

    /// Returns the first time, at or after `start`, since which all spending is known.
    pub(crate) fn known_since(&self, start: WitnessedTime) -> WitnessedTime {
        self.unknown_before().map_or(start, |unknown_before| start.max(unknown_before))
    }

    /// Returns whether a share for a request may have been released.
    pub(crate) fn may_be_signed(&self, intent: &RequestDigest) -> bool {
        self.requests.get(intent).is_some_and(|request| !request.packages.is_empty())
    }

    /// Returns whether a share for exactly this package may have been released.
    pub fn released(&self, intent: &RequestDigest, package: &[u8; 32]) -> bool {
        self.requests.get(intent).is_some_and(|request| request.packages.contains(package))
    }

    /// Returns whether the request has a reservation for a different raw transaction, that is, with
    /// another blockhash.
    pub(crate) fn has_other_transaction(&self, intent: &RequestDigest, raw: &[u8; 32]) -> bool {
        self.requests.get(intent).is_some_and(|request| request.raw != *raw)
    }

    /// Returns the divisor for a request that is reserved again. It never increases, because no
    /// reservation is lowered.
    pub(crate) fn effective_divisor(&self, intent: &RequestDigest, divisor: u16) -> u16 {
        let before = self.requests.get(intent).map_or(0, |request| request.divisor);
        match (before, divisor) {
            (0, only) | (only, 0) => only,
            (before, divisor) => before.min(divisor),
        }
    }

    /// Returns whether this node has stopped signing a request.
    pub(crate) fn is_non_signing(&self, subject: &SubjectId) -> bool {
        self.non_signing.contains_key(subject)
    }

    /// Returns whether the row of a non-signing commitment is durable, so that it may be signed.
    pub fn is_non_signing_durable(&self, subject: &SubjectId) -> bool {
        self.non_signing.get(subject) == Some(&Durability::Durable)
    }

    /// Stops signing a request. The non-signing commitment follows once that is durable.
    pub(crate) fn begin_non_signing(&mut self, subject: SubjectId, expires_at: WallTime) {
        self.non_signing.entry(subject).or_insert(Durability::Pending);
        self.by_expiry.insert((expires_at, subject));
    }

    /// Returns the number of non-signing commitments that this node still remembers.
    pub(crate) fn non_signing_count(&self) -> usize {
        self.non_signing.len()
    }

    /// The number of the next row about an intent.
    pub(crate) fn next_number(&self, intent: &RequestDigest) -> u32 {
        let last = self.last_row_numbers.get(intent);
        last.map_or(0, |last| last.saturating_add(1))
    }

    /// Returns whether and how a request's reservation can be refunded.
    pub(crate) fn refund_status(&self, intent: &RequestDigest) -> RefundStatus {
        let Some(request) = self.requests.get(intent) else {
            return RefundStatus::Nothing;
        };
        match request.proof_scopes.as_slice() {
            [proof_scope] if request.packages.is_empty() => {
                RefundStatus::Refundable(proof_scope.clone())
            }
            _ => RefundStatus::Stays,
        }
    }

    /// Returns the witnessed time of a request's last reservation.
    pub fn reserved_at(&self, intent: &RequestDigest) -> Option<WitnessedTime> {
        self.reservations
            .booking(intent.as_bytes())
            .map(|reservation| WitnessedTime::from_ms(reservation.at_ms))
    }

    /// Returns the amount reserved for a request on a limit counter.
    pub fn reserved(&self, intent: &RequestDigest, counter: &LimitCounter) -> QuotaShare {
        let reservation = self.reservations.booking(intent.as_bytes());
        reservation.map_or(QuotaShare::ZERO, |reservation| reservation.part(counter))
    }

    /// Returns the usage of a limit counter since a witnessed time, by time step.
    pub(crate) fn steps(
        &self,
        counter: &LimitCounter,
        since: WitnessedTime,
    ) -> Vec<(WitnessedTime, QuotaShare)> {
        let step = TimeSpan::from_ms(quorate_policy::ledger::bucket_ms(counter.window()));
        let mut steps = self.archive.steps(counter, since, step);
        for (at_ms, quota_share) in self.reservations.steps(counter, since.as_ms(), step.as_ms()) {
            let sum = steps.entry(at_ms).or_default();
            *sum = sum.saturating_add(quota_share);
        }
        steps.into_iter().map(|(at_ms, sum)| (WitnessedTime::from_ms(at_ms), sum)).collect()
    }

    /// Returns the total usage of a limit counter since a witnessed time.
    pub fn used(&self, counter: &LimitCounter, since: WitnessedTime) -> QuotaShare {
        let archived = self.archive.used(counter, since);
        archived.saturating_add(self.reservations.used(counter, since.as_ms()))
    }

    /// Drops the entries of long-expired intents, and reservations that are outside every window.
    pub(crate) fn compact(&mut self, certain_time: WallTime, now: WitnessedTime) {
        while let Some(&(expires_at, subject)) = self.by_expiry.first()
            && expires_at + ENTRY_RETENTION <= certain_time
        {
            let intent = subject.as_request();
            self.by_expiry.pop_first();
            self.non_signing.remove(&subject);
            self.last_row_numbers.remove(&intent);

            let removals = self.removals(&subject);
            let packages = self.requests.get(&intent).map_or(0, |request| request.packages.len());
            let shares = u64::try_from(packages).unwrap_or(u64::MAX);
            // Versions count once, so they are archived together when the last one has finished.
            if let Some(version) = self.reservations.version(intent.as_bytes()) {
                let waiting = self.waiting.entry(*version).or_default();
                waiting.removals.extend(removals);
                waiting.shares = waiting.shares.saturating_add(shares);
            } else {
                self.finished.push_back(FinishedRequests { reservation: None, removals, shares });
            }
            self.forget(&intent, QuotaReservations::settle);
        }

        for (version, reservation) in self.reservations.take_closed() {
            let waited = self.waiting.remove(&version).unwrap_or_default();
            self.finished.push_back(FinishedRequests { reservation: Some(reservation), ..waited });
        }

        if now >= self.pruned_at.unwrap_or(WitnessedTime::ZERO) + PRUNE_INTERVAL {
            self.pruned_at = Some(now);
            self.reservations.forget_before((now - MAX_WINDOW).as_ms());
        }
    }

    /// Returns the changes that remove a finished request's rows.
    fn removals(&mut self, subject: &SubjectId) -> Vec<Change> {
        let keys = self.keys.remove(subject).into_iter().flatten();
        let table = Table::Ledger;
        keys.map(|key| Change::Remove { table, key }).collect()
    }

    /// Returns the first requests in the archive queue.
    pub fn finished(&self, max_count: usize) -> Vec<FinishedRequests> {
        self.finished.iter().take(max_count).cloned().collect()
    }

    /// The archive of finished requests.
    pub const fn archive(&self) -> &Archive {
        &self.archive
    }

    /// Moves the first `count` of [`Self::finished`] to the archive, whose records become
    /// `changed`.
    pub(crate) fn move_to_archive(&mut self, count: usize, changed: BTreeMap<String, Totals>) {
        let archived: Vec<FinishedRequests> =
            self.finished.drain(..count.min(self.finished.len())).collect();
        let reservations = archived.iter().filter_map(|finished| finished.reservation.as_ref());
        self.reservations.hand_over(reservations);

        let shares = archived.iter().map(|finished| finished.shares);
        let shares = shares.fold(0, u64::saturating_add);
        self.shares = self.shares.saturating_sub(shares);
        self.archive.stage(archived, changed);
    }

    /// Notes that the archive's changes are durable.
    pub(crate) fn mark_archived(&mut self) {
        self.archive.mark_written();
    }

    /// Opens the stored archive.
    pub(crate) fn open_archive(&mut self, disk: Arc<dyn Lookup>) -> Result<(), RowError> {
        self.archive = Archive::open(disk)?;
        Ok(())
    }

    /// The total number of shares released.
    pub const fn shares(&self) -> u64 {
        self.shares.saturating_add(self.archive.shares())
    }
}

#[cfg(test)]
mod tests;
