//! Finds changes of rules after which the decoder stops or counts less; see [`PolicyQueries`].
//! Builds know different contracts, so these are refused instead of being classified.

use std::collections::BTreeSet;

use crate::chains::context::queries::PolicyQueries;
use crate::chains::types::Kind;
use crate::rules::decode::context::queries::{bounded_assets, own_rules};
use crate::rules::document::{Document, Effect, Match, Rule, Scope, Wallet};

/// Returns the way in which a wallet's calls are decoded less strictly under `new`, if any.
pub(super) fn weaker_decoding(old: &Document, new: &Document, wallet: &Wallet) -> Option<String> {
    let (id, contracts) = (&wallet.id, wallet.chain.implementation().contracts()?);
    let is_total = |it: &Rule| Match { wallets: None, ..it.matches.clone() } == Match::default();
    if own_rules(new, id).all(|it| it.effect == Effect::Deny)
        || own_rules(new, id).any(|it| it.effect == Effect::Deny && is_total(it))
    {
        return None;
    }
    if let Some(token) = contracts.coin_token(wallet.chain)
        && let Some(rule) = old.restricts_token_only(id, token)
    {
        // A restriction outlives the version, whether or not `new` has it yet.
        let has_own = |document: &Document| {
            let found = document.restricts_token_only(id, token);
            document.rules().iter().any(|it| Some(&it.id) == found)
        };
        if (has_own(old) && !has_own(new)) || (new.names_coin(id) && !old.names_coin(id)) {
            return Some(format!("rule {rule} no longer stops calls of the coin's token contract"));
        }
    }
    let [before, after] =
        [old, new].map(|it| BTreeSet::from_iter(own_rules(it, id).flat_map(bounded_assets)));
    let is_named =
        |asset| new.assets().iter().any(|it| (it.chain, it.asset) == (wallet.chain, asset));
    let limits = new.rules().iter().chain(old.bounds()).flat_map(|rule| &rule.limits);
    let shared = limits.filter(|it| matches!(it.scope, Scope::Asset | Scope::Destination));
    let mut tokens =
        shared.filter_map(|it| it.max.and(it.asset)).filter(|it| Kind::Erc20Transfer.moves(it));
    let token = tokens.find(|it| before.contains(it) && !after.contains(it) && !is_named(*it))?;
    Some(format!("a shared limit may count wallet {id}'s payments of {token} as single items"))
}
