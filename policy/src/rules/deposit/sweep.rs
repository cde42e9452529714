//! Recognises sweeps: transfers between a wallet's main address and its deposit addresses.
//!
//! A *child* is the derived key of a deposit address. A request names its sending and receiving
//! children by index, and this module derives their addresses itself, because a sweep can be exempt
//! from limits. A *violation* makes the evaluator deny the request, whatever the rules say.

use std::collections::BTreeMap;

use super::Sender;
use crate::base::path::path_text;
use crate::chains::family::WalletRef;
use crate::chains::transaction::deposit_use::OwnAddress;
use crate::chains::transaction::{DecodeError, Remarks, Transaction, Transfer, Violation};
use crate::chains::types::{Address, Asset, Kind};
use crate::chains::{token_accounts, token_address};

/// Marks the sweeps of a transaction that was decoded for `wallet`, and checks it against the
/// children that its request names. Does nothing if the request names none.
///
/// # Errors
/// [`DecodeError::Key`] if an address cannot be derived.
pub(crate) fn mark(
    sender: &Sender<'_>,
    wallet: &WalletRef<'_>,
    transaction: &mut Transaction,
    remarks: &mut Remarks,
) -> Result<(), DecodeError> {
    let Some(children) = sender.children else {
        return Ok(());
    };

    let address_at = |path: &[u32]| WalletRef { path, ..*wallet }.address();
    let from = wallet.address()?;
    let main = address_at(&sender.wallet.path)?;
    let mut recipients = Vec::from_iter(sender.child.map(|_| (OwnAddress::Main, main)));
    if let Some(index) = sender.to_child {
        let path = children.path_of(index).ok_or(DecodeError::Key)?;
        recipients.push((OwnAddress::Child(index), address_at(&path)?));
    }

    // On a chain with contracts, only a plain transfer can be a sweep. A contract that names a
    // recipient need not pay it: it may be a bridge or a staking contract.
    let is_direct =
        remarks.is_plain_transfer || wallet.chain.implementation().contracts().is_none();
    let belongs_to = |owner, asset, account| {
        if remarks.names_owners { account == owner } else { holds(owner, asset, account) }
    };

    let transfers = transaction.transfers.iter().enumerate();
    let sweeps: BTreeMap<usize, OwnAddress> = transfers
        .filter(|(_, transfer)| {
            is_direct
                && is_payment(transfer.kind)
                && belongs_to(from, transfer.asset, transfer.from)
        })
        .filter(|(_, transfer)| !remarks.rent_transfers.contains(&transfer.instruction))
        .filter_map(|(index, transfer)| {
            let mut own = recipients.iter();
            own.find(|(_, owner)| belongs_to(*owner, transfer.asset, transfer.to))
                .map(|(recipient, _)| (index, *recipient))
        })
        .collect();

    // Only sweeps to the main address are exempt, except in the receipts of older builds.
    let deposit = &mut transaction.caveats.deposit;
    deposit.child = sender.child;
    deposit.sweeps.extend(sweeps);
    match deposit.sweeps.keys().filter(|index| deposit.is_exempt(**index)).count() {
        0 => {}
        1 => transaction.rendering.push("1 sweep within the wallet, exempt from limits".to_owned()),
        count => transaction
            .rendering
            .push(format!("{count} sweeps within the wallet, exempt from limits")),
    }
    transaction.caveats.requires_v2 = true;

    if remarks.violation.is_none() {
        remarks.violation = check_inputs(sender, transaction)
            .or_else(|| check_fee_payer(from, main, remarks))
            .or_else(|| check_recipient(sender, transaction));
    }
    Ok(())
}

/// Returns whether a kind is a plain payment of coins or tokens.
pub(crate) const fn is_payment(kind: Kind) -> bool {
    matches!(kind.class(), Kind::Transfer | Kind::Erc20Transfer | Kind::SplTransfer)
}

/// Returns whether `account` is where `owner` keeps an asset: its address, or on a chain with token
/// accounts the one derived from it. Any other token account could belong to anybody.
pub(crate) fn holds(owner: Address, asset: Asset, account: Address) -> bool {
    let accounts = token_address(asset).into_iter().flat_map(|mint| token_accounts(owner, mint));
    let mut accounts = accounts.peekable();
    if accounts.peek().is_none() {
        account == owner
    } else {
        accounts.any(|derived| derived == account)
    }
}

/// Requires that every signature is made by the child that the request names.
fn check_inputs(sender: &Sender<'_>, transaction: &Transaction) -> Option<Violation> {
    let index = sender.child?;
    let path = sender.children?.path_of(index)?;
    let other = transaction.tasks.iter().find(|task| task.path != path)?;
    Some(Violation {
        message: format!(
            "an input at {} does not belong to deposit address {index}",
            path_text(&other.path)
        ),
        remedy: "omit the child to spend from several addresses of the wallet".to_owned(),
    })
}

/// Refuses a transaction that would need the signatures of a child and of the main address.
fn check_fee_payer(from: Address, main: Address, remarks: &Remarks) -> Option<Violation> {
    (from != main && remarks.fee_payer == Some(main)).then(|| Violation {
        message: "the wallet's main address cannot pay the fee of a deposit address: a request is signed by one key"
            .to_owned(),
        remedy: "fund the deposit address and let it pay the fee, or use a fee payer outside the cluster"
            .to_owned(),
    })
}

/// Requires a sweep to the receiving child, since approvers read its index in the request. A
/// cancellation is exempt: it must have the selector of the request that it replaces.
fn check_recipient(sender: &Sender<'_>, transaction: &Transaction) -> Option<Violation> {
    let recipient = OwnAddress::Child(sender.to_child?);
    let is_paid = transaction.caveats.deposit.sweeps.values().any(|own| *own == recipient);
    let is_cancellation = transaction.transfers.iter().all(Transfer::is_empty);
    (!is_paid && !is_cancellation).then(|| Violation {
        message: format!("the request names {recipient} as its recipient, but the transaction has no plain transfer to it"),
        remedy: "check the index and the recipient's address, or omit the receiving child".to_owned(),
    })
}
