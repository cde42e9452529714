//! A ledger in memory, for programs that have no store of their own.

use std::collections::{BTreeMap, BTreeSet};

use super::{Debit, LedgerView};
use crate::base::amount::Amount;
use crate::chains::conflict;
use crate::chains::conflict::{ConflictKey, is_held};
use crate::rules::limit_counter::{LimitCounter, LimitDemand};
use crate::rules::scope_key::ScopeKey;

impl Debit {
    /// Returns whether the debit counts in a scope.
    #[must_use]
    pub fn is_in(&self, scope: &ScopeKey) -> bool {
        self.scopes().contains(scope)
    }
}

/// One recorded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerEntry {
    /// The time of its reservation, in Unix milliseconds.
    pub at_ms: u64,
    /// The digest of its raw transaction, 32 bytes.
    pub raw_digest: [u8; 32],
    /// Its outflow.
    pub debits: Vec<Debit>,
}

/// The holder of a conflict key: the request, its expiry, and its group of versions.
#[derive(Clone, Copy, Debug)]
struct ConflictHolder {
    request: [u8; 32],
    expires_ms: u64,
    version: Option<[u8; 32]>,
}

/// An in-memory ledger, for `policy eval`, audit log replays, and as the model that stored ledgers
/// are tested against.
#[derive(Clone, Debug, Default)]
pub struct Ledger {
    entries: BTreeMap<[u8; 32], LedgerEntry>,
    /// The holders by conflict key.
    held: BTreeMap<[u8; 32], ConflictHolder>,
    /// The account nonce of each request that has one.
    nonces: BTreeMap<[u8; 32], [u8; 32]>,
    /// The demands of each request whose charges on budgets are known.
    charges: BTreeMap<[u8; 32], Vec<LimitDemand>>,
}

impl Ledger {
    /// A ledger without entries.
    #[must_use]
    pub const fn new() -> Self {
        Self {
            entries: BTreeMap::new(),
            held: BTreeMap::new(),
            nonces: BTreeMap::new(),
            charges: BTreeMap::new(),
        }
    }

    /// Records the conflict keys of a request that can be signed until `expires_ms`.
    pub fn hold(&mut self, digest: [u8; 32], conflicts: &[ConflictKey], expires_ms: u64) {
        self.nonces.extend(conflict::account_nonce(conflicts).map(|nonce| (digest, nonce)));
        let version = conflict::version(conflicts, |name| self.held.get(name)?.version);
        for name in conflicts.iter().map(ConflictKey::digest) {
            let other = self.held.get(&name).filter(|holder| holder.version == version);
            let until_ms = other.map_or(expires_ms, |holder| expires_ms.max(holder.expires_ms));
            self.held
                .insert(name, ConflictHolder { request: digest, expires_ms: until_ms, version });
        }
    }

    /// Records a request under its digest. A request that is already there keeps its first entry.
    pub fn record(&mut self, digest: [u8; 32], entry: LedgerEntry) {
        self.entries.entry(digest).or_insert(entry);
    }

    /// Records the demands of a recorded request, even if it has none. No payment fits a budget's
    /// counter while its window holds a request whose demands are unknown.
    pub fn charge(&mut self, digest: [u8; 32], demands: &[LimitDemand]) {
        self.charges.entry(digest).or_insert_with(|| demands.to_vec());
    }

    /// The ledger as the request with this digest sees it: without its own entry.
    #[must_use]
    pub const fn view(&self, digest: [u8; 32]) -> View<'_> {
        View { ledger: self, digest }
    }
}

/// A [`Ledger`] without the entry of one request.
#[derive(Clone, Copy, Debug)]
pub struct View<'l> {
    ledger: &'l Ledger,
    digest: [u8; 32],
}

impl View<'_> {
    fn others(&self) -> impl Iterator<Item = (&[u8; 32], &LedgerEntry)> {
        self.ledger.entries.iter().filter(|(digest, _)| **digest != self.digest)
    }
}

impl LedgerView for View<'_> {
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount {
        let recent = self.others().filter(|(_, entry)| entry.at_ms >= since_ms);
        let debits = recent.flat_map(|(_, entry)| &entry.debits).filter(|debit| debit.is_in(scope));
        debits.fold(Amount::ZERO, |sum, debit| sum.saturating_add(debit.amount))
    }

    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64 {
        let recent = self.others().filter(|(_, entry)| entry.at_ms >= since_ms);
        let touched: BTreeSet<&[u8; 32]> = recent
            .filter(|(_, entry)| entry.debits.iter().any(|debit| debit.is_in(scope)))
            .map(|(digest, _)| digest)
            .collect();
        u64::try_from(touched.len()).unwrap_or(u64::MAX)
    }

    fn charged(&self, counter: &LimitCounter, since_ms: u64) -> Option<Amount> {
        let mut total = Amount::ZERO;
        for (digest, _) in self.others().filter(|(_, entry)| entry.at_ms >= since_ms) {
            // A budget keeps its history when its window changes.
            let charge = self.ledger.charges.get(digest)?.iter().find(|demand| {
                demand.meter.scope() == counter.scope()
                    && demand.meter.counted() == counter.counted()
            });
            total = total.saturating_add(charge.map_or(Amount::ZERO, |demand| demand.asked));
        }
        Some(total)
    }

    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]> {
        self.duplicate(raw_digest, &[])
    }

    fn duplicate(&self, raw_digest: &[u8; 32], uses: &[ConflictKey]) -> Option<[u8; 32]> {
        let nonce = conflict::account_nonce(uses);
        let same_sender = |digest: &[u8; 32]| {
            let both = nonce.as_ref().zip(self.ledger.nonces.get(digest));
            both.is_none_or(|(own, other)| own == other)
        };
        self.others()
            .find(|(digest, entry)| entry.raw_digest == *raw_digest && same_sender(digest))
            .map(|(digest, _)| *digest)
    }

    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        let ConflictHolder { request: digest, expires_ms, .. } = self.ledger.held.get(key)?;
        (*digest != self.digest && is_held(*expires_ms, now_ms)).then_some(*digest)
    }

    fn held_version(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.holder(key, now_ms)?;
        self.ledger.held.get(key)?.version
    }
}
