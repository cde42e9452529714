//! Checks a request against the nodes' remaining quota and splits it into quota shares.
//!
//! The check applies the nodes' own arithmetic to their known reservations, and also compares the
//! whole limit with the total spent. It serves to refuse early what the nodes would refuse, and to
//! ask the right nodes. Each node still decides for itself.

mod account;
pub(crate) mod budget_queue;
mod refusal;
#[cfg(test)]
mod tests;

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use quorate_coordinator_store::store::{
    Case, RequestId,
    bookings::{Booked, Division, Plan},
};
use quorate_policy::{
    amount::Amount,
    conflict::{self, ConflictKey},
    division::{self, Quorum, RemainingQuotas},
    ledger::{EarlierRequest, LedgerView, ScopeKey, unlocks, window_start},
    limit_counter::{LimitCounter, LimitDemand, LimitOutcome},
    quota_holders::QuotaHolderHistory,
    quota_share::QuotaShare,
};

use account::CounterState;
use budget_queue::{BudgetQueue, Charges};

/// The state of the nodes at the time of a decision, by node number.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    /// The quota holders over time.
    pub(crate) quota_holders: Arc<QuotaHolderHistory>,
    /// Nodes that are reachable now.
    pub(crate) up: BTreeSet<u16>,
    /// Quota holders and members that are disconnected and not retired.
    pub(crate) offline: BTreeSet<u16>,
    /// Quota holders and members that are connected and do not answer.
    pub(crate) silent: BTreeSet<u16>,
    /// Nodes that have failed to give a reservation proof for this request, and are not asked again.
    pub(crate) mute: BTreeSet<u16>,
    /// Nodes that reported insufficient quota without saying how much remains.
    pub(crate) full: BTreeSet<u16>,
    /// Whether the outstanding refunds count as made. Nothing may be reserved on this assumption.
    pub(crate) assumes_refunds: bool,
    /// All members of the key.
    pub(crate) committee: BTreeSet<u16>,
    /// Candidate sets of signers, most preferred first. Each contains the previous one.
    pub(crate) signers: Vec<BTreeSet<u16>>,
    /// The key's threshold.
    pub(crate) threshold: u16,
    /// The greater of the key's and the cluster's threshold.
    pub(crate) highest: u16,
}

impl Nodes {
    /// Returns a copy in which every node is reachable.
    pub(crate) fn all_up(&self, now_ms: u64) -> Self {
        let quota_holders = self.quota_holders.at(now_ms).into_iter().flatten().copied();
        Self {
            up: quota_holders.chain(self.committee.iter().copied()).collect(),
            mute: BTreeSet::new(),
            signers: vec![self.committee.clone()],
            ..self.clone()
        }
    }

    /// Returns a copy in which these nodes are reachable too.
    pub(crate) fn with_reachable(&self, more: &BTreeSet<u16>) -> Self {
        let mut nodes = self.clone();
        nodes.up.extend(more);
        let mut signers = self.signers.last().cloned().unwrap_or_default();
        signers.extend(more.intersection(&self.committee));
        nodes.signers.push(signers);
        nodes
    }

    /// Names the offline and the silent nodes, if there are any.
    pub(crate) fn describe_missing(&self) -> Option<String> {
        refusal::describe(&self.offline, &self.silent, &BTreeSet::new())
    }
}

/// A ledger view that checks rolling limits against the nodes' remaining quota.
pub(crate) struct QuotaPlanner<'a> {
    case: &'a Case<'a>,
    nodes: &'a Nodes,
    /// Cache of the reservations read so far.
    booked: RefCell<BTreeMap<LimitCounter, Rc<Booked>>>,
    /// The transfers that count against budgets too, and the request's own id among them.
    queue: Option<(&'a BudgetQueue, RequestId)>,
    /// The budget charges that have been checked so far.
    charges: RefCell<Charges>,
}

impl<'a> QuotaPlanner<'a> {
    pub(crate) const fn new(case: &'a Case<'a>, nodes: &'a Nodes) -> Self {
        Self {
            case,
            nodes,
            booked: RefCell::new(BTreeMap::new()),
            queue: None,
            charges: RefCell::new(BTreeMap::new()),
        }
    }

    /// Counts the other transfers of a queue against the budgets.
    pub(crate) fn with_queue(self, queue: Option<(&'a BudgetQueue, RequestId)>) -> Self {
        Self { queue, ..self }
    }

    pub(crate) fn into_charges(self) -> Charges {
        self.charges.into_inner()
    }

    fn account<'b>(
        &'b self,
        asked: &'b LimitDemand,
        version: Option<[u8; 32]>,
    ) -> CounterState<'b> {
        let mut known = self.booked.borrow_mut();
        let booked = known.entry(asked.meter.clone()).or_insert_with(|| {
            let start = window_start(self.case.now_ms, asked.meter.window());
            Rc::new(self.case.books.booked(&asked.meter, version, start))
        });
        let queued = self.queue.map(|(queue, own)| queue.total(&asked.meter, Some(own)));
        CounterState {
            queued: queued.unwrap_or(Amount::ZERO),
            asked,
            nodes: self.nodes,
            case: self.case,
            booked: Rc::clone(booked),
            version,
        }
    }

    fn version(&self, uses: &[ConflictKey]) -> Option<[u8; 32]> {
        let ledger = self.case.ledger;
        conflict::version(uses, |name| ledger.held_version(name, self.case.now_ms))
    }

    /// Returns the amount that a limit has left for a request if every node is reachable.
    pub(crate) fn left(&self, asked: &LimitDemand, uses: &[ConflictKey]) -> Amount {
        let account = self.account(asked, self.version(uses));
        account.left(account.start_ms())
    }

    /// Returns the time from which a request that exceeds a limit fits it, if every node is
    /// reachable and nothing else is spent.
    pub(crate) fn fits_at(&self, asked: &LimitDemand, uses: &[ConflictKey]) -> Option<u64> {
        let account = self.account(asked, self.version(uses));
        let fits = |since_ms| asked.asked <= account.left(since_ms);
        if fits(account.start_ms()) {
            return None;
        }
        unlocks(account.start_ms(), asked.meter.window(), fits)
    }

    /// Splits an approved request into quota shares. Returns `None` if the reachable nodes lack
    /// quota for it on all counters at once.
    pub(crate) fn divide(&self, metered: &[LimitDemand], uses: &[ConflictKey]) -> Option<Plan> {
        let version = self.version(uses);
        if metered.is_empty() {
            return Some(Plan { version, ..Plan::default() });
        }

        let nodes = self.nodes;
        let accounts = metered.iter().map(|asked| self.account(asked, version));
        let accounts: Vec<CounterState<'_>> = accounts.collect();
        let remaining_quotas = |nodes: &BTreeSet<u16>| -> Vec<RemainingQuotas> {
            let remaining_quotas = accounts.iter().map(|account| RemainingQuotas {
                asked: account.asked.asked,
                rooms: account.remaining_quotas(nodes, account.start_ms()),
            });
            remaining_quotas.collect()
        };

        let choose = |highest: u16, without: &BTreeSet<u16>, with_proofs: bool| {
            let remaining_quotas =
                remaining_quotas(&nodes.up.difference(without).copied().collect());
            let mut sets = nodes.signers.iter();
            sets.find_map(|members| {
                let quorum = Quorum {
                    members: members.difference(without).copied().collect(),
                    threshold: nodes.threshold,
                    highest,
                };
                division::divide(&quorum, &remaining_quotas)
                    .filter(|division| division.parts.is_some() == with_proofs)
            })
        };

        // Prefer a split without reservation proofs that keeps the remaining quotas balanced, then
        // one with proofs, then any: with a highest threshold of one, every split counts as
        // balanced.
        let nobody = BTreeSet::new();
        let mut chosen = choose(nodes.highest, &nobody, false)
            .or_else(|| choose(nodes.highest, &nodes.mute, true))
            .or_else(|| choose(1, &nobody, false))?;

        // A node's reservations for the versions of one payment count once, with the largest. So a
        // replacement stays with the nodes that have reserved for it, unless that strands quota.
        let earlier = version.map(|it| self.case.books.nodes_of_version(&it)).unwrap_or_default();
        if !earlier.is_empty() {
            let quotas = remaining_quotas(&nodes.up);
            let can_reuse = |highest: u16| {
                let quorum =
                    Quorum { members: earlier.clone(), threshold: nodes.threshold, highest };
                earlier.len() == usize::from(nodes.threshold)
                    && earlier.iter().all(|node| chosen.signers.contains(node))
                    && division::divide(&quorum, &quotas).is_some_and(|it| it.parts.is_none())
            };

            if can_reuse(nodes.highest) {
                chosen.parts = None;
            } else if let Some(shares) = self.raised_shares(&accounts, &chosen.signers) {
                chosen.parts = Some(shares);
            } else if can_reuse(1) {
                chosen.parts = None;
            } else {
                return Some(plan(&chosen, nodes.threshold, metered, version));
            }
            chosen.signers.sort_by_key(|node| !earlier.contains(node));
        }
        Some(plan(&chosen, nodes.threshold, metered, version))
    }

    /// Returns a replacement's shares on every counter, for reservation proofs. Returns `None` if a
    /// node issues no proofs, or if the quota is insufficient.
    fn raised_shares(
        &self,
        accounts: &[CounterState<'_>],
        signers: &[u16],
    ) -> Option<Vec<BTreeMap<u16, QuotaShare>>> {
        if !self.nodes.mute.is_empty() {
            return None;
        }
        let quorum = Quorum {
            members: signers.iter().copied().collect(),
            threshold: self.nodes.threshold,
            highest: self.nodes.highest,
        };
        accounts.iter().map(|account| raise_shares(account, &quorum)).collect()
    }
}

/// Keeps the share that each node has reserved for earlier versions, and divides only the increase,
/// like a payment of its own. The remaining quotas therefore stay balanced.
fn raise_shares(account: &CounterState<'_>, quorum: &Quorum) -> Option<BTreeMap<u16, QuotaShare>> {
    let asked = account.asked.asked;
    let most = division::most_believed(asked, quorum.highest);
    let up = &account.nodes.up;
    let start_ms = account.start_ms();
    let rooms = account.with_earlier_versions().remaining_quotas(up, start_ms);

    let mut shares = account.remaining_quotas(up, start_ms);
    for (node, share) in &mut shares {
        *share = share.saturating_sub(*rooms.get(node)?).min(most);
    }
    let reserved = shares.values().copied().fold(QuotaShare::ZERO, QuotaShare::saturating_add);

    let increase = asked.saturating_sub(reserved.floor());
    let split = division::divide(quorum, &[RemainingQuotas { asked: increase, rooms }])?;
    let added = match split.parts {
        Some(mut counters) => counters.pop()?,
        None => own_shares(&split.signers, quorum.threshold, increase),
    };

    // The shares must add up to the request, which may be smaller than an earlier version.
    let mut missing = QuotaShare::of(asked, 1);
    for (node, share) in &mut shares {
        let raised = share.saturating_add(added.get(node).copied().unwrap_or(QuotaShare::ZERO));
        *share = raised.min(most).min(missing);
        missing = missing.saturating_sub(*share);
    }
    shares.retain(|_, share| !share.is_zero());
    missing.is_zero().then_some(shares)
}

/// Returns the equal shares that the first `threshold` signers reserve as they sign.
fn own_shares(signers: &[u16], threshold: u16, asked: Amount) -> BTreeMap<u16, QuotaShare> {
    let part = QuotaShare::of(asked, threshold);
    signers.iter().take(threshold.into()).map(|signer| (*signer, part)).collect()
}

fn plan(
    chosen: &division::Division,
    threshold: u16,
    metered: &[LimitDemand],
    version: Option<[u8; 32]>,
) -> Plan {
    let own = |asked: &LimitDemand| own_shares(&chosen.signers, threshold, asked.asked);
    let parts = match &chosen.parts {
        Some(parts) => parts.clone(),
        None => metered.iter().map(own).collect(),
    };

    let divisions = metered.iter().zip(parts).map(|(asked, parts)| Division {
        meter: asked.meter.clone(),
        asked: asked.asked,
        parts,
    });
    Plan {
        signers: chosen.signers.clone(),
        vouched: chosen.parts.is_some(),
        divisions: divisions.collect(),
        version,
    }
}

impl LedgerView for QuotaPlanner<'_> {
    fn sum(&self, scope: &ScopeKey, since_ms: u64) -> Amount {
        self.case.ledger.sum(scope, since_ms)
    }

    fn count(&self, scope: &ScopeKey, since_ms: u64) -> u64 {
        self.case.ledger.count(scope, since_ms)
    }

    fn conflict(&self, raw_digest: &[u8; 32]) -> Option<[u8; 32]> {
        self.case.ledger.conflict(raw_digest)
    }

    fn duplicate(&self, raw_digest: &[u8; 32], uses: &[ConflictKey]) -> Option<[u8; 32]> {
        self.case.ledger.duplicate(raw_digest, uses)
    }

    fn holder(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.case.ledger.holder(key, now_ms)
    }

    fn held_version(&self, key: &[u8; 32], now_ms: u64) -> Option<[u8; 32]> {
        self.case.ledger.held_version(key, now_ms)
    }

    fn earlier(&self, uses: &[ConflictKey], now_ms: u64) -> Option<EarlierRequest> {
        self.case.ledger.earlier(uses, now_ms)
    }

    fn weigh(&self, asked: &LimitDemand, uses: &[ConflictKey]) -> Option<LimitOutcome> {
        self.weigh_in_units(asked, uses, &|amount| amount.to_string())
    }

    fn weigh_in_units(
        &self,
        asked: &LimitDemand,
        uses: &[ConflictKey],
        format: &dyn Fn(Amount) -> String,
    ) -> Option<LimitOutcome> {
        if asked.meter.is_budget() {
            self.charges.borrow_mut().insert(asked.meter.clone(), asked.asked);
        }
        let account = self.account(asked, self.version(uses));
        Some(refusal::weigh(&account, format))
    }
}
