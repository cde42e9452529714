//! Answers the questions of decoders from the policy document.
//!
//! A decoder cannot read the document, but some EVM calls are decoded according to it: a rule can
//! define a function, or depend on the amount of a token. The *coin* is the native asset of a
//! chain.

use crate::base::id::{RuleId, WalletId};
use crate::chains::calls::definition::FunctionDefinition;
use crate::chains::context::queries::PolicyQueries;
use crate::chains::types::{Address, Asset, Selector};
use crate::rules::document::{Document, Effect, Rule};

impl PolicyQueries for Document {
    fn paths_of_key(&self, key_id: &[u8; 32]) -> Vec<&[u32]> {
        let wallets = self.wallets().values().filter(|wallet| wallet.key_id == *key_id);
        wallets.map(|wallet| wallet.path.as_slice()).collect()
    }

    fn function(
        &self,
        wallet: &WalletId,
        contract: &Address,
        selector: Selector,
    ) -> Option<FunctionDefinition<'_>> {
        self.function_definition(wallet, contract, selector)
    }

    fn names_coin(&self, wallet: &WalletId) -> bool {
        own_rules(self, wallet)
            .any(|rule| limits(rule, Asset::Native) || matches(rule, Asset::Native))
    }

    /// Returns a rule that limits or restricts the token but not the coin.
    fn restricts_token_only(&self, wallet: &WalletId, token: Asset) -> Option<&RuleId> {
        let rule = own_rules(self, wallet).chain(restrictions_of(self, wallet)).find(|rule| {
            let has_conditions = rule.effect == Effect::Deny
                || !rule.require.is_empty()
                || !rule.limits.is_empty()
                || rule.hours.is_some()
                || rule.delay.as_ms() > 0;
            (limits(rule, token) && !limits(rule, Asset::Native))
                || (has_conditions && matches(rule, token) && !matches(rule, Asset::Native))
        });
        rule.map(|rule| &rule.id)
    }

    fn bounds_amount(&self, wallet: &WalletId, asset: Asset) -> bool {
        own_rules(self, wallet).flat_map(bounded_assets).any(|bounded| bounded == asset)
    }

    fn restricts_amount(&self, wallet: &WalletId, asset: Asset) -> bool {
        restrictions_of(self, wallet).flat_map(bounded_assets).any(|bounded| bounded == asset)
    }
}

/// Returns the assets on whose amounts a rule depends.
pub(crate) fn bounded_assets(rule: &Rule) -> impl Iterator<Item = Asset> {
    let over = rule.matches.amount_over.and(rule.matches.assets.as_ref());
    let limited = rule.limits.iter().filter_map(|limit| limit.max.and(limit.asset));
    over.into_iter().flatten().copied().chain(limited)
}

/// Returns the rules that cover a wallet, without restrictions.
pub(crate) fn own_rules<'d>(policy: &'d Document, id: &WalletId) -> impl Iterator<Item = &'d Rule> {
    policy.rules().iter().filter(|rule| covers(rule, id))
}

/// Returns the restrictions that cover a wallet.
fn restrictions_of<'d>(policy: &'d Document, id: &WalletId) -> impl Iterator<Item = &'d Rule> {
    policy
        .restrictions()
        .bounds()
        .chain(policy.restrictions().denies())
        .filter(|rule| covers(rule, id))
}

fn covers(rule: &Rule, wallet: &WalletId) -> bool {
    rule.matches.wallets.as_ref().is_none_or(|ids| ids.contains(wallet))
}

/// Returns whether a rule has a limit on an asset.
fn limits(rule: &Rule, asset: Asset) -> bool {
    rule.limits.iter().any(|limit| limit.asset == Some(asset))
}

/// Returns whether a rule matches an asset by name.
fn matches(rule: &Rule, asset: Asset) -> bool {
    rule.matches.assets.as_ref().is_some_and(|assets| assets.contains(&asset))
}
