//! Describes a transaction as transfers between addresses, which Bitcoin itself does not have.
//!
//! The changes of each watched address add up to its outputs less its inputs. The watched inputs
//! move to one hub address, which pays each output and the fee. If others supply inputs too, nobody
//! can tell who paid what, so the hub has one change for the rest.

use std::collections::BTreeMap;

use quorate_policy::{
    amount::Amount,
    chain::{Address, Asset},
};
use quorate_proto::books::SignedAmount;

use super::WatchedCoin;
use crate::{
    changes::{Cause, ChangeLog},
    directory::Directory,
};

/// An output with a value.
pub(super) struct Payment {
    /// `None` for a script without an address.
    pub(super) to: Option<Address>,
    pub(super) value: u64,
    /// The position of its deposit among the block's movements.
    pub(super) deposit: Option<usize>,
}

fn coins(satoshi: u64) -> SignedAmount {
    Amount::from(satoshi).into()
}

/// Prefers a main or change address of the sending wallet to a deposit address, and an input to an
/// output.
fn hub(directory: &Directory, inputs: &[&WatchedCoin], outputs: &[Payment]) -> Option<Address> {
    let first = inputs.first()?.address;
    let mut all =
        inputs.iter().map(|coin| coin.address).chain(outputs.iter().filter_map(|output| output.to));
    let is_hub = |address: &Address| {
        directory.wallet(*address) == directory.wallet(first)
            && !directory.is_deposit_address(*address)
    };
    Some(all.find(is_hub).unwrap_or(first))
}

/// Records a transaction that spends watched coins. `is_sole_sender` says that it spends no others.
pub(super) fn add_spend(
    log: &mut ChangeLog<'_>,
    inputs: &[&WatchedCoin],
    is_sole_sender: bool,
    outputs: &[Payment],
) {
    let directory = log.directory;
    let Some(hub) = hub(directory, inputs, outputs) else { return };

    // An output to the address of an input is its change.
    let mut contributions = BTreeMap::from([(hub, SignedAmount::ZERO)]);
    for coin in inputs {
        let total = contributions.entry(coin.address).or_default();
        *total = total.saturating_add(coins(coin.value));
    }
    let mut payments = Vec::new();
    for output in outputs {
        match output.to.and_then(|to| contributions.get_mut(&to)) {
            Some(total) => *total = total.saturating_sub(coins(output.value)),
            None => payments.push(output),
        }
    }

    let mut add = |address, amount, cause, counterparty, deposit| {
        log.add(address, (Asset::Native, amount), cause, counterparty, deposit);
    };
    for (address, amount) in contributions.iter().filter(|(address, _)| **address != hub) {
        add(*address, amount.negated(), Cause::Transfer, Some(hub), None);
        add(hub, *amount, Cause::Transfer, Some(*address), None);
    }

    let mut rest: SignedAmount = contributions.into_values().sum();
    let paid: SignedAmount = payments.iter().map(|payment| coins(payment.value)).sum();
    // A coin that only its witness has revealed has no known value.
    let knows_fee = is_sole_sender
        && inputs.iter().all(|coin| coin.value > 0)
        && !rest.saturating_sub(paid).is_negative();

    let (itemized, others): (Vec<&Payment>, Vec<&Payment>) = payments
        .into_iter()
        .partition(|payment| knows_fee || payment.to.is_some_and(|to| directory.has(to)));
    for &Payment { to, value, deposit } in itemized {
        add(hub, coins(value).negated(), Cause::Transfer, to, None);
        if let Some(to) = to {
            add(to, coins(value), Cause::Transfer, Some(hub), deposit);
        }
        rest = rest.saturating_sub(coins(value));
    }

    let (cause, recipient) = match others.as_slice() {
        _ if knows_fee => (Cause::Fee, None),
        [only] if rest.is_positive() => (Cause::Transfer, only.to),
        _ => (Cause::Transfer, None),
    };
    add(hub, rest.negated(), cause, recipient, None);
}
