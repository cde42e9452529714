//! Finds the outflows and deposits of one transaction.

use std::collections::{BTreeMap, HashMap, HashSet};

use ::bitcoin::Transaction;
use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset, Chain},
};

use super::{
    WatchedCoin, address_of,
    changes::{Payment, add_spend},
    spent_script,
};
use crate::{
    changes::{Cause, ChangeLog},
    directory::Directory,
    movement::{Block, Movement, MovementKind, fingerprint},
};

/// The most senders or recipients that are kept of one transaction.
const MAX_COUNTERPARTIES: usize = 256;

fn distinct(addresses: impl Iterator<Item = Address>) -> Vec<Address> {
    let mut seen = HashSet::new();
    addresses.filter(|address| seen.insert(*address)).take(MAX_COUNTERPARTIES).collect()
}

/// Adds a transaction's outflows, deposits and changes. `spent` holds the watched coins that its
/// block spends.
pub(super) fn add_transaction(
    directory: &Directory,
    tx: &Transaction,
    spent: &HashMap<String, WatchedCoin>,
    block: &mut Block,
) {
    let mut inputs = Vec::new();
    // Most blocks spend no watched coin, and formatting every outpoint is slow.
    if !spent.is_empty() {
        let coins =
            tx.input.iter().filter_map(|input| spent.get(&input.previous_output.to_string()));
        inputs.extend(coins.filter(|coin| directory.has(coin.address)));
    }
    if inputs.is_empty() && !outputs(directory.chain, tx).any(|(to, _)| directory.has(to)) {
        return;
    }

    let log = &mut ChangeLog { directory, transaction: tx.compute_txid().to_string(), block };
    add_outflows(tx, &inputs, log);
    let senders = known_senders(directory.chain, tx, spent);
    let payments = add_deposits(tx, &inputs, &senders, log);

    if !inputs.is_empty() {
        let is_sole_sender = inputs.len() == tx.input.len();
        return add_spend(log, &inputs, is_sole_sender, &payments);
    }
    let cause = if tx.is_coinbase() { Cause::Immature } else { Cause::Transfer };
    for Payment { to, value, deposit } in payments {
        if let Some(to) = to {
            let gain = (Asset::Native, Amount::from(value).into());
            log.add(to, gain, cause, senders.first().copied(), deposit);
        }
    }
}

/// Returns the recipient and the value of each output that has an address.
fn outputs(chain: Chain, tx: &Transaction) -> impl Iterator<Item = (Address, u64)> {
    tx.output.iter().filter_map(move |output| {
        Some((address_of(chain, &output.script_pubkey)?, output.value.to_sat()))
    })
}

/// Returns the addresses of the inputs that are watched or reveal their script.
fn known_senders(
    chain: Chain,
    tx: &Transaction,
    spent: &HashMap<String, WatchedCoin>,
) -> Vec<Address> {
    if tx.is_coinbase() {
        return Vec::new();
    }
    distinct(tx.input.iter().filter_map(
        |input| match spent.get(&input.previous_output.to_string()) {
            Some(coin) => Some(coin.address),
            None => address_of(chain, &spent_script(input)?),
        },
    ))
}

/// Adds one outflow for each wallet whose coins a transaction spends. It names the wallet's first
/// input, and the amount that does not return to the wallet.
fn add_outflows(tx: &Transaction, inputs: &[&WatchedCoin], log: &mut ChangeLog<'_>) {
    let directory = log.directory;
    let mut by_wallet: BTreeMap<Option<&str>, Vec<&WatchedCoin>> = BTreeMap::new();
    for coin in inputs {
        by_wallet.entry(directory.wallet(coin.address)).or_default().push(coin);
    }

    for (wallet, coins) in by_wallet {
        let Some(first) = coins.first() else { continue };
        let mut amount = coins.iter().map(|coin| coin.value).fold(0, u64::saturating_add);
        let mut recipients = Vec::new();
        for (to, value) in outputs(directory.chain, tx) {
            if directory.wallet(to) == wallet {
                amount = amount.saturating_sub(value);
            } else {
                recipients.push(to);
            }
        }

        let value = (Asset::Native, amount.into());
        let recipients = distinct(recipients.into_iter());
        let txid = &log.transaction;
        let exact = Some(fingerprint(directory.chain, txid.as_bytes()));
        let outflow =
            Movement::new(MovementKind::Transaction, first.address, txid, value, recipients);
        log.add_movement(Movement { exact, ..outflow });
    }
}

/// Adds a transaction's deposits, and returns its outputs that have a value. Within a wallet, only
/// an output to a deposit address that is not among the inputs is a deposit.
fn add_deposits(
    tx: &Transaction,
    inputs: &[&WatchedCoin],
    senders: &[Address],
    log: &mut ChangeLog<'_>,
) -> Vec<Payment> {
    let directory = log.directory;
    let input_addresses = || inputs.iter().map(|coin| coin.address);
    let spenders: HashSet<Address> = input_addresses().collect();
    let spending_wallets: HashSet<&str> =
        input_addresses().filter_map(|address| directory.wallet(address)).collect();
    // The watched senders mark a deposit as internal, so the bound must not cut them off.
    let own_first = distinct(input_addresses().chain(senders.iter().copied()));

    let senders_of_deposit = |to: Address| {
        if !spending_wallets.contains(directory.wallet(to)?) {
            Some(senders)
        } else if directory.is_deposit_address(to) && !spenders.contains(&to) {
            Some(own_first.as_slice())
        } else {
            None
        }
    };

    let mut payments = Vec::new();
    for output in tx.output.iter().filter(|output| output.value.to_sat() > 0) {
        let to = address_of(directory.chain, &output.script_pubkey);
        let value = output.value.to_sat();
        let mut deposit = None;
        if let Some(to) = to
            && let Some(from) = senders_of_deposit(to)
        {
            let coins = (Asset::Native, value.into());
            let from = from.iter().copied();
            let movement = Movement::new(MovementKind::Deposit, to, &log.transaction, coins, from);
            deposit = Some(log.add_movement(movement));
        }
        payments.push(Payment { to, value, deposit });
    }
    payments
}
