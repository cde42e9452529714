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
    let mut assets = BTreeSet::new();
    for named in policy.assets().iter().filter(|named| named.chain == chain) {
        assets.insert(named.asset);
    }
    for recipient in policy.addresses().iter().filter(|recipient| recipient.chain == chain) {
        assets.extend(recipient.assets.iter().copied());
    }

    for rule in policy.rules() {
        let is_covered = |wallet: &Wallet| wallet.chain == chain && covers(rule, wallet);
        if rule.effect == Effect::Allow && policy.wallets().values().any(is_covered) {
            assets.extend(rule.matches.assets.iter().flatten().copied());
            assets.extend(rule.limits.iter().filter_map(|limit| limit.asset));
        }
    }

    assets.retain(|asset| token_address(*asset).is_some_and(|token| token.is_on(chain)));
    assets
}
