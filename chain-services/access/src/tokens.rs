//! The tokens that a policy trusts. Any contract can emit events, so no others count.

use std::collections::BTreeSet;

use quorate_policy::{
    chain::{Asset, Chain, token_address},
    document::{Document, Effect, Rule, Wallet},
};

/// Returns whether a rule can apply to a wallet.
pub fn covers(rule: &Rule, wallet: &Wallet) -> bool {
    rule.matches.wallets.as_ref().is_none_or(|wallets| wallets.contains(&wallet.id))
}

/// Returns the tokens of a chain that the policy names, lists a recipient for, or allows.
pub fn known_tokens(policy: &Document, chain: Chain) -> BTreeSet<Asset> {
    let named = policy.assets().iter().filter(|it| it.chain == chain).map(|it| it.asset);
    let listed = policy.addresses().iter().filter(|it| it.chain == chain);
    let wallets = || policy.wallets().values().filter(|wallet| wallet.chain == chain);
    let rules = policy.rules().iter().filter(|rule| rule.effect == Effect::Allow);
    let rules = rules.filter(|rule| wallets().any(|wallet| covers(rule, wallet)));
    let allowed = rules.flat_map(|rule| {
        let limited = rule.limits.iter().filter_map(|limit| limit.asset);
        rule.matches.assets.iter().flatten().copied().chain(limited)
    });
    let all = named.chain(listed.flat_map(|it| it.assets.iter().copied())).chain(allowed);
    all.filter(|asset| token_address(*asset).is_some_and(|token| token.is_on(chain))).collect()
}
