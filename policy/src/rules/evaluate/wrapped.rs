//! Applies the rules on a native coin to the tokens that wrap it.
//!
//! A payment of wrapped coins meets every condition and deny rule that the same payment of the coin
//! would meet, because wrapping and unwrapping need no rule for payments. It keeps its token as its
//! asset, so only a rule that matches the token allows it.
//!
//! WETH and its like are ordinary tokens: wrapping is itself a payment of the coin to the contract.

use super::request::Request;
use crate::chains::transaction::Transfer;
use crate::chains::types::{Asset, Kind};
use crate::chains::wrapping_mint;
use crate::rules::document::{Destinations, Match, Rule};
use crate::rules::ledger::Debit;
use crate::rules::reach::Reach;

/// Adds a debit of the native coin for each debit of a token that wraps it.
pub(super) fn add_coin_debits(debits: &mut Vec<Debit>) {
    let wrapped = debits.iter().filter(|debit| wrapping_mint(debit.asset).is_some());
    let coins: Vec<_> =
        wrapped.map(|debit| Debit { asset: Asset::Native, ..debit.clone() }).collect();
    debits.extend(coins);
}

/// Returns whether a transfer moves wrapped coins, and a rule for the request's wallet and
/// initiator could match it if they were paid unwrapped.
pub(super) fn matches_as_coin(
    rule: &Rule,
    request: &Request<'_>,
    transfer: &Transfer,
    reach: &Reach,
) -> bool {
    let matches = &rule.matches;
    let to = transfer.to;
    let is_reached = |mint| match &matches.to {
        Destinations::Addresses(named) => {
            named.contains(&to) || named.iter().any(|owner| reach.owns(owner, to, mint))
        }
        // The owner of a token account is unknown, so it may be on any list.
        Destinations::List(_) | Destinations::Allowlist | Destinations::Any => true,
    };
    wrapping_mint(transfer.asset).is_some_and(|mint| {
        covers_coins(matches)
            && matches.amount_over.is_none_or(|over| request.total(Asset::Native) > over)
            && is_reached(mint)
    })
}

/// Returns whether the kinds and assets of a match include plain payments of the native coin.
pub(crate) fn covers_coins(matches: &Match) -> bool {
    !matches.contracts.is_specified()
        && matches.kinds.as_ref().is_none_or(|set| set.contains(&Kind::Transfer))
        && matches.assets.as_ref().is_none_or(|set| set.contains(&Asset::Native))
}
