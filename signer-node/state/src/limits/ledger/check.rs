//! Checks one request against the limits that this node shares with the other quota holders.
//!
//! Every quota holder has an equal quota share of each windowed limit. As a signer, a node reserves
//! its share of a request, or the remainder if reservation proofs show that others have reserved
//! the rest. When issuing a proof, it reserves the requested amount. A node that is not a quota
//! holder reserves nothing, and signs only if proofs cover the whole amount.
//!
//! The policy evaluator calls [`LedgerView::weigh`] with one *demand* for each limit: the amount
//! (`asked`) that the request adds to a limit counter (`meter`). It also asks who holds a *conflict
//! key*, such as an account nonce, that the chain lets only one transaction use. That trait passes
//! wall times as plain milliseconds. The ledger uses *witnessed* time, which cannot be set.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::conflict::{self, ConflictKey, is_held};
use quorate_policy::division::{most_believed, own_part};
use quorate_policy::ledger::{EarlierRequest, LedgerView, ScopeKey, unlocks, window_start};
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter, LimitDemand, LimitOutcome};
use quorate_policy::quota_holders::QuotaHolderHistory;
use quorate_policy::quota_share::QuotaShare;
use quorate_policy::time::format_utc;
use quorate_proto::clock::Now;
use quorate_proto::link::ReservationProof;

use super::Ledger;
use crate::id::RequestDigest;
use crate::time::{NowExt as _, WallTime, WitnessedTime};

/// This node's role in a request.
#[derive(Clone, Debug)]
pub enum LimitRole<'a> {
    /// A signer, given the reservation proofs of other nodes.
    Signer(&'a [ReservationProof]),
    /// The issuer of a reservation proof for these amounts.
    ProofIssuer(&'a BTreeMap<LimitCounter, QuotaShare>),
}

/// A view of the ledger for one request at one moment, excluding the request's own reservations.
#[derive(Clone, Debug)]
pub(crate) struct LimitCheck<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(crate) holders: &'a QuotaHolderHistory,
    /// This node's number.
    pub(crate) own_index: u16,
    pub(crate) intent: RequestDigest,
    pub(crate) now: Now,
    /// The key's threshold.
    pub(crate) threshold: u16,
    /// The higher of the key's and the cluster's thresholds.
    pub(crate) higher_threshold: u16,
    pub(crate) role: LimitRole<'a>,
    /// Set if this node has its own record of the key.
    pub(crate) is_member: bool,
    /// An earlier version of the request, as presented in the call.
    pub(crate) earlier: Option<EarlierRequest>,
    /// The time that has certainly been reached since the policy was accepted.
    pub(crate) reached_at: WallTime,
}

/// Returns the time since which a node has been a quota holder; `None` if it is not one now.
pub(crate) fn holder_since(
    holders: &QuotaHolderHistory,
    node: u16,
    now: Now,
) -> Option<WitnessedTime> {
    holders.since(node, now.witnessed_ms).map(WitnessedTime::from_ms)
}

impl LimitCheck<'_> {
    /// Returns the request's version id. Requests with the same id count once, because their chain
    /// accepts at most one of them. If this node does not know the key, the caller could present a
    /// different key with different addresses, so each request counts separately.
    pub(crate) fn version(&self, conflict_keys: &[ConflictKey]) -> [u8; 32] {
        let own = *self.intent.as_bytes();
        if !self.is_member {
            return own;
        }
        let held_version =
            |conflict_key: &[u8; 32]| self.held_version(conflict_key, self.now.wall_ms);
        conflict::version(conflict_keys, held_version).unwrap_or(own)
    }

    /// Returns whether this node is a quota holder.
    pub(crate) fn is_quota_holder(&self) -> bool {
        holder_since(self.holders, self.own_index, self.now).is_some()
    }

    /// Returns the amount that other nodes have reserved, as far as it is trusted: the largest
    /// proven amount of each.
    fn reserved_by_others(&self, demand: &LimitDemand, proofs: &[ReservationProof]) -> QuotaShare {
        let counter = demand.meter.digest();
        // One node's proof counts for at most `1/higher_threshold` of the amount.
        let max_trusted = most_believed(demand.asked, self.higher_threshold);
        let mut reserved_by_others: BTreeMap<&[u8; 32], QuotaShare> = BTreeMap::new();
        for proof in proofs {
            let quota_share = reserved_by_others.entry(&proof.node_id).or_default();
            *quota_share = proof.part(&counter).min(max_trusted).max(*quota_share);
        }
        reserved_by_others.into_values().fold(QuotaShare::ZERO, QuotaShare::saturating_add)
    }

    /// Returns the amount that this node must reserve.
    fn needed(&self, demand: &LimitDemand) -> QuotaShare {
        match self.role {
            LimitRole::Signer(proofs) => {
                let others = self.reserved_by_others(demand, proofs);
                own_part(demand.asked, self.threshold, others)
            }
            LimitRole::ProofIssuer(quota_shares) => {
                let quota_share =
                    quota_shares.get(&demand.meter).copied().unwrap_or(QuotaShare::ZERO);
                quota_share.min(most_believed(demand.asked, self.higher_threshold))
            }
        }
    }

    /// Returns the amount that this node reserves on a limit counter: the required amount or the
    /// request's earlier reservation, whichever is larger.
    pub(crate) fn quota_share(&self, demand: &LimitDemand) -> QuotaShare {
        let before = self.ledger.reservations.booking(self.intent.as_bytes());
        let before = before.map_or(QuotaShare::ZERO, |reservation| reservation.part(&demand.meter));
        self.needed(demand).max(before)
    }

    /// Returns whether this signer's reservation and the proofs shown to it cover the whole amount.
    pub(crate) fn is_covered(&self, demand: &LimitDemand) -> bool {
        let LimitRole::Signer(proofs) = self.role else { return false };
        let others = self.reserved_by_others(demand, proofs);
        QuotaShare::of(demand.asked, 1) <= self.quota_share(demand).saturating_add(others)
    }

    /// Returns the amounts that the request's ledger row must list.
    ///
    /// A row implies a signer's share on every counter: `1/threshold` of the request, or nothing if
    /// `threshold` is zero. It lists all counters of a scope in which any amount differs from that
    /// share. It also keeps earlier reservations on counters that the policy no longer limits.
    ///
    /// That share follows from the row's debits, and no debit names a budget. A budget's counters
    /// are therefore always listed.
    pub(crate) fn quota_shares(
        &self,
        demands: &[LimitDemand],
        threshold: u16,
    ) -> BTreeMap<LimitCounter, QuotaShare> {
        let before = self.ledger.reservations.booking(self.intent.as_bytes());
        let mut quota_shares =
            before.map_or_else(BTreeMap::new, |reservation| reservation.parts.clone());
        let amounts: Vec<(&LimitDemand, QuotaShare)> =
            demands.iter().map(|demand| (demand, self.quota_share(demand))).collect();

        let scope_of =
            |demand: &LimitDemand| (demand.meter.scope().to_owned(), demand.meter.counted());
        let mut explicit_scopes: BTreeSet<(String, CountedQuantity)> = BTreeSet::new();
        for &(demand, quota_share) in &amounts {
            let signer_share = match threshold {
                0 => QuotaShare::ZERO,
                threshold => QuotaShare::of(demand.asked, threshold),
            };
            if quota_share != signer_share || demand.meter.is_budget() {
                explicit_scopes.insert(scope_of(demand));
            }
        }

        for (demand, quota_share) in amounts {
            if explicit_scopes.contains(&scope_of(demand)) {
                quota_shares.insert(demand.meter.clone(), quota_share);
            } else {
                quota_shares.remove(&demand.meter);
            }
        }
        quota_shares
    }

    /// Checks that an amount fits in a window that begins at a witnessed time. The error is this
    /// node's remaining quota.
    fn fits(
        &self,
        demand: &LimitDemand,
        quota_share: QuotaShare,
        version: &[u8; 32],
        start: WitnessedTime,
    ) -> Result<(), QuotaShare> {
        // Before this node was a quota holder, others had its quota and may have spent it. Before a
        // restore, it may have spent the quota itself.
        let holder_since = holder_since(self.holders, self.own_index, self.now);
        if start < self.ledger.known_since(holder_since.unwrap_or(WitnessedTime::MAX)) {
            return Err(QuotaShare::ZERO);
        }

        let reservations = &self.ledger.reservations;
        let (used, other_versions) =
            reservations.used_beside(&demand.meter, self.intent.as_bytes(), version, start.as_ms());
        let used = used.saturating_add(self.ledger.archive.used(&demand.meter, start));

        // A removed holder may have spent its quota in this window, so the largest set divides.
        let holder_count = self.holders.most(start.as_ms(), self.now.witnessed_ms);
        let limit = QuotaShare::of(demand.limit, holder_count);

        // The chain accepts only one version of a request, so only the largest counts.
        if quota_share.max(other_versions).fits(used, limit) {
            Ok(())
        } else {
            Err(limit.saturating_sub(used))
        }
    }
}

impl LedgerView for LimitCheck<'_> {
    fn sum(&self, _scope: &ScopeKey, _since_ms: u64) -> quorate_policy::amount::Amount {
        // Never called: `weigh` handles every windowed limit.
        quorate_policy::amount::Amount::MAX
    }

    fn count(&self, _scope: &ScopeKey, _since_ms: u64) -> u64 {
        u64::MAX
    }

    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]> {
        self.duplicate(raw_digest, &[])
    }

    fn duplicate(&self, raw_digest: &[u8; 32], conflict_keys: &[ConflictKey]) -> Option<[u8; 32]> {
        let find = |first_nonce, last_nonce| {
            let first = (*raw_digest, first_nonce, RequestDigest::from_bytes([0; 32]));
            let last = (*raw_digest, last_nonce, RequestDigest::from_bytes([0xff; 32]));
            let mut requests =
                self.ledger.by_raw.range(first..=last).map(|(_, _, request)| *request);
            requests.find(|other| *other != self.intent).map(|other| *other.as_bytes())
        };
        match conflict::account_nonce(conflict_keys) {
            // A row without a nonce does not identify its sender, so it matches every sender.
            nonce @ Some(_) => find(nonce, nonce).or_else(|| find(None, None)),
            None => find(None, Some([0xff; 32])),
        }
    }

    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        let holder = self.ledger.conflict_holders.get(key)?;
        let is_taken = holder.request != self.intent && is_held(holder.expires_at.as_ms(), now_ms);
        is_taken.then_some(*holder.request.as_bytes())
    }

    fn held_version(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.holder(key, now_ms)?;
        self.ledger.conflict_holders.get(key).map(|holder| holder.version)
    }

    fn earlier(&self, _uses: &[ConflictKey], _now_ms: u64) -> Option<EarlierRequest> {
        self.earlier.clone()
    }

    fn reached(&self, now_ms: u64) -> u64 {
        self.reached_at.as_ms().min(now_ms)
    }

    fn witnessed(&self, _now_ms: u64) -> u64 {
        self.now.witnessed_ms
    }

    fn weigh(&self, demand: &LimitDemand, conflict_keys: &[ConflictKey]) -> Option<LimitOutcome> {
        let quota_share = self.quota_share(demand);
        if quota_share.is_zero() {
            return Some(LimitOutcome::Fits);
        }

        let name = &demand.name;
        let window = demand.meter.window();
        if !self.is_quota_holder() {
            return Some(LimitOutcome::Exceeds {
                message: format!(
                    "{name}: this node is not a quota holder, and no other nodes have reserved {quota_share} of it"
                ),
                remedy: Some("ask the quota holders to reserve the rest".to_owned()),
            });
        }

        let version = self.version(conflict_keys);
        let start = window_start(self.now.wall_ms, window);
        let fits = |since_ms| {
            let since = self.now.to_witnessed(WallTime::from_ms(since_ms));
            self.fits(demand, quota_share, &version, since)
        };
        let Err(left) = fits(start) else {
            return Some(LimitOutcome::Fits);
        };

        let later = unlocks(start, window, |since_ms| fits(since_ms).is_ok());
        Some(LimitOutcome::Exceeds {
            message: format!(
                "{name}: this node has {left} left of its quota share, and {quota_share} would be needed"
            ),
            remedy: later.map(|at_ms| {
                format!(
                    "ask nodes with remaining quota to reserve it, or wait until {} while nothing else is spent",
                    format_utc(at_ms)
                )
            }),
        })
    }
}
