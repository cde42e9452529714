//! Vaults: addresses of a wallet's own cold storage, which the policy names.
//!
//! Limits count only the fee of a plain payment to one, and budgets nothing. Rules match it like any
//! other payment, so it needs an allow rule, and their approvals and delays apply.

use crate::chains::transaction::{Remarks, Transaction, Transfer};
use crate::rules::deposit::sweep::is_payment;
use crate::rules::document::Wallet;
use crate::rules::reach::Reach;

/// Marks the plain payments to the wallet's vaults, and says so in the summary. Call it after the
/// sweeps are marked.
pub(crate) fn mark(wallet: &Wallet, transaction: &mut Transaction, remarks: &mut Remarks) {
    // A contract that names a recipient need not pay it, and data or a memo may make the recipient
    // pass the funds on.
    let is_direct =
        remarks.is_plain_transfer || wallet.chain.implementation().contracts().is_none();
    if wallet.vaults.is_empty() || !is_direct || remarks.has_data || transaction.caveats.has_memo {
        return;
    }

    let reach = Reach::default();
    let reaches_vault = |transfer: &Transfer| {
        if remarks.names_owners {
            wallet.vaults.contains(&transfer.to)
        } else {
            reach.is_to_one(&wallet.vaults, transfer)
        }
    };
    // A payment that names a deposit address counts, because a customer may be credited with it.
    let is_own = |index: &usize| transaction.caveats.deposit.sweeps.contains_key(index);
    let payments = transaction.transfers.iter().enumerate().filter(|(index, transfer)| {
        is_payment(transfer.kind)
            && !is_own(index)
            && !remarks.rent_transfers.contains(&transfer.instruction)
            && reaches_vault(transfer)
    });
    let payments: Vec<_> = payments.map(|(index, transfer)| (index, transfer.to)).collect();

    for (index, to) in payments {
        remarks.vault_payments.insert(index);
        transaction.rendering.push(format!("{to} is a vault of the wallet, exempt from limits"));
        transaction.caveats.requires_v2 = true;
    }
}
