//! Reads the transfers of a wallet that its books do not show yet, which are *unbooked*.
//!
//! An address is swept only if the books show all that it has spent. Otherwise they overstate its
//! balance, and a sweep could take a newer deposit, which the watcher has yet to check against the
//! block lists. A *child* is the index of a deposit address.

use std::collections::BTreeSet;

use quorate_client::{
    Client, TransferStatus,
    transfer::{TransferQuery, sweeps::consolidation_threshold},
};
use quorate_policy::{chain::Asset, wallet_selector::WalletSelector};

use super::{SweepError, keys::is_open};

/// The most open transfers of a wallet that is swept, and the most unbooked final ones.
pub(super) const MAX_LISTED: u32 = 20_000;

/// The problems that a transfer has with its own token, and that keep it from being signed.
const TOKEN_PROBLEMS: [&str; 3] = ["would_revert", "no_funds", "fee_above_cap"];

/// One asset at one deposit address.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct DepositHolding {
    pub(super) child: u32,
    pub(super) asset: Asset,
}

/// The open transfers of a wallet, and the final ones that its books lack.
#[derive(Default)]
pub(super) struct UnbookedSpending {
    /// The deposit addresses with an open transfer that is not stuck.
    pub(super) senders: BTreeSet<u32>,
    /// The tokens whose open transfers are [stuck](is_stuck).
    pub(super) stuck: BTreeSet<DepositHolding>,
    /// Whether the sweeper has an open consolidation: a Bitcoin transfer that can spend the coins
    /// of any deposit address.
    pub(super) has_consolidation: bool,
    /// The assets that final transfers have spent after the last block of the books.
    pub(super) spent: BTreeSet<DepositHolding>,
}

impl UnbookedSpending {
    /// Reads the spending of a wallet. `initiator` is the sweeper's id in the policy.
    pub(super) async fn read(
        client: &Client,
        wallet: &str,
        initiator: &str,
    ) -> Result<Self, SweepError> {
        // The open transfers come first, so that none is missed by becoming final in between.
        let mut spending = Self::default();
        for status in &list_all(client, wallet, "open").await? {
            if is_open(status) {
                spending.add_open(status, initiator);
            }
        }

        for status in &list_all(client, wallet, "unbooked").await? {
            if let Some(child) = sending_child(status)
                && let Ok(asset) = Asset::parse(&status.asset)
            {
                spending.spent.insert(DepositHolding { child, asset });
                // A token's transfer also spends coins, as its fee.
                spending.spent.insert(DepositHolding { child, asset: Asset::Native });
            }
        }
        Ok(spending)
    }

    fn add_open(&mut self, status: &TransferStatus, initiator: &str) {
        let is_consolidation = consolidation_threshold(&status.idempotency_key).is_some();
        if is_consolidation && status.initiator == initiator {
            self.has_consolidation = true;
        }

        let Some(child) = sending_child(status) else { return };
        match Asset::parse(&status.asset) {
            // A stuck token must not hold up the address's other assets.
            Ok(asset) if asset != Asset::Native && is_stuck(status) => {
                self.stuck.insert(DepositHolding { child, asset });
            }
            _ => {
                self.senders.insert(child);
            }
        }
    }

    /// Returns the number of addresses at which a token is stuck.
    pub(super) fn stuck_count(&self, asset: Asset) -> usize {
        self.stuck.iter().filter(|holding| holding.asset == asset).count()
    }
}

/// Lists all transfers of a wallet in a state. It fails rather than return a part of them.
pub(super) async fn list_all(
    client: &Client,
    wallet: &str,
    state: &'static str,
) -> Result<Vec<TransferStatus>, SweepError> {
    let mut query = TransferQuery::default();
    query.state = state.to_owned();
    query.wallet = wallet.to_owned();
    query.limit = MAX_LISTED;

    let mut transfers = Vec::new();
    while query.limit > 0 {
        let page = client.list_transfers(&query).await?;
        let count = u32::try_from(page.transfers.len()).unwrap_or(u32::MAX);
        transfers.extend(page.transfers);
        if page.next.is_empty() {
            return Ok(transfers);
        }
        query.limit = query.limit.saturating_sub(count);
        query.page = page.next;
    }
    Err(SweepError::TooManyTransfers(state))
}

/// Returns the deposit address that sends a transfer; `None` for the main address.
fn sending_child(status: &TransferStatus) -> Option<u32> {
    WalletSelector::parse(&status.wallet).ok()?.child
}

/// Returns whether a transfer is unsigned because of a problem with its own asset.
fn is_stuck(status: &TransferStatus) -> bool {
    let Some(problem) = status.problem.as_deref() else { return false };
    status.transaction_hash.is_empty() && TOKEN_PROBLEMS.contains(&problem)
}
