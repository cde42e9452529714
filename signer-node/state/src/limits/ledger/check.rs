//! Checks one request against the limits that this node shares with the other quota holders.
//!
//! Every quota holder has an equal quota of each windowed limit. A signer counts the holders that
//! reserve the request: the signers, and those whose reservation proofs it is shown. The more there
//! are, the smaller is the share that each must reserve; see [`Divisor`]. When issuing a proof, a
//! holder reserves the requested share. A node that is not a quota holder reserves nothing.
//!
//! The policy evaluator calls [`LedgerView::weigh`] with one *demand* for each limit: the amount
//! (`asked`) that the request adds to a limit counter (`meter`). It also asks who holds a *conflict
//! key*, such as an account nonce, that the chain lets only one transaction use. That trait passes
//! wall times as plain milliseconds. The ledger uses *witnessed* time, which cannot be set.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clock::Now;
use quorate_policy::amount::Amount;
use quorate_policy::conflict::{self, ConflictKey, is_held};
use quorate_policy::division::Divisor;
use quorate_policy::evaluate::Approved;
use quorate_policy::intent::Intent;
use quorate_policy::ledger::{EarlierRequest, LedgerView, ScopeKey, unlocks, window_start};
use quorate_policy::limit_counter::{CountedQuantity, LimitCounter, LimitDemand, LimitOutcome};
use quorate_policy::quota_holders::QuotaHolderHistory;
use quorate_policy::quota_share::{MAX_DIVISOR, QuotaShare};
use quorate_policy::time::format_utc;
use sha2::{Digest as _, Sha256};

use super::Ledger;
use crate::id::RequestDigest;
use crate::limits::proofs::VerifiedProofs;
use crate::time::{NowExt as _, TimeSpan, WallTime, WitnessedTime};

/// The longest time between two reservations for one signature (specification, 9.4).
const SIGNING_SPAN: TimeSpan = TimeSpan::from_minutes(25);

/// This node's role in a request.
#[derive(Clone, Debug)]
pub enum LimitRole<'a> {
    /// A signer.
    Signer {
        /// The numbers of the nodes that take part in each signature for which it gives a share.
        signers: &'a BTreeSet<u16>,
        /// The verified reservation proofs of other nodes.
        proofs: &'a VerifiedProofs,
    },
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
    /// The higher of the key's and the cluster's thresholds.
    pub(crate) higher_threshold: u16,
    pub(crate) role: LimitRole<'a>,
    /// Whether the request is a relayer's attempt.
    pub(crate) is_attempt: bool,
    /// The request, if this node has no record of its key and relies on one that it is shown.
    pub(crate) shown_key_of: Option<&'a Intent>,
    /// An earlier version of the request, as presented in the call.
    pub(crate) earlier: Option<EarlierRequest>,
    /// Whether this node has released a share for `earlier`, or in the rounds of an attempt.
    pub(crate) has_signed: bool,
    /// The time that has certainly been reached since the policy was accepted.
    pub(crate) reached_at: WallTime,
}

/// The quota shares of a request, as its ledger row states them.
#[derive(Clone, Debug)]
pub(crate) struct RowShares {
    /// The row implies `1/divisor` of the request's debits on every counter; nothing if it is zero.
    pub(crate) divisor: u16,
    /// The counters on which the share is another one.
    pub(crate) explicit: BTreeMap<LimitCounter, QuotaShare>,
}

/// A request's amount on one counter, and the share of it that this node reserves.
struct CounterShare<'a> {
    counter: &'a LimitCounter,
    amount: Amount,
    share: QuotaShare,
}

impl LimitCheck<'_> {
    /// Returns the request's version id. Requests with the same id count once, because their chain
    /// accepts at most one of them.
    pub(crate) fn version(&self, conflict_keys: &[ConflictKey]) -> [u8; 32] {
        let held_version =
            |conflict_key: &[u8; 32]| self.held_version(conflict_key, self.now.wall_ms);
        let version = conflict::version(conflict_keys, held_version);
        // An attempt that pays transfers starts with a key from them, which no shown key affects.
        let nonce = conflict_keys.get(..1).and_then(conflict::account_nonce);
        let of_sender = nonce.and_then(|it| self.sender_version(&it));
        let cancelled = self.cancelled_version(conflict_keys);
        of_sender.or(cancelled).or(version).unwrap_or(*self.intent.as_bytes())
    }

    /// Returns the version id of the attempts that the request cancels. With a false key, it could
    /// seem to cancel those of another sender.
    fn cancelled_version(&self, conflict_keys: &[ConflictKey]) -> Option<[u8; 32]> {
        if !self.is_attempt || self.shown_key_of.is_some() {
            return None;
        }
        conflict::cancelled_version(conflict_keys, |key| self.held_version(key, 0))
    }

    /// Returns the version id for an account nonce that comes from a shown key. A false key can give
    /// two senders one address, and so one nonce, but the intent names the true sender.
    fn sender_version(&self, nonce: &[u8; 32]) -> Option<[u8; 32]> {
        let intent = self.shown_key_of?;
        let hash = Sha256::new_with_prefix(b"quorate/sender-nonce/v1").chain_update(nonce);
        Some(hash.chain_update(intent.key_id).chain_update(&intent.wallet).finalize().into())
    }

    fn is_holder(&self, node: u16) -> bool {
        self.holders.at(self.now.witnessed_ms).is_some_and(|holders| holders.contains(&node))
    }

    /// Returns the time since which a node has been in every list of quota holders that is in force.
    fn holder_since(&self, node: u16) -> Option<WitnessedTime> {
        self.holders.since(node, self.now.witnessed_ms).map(WitnessedTime::from_ms)
    }

    /// Returns whether a quota holder is missing from some list of a counter's window.
    fn is_newcomer(&self, node: u16, counter: &LimitCounter) -> bool {
        let start = self.window_start(counter);
        self.is_holder(node) && self.holder_since(node).is_none_or(|since| start < since)
    }

    fn count_holders(&self, nodes: &BTreeSet<u16>) -> u16 {
        let count = nodes.iter().filter(|node| self.is_holder(**node)).count();
        u16::try_from(count).unwrap_or(u16::MAX)
    }

    /// Returns whether another signer may have counted under an earlier list of quota holders.
    fn holders_changed_recently(&self) -> bool {
        let since = self.now.witnessed_time() - SIGNING_SPAN;
        self.holders.sets(since.as_ms(), self.now.witnessed_ms).nth(1).is_some()
    }

    /// Returns the divisor for a window that begins at a witnessed time.
    fn divisor(&self, start: WitnessedTime) -> Divisor {
        // A removed holder may have spent its quota in this window, so the largest set divides.
        let holders = self.holders.most(start.as_ms(), self.now.witnessed_ms);
        Divisor { holders, threshold: self.higher_threshold }
    }

    fn window_start(&self, counter: &LimitCounter) -> WitnessedTime {
        let start_ms = window_start(self.now.wall_ms, counter.window());
        self.now.to_witnessed(WallTime::from_ms(start_ms))
    }

    fn current_divisor(&self, counter: &LimitCounter) -> Divisor {
        self.divisor(self.window_start(counter))
    }

    /// Returns the share that this node reserves under a limit, or `None` if too few holders reserve
    /// the request for it to sign. An earlier reservation for the request is never lowered.
    fn bounded_share(&self, demand: &LimitDemand) -> Option<QuotaShare> {
        let LimitDemand { meter: counter, asked: amount, .. } = demand;
        let needed = match self.role {
            _ if amount.is_zero() => QuotaShare::ZERO,
            LimitRole::Signer { signers, proofs } => {
                // An honest newcomer has no quota. A dishonest one would enlarge a group of holders
                // that reserved under the larger quota of an earlier list.
                let mut signers = signers.clone();
                signers.retain(|node| !self.is_newcomer(*node, counter));
                let mut proven = proofs.shares(counter);
                proven.retain(|node, _| !self.is_newcomer(*node, counter));

                let divisor = self.current_divisor(counter);
                self.signer_share(divisor, *amount, &signers, &proven)?
            }
            LimitRole::ProofIssuer(asked) => self.asked_share(asked, counter, *amount),
        };
        Some(needed.max(self.ledger.reserved(&self.intent, counter)))
    }

    /// Returns the share that this node records on a counter that does not bound the request. It may
    /// exceed the quota, so no proof states it, and a signer counts the issuer of any proof.
    fn counted_share(&self, counter: &LimitCounter, amount: Amount) -> QuotaShare {
        let needed = match self.role {
            _ if !self.is_holder(self.own_index) => QuotaShare::ZERO,
            LimitRole::Signer { signers, proofs } => {
                let nodes: BTreeSet<u16> =
                    proofs.issuers().chain(signers.iter().copied()).collect();
                self.current_divisor(counter).share(amount, self.count_holders(&nodes))
            }
            LimitRole::ProofIssuer(asked) => self.asked_share(asked, counter, amount),
        };
        needed.max(self.ledger.reserved(&self.intent, counter))
    }

    /// Returns the share that a caller asks for, up to the largest that a signer can need.
    fn asked_share(
        &self,
        asked: &BTreeMap<LimitCounter, QuotaShare>,
        counter: &LimitCounter,
        amount: Amount,
    ) -> QuotaShare {
        let asked = asked.get(counter).copied().unwrap_or(QuotaShare::ZERO);
        asked.min(self.current_divisor(counter).largest_share(amount))
    }

    /// Returns a signer's share for the largest group of holders that is known to reserve the
    /// request. `proven` has the shares that other holders have proved.
    fn signer_share(
        &self,
        divisor: Divisor,
        amount: Amount,
        signers: &BTreeSet<u16>,
        proven: &BTreeMap<u16, QuotaShare>,
    ) -> Option<QuotaShare> {
        let has_group = |size: u16, signers: &BTreeSet<u16>| {
            let share = divisor.share(amount, size);
            let provers = proven.iter().filter(|(_, proven)| **proven >= share);
            let group = provers.map(|(node, _)| node).chain(signers).copied().collect();
            self.count_holders(&group) >= size
        };

        // Proofs alone need no signer's promise, so a holder without quota can still sign.
        if divisor.group_sizes().any(|size| has_group(size, &BTreeSet::new())) {
            return Some(QuotaShare::ZERO);
        }
        // Under another list, a signer may have reserved less than this node would assume.
        let only_own = BTreeSet::from([self.own_index]);
        let signers = if self.holders_changed_recently() { &only_own } else { signers };
        // Each other signer counts at most as many holders, and so reserves at least as much, or
        // else its own count covers the signature.
        let size = divisor.group_sizes().rev().find(|size| has_group(*size, signers))?;
        let is_holder = self.is_holder(self.own_index);
        Some(if is_holder { divisor.share(amount, size) } else { QuotaShare::ZERO })
    }

    /// Returns the quota shares for the ledger row of an approved request. `threshold` is its key's.
    ///
    /// The row lists all counters of a scope in which any share differs from the implied one. It
    /// also keeps earlier reservations on counters that the policy no longer limits. No debit names
    /// a budget, so a budget's counters are always listed.
    pub(crate) fn row_shares(&self, approved: &Approved, threshold: u16) -> RowShares {
        let mut shares = Vec::new();
        for demand in approved.metered() {
            // The evaluation has refused a request without a share.
            let share = self.bounded_share(demand).unwrap_or(QuotaShare::ENDLESS);
            shares.push(CounterShare { counter: &demand.meter, amount: demand.asked, share });
        }
        for (counter, &amount) in approved.counted() {
            shares.push(CounterShare {
                counter,
                amount,
                share: self.counted_share(counter, amount),
            });
        }

        // With a false key a later row could have fewer debits, and would lower the implied shares.
        let implies_shares = self.is_holder(self.own_index) && self.shown_key_of.is_none();
        let divisor = if implies_shares { self.implied_divisor(&shares, threshold) } else { 0 };
        let divisor = self.ledger.effective_divisor(&self.intent, divisor);
        let scope_of = |counter: &LimitCounter| (counter.scope().to_owned(), counter.counted());
        let mut explicit_scopes: BTreeSet<(String, CountedQuantity)> = BTreeSet::new();
        for &CounterShare { counter, amount, share } in &shares {
            let implied = match divisor {
                0 => QuotaShare::ZERO,
                divisor => QuotaShare::of(amount, divisor),
            };
            if share != implied || counter.is_budget() {
                explicit_scopes.insert(scope_of(counter));
            }
        }

        let before = self.ledger.reservations.booking(self.intent.as_bytes());
        let mut explicit = before.map_or_else(BTreeMap::new, |before| before.parts.clone());
        for CounterShare { counter, share, .. } in shares {
            if explicit_scopes.contains(&scope_of(counter)) {
                explicit.insert(counter.clone(), share);
            } else {
                explicit.remove(counter);
            }
        }
        RowShares { divisor, explicit }
    }

    /// Returns the divisor for the counters that the policy does not limit yet. It follows the shares
    /// on the others, so that the holders together count the whole request there, and little more.
    fn implied_divisor(&self, shares: &[CounterShare<'_>], threshold: u16) -> u16 {
        if shares.iter().all(|it| it.share.is_zero()) {
            let is_signer = matches!(self.role, LimitRole::Signer { .. });
            let is_left_to_others = shares.iter().any(|it| !it.amount.is_zero());
            return if is_signer && !is_left_to_others { threshold } else { 0 };
        }
        let covers =
            |divisor: &u16| shares.iter().all(|it| QuotaShare::of(it.amount, *divisor) >= it.share);
        (threshold..=MAX_DIVISOR).take_while(covers).last().unwrap_or(threshold)
    }

    /// Checks that an amount fits in a window that begins at a witnessed time. The error is this
    /// node's remaining quota.
    fn fits(
        &self,
        demand: &LimitDemand,
        quota_share: QuotaShare,
        conflict_keys: &[ConflictKey],
        start: WitnessedTime,
    ) -> Result<(), QuotaShare> {
        // Before this node was a quota holder, others had its quota and may have spent it. Before a
        // restore, it may have spent the quota itself.
        let holder_since = self.holder_since(self.own_index);
        if start < self.ledger.known_since(holder_since.unwrap_or(WitnessedTime::MAX)) {
            return Err(QuotaShare::ZERO);
        }

        let reservations = &self.ledger.reservations;
        let version = &self.version(conflict_keys);
        let (used, other_versions) =
            reservations.used_beside(&demand.meter, self.intent.as_bytes(), version, start.as_ms());
        // A cancellation within its attempt's share adds nothing, so even a lowered limit lets it pass.
        if quota_share <= other_versions && self.cancelled_version(conflict_keys).is_some() {
            return Ok(());
        }
        let used = used.saturating_add(self.ledger.archive.used(&demand.meter, start));

        let limit = self.divisor(start).quota(demand.limit);

        // The chain accepts only one version of a request, so only the largest counts.
        if quota_share.max(other_versions).fits(used, limit) {
            Ok(())
        } else {
            Err(limit.saturating_sub(used))
        }
    }
}

impl LedgerView for LimitCheck<'_> {
    fn sum(&self, _scope: &ScopeKey, _since_ms: u64) -> Amount {
        // Never called: `weigh` handles every windowed limit.
        Amount::MAX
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
        let version = self.ledger.conflict_holders.get(key)?.version;
        // The policy recognises a fee bump by a version that is the nonce's own digest.
        Some(if self.sender_version(key) == Some(version) { *key } else { version })
    }

    fn earlier(&self, _uses: &[ConflictKey], _now_ms: u64) -> Option<EarlierRequest> {
        self.earlier.clone()
    }

    fn has_signed(&self, _uses: &[ConflictKey]) -> bool {
        self.has_signed
    }

    fn reached(&self, now_ms: u64) -> u64 {
        self.reached_at.as_ms().min(now_ms)
    }

    fn witnessed(&self, _now_ms: u64) -> u64 {
        self.now.witnessed_ms
    }

    fn weigh(&self, demand: &LimitDemand, conflict_keys: &[ConflictKey]) -> Option<LimitOutcome> {
        let name = &demand.name;
        let window = demand.meter.window();
        let Some(quota_share) = self.bounded_share(demand) else {
            let needed = self.higher_threshold;
            return Some(LimitOutcome::Exceeds {
                message: format!("{name}: fewer than {needed} quota holders reserve the request"),
                remedy: Some("present the reservation proofs of more quota holders".to_owned()),
            });
        };
        if quota_share.is_zero() {
            return Some(LimitOutcome::Fits);
        }

        let start = window_start(self.now.wall_ms, window);
        let fits = |since_ms| {
            let since = self.now.to_witnessed(WallTime::from_ms(since_ms));
            self.fits(demand, quota_share, conflict_keys, since)
        };
        let Err(left) = fits(start) else {
            return Some(LimitOutcome::Fits);
        };

        let later = unlocks(start, window, |since_ms| fits(since_ms).is_ok());
        Some(LimitOutcome::Exceeds {
            message: format!(
                "{name}: this node has {left} left of its quota, and {quota_share} would be needed"
            ),
            remedy: later.map(|at_ms| {
                format!(
                    "ask more quota holders to reserve it, or wait until {} while nothing else is spent",
                    format_utc(at_ms)
                )
            }),
        })
    }
}
