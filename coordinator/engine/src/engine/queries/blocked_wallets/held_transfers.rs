//! Follows the open transfers that fees, funds or a limit hold up, and tells a wallet's trouble
//! from that of a single transfer.

use std::collections::{BTreeMap, BTreeSet};

use quorate_coordinator_store::{
    store::{
        RequestId, StoreError,
        transfers::{PageBounds, TransferStore},
    },
    transfer_machine::{TransferRecord, TransferState, is_being_closed},
};
use quorate_policy::{
    amount::Amount,
    chain::{Asset, Family},
    document::{Document, PolicyHash, Wallet, units::format::network_unit},
    governance::Installed,
    id::WalletId,
};
use quorate_proto::{
    states::{ReportOutcome, Stateful as _},
    v1,
};

use super::{BlockedWallets, Cause};
use crate::{clock, intake};

/// The number of held transfers from which their own amounts or fee caps no longer explain it.
const SEVERAL: usize = 3;
const FIRST_PAGE: PageBounds = PageBounds { after: None, limit: 256, bytes: 4 << 20 };

/// What holds up an open transfer.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Hold {
    wallet: WalletId,
    asset: Asset,
    cause: Cause,
    scope: Scope,
}

/// One held transfer's evidence about its wallet.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    /// Its own amount or fee cap may be the cause.
    Transfer,
    /// Other transfers of the wallet would be held too.
    Wallet,
}

#[derive(Default)]
pub(super) struct HeldTransfers {
    /// The policy under which the transfers were read.
    policy: Option<PolicyHash>,
    /// The store's change counter at the last reading; zero before the first.
    since: u64,
    holds: BTreeMap<RequestId, Hold>,
    /// The transfers for which [`is_obstructed`] holds.
    obstructed: BTreeSet<RequestId>,
}

/// Returns whether the relayer cannot send an approved transfer, for any but a routine reason.
fn is_obstructed(document: &Document, transfer: &TransferRecord) -> bool {
    let Some(report) = &transfer.progress.report else { return false };
    // A sweep lacks gas until its top-up has arrived.
    let is_from_main_address = intake::wallet(document, &transfer.signed.intent().wallet).is_some();
    is_from_main_address
        && matches!(
            transfer.state,
            TransferState::Approved | TransferState::Signed | TransferState::Sent
        )
        && report.round == u32::from(transfer.round())
        && report.is(ReportOutcome::Blocked)
        && !matches!(report.problem.as_str(), "queued" | "awaiting_confirmations")
}

fn hold_of(document: &Document, transfer: &TransferRecord) -> Option<Hold> {
    // The selector of a sweep or a top-up is no wallet's id. Withdrawals go on without them.
    let wallet = intake::wallet(document, &transfer.signed.intent().wallet)?;
    let asset = transfer.payment.asset;
    let hold = |cause, scope| Hold { wallet: wallet.id.clone(), asset, cause, scope };

    // A transfer that only exceeds a budget has the same reason, but waits for approvers.
    let status = &transfer.request.status;
    let waits_for_time = transfer.state == TransferState::Waiting
        && status.needs.as_ref().is_some_and(|needs| needs.groups.is_empty());
    // A transfer is listed as denied only once it is closed, which may wait for a node.
    if (waits_for_time || is_being_closed(&transfer.request))
        && status.reasons.iter().any(intake::is_limit)
    {
        return Some(hold(Cause::LimitSpent, Scope::Transfer));
    }

    let report = transfer.progress.report.as_ref()?;
    if !transfer.may_attempt() || report.round != u32::from(transfer.round()) {
        return None;
    }
    match report.problem.as_str() {
        "fee_above_cap" => {
            let has_wallets_cap = transfer.payment.fee_cap.is_none_or(|cap| cap >= wallet.max_fee);
            // All later transfers of the account wait for that nonce.
            let has_nonce = wallet.chain.family() == Family::Ethereum
                && transfer.state != TransferState::Approved;
            let scope = if has_wallets_cap || has_nonce { Scope::Wallet } else { Scope::Transfer };
            Some(hold(Cause::FeeAboveCap, scope))
        }
        "limit_spent" => Some(hold(Cause::LimitSpent, Scope::Transfer)),
        "no_gas" if asset != Asset::Native => Some(hold(Cause::NoGas, Scope::Wallet)),
        // A transfer of the coin also lacks gas if it only asks for too much.
        "no_gas" | "no_funds" => Some(hold(Cause::NoFunds, Scope::Transfer)),
        _ => None,
    }
}

/// Returns whether the relayer reports none of a token, or less of the coin than one fee may be.
fn is_empty(balances: &[v1::Balance], wallet: &Wallet, asset: Asset) -> bool {
    let name = asset.to_string();
    let least = if asset == Asset::Native { wallet.max_fee } else { Amount::from_u64(1) };
    balances.iter().any(|balance| {
        balance.wallet == wallet.id.as_str()
            && balance.asset == name
            && Amount::parse(&balance.amount).is_ok_and(|amount| amount < least)
    })
}

impl HeldTransfers {
    /// Reads the transfers that have changed, or under a new policy all open ones.
    pub(super) async fn update(
        &mut self,
        store: &TransferStore,
        policy: &Installed,
    ) -> Result<(), StoreError> {
        if self.policy != Some(*policy.hash()) {
            *self = Self { policy: Some(*policy.hash()), ..Self::default() };
        }
        let document = policy.document();
        let wallets: BTreeSet<_> = document.wallets().keys().map(ToString::to_string).collect();

        let mut page = store.poll(wallets.clone(), self.since, FIRST_PAGE, clock::now_ms()).await?;
        // A transfer may change again while later pages are read.
        let as_of = page.as_of;
        loop {
            for transfer in &page.transfers {
                match hold_of(document, transfer) {
                    Some(hold) => self.holds.insert(transfer.request.id, hold),
                    None => self.holds.remove(&transfer.request.id),
                };
                if is_obstructed(document, transfer) {
                    self.obstructed.insert(transfer.request.id);
                } else {
                    self.obstructed.remove(&transfer.request.id);
                }
            }
            if page.next.is_none() {
                self.since = as_of;
                return Ok(());
            }
            let bounds = PageBounds { after: page.next, ..FIRST_PAGE };
            page = store.poll(wallets.clone(), self.since, bounds, clock::now_ms()).await?;
        }
    }

    pub(super) const fn obstructed(&self) -> &BTreeSet<RequestId> {
        &self.obstructed
    }

    /// Returns one transfer that waits for a limit, for each wallet and asset.
    pub(super) fn waiting_for_limits(&self) -> Vec<RequestId> {
        let waiting = self.holds.iter().filter(|(_, hold)| hold.cause == Cause::LimitSpent);
        let distinct: BTreeMap<_, _> = waiting.map(|(id, hold)| (hold, *id)).collect();
        distinct.into_values().collect()
    }

    /// Returns the wallets that fees or a lack of funds block.
    pub(super) async fn blocked(
        &self,
        store: &TransferStore,
        document: &Document,
    ) -> Result<BlockedWallets, StoreError> {
        let mut counts = BTreeMap::<&Hold, usize>::new();
        for hold in self.holds.values() {
            let count = counts.entry(hold).or_default();
            *count = count.saturating_add(1);
        }
        let lacks_funds = counts.keys().any(|hold| hold.cause == Cause::NoFunds);
        let balances = if lacks_funds { store.balances(None).await? } else { Vec::new() };

        let mut blocked = BlockedWallets::new();
        for (hold, count) in counts {
            let Some(wallet) = document.wallets().get(&hold.wallet) else { continue };
            let is_general = hold.scope == Scope::Wallet || count >= SEVERAL;
            let message = match hold.cause {
                Cause::FeeAboveCap if is_general => "network fees are above the fee cap".to_owned(),
                Cause::NoGas if is_general => "its main address cannot pay fees".to_owned(),
                Cause::NoFunds if is_general || is_empty(&balances, wallet, hold.asset) => {
                    let unit = network_unit(document, wallet.chain, hold.asset);
                    let name = unit.map_or_else(|| hold.asset.to_string(), |(name, _)| name.into());
                    format!("its main address holds too little {name}")
                }
                _ => continue,
            };
            blocked.insert((wallet.id.clone(), hold.cause), message);
        }
        Ok(blocked)
    }
}
