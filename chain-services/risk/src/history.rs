//! The requests that the rules compare a payment with. A request is *released* once it is signed,
//! and a wallet's *baseline* is the statistics of its released payments.

use std::{collections::BTreeMap, sync::Arc};

use quorate_client::RequestId;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};

use super::{
    baseline::Baseline,
    finding::Finding,
    payment::Payment,
    rules::Assessment,
    settings::{DAY_MS, RiskRules},
};

/// The recent requests of all wallets.
#[derive(Debug, Default)]
pub(super) struct History {
    wallets: BTreeMap<String, WalletHistory>,
    recipients: BTreeMap<(Chain, Address), ReleaseTimes>,
}

/// The times of the first and the last release of a payment to a recipient.
#[derive(Debug)]
struct ReleaseTimes {
    first_ms: u64,
    last_ms: u64,
}

#[derive(Debug, Default)]
struct WalletHistory {
    /// By submission time and id.
    requests: BTreeMap<(u64, RequestId), Entry>,
    /// The number of releases recorded since the baseline was computed.
    new_releases: u64,
    baseline: Baseline,
    /// The UTC day on which the baseline was computed, if it was.
    baseline_day: Option<u64>,
}

#[derive(Debug)]
struct Entry {
    payment: Arc<Payment>,
    released_ms: Option<u64>,
}

impl WalletHistory {
    /// Returns the requests submitted in the `period_ms` that end at `until_ms`, in time order.
    fn within(&self, period_ms: u64, until_ms: u64) -> impl Iterator<Item = &Entry> {
        let from_ms = until_ms.saturating_sub(period_ms.saturating_sub(1));
        let [first, last] = [[0; 32], [0xff; 32]].map(RequestId::from_bytes);
        self.requests.range((from_ms, first)..=(until_ms, last)).map(|(_, entry)| entry)
    }

    /// Recomputes the baseline once per UTC day, when the number of payments has doubled, and after
    /// each release while it has too few payments.
    fn refresh_baseline(&mut self, rules: &RiskRules, now_ms: u64) {
        let today = now_ms / DAY_MS;
        let is_usable = self.baseline.payments >= rules.min_payments;
        let releases_until_refresh = if is_usable { self.baseline.payments } else { 1 };
        let is_from_today = self.baseline_day.is_some_and(|day| day >= today);
        if is_from_today && self.new_releases < releases_until_refresh {
            return;
        }

        let released = self
            .within(rules.baseline_ms, now_ms)
            .filter(|entry| entry.released_ms.is_some_and(|ms| ms <= now_ms));
        self.baseline = Baseline::of(released.map(|entry| &*entry.payment), rules);
        self.baseline_day = Some(today);
        self.new_releases = 0;
    }
}

impl History {
    pub(super) fn len(&self) -> usize {
        self.wallets.values().map(|wallet| wallet.requests.len()).sum()
    }

    pub(super) fn get(&self, wallet: &str, at_ms: u64, id: RequestId) -> Option<Arc<Payment>> {
        let entry = self.wallets.get(wallet)?.requests.get(&(at_ms, id))?;
        Some(Arc::clone(&entry.payment))
    }

    /// Adds a request, or the release of a known one. Repeating it changes nothing.
    pub(super) fn record(&mut self, payment: &Arc<Payment>, released_ms: Option<u64>) {
        let wallet = self.wallets.entry(payment.wallet.clone()).or_default();
        let entry = wallet
            .requests
            .entry((payment.at_ms, payment.id))
            .or_insert_with(|| Entry { payment: Arc::clone(payment), released_ms: None });
        let Some(released_ms) = released_ms else { return };
        if entry.released_ms.is_some() {
            return;
        }

        // A payment must not count as its own precedent.
        let released_ms = released_ms.max(payment.at_ms.saturating_add(1));
        entry.released_ms = Some(released_ms);
        wallet.new_releases = wallet.new_releases.saturating_add(1);

        for transfer in &payment.transfers {
            let times = self.recipients.entry((payment.chain, transfer.recipient));
            let times =
                times.or_insert(ReleaseTimes { first_ms: released_ms, last_ms: released_ms });
            times.first_ms = times.first_ms.min(released_ms);
            times.last_ms = times.last_ms.max(released_ms);
        }
    }

    /// Returns whether a payment's chain had a released payment to a recipient when it was
    /// submitted.
    pub(super) fn was_paid_before(&self, payment: &Payment, recipient: Address) -> bool {
        let times = self.recipients.get(&(payment.chain, recipient));
        times.is_some_and(|times| times.first_ms <= payment.at_ms)
    }

    /// Returns the requests of a payment's wallet in the period that ends with it, released or not.
    pub(super) fn requests_up_to<'h>(
        &'h self,
        payment: &Payment,
        period_ms: u64,
    ) -> impl Iterator<Item = &'h Payment> + use<'h> {
        let until_ms = payment.at_ms;
        let wallet = self.wallets.get(&payment.wallet);
        let entries = wallet.into_iter().flat_map(move |wallet| wallet.within(period_ms, until_ms));
        entries.map(|entry| &*entry.payment)
    }

    /// Records a request and applies the rules to it. `thresholds` are its wallet's approval
    /// thresholds.
    pub(super) fn assess(
        &mut self,
        rules: &RiskRules,
        thresholds: &[(Asset, Amount)],
        payment: &Arc<Payment>,
    ) -> Vec<Finding> {
        self.record(payment, None);
        if let Some(wallet) = self.wallets.get_mut(&payment.wallet) {
            wallet.refresh_baseline(rules, payment.at_ms);
        }

        let empty = Baseline::default();
        let baseline = self.wallets.get(&payment.wallet).map_or(&empty, |wallet| &wallet.baseline);
        Assessment { rules, history: self, baseline, payment }.findings(thresholds)
    }

    /// Drops everything before `from_ms`, and the oldest requests beyond `max_requests`.
    pub(super) fn prune(&mut self, from_ms: u64, max_requests: usize) {
        let keys = self.wallets.values().flat_map(|wallet| wallet.requests.keys());
        let mut times: Vec<u64> = keys.map(|(at_ms, _)| *at_ms).collect();
        times.sort_unstable();
        let oldest_kept = times.len().checked_sub(max_requests).and_then(|at| times.get(at));
        let from_ms = from_ms.max(oldest_kept.copied().unwrap_or(0));

        self.wallets.retain(|_, wallet| {
            wallet.requests = wallet.requests.split_off(&(from_ms, RequestId::from_bytes([0; 32])));
            !wallet.requests.is_empty()
        });
        self.recipients.retain(|_, times| times.last_ms >= from_ms);
    }
}
