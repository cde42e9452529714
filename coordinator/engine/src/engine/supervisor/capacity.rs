//! Counts the quota holders that a wallet's payments need besides their signers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_policy::{
    document::{Document, Effect, Wallet, relayer::relayer_of},
    id::WalletId,
    transfers::rounds::acknowledgement_quorum,
};
use quorate_proto::v1::SigningCapacity;

use super::Supervisor;
use crate::{clock, links::Link, tasks::join_all};

/// The pause between two queries for the nodes' capacity.
const QUERY_INTERVAL: Duration = Duration::from_millis(500);

/// The kind of node of which a payment may have too few.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Shortage {
    /// Members of the key.
    Signers,
    /// Quota holders that can acknowledge a request.
    Acknowledgements,
    /// Quota holders that have quota in every window of the wallet's limits.
    Quota,
}

/// The number of nodes that may fail, with the kind that runs out first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Margin {
    /// Negative if there are too few already.
    pub(super) spare: i64,
    pub(super) shortage: Shortage,
}

/// The margins of a wallet's most demanding and least demanding allow rule.
pub(super) struct Margins {
    pub(super) lowest: Margin,
    pub(super) highest: Margin,
}

/// Returns the number of nodes beyond those that are needed.
pub(super) fn beyond(nodes: usize, needed: usize) -> i64 {
    let signed = |count| i64::try_from(count).unwrap_or(i64::MAX);
    signed(nodes).saturating_sub(signed(needed))
}

/// The demand of one allow rule on the quota holders.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Demand {
    /// The longest window of a limit, in milliseconds.
    window_ms: Option<u64>,
    is_strict: bool,
    /// Set for a rule with `amount_over`, which usually adds to a rule for all amounts.
    is_for_large_amounts: bool,
}

/// The available quota holders, and what the policy asks of them.
pub(super) struct HolderCapacity<'p> {
    document: &'p Document,
    /// By wallet; `None` stands for the rules that match every wallet.
    demands: BTreeMap<Option<&'p WalletId>, BTreeSet<Demand>>,
    holders: usize,
    available: Vec<SigningCapacity>,
}

impl HolderCapacity<'_> {
    /// Returns a wallet's margins. `threshold` is the greater of its key's and the cluster's.
    pub(super) fn margins(&self, wallet: &Wallet, threshold: u16) -> Margins {
        let scopes = [None, Some(&wallet.id)].into_iter();
        let demands = scopes.filter_map(|scope| self.demands.get(&scope)).flatten();
        let margin = |demand: &Demand| self.margin(wallet, threshold, *demand);

        let basic = margin(&Demand::default());
        // Strict transfers are accepted and wait, and raw requests go on without the missing node.
        // So they lower only the number of spare nodes.
        let is_strict = self.document.has_strict_transfers();
        let of_transfers = Demand { is_strict, ..Demand::default() };
        let lowest = demands.clone().map(margin).chain([margin(&of_transfers)]).min();
        let highest = demands.filter(|demand| !demand.is_for_large_amounts).map(margin).max();
        Margins { lowest: lowest.unwrap_or(basic), highest: highest.unwrap_or(basic) }
    }

    fn margin(&self, wallet: &Wallet, threshold: u16, demand: Demand) -> Margin {
        let Demand { window_ms, is_strict, .. } = demand;

        // Only transfers need a strict quorum.
        let is_strict = is_strict && relayer_of(self.document, wallet.id.as_str()).is_some();
        let quorum = acknowledgement_quorum(self.holders, threshold, is_strict);
        let acknowledging = self.available.iter().filter(|node| node.knows_all_keys).count();
        let margin =
            Margin { spare: beyond(acknowledging, quorum), shortage: Shortage::Acknowledgements };

        let Some(window_ms) = window_ms else {
            return margin;
        };
        let start_ms = clock::now_ms().saturating_sub(window_ms);
        let with_quota =
            self.available.iter().filter(|node| node.quota_since_ms <= start_ms).count();
        margin
            .min(Margin { spare: beyond(with_quota, threshold.into()), shortage: Shortage::Quota })
    }
}

impl Supervisor {
    /// Asks each node for its capacity at intervals until it has answered once. From then on its
    /// heartbeats ask.
    pub(super) async fn follow_capacities(self: Arc<Self>) {
        let ask = async |link: Arc<Link>| {
            if link.capacity().is_none() {
                let _asked_again = link.ask_capacity(self.config.links.heartbeat_timeout).await;
            }
        };
        let queries = async {
            loop {
                join_all(self.links.all().into_iter().map(ask)).await;
                tokio::time::sleep(QUERY_INTERVAL).await;
            }
        };
        self.stopping.run_until_cancelled(queries).await;
    }

    /// Collects the capacity of the quota holders among the `available` nodes.
    pub(super) fn holder_capacity<'p>(
        &self,
        document: &'p Document,
        available: &[u16],
    ) -> HolderCapacity<'p> {
        let mut demands: BTreeMap<_, BTreeSet<Demand>> = BTreeMap::new();
        for rule in document.rules().iter().filter(|rule| rule.effect == Effect::Allow) {
            let window_ms =
                rule.limits.iter().filter_map(|limit| Some(limit.window?.as_ms())).max();
            let demand = Demand {
                window_ms,
                is_strict: rule.is_strict,
                is_for_large_amounts: rule.matches.amount_over.is_some(),
            };
            if let Some(wallets) = &rule.matches.wallets {
                for wallet in wallets {
                    demands.entry(Some(wallet)).or_default().insert(demand);
                }
            } else {
                demands.entry(None).or_default().insert(demand);
            }
        }

        // The history is the only source for a node that has not reported its capacity yet.
        let history = self.governance.quota_holders();
        let now_ms = clock::now_ms();
        let capacity = |node: &u16| {
            let quota_since_ms = history.since(*node, now_ms)?;
            let assumed =
                SigningCapacity { knows_all_keys: true, quota_since_ms, ..Default::default() };
            let reported = self.links.get(*node)?.capacity().unwrap_or(assumed);
            Some(SigningCapacity {
                quota_since_ms: quota_since_ms.max(reported.quota_since_ms),
                ..reported
            })
        };
        HolderCapacity {
            document,
            demands,
            holders: history.at(now_ms).map_or(0, |holders| holders.len()),
            available: available.iter().filter_map(capacity).collect(),
        }
    }
}
