//! Finds the wallets that do not pay although the nodes can sign, and says why. Also finds the
//! single transfers that are stuck.
//!
//! Every cause is derived from the store and the policy, so all coordinators of a database agree on it. None
//! affects the health checks, because another coordinator would not help.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use quorate_coordinator_store::{failure::from_store, store::RequestId};
use quorate_policy::{
    document::relayer::{relayer_key, relayers},
    id::WalletId,
};
use quorate_proto::v1::{self, Failure};
use quorate_service::metrics::{MetricDescriptor, Scrape};

use self::{held_transfers::HeldTransfers, spent_limits::Denials};
use super::Queries;

mod held_transfers;
mod spent_limits;

const INTERVAL: Duration = Duration::from_secs(2);
/// The most entries in a status, which keeps it readable. The metrics have all.
const MAX_LISTED: usize = 20;

const BLOCKED: MetricDescriptor =
    MetricDescriptor::gauge("wallet_blocked", "1 while this reason blocks payments of the wallet");

/// The message for each blocked wallet and cause.
pub(super) type BlockedWallets = BTreeMap<(WalletId, Cause), String>;

/// A reason why a wallet does not pay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    ReportsRefused,
    LimitSpent,
    FeeAboveCap,
    NoFunds,
    NoGas,
}

impl Cause {
    const ALL: [Self; 5] =
        [Self::ReportsRefused, Self::LimitSpent, Self::FeeAboveCap, Self::NoFunds, Self::NoGas];

    /// The stable name, in JSON and as a metric label.
    const fn reason(self) -> &'static str {
        match self {
            Self::ReportsRefused => "reports_refused",
            Self::LimitSpent => "limit_spent",
            Self::FeeAboveCap => "fee_above_cap",
            Self::NoFunds => "no_funds",
            Self::NoGas => "no_gas",
        }
    }

    const fn hint(self) -> &'static str {
        match self {
            Self::ReportsRefused => {
                "read the refusal in its log, and check its clock; do not refund its transfers or send new ones for them, because they may be paid"
            }
            Self::LimitSpent => {
                "check that the payments are yours; then wait until they leave the window, or raise the limit, which is a loosening; after a total loss no amount passes for one window, see docs/runbooks/total-loss.md"
            }
            Self::FeeAboveCap => {
                "wait, and its open transfers continue when fees fall; if this recurs, raise the wallet's max_fee and the fee cap of later transfers"
            }
            Self::NoFunds => "fund that address, and its open transfers continue",
            Self::NoGas => "send the chain's coin to that address, and its open transfers continue",
        }
    }
}

impl Queries {
    /// Looks for blocked wallets at intervals until shutdown. While the store is unavailable, the
    /// last result stays.
    pub(in crate::engine) async fn follow_blocked_wallets(self: Arc<Self>) {
        let checks = async {
            let mut held = HeldTransfers::default();
            let mut denials = Denials::default();
            loop {
                if let Err(failure) = self.check_wallets(&mut held, &mut denials).await {
                    tracing::debug!(
                        reason = failure.message,
                        "failed to check wallets; will retry"
                    );
                }
                tokio::time::sleep(INTERVAL).await;
            }
        };
        self.stopping.run_until_cancelled(checks).await;
    }

    async fn check_wallets(
        &self,
        held: &mut HeldTransfers,
        denials: &mut Denials,
    ) -> Result<(), Failure> {
        let Ok(policy) = self.governance.policy() else { return Ok(()) };
        let document = policy.document();

        held.update(&self.transfers, &policy).await.map_err(from_store)?;
        let mut blocked = held.blocked(&self.transfers, document).await.map_err(from_store)?;
        blocked.extend(self.spent_limits(document, denials, held.waiting_for_limits()).await?);

        for relayer in relayers(document) {
            let id = &relayer.id;
            let message = if relayer_key(document, id.as_str()).is_none() {
                format!("relayer {id} is suspended, so the coordinator refuses its reports")
            } else if self.transfers.is_report_refused(id.to_string()).await.map_err(from_store)? {
                format!("the coordinator refuses the reports of relayer {id}")
            } else {
                continue;
            };
            for wallet in &relayer.wallets {
                blocked.insert((wallet.clone(), Cause::ReportsRefused), message.clone());
            }
        }

        *self.blocked_wallets.lock() = blocked;

        let stalled = self.stalled_transfers().await?;
        *self.stuck_transfers.lock() = held.obstructed() | &stalled;
        Ok(())
    }

    /// Returns the oldest transfer of each stalled wallet. A stopped relayer reports no problem, so
    /// only the stall shows that its transfers are stuck.
    async fn stalled_transfers(&self) -> Result<BTreeSet<RequestId>, Failure> {
        let wallets = self.requests.stalled_wallets();
        let mut stalled = BTreeSet::new();
        if wallets.is_empty() {
            return Ok(stalled);
        }
        for id in self.requests.heads_stalled_for(0) {
            let head = self.transfers.find(id).await.map_err(from_store)?;
            if head.is_some_and(|head| wallets.contains(&head.request.status.wallet)) {
                stalled.insert(id);
            }
        }
        Ok(stalled)
    }

    /// Returns the approved transfers that are stuck, without waiting for the store.
    pub(crate) fn stuck_transfers(&self) -> Vec<RequestId> {
        self.stuck_transfers.lock().iter().copied().collect()
    }

    /// Returns the blocked wallets, without waiting for the store.
    pub(crate) fn blocked_wallets(&self) -> Vec<v1::BlockedWallet> {
        let blocked = self.blocked_wallets.lock();
        let listed =
            blocked.iter().take(MAX_LISTED).map(|((wallet, cause), message)| v1::BlockedWallet {
                wallet: wallet.to_string(),
                reason: cause.reason().to_owned(),
                message: message.clone(),
                hint: cause.hint().to_owned(),
            });
        listed.collect()
    }

    pub(in crate::engine) fn report_blocked_wallets(&self, scrape: &mut Scrape) {
        let Ok(policy) = self.governance.policy() else { return };
        let blocked = self.blocked_wallets.lock();
        for wallet in policy.document().wallets().keys() {
            for cause in Cause::ALL {
                let labels = [("wallet", wallet.as_str()), ("reason", cause.reason())];
                scrape.put(&BLOCKED, &labels, blocked.contains_key(&(wallet.clone(), cause)));
            }
        }
    }
}
