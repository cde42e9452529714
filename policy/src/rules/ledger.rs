//! Past spending: the debits of a request, their scopes, and the windows of limits.
//!
//! A *scope* selects the debits that a limit sums: those of an asset, a wallet or a destination. A
//! *conflict key* names something that a chain lets only one transaction consume, such as a nonce.
//! *Versions* of a transaction, such as its fee bumps, share such keys and count once.
//!
//! # Windows
//! A window of length `w` slides in [`BUCKETS`] = 60 steps of `ceil(w / 60)` milliseconds. Steps
//! are aligned to the Unix epoch, so a restart computes the same ones. The step in which the window
//! begins counts in full, so a limit covers at least `w` and less than `w` plus one step.
//!
//! # Debits
//! The gross outflow counts: every transfer, and the highest possible fee in the native coin. Once
//! a signer may have released its signature share, the amount is spent whatever happens later.

pub(crate) mod earlier_request;
#[cfg(not(quorate_node_only))]
mod in_memory;

pub use self::earlier_request::EarlierRequest;
#[cfg(not(quorate_node_only))]
pub use self::in_memory::{Ledger, LedgerEntry, View};
use crate::base::amount::Amount;
use crate::base::id::WalletId;
use crate::base::time::Period;
use crate::chains::conflict::ConflictKey;
use crate::chains::types::{Address, Asset, Chain};
use crate::rules::limit_counter::budget::BudgetCharge;
use crate::rules::limit_counter::{LimitCounter, LimitDemand, LimitOutcome};
pub use crate::rules::scope_key::ScopeKey;

/// Steps per window.
pub const BUCKETS: u64 = 60;

/// The length of one step of a window, in milliseconds; at least 1.
#[must_use]
pub const fn bucket_ms(window: Period) -> u64 {
    match window.as_ms().div_ceil(BUCKETS) {
        0 => 1,
        ms => ms,
    }
}

/// Returns the start of the window that ends now, in Unix milliseconds; at most `now_ms - window`.
#[must_use]
pub fn window_start(now_ms: u64, window: Period) -> u64 {
    let step = bucket_ms(window);
    let begin = now_ms.saturating_sub(window.as_ms());
    begin.saturating_sub(begin.checked_rem(step).unwrap_or(0))
}

/// Returns the time at which enough has left the window for a request to fit, if nothing else is
/// spent. `fits` takes a window start and must be monotone, because the step is found by bisection.
#[must_use]
pub fn unlocks(start: u64, window: Period, fits: impl Fn(u64) -> bool) -> Option<u64> {
    let begin = |step: u64| start.saturating_add(bucket_ms(window).saturating_mul(step));
    let mut low = 0;
    let mut high = BUCKETS.saturating_add(2);
    if !fits(begin(high)) {
        return None;
    }

    // The request always fits at step `high`. The search finds the first such step after the start.
    while high.saturating_sub(low) > 1 {
        let middle = low.midpoint(high);
        if fits(begin(middle)) {
            high = middle;
        } else {
            low = middle;
        }
    }
    Some(begin(high).saturating_add(window.as_ms()))
}

/// One outflow of a wallet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Debit {
    /// The wallet it leaves.
    pub wallet: WalletId,
    /// The wallet's chain.
    pub chain: Chain,
    /// The recipient; `None` for the fee.
    pub destination: Option<Address>,
    /// The asset.
    pub asset: Asset,
    /// The amount in base units.
    pub amount: Amount,
}

impl Debit {
    /// Returns every scope in which this debit counts, for sums and counts alike.
    #[must_use]
    pub fn scopes(&self) -> Vec<ScopeKey> {
        let mut scopes = vec![
            ScopeKey::Asset { chain: self.chain, asset: self.asset },
            ScopeKey::Wallet { wallet: self.wallet.clone(), asset: Some(self.asset) },
            ScopeKey::Wallet { wallet: self.wallet.clone(), asset: None },
        ];
        if let Some(to) = self.destination {
            scopes.push(ScopeKey::Destination { chain: self.chain, to, asset: Some(self.asset) });
            scopes.push(ScopeKey::Destination { chain: self.chain, to, asset: None });
        }
        scopes
    }
}

/// The view of earlier requests that an evaluation needs.
///
/// All results exclude the request being evaluated. If it has reserved its debits before, a retry
/// neither counts them twice nor escapes a limit.
pub trait LedgerView {
    /// The sum of all debits in the scope with a time of `since_ms` or later.
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount;

    /// The number of distinct requests with a debit in the scope at `since_ms` or later.
    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64;

    /// The digest of another request that was recorded for the same raw transaction, see
    /// [`Intent::raw_digest`](crate::intent::Intent::raw_digest).
    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]>;

    /// Returns another request for the same raw transaction from the same sender. `uses` identifies
    /// the sender, see [`account_nonce`](crate::conflict::account_nonce).
    ///
    /// The default ignores the sender, so it may refuse too much but never too little.
    fn duplicate(&self, raw_digest: &[u8; 32], _uses: &[ConflictKey]) -> Option<[u8; 32]> {
        self.conflict(raw_digest)
    }

    /// Returns another request that holds the conflict key with this
    /// [digest](crate::conflict::ConflictKey::digest) and may still be signed at `now_ms`; see
    /// [`is_held`](crate::conflict::is_held).
    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]>;

    /// Returns the [group of versions](crate::conflict::version) of the request that
    /// [`holder`](Self::holder) returns. With `None`, no other request counts as a version of it.
    fn held_version(&self, _key: &[u8; 32], _now_ms: u64) -> Option<[u8; 32]> {
        None
    }

    /// Returns an earlier request that shares a conflict key with `uses`. The evaluation decides
    /// whether its approvals carry over.
    fn earlier(&self, _uses: &[ConflictKey], _now_ms: u64) -> Option<EarlierRequest> {
        None
    }

    /// Returns whether this party has released a share, or for the coordinator a signature, for
    /// another request with these conflict keys: an attempt of the same rounds, or the request that
    /// [`earlier`](Self::earlier) returns. For a transfer, `uses` is empty and the question is about
    /// its current round. A fee bump of a signed payment need not wait for a rule's hours.
    fn has_signed(&self, _uses: &[ConflictKey]) -> bool {
        false
    }

    /// Returns the time that has certainly been reached at `now_ms`, for a party whose clock may
    /// have been set ahead. Allow-list cool-offs are compared with it.
    fn reached(&self, now_ms: u64) -> u64 {
        now_ms
    }

    /// Returns the party's witnessed time at `now_ms`; see [`Moment`](crate::records::Moment). The
    /// waits of additions to address lists are measured with it.
    fn witnessed(&self, now_ms: u64) -> u64 {
        now_ms
    }

    /// Checks a demand against a windowed limit, for a party that holds a quota share of it. `uses`
    /// are the request's conflict keys. With `None`, the default, [`sum`](Self::sum) and
    /// [`count`](Self::count) are checked against
    /// [`Facts::share_of_limit`](crate::evaluate::Facts::share_of_limit).
    fn weigh(&self, _asked: &LimitDemand, _uses: &[ConflictKey]) -> Option<LimitOutcome> {
        None
    }

    /// Like [`weigh`](Self::weigh), with a function that formats amounts for the message.
    fn weigh_in_units(
        &self,
        asked: &LimitDemand,
        uses: &[ConflictKey],
        _format: &dyn Fn(Amount) -> String,
    ) -> Option<LimitOutcome> {
        self.weigh(asked, uses)
    }

    /// Returns the total that was charged to a budget's counter at `since_ms` or later, for a party
    /// that does not [`weigh`](Self::weigh). With `None`, the default, no payment fits the counter.
    fn charged(&self, _counter: &LimitCounter, _since_ms: u64) -> Option<Amount> {
        None
    }

    /// Receives the charge of a request, or of a transfer in an attempt, on each budget whose
    /// `above` it does not meet. The charge may not fit.
    fn note_charge(&self, _charge: &BudgetCharge<'_>) {}
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::in_memory::LedgerEntry;
    use super::*;
    use std::collections::BTreeSet;

    fn debit(amount: u64) -> Debit {
        Debit {
            wallet: WalletId::parse("hot").unwrap(),
            chain: Chain::SolanaDevnet,
            destination: Some(Address::from_bytes([9; 32])),
            asset: Asset::Native,
            amount: Amount::from_u64(amount),
        }
    }

    #[test]
    fn a87_a_window_never_looks_back_less_than_it_says() {
        let day = Period::parse("24h").unwrap();
        let step = bucket_ms(day);
        assert_eq!(step, 24 * 60 * 1000);
        let now = 1_796_083_200_000 + 17 * 60_000;
        // One second inside the window, one second outside it but in the step that the window
        // begins in, and just before.
        let begin = now - day.as_ms();
        let start = window_start(now, day);
        assert_eq!(start, begin - begin % step);
        let mut ledger = Ledger::new();
        for (n, at_ms) in
            [begin + 1_000, begin, begin - 1_000, start, start - 1].into_iter().enumerate()
        {
            let n = u8::try_from(n).unwrap();
            ledger.record(
                [n; 32],
                LedgerEntry { at_ms, raw_digest: [n; 32], debits: vec![debit(1 << n)] },
            );
        }
        let scope = debit(0).scopes().remove(0);
        assert_eq!(ledger.view([99; 32]).sum(&scope, start), Amount::from_u64(0b01111));
        assert_eq!(ledger.view([99; 32]).count(&scope, start), 4);
    }

    #[test]
    fn the_own_entry_is_left_out_and_a_second_entry_changes_nothing() {
        let mut ledger = Ledger::new();
        ledger.record(
            [1; 32],
            LedgerEntry { at_ms: 5, raw_digest: [7; 32], debits: vec![debit(3), debit(4)] },
        );
        ledger
            .record([1; 32], LedgerEntry { at_ms: 5, raw_digest: [7; 32], debits: vec![debit(9)] });
        for scope in debit(0).scopes() {
            assert_eq!(ledger.view([1; 32]).sum(&scope, 0), Amount::ZERO);
            assert_eq!(ledger.view([2; 32]).sum(&scope, 0), Amount::from_u64(7), "{scope}");
            assert_eq!(ledger.view([2; 32]).count(&scope, 0), 1, "{scope}");
        }
        assert_eq!(ledger.view([2; 32]).conflict(&[7; 32]), Some([1; 32]));
        assert_eq!(ledger.view([1; 32]).conflict(&[7; 32]), None);
        assert_eq!(ledger.view([2; 32]).conflict(&[8; 32]), None);
    }

    #[test]
    fn scopes_have_distinct_texts() {
        let texts: BTreeSet<String> = debit(0).scopes().iter().map(ToString::to_string).collect();
        assert_eq!(texts.len(), debit(0).scopes().len());
        assert!(texts.contains("wallet/hot/native"), "{texts:?}");
        let fee = Debit { destination: None, ..debit(1) };
        assert_eq!(fee.scopes().len(), 3);
    }

    proptest! {
        #[test]
        fn a87_window_starts_are_conservative_and_monotone(now in 0u64..4_000_000_000_000, ms in 1u64..31_622_400_000, later in 0u64..100_000) {
            let window = Period::from_ms(ms);
            let start = window_start(now, window);
            prop_assert!(start <= now.saturating_sub(ms));
            prop_assert!(now.saturating_sub(ms).saturating_sub(start) < bucket_ms(window));
            prop_assert!(window_start(now.saturating_add(later), window) >= start);
        }
    }
}
