//! What this node has booked, in memory, as the store has it.
//!
//! Times are witnessed milliseconds (see [`crate::clock`]): setting the wall clock ahead frees no room under a limit. What was booked
//! for a share that may have left is never given back.
//!
//! In memory is what may still change: a request leaves a day after it has expired, together with its rows on disk. What it spent is added
//! to the totals of its scopes then, in the same transaction; see [`archive`].

mod archive;
pub(crate) mod check;
pub(crate) mod row;
pub(crate) mod totals;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use quorate_policy::bookings::{Booking, Bookings, Totals};
use quorate_policy::meter::Meter;
use quorate_policy::part::Part;

use self::archive::Archive;
use self::row::{LedgerRow, Reservation, Vouched};
use crate::engine::state::effects::Lookup;
use crate::store::{Change, StoreError, Table};

/// Longer than any window of a policy (366 days), in milliseconds: what was booked before that is of no account.
pub(crate) const LONGEST_MS: u64 = 367 * 86_400_000;

/// How long after its expiry an intent's own record is kept; it cannot be signed any more by then.
pub(crate) const KEEP_MS: u64 = 86_400_000;

/// How often what no window reaches any more is looked for.
const FORGET_MS: u64 = 86_400_000;

/// One intent's own record, kept while something may still come of it.
#[derive(Clone, Debug)]
struct RequestEntry {
    raw: [u8; 32],
    conflicts: Vec<[u8; 32]>,
    /// The packages for which a share may have left.
    packages: BTreeSet<[u8; 32]>,
    /// Of how many signers the share of one is booked; zero for none.
    threshold: u16,
    /// For which sharings this node has vouched.
    vouched: Vec<Vouched>,
}

/// Who uses something on a chain.
#[derive(Clone, Copy, Debug)]
struct ConflictHolder {
    /// The last request that was booked.
    by: [u8; 32],
    /// Until when any version of it can be signed.
    expires_ms: u64,
    version: [u8; 32],
}

/// Requests that are over, all versions of one thing together.
#[derive(Clone, Debug, Default)]
pub(crate) struct FinishedRequests {
    /// What counts of them until no window reaches it.
    booking: Option<Booking>,
    /// Removes their rows.
    removals: Vec<Change>,
    /// How many shares were released for them.
    shares: u64,
}

/// What can still be given back of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RefundStatus {
    /// Nothing is booked.
    Nothing,
    /// A share may have left, or it was vouched for with two sharings: it stays booked.
    Stays,
    /// It can be given back with the waivers of these members.
    Vouched(Vouched),
}

/// All that this node has booked.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ledger {
    own: BTreeMap<[u8; 32], RequestEntry>,
    /// Pairs of raw transaction digest and request. Different senders can share a digest.
    by_raw: BTreeSet<([u8; 32], [u8; 32])>,
    /// The number of the last row about a request, also after what was booked for it has been given back.
    rows: BTreeMap<[u8; 32], u32>,
    /// What is used on a chain, by its name.
    held: BTreeMap<[u8; 32], ConflictHolder>,
    by_expiry: BTreeSet<(u64, [u8; 32])>,
    /// Requests that this node will not sign, and whether that is on disk.
    waived: BTreeMap<[u8; 32], bool>,
    bookings: Bookings,
    shares: u64,
    /// What was spent before this moment is not known here, because it was lost with a store.
    lost_ms: u64,
    /// What was spent before this moment is not known here, because this node was not there yet.
    late_ms: u64,
    /// When outdated bookings were last removed.
    forgot_ms: u64,
    /// The keys of the rows about a request.
    keys: BTreeMap<[u8; 32], BTreeSet<Vec<u8>>>,
    /// Requests that are over while other versions of them are not, by the name of the versions.
    waiting: BTreeMap<[u8; 32], FinishedRequests>,
    /// What is to leave this ledger.
    finished: VecDeque<FinishedRequests>,
    /// What has left it and still counts.
    archive: Archive,
}

impl Ledger {
    /// Takes in what a row says.
    pub(crate) fn record(&mut self, row: &LedgerRow) {
        self.load(row.key(), row);
    }

    /// Takes in what a row of the store says; those of earlier builds have other keys.
    pub(crate) fn load(&mut self, key: Vec<u8>, row: &LedgerRow) {
        self.keys.entry(*row.intent()).or_default().insert(key);
        match row {
            LedgerRow::Booked(entry) => {
                self.rows.insert(entry.intent, entry.number);
                self.book(entry);
            }
            LedgerRow::Waived { intent, expires_ms } => {
                self.waived.insert(*intent, true);
                self.by_expiry.insert((*expires_ms, *intent));
            }
            LedgerRow::GivenBack { intent, number } => {
                self.rows.insert(*intent, *number);
                self.forget(intent, Bookings::give_back);
            }
        }
    }

    fn book(&mut self, entry: &Reservation) {
        let own = self.own.entry(entry.intent).or_insert_with(|| RequestEntry {
            raw: entry.raw,
            conflicts: entry.conflicts.clone(),
            packages: BTreeSet::new(),
            threshold: 0,
            vouched: Vec::new(),
        });
        own.threshold = entry.threshold;
        if let Some(package) = entry.package {
            own.packages.insert(package);
            self.shares = self.shares.saturating_add(1);
        }
        if let Some(vouched) = &entry.vouched
            && !own.vouched.contains(vouched)
        {
            own.vouched.push(vouched.clone());
        }
        self.by_raw.insert((own.raw, entry.intent));
        for name in &entry.conflicts {
            let before = self.held.get(name);
            let before = before.filter(|held| held.version == entry.version);
            let held = ConflictHolder {
                by: entry.intent,
                expires_ms: before.map_or(0, |held| held.expires_ms).max(entry.expires_ms),
                version: entry.version,
            };
            self.held.insert(*name, held);
        }
        self.by_expiry.insert((entry.expires_ms, entry.intent));
        self.bookings.book(entry.intent, entry.version, entry.booking());
    }

    /// Removes the own record of an intent, and lets `with` say what becomes of its bookings.
    fn forget(&mut self, intent: &[u8; 32], with: fn(&mut Bookings, &[u8; 32])) {
        with(&mut self.bookings, intent);
        let Some(own) = self.own.remove(intent) else {
            return;
        };
        self.by_raw.remove(&(own.raw, *intent));
        for name in &own.conflicts {
            if self.held.get(name).is_some_and(|held| held.by == *intent) {
                self.held.remove(name);
            }
        }
    }

    /// Counts what a store of an earlier build had taken over; each booking under a name of its own.
    pub(crate) fn inherit(&mut self, bookings: Vec<Booking>) {
        for (number, booking) in (0_u64..).zip(bookings) {
            let mut name = [0xff; 32];
            name.first_chunk_mut().into_iter().for_each(|first| *first = number.to_be_bytes());
            self.bookings.book(name, name, booking);
            self.bookings.settle(&name);
        }
        // They stay in rows of another table, and are read from there at every start.
        drop(self.bookings.take_closed());
    }

    /// The store was lost: windows that reach back before this moment count as used up.
    pub(crate) const fn mark_lost_before(&mut self, witnessed_ms: u64) {
        self.lost_ms = witnessed_ms;
    }

    /// The same for what was before this node's time.
    pub(crate) fn mark_unknown_before(&mut self, witnessed_ms: u64) {
        self.late_ms = self.late_ms.max(witnessed_ms);
    }

    /// Before this moment, witnessed milliseconds, this node may have given its word and have forgotten it with its store.
    pub(crate) const fn lost_ms(&self) -> u64 {
        self.lost_ms
    }

    /// Before this moment this node knows of nothing.
    pub(crate) fn unknown_before_ms(&self) -> u64 {
        self.lost_ms.max(self.late_ms)
    }

    /// Whether a share for a request may have left.
    pub(crate) fn may_be_signed(&self, intent: &[u8; 32]) -> bool {
        self.own.get(intent).is_some_and(|own| !own.packages.is_empty())
    }

    /// Whether a share for exactly this package may have left.
    pub(crate) fn released(&self, intent: &[u8; 32], package: &[u8; 32]) -> bool {
        self.own.get(intent).is_some_and(|own| own.packages.contains(package))
    }

    /// Whether something was booked for a request with another transaction than the one with this digest: its message had another blockhash.
    pub(crate) fn has_other_bytes(&self, intent: &[u8; 32], raw: &[u8; 32]) -> bool {
        self.own.get(intent).is_some_and(|own| own.raw != *raw)
    }

    /// Of how many signers the share of one is to be booked when a request is booked again: never of more than before, because what
    /// left then counts on.
    pub(crate) fn lasting_threshold(&self, intent: &[u8; 32], threshold: u16) -> u16 {
        let before = self.own.get(intent).map_or(0, |own| own.threshold);
        match (before, threshold) {
            (0, one) | (one, 0) => one,
            (before, threshold) => before.min(threshold),
        }
    }

    /// Whether this node signs a request no more.
    pub(crate) fn is_waived(&self, intent: &[u8; 32]) -> bool {
        self.waived.contains_key(intent)
    }

    /// Whether that is on disk, so that this node may give its word.
    pub(crate) fn is_waiver_durable(&self, intent: &[u8; 32]) -> bool {
        self.waived.get(intent) == Some(&true)
    }

    /// Signs a request no more; its word follows once that is on disk.
    pub(crate) fn begin_waiver(&mut self, intent: [u8; 32], expires_ms: u64) {
        self.waived.entry(intent).or_insert(false);
        self.by_expiry.insert((expires_ms, intent));
    }

    /// How many requests this node has waived and still remembers.
    pub(crate) fn waivers(&self) -> usize {
        self.waived.len()
    }

    /// The number of the next row about an intent.
    pub(crate) fn next_number(&self, intent: &[u8; 32]) -> u32 {
        let last = self.rows.get(intent);
        last.map_or(0, |last| last.saturating_add(1))
    }

    /// What can be given back of a request.
    pub(crate) fn refund_status(&self, intent: &[u8; 32]) -> RefundStatus {
        let Some(own) = self.own.get(intent) else {
            return RefundStatus::Nothing;
        };
        match own.vouched.as_slice() {
            [vouched] if own.packages.is_empty() => RefundStatus::Vouched(vouched.clone()),
            _ => RefundStatus::Stays,
        }
    }

    /// When the last booking of a request was made, witnessed milliseconds.
    pub(crate) fn booked_at(&self, intent: &[u8; 32]) -> Option<u64> {
        self.bookings.booking(intent).map(|booking| booking.at_ms)
    }

    /// What is booked for a request on a meter.
    pub(crate) fn part(&self, intent: &[u8; 32], meter: &Meter) -> Part {
        let booking = self.bookings.booking(intent);
        booking.map_or(Part::ZERO, |booking| booking.part(meter))
    }

    /// What counts on a meter since a moment, step by step, in witnessed milliseconds.
    pub(crate) fn steps(&self, meter: &Meter, since_ms: u64) -> Vec<(u64, Part)> {
        let step_ms = quorate_policy::ledger::bucket_ms(meter.window());
        let mut steps = self.archive.steps(meter, since_ms, step_ms);
        for (at_ms, part) in self.bookings.steps(meter, since_ms, step_ms) {
            let sum = steps.entry(at_ms).or_default();
            *sum = sum.saturating_add(part);
        }
        steps.into_iter().collect()
    }

    /// All that is booked on a meter since a moment, witnessed milliseconds.
    pub(crate) fn used(&self, meter: &Meter, since_ms: u64) -> Part {
        let archived = self.archive.used(meter, since_ms);
        archived.saturating_add(self.bookings.used(meter, since_ms))
    }

    /// Forgets the own records of intents that expired long ago, and bookings that no window reaches.
    pub(crate) fn compact(&mut self, wall_ms: u64, witnessed_ms: u64) {
        let old = |expires_ms: u64| expires_ms.saturating_add(KEEP_MS) <= wall_ms;
        while let Some((expires_ms, intent)) =
            self.by_expiry.first().copied().filter(|(at, _)| old(*at))
        {
            self.by_expiry.remove(&(expires_ms, intent));
            self.waived.remove(&intent);
            self.rows.remove(&intent);
            let removals = self.removals(&intent);
            let packages = self.own.get(&intent).map_or(0, |own| own.packages.len());
            let shares = u64::try_from(packages).unwrap_or(u64::MAX);
            if let Some(version) = self.bookings.version(&intent) {
                let waiting = self.waiting.entry(*version).or_default();
                waiting.removals.extend(removals);
                waiting.shares = waiting.shares.saturating_add(shares);
            } else {
                self.finished.push_back(FinishedRequests { booking: None, removals, shares });
            }
            self.forget(&intent, Bookings::settle);
        }
        for (version, booking) in self.bookings.take_closed() {
            let waited = self.waiting.remove(&version).unwrap_or_default();
            self.finished.push_back(FinishedRequests { booking: Some(booking), ..waited });
        }
        if witnessed_ms >= self.forgot_ms.saturating_add(FORGET_MS) {
            self.forgot_ms = witnessed_ms;
            self.bookings.forget_before(witnessed_ms.saturating_sub(LONGEST_MS));
        }
    }

    /// Removes the rows about a request that is over.
    fn removals(&mut self, intent: &[u8; 32]) -> Vec<Change> {
        let keys = self.keys.remove(intent).into_iter().flatten();
        let table = Table::Ledger;
        keys.map(|key| Change::Remove { table, key }).collect()
    }

    /// The first requests that are to leave this ledger.
    pub(crate) fn finished(&self, most: usize) -> Vec<FinishedRequests> {
        self.finished.iter().take(most).cloned().collect()
    }

    /// What has left it.
    pub(crate) const fn archive(&self) -> &Archive {
        &self.archive
    }

    /// Lets the first `count` of [`Self::finished`] go. They count in the archive from here on, whose records become these.
    pub(crate) fn move_to_archive(&mut self, count: usize, changed: BTreeMap<String, Totals>) {
        let gone: Vec<FinishedRequests> =
            self.finished.drain(..count.min(self.finished.len())).collect();
        let bookings = gone.iter().filter_map(|finished| finished.booking.as_ref());
        self.bookings.hand_over(bookings);
        let shares = gone.iter().map(|finished| finished.shares);
        let shares = shares.fold(0, u64::saturating_add);
        self.shares = self.shares.saturating_sub(shares);
        self.archive.take(gone, changed);
    }

    /// What has left is on disk.
    pub(crate) fn mark_archived(&mut self) {
        self.archive.written();
    }

    /// Reads what left the ledger before from a store.
    pub(crate) fn open_archive(&mut self, disk: Arc<dyn Lookup>) -> Result<(), StoreError> {
        self.archive = Archive::of(disk)?;
        Ok(())
    }

    /// Shares released in all.
    pub(crate) const fn shares(&self) -> u64 {
        self.shares.saturating_add(self.archive.shares())
    }
}

#[cfg(test)]
mod tests;
