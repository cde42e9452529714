//! Finds changes of rules after which the decoder stops or counts less; see [`PolicyQueries`].
//! Builds know different contracts, so these are refused instead of being classified.
//!
//! Two decisions of the EVM decoder depend on the rules. On a chain whose coin also has a token
//! contract, a rule that restricts only that token stops calls of the contract. And a token that no
//! `[[asset]]` names and no rule bounds may be counted as a collection of single items.

use std::collections::BTreeSet;

use crate::chains::context::queries::PolicyQueries;
use crate::chains::types::{Asset, Kind};
use crate::rules::decode::context::queries::{bounded_assets, own_rules};
use crate::rules::document::{Document, Effect, Match, Rule, Wallet};

/// Returns the way in which a wallet's calls are decoded less strictly under `new`, if any.
pub(super) fn weaker_decoding(old: &Document, new: &Document, wallet: &Wallet) -> Option<String> {
    let id = &wallet.id;
    let contracts = wallet.chain.implementation().contracts()?;

    // A wallet that can sign nothing is unaffected by its decoding.
    let matches_everything =
        |rule: &Rule| Match { wallets: None, ..rule.matches.clone() } == Match::default();
    if own_rules(new, id).all(|rule| rule.effect == Effect::Deny)
        || own_rules(new, id).any(|rule| rule.effect == Effect::Deny && matches_everything(rule))
    {
        return None;
    }

    if let Some(token) = contracts.coin_token(wallet.chain)
        && let Some(rule) = old.restricts_token_only(id, token)
    {
        // A restriction outlives the version, whether or not `new` has it yet.
        let has_own = |document: &Document| {
            let found = document.restricts_token_only(id, token);
            document.rules().iter().any(|own| Some(&own.id) == found)
        };
        if (has_own(old) && !has_own(new)) || (new.names_coin(id) && !old.names_coin(id)) {
            return Some(format!("rule {rule} no longer stops calls of the coin's token contract"));
        }
    }

    let [before, after] = [old, new]
        .map(|document| BTreeSet::from_iter(own_rules(document, id).flat_map(bounded_assets)));
    let is_named = |asset| {
        new.assets().iter().any(|entry| (entry.chain, entry.asset) == (wallet.chain, asset))
    };
    let allowing = Vec::from_iter(own_rules(new, id).filter(|rule| rule.effect == Effect::Allow));
    let token = before.difference(&after).copied().find(|token| {
        Kind::Erc20Transfer.moves(token)
            && !is_named(*token)
            && allowing.iter().any(|rule| may_allow_transfer(rule, wallet, *token))
    })?;
    Some(format!(
        "{token} has no [[asset]], so wallet {id}'s payments of it may count as single items"
    ))
}

/// Returns whether an allow rule may allow a transfer of an ERC-20 token. A rule for a call or for
/// typed data can allow the transfers inside it, whatever their kind and asset.
fn may_allow_transfer(rule: &Rule, wallet: &Wallet, token: Asset) -> bool {
    let Match { kinds, assets, contracts, types, .. } = &rule.matches;
    let matches_transfer = wallet.kinds.contains(&Kind::Erc20Transfer)
        && kinds.as_ref().is_none_or(|kinds| kinds.contains(&Kind::Erc20Transfer))
        && assets.as_ref().is_none_or(|assets| assets.contains(&token));
    matches_transfer || contracts.is_specified() || types.is_some()
}
