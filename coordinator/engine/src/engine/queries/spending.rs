//! Reads what a request can spend, and how much of each rolling limit is used.

use quorate_coordinator_store::store::{Case, Record, bookings::EVERYBODY};
use quorate_policy::{
    amount::Amount, document::Document, ledger::window_start, limit_counter::LimitCounter,
    reading::summary::decode_intent, transaction::Transaction,
};
use quorate_proto::{convert::wallet_keys::PackageKeys, v1::Failure};

use super::{NO_REQUEST, Queries};
use crate::{
    division::{Nodes, QuotaPlanner, Usage},
    intake::wallet,
};

/// The use of one limit counter in its current window.
#[derive(Debug)]
pub struct Spending {
    /// The start of the window, Unix milliseconds.
    pub since_ms: u64,
    pub usage: Usage,
    /// The start of each time bucket, and the amount reserved in it.
    pub buckets: Vec<(u64, Amount)>,
}

fn spending(case: &Case<'_>, counter: &LimitCounter, nodes: &Nodes) -> Spending {
    let since_ms = window_start(case.now_ms, counter.window());
    let reservations = case.books.booked(counter, None, since_ms);
    let usage = QuotaPlanner::new(case, nodes).usage(counter, &[], since_ms);
    let buckets = reservations.steps.get(&EVERYBODY).into_iter().flatten();
    let buckets = buckets.map(|(at_ms, part)| (*at_ms, part.floor())).collect();
    Spending { since_ms, usage, buckets }
}

impl Queries {
    /// Decodes a stored request under the current policy.
    pub(crate) fn transaction(&self, record: &Record) -> Option<Transaction> {
        let (intake, policy) = self.requests.parse_stored(record).ok()?;
        let keys = PackageKeys(&intake.key.package);
        decode_intent(policy.document(), intake.signed.intent(), &keys).ok()
    }

    /// Returns the state of the nodes for each counter. A counter that several wallets share is
    /// taken to have the cluster's threshold.
    pub(super) fn nodes_of<'c>(
        &self,
        document: &Document,
        counters: impl Iterator<Item = &'c LimitCounter>,
    ) -> Vec<Nodes> {
        let nodes = counters.map(|counter| {
            let wallet = counter.wallet().and_then(|id| wallet(document, id));
            let key = wallet.and_then(|wallet| self.key_lifecycle.keys().of_wallet(wallet));
            self.requests.reachable_nodes(key.as_deref())
        });
        nodes.collect()
    }

    /// Returns the spending on each of these counters, in their order.
    pub(crate) async fn spending(
        &self,
        counters: Vec<LimitCounter>,
    ) -> Result<Vec<Spending>, Failure> {
        let nodes = self.nodes_of(self.governance.policy()?.document(), counters.iter());
        self.read_ledger(NO_REQUEST, move |case| {
            counters
                .iter()
                .zip(&nodes)
                .map(|(counter, nodes)| spending(case, counter, nodes))
                .collect()
        })
        .await
    }
}
