//! Adds the outflows that a decoder's transfers do not show, so that limits count everything that
//! leaves a wallet. Nodes and the wallet server's review share this step.
//!
//! It follows decoding, because it depends on the policy, and the cache of decoded transactions
//! does not.
//!
//! The main case is Bitcoin change that raises the balance of a deposit address. That *gain* is a
//! *top-up*, with which a customer may be credited. A *remote* address belongs to the wallet's key,
//! but wallet software does not scan it. A *violation* makes the evaluator deny the request,
//! whatever the rules say.
//!
//! Here a *transfer* is one decoded movement of an asset, not a request to the relayer. The
//! decoder's other findings are in two places: `caveats` shape the summary that approvers sign, and
//! `remarks` serve evaluation. `remarks.terms` has the change outputs.

use crate::base::amount::{Amount, decimal};
use crate::base::path::path_text;
use crate::chains::calls::SET_APPROVAL_FOR_ALL;
use crate::chains::family::WalletRef;
use crate::chains::transaction::change::{AddressRole, Change, PAYS_NOBODY};
use crate::chains::transaction::deposit_use::OwnAddress;
use crate::chains::transaction::wording::Wording;
use crate::chains::transaction::{DecodeError, Remarks, Transaction, Transfer, Violation};
use crate::chains::types::{Asset, Kind, Selector};
use crate::rules::document::units::format::network_unit_among;

/// The rules by which outflows are counted. Requests are always signed under `Current`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Counting {
    /// The counting of builds up to 0.1.5, for their receipts. It exempts raw top-ups, and skips
    /// [`add_outflows`]. It also accepts embedded calls that are not decoded, and transfer
    /// authorisations without bounds, as later releases did.
    #[cfg_attr(quorate_node_only, expect(dead_code, reason = "nodes verify no receipts"))]
    Superseded,
    Current,
}

/// Completes a transaction that was decoded for `wallet`.
///
/// # Errors
/// [`DecodeError::Key`] if the wallet's address cannot be derived.
pub(crate) fn add_outflows(
    wallet: &WalletRef<'_>,
    transaction: &mut Transaction,
    remarks: &mut Remarks,
) -> Result<(), DecodeError> {
    count_item_zero(wallet, transaction, remarks);

    // The rest concerns raw requests only. A relayer's transaction must not have an access list,
    // and its change must stay in the wallet.
    if remarks.is_relayed {
        return Ok(());
    }
    // The EVM decoder sets `uncounted_fee` if an access list causes a fee that no limit would see.
    if let Some(violation) = remarks.uncounted_fee.take() {
        remarks.violation.get_or_insert(violation);
    }

    let gains = deposit_gains(wallet, remarks);
    if gains.is_empty() {
        return Ok(());
    }
    remarks.terms.counted_gains =
        gains.iter().map(|(child, change)| (*child, change.gain)).collect();
    add_top_ups(wallet, &gains, transaction)
}

/// Returns the change by which deposit addresses gain, with their indices. A gain of a remote
/// address, or of one above `max_change_index`, is a violation, even if that address has an input:
/// anybody can fund it.
fn deposit_gains(wallet: &WalletRef<'_>, remarks: &mut Remarks) -> Vec<(u32, Change)> {
    let children = wallet.context.policy.and_then(|policy| policy.children);
    let bound = wallet.context.policy.and_then(|policy| policy.max_change_index);
    let mut gains = Vec::new();

    for (path, change) in remarks.terms.change.iter().filter(|(_, change)| change.gain > 0) {
        match AddressRole::of(path, wallet.path, children) {
            AddressRole::Main | AddressRole::NearChange => {}
            AddressRole::FarChange => {
                if let Some(bound) = bound
                    && path.last().is_some_and(|index| *index > bound)
                {
                    remarks.violation.get_or_insert_with(|| above_bound(path, change, bound));
                }
            }
            AddressRole::Deposit(child) => gains.push((child, *change)),
            AddressRole::Remote => {
                remarks.violation.get_or_insert_with(|| Violation {
                    message: format!(
                        "output {} adds to the coins at {}, where wallet software would not find them",
                        change.output,
                        path_text(path)
                    ),
                    remedy: "send the change to the main address or a change address".to_owned(),
                });
            }
        }
    }
    gains
}

fn above_bound(path: &[u32], change: &Change, bound: u32) -> Violation {
    Violation {
        message: format!(
            "output {} is change at {}, above the wallet's max_change_index of {bound}",
            change.output,
            path_text(path)
        ),
        remedy: "send the change to the main address or a lower index, or raise max_change_index"
            .to_owned(),
    }
}

/// Adds each gain as a payment to its deposit address, and says so in the summary.
fn add_top_ups(
    wallet: &WalletRef<'_>,
    gains: &[(u32, Change)],
    transaction: &mut Transaction,
) -> Result<(), DecodeError> {
    let from = wallet.address()?;
    // The zero transfer stands for a transaction that pays nobody.
    transaction.transfers.retain(|transfer| !transfer.is_empty());
    transaction.rendering.retain(|line| line != PAYS_NOBODY);

    let wording =
        Wording::new("{amount} to {to}").counted_as("that customers may be credited with");
    let mut total = Amount::ZERO;
    for (child, change) in gains {
        let amount = Amount::from_u64(change.gain);
        total = total.saturating_add(amount);

        let index = transaction.transfers.len();
        // `sweeps` lists top-ups too. Only its entries for the main address are exempt from limits.
        transaction.caveats.deposit.sweeps.insert(index, OwnAddress::Child(*child));
        transaction.caveats.wordings.insert(index, wording.clone());
        transaction.transfers.push(Transfer {
            kind: Kind::Transfer,
            asset: Asset::Native,
            from,
            to: change.address,
            amount,
            instruction: change.output,
            selector: None,
        });
    }

    let coin = wallet.chain.coin();
    let total = decimal(total, coin.decimals);
    transaction
        .rendering
        .push(format!("deposit addresses gain {total} {}, counted by limits", coin.name));
    // Version 1 of the summary omits top-ups, so approvals of it must not count.
    transaction.caveats.requires_v2 = true;
    Ok(())
}

/// Counts an amount of zero as one, unless the token is known to be divisible. Collections share
/// functions with ERC-20, with an id in place of the amount, so item 0 would be free.
fn count_item_zero(wallet: &WalletRef<'_>, transaction: &Transaction, remarks: &mut Remarks) {
    if wallet.chain.implementation().contracts().is_none() {
        return;
    }
    let assets = wallet.context.policy.map(|policy| policy.assets).unwrap_or_default();

    for (index, transfer) in transaction.transfers.iter().enumerate() {
        if transfer.asset == Asset::Native || !transfer.amount.is_zero() {
            continue;
        }

        let unit = network_unit_among(assets, wallet.chain, transfer.asset);
        let is_divisible = unit.is_some_and(|(_, decimals)| decimals > 0);
        let selector = remarks.calls.path(index).next().and_then(|(_, frame)| frame.selector);
        let revokes_operator = selector == Some(Selector(SET_APPROVAL_FOR_ALL));
        if !is_divisible && !revokes_operator {
            remarks.counted_amounts.insert(index, Amount::from_u64(1));
        }
    }
}
