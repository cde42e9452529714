//! Counts tokens that wrap the native coin against the limits on that coin.
//!
//! Wrapping and unwrapping are free, so a limit on the coin alone would not bound what leaves. Such
//! a transfer keeps its token as its asset, so rules that name the token still allow it.

use std::collections::BTreeSet;

use super::reach::Reach;
use super::request::Request;
use crate::chain::{Address, Asset, Kind};
use crate::chains::{family_of_address, token_address};
use crate::document::{Destinations, Effect, Match, Rule};
use crate::ledger::Debit;

/// Returns the mint of a token that wraps the native coin, one to one.
fn wrapping_mint(asset: Asset) -> Option<Address> {
    let mint = token_address(asset)?;
    family_of_address(&mint).token_accounts()?.native_mints().contains(&mint).then_some(mint)
}

/// Adds a debit of the native coin for each debit of a token that wraps it.
pub(super) fn add_coin_debits(debits: &mut Vec<Debit>) {
    let wrapped = debits.iter().filter(|debit| wrapping_mint(debit.asset).is_some());
    let coins: Vec<_> = wrapped.map(|it| Debit { asset: Asset::Native, ..it.clone() }).collect();
    debits.extend(coins);
}

/// Returns the allow rules that could match the request's wrapped coins if they were paid
/// unwrapped, each with the destinations of those transfers.
pub(super) fn coin_rules<'d>(request: &Request<'d>) -> Vec<(&'d Rule, BTreeSet<Address>)> {
    let wrapped: Vec<(Address, Address)> = (request.debits.iter())
        .filter_map(|debit| debit.destination.zip(wrapping_mint(debit.asset)))
        .collect();
    if wrapped.is_empty() {
        return Vec::new();
    }
    let reach = Reach::default();
    let rules = request.document.rules().iter();
    let rules = rules.filter(|it| it.effect == Effect::Allow && covers_coins(&it.matches, request));
    let with_destinations = rules.map(|rule| {
        let is_reached = |(account, mint): &&(Address, Address)| match &rule.matches.to {
            Destinations::Addresses(named) if request.document.list_of(rule).is_none() => {
                named.contains(account) || named.iter().any(|it| reach.owns(it, *account, *mint))
            }
            // The owner of a token account is unknown, so it may be on any list.
            _ => true,
        };
        (rule, wrapped.iter().filter(is_reached).map(|(to, _)| *to).collect::<BTreeSet<_>>())
    });
    with_destinations.filter(|(_, destinations)| !destinations.is_empty()).collect()
}

/// Returns whether a rule matches a payment of the request's coins, whatever its destination.
fn covers_coins(matches: &Match, request: &Request<'_>) -> bool {
    matches.contracts.is_none()
        && matches.types.is_none()
        && matches.wallets.as_ref().is_none_or(|set| set.contains(&request.wallet.id))
        && matches.initiators.as_ref().is_none_or(|set| set.contains(&request.initiator))
        && matches.kinds.as_ref().is_none_or(|set| set.contains(&Kind::Transfer))
        && matches.assets.as_ref().is_none_or(|set| set.contains(&Asset::Native))
        && matches.amount_over.is_none_or(|over| request.total(Asset::Native) > over)
}
