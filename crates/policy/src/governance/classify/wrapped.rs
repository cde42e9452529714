//! Compares the limits on a native coin that also bound its wrapped form; see `evaluate::wrapped`.

use std::collections::BTreeSet;

use crate::chain::{Asset, Kind};
use crate::chains::token_at;
use crate::document::{Destinations, Document, Limit, Rule, Wallet};
use crate::id::WalletId;
use crate::time::Period;

/// Reduces a rule to the limits that it imposes on wrapped coins; `None` if there are none.
pub(super) fn coin_limits(rule: &Rule) -> Option<Rule> {
    let matches = &rule.matches;
    let covers_coins = matches.contracts.is_none()
        && matches.kinds.as_ref().is_none_or(|kinds| kinds.contains(&Kind::Transfer))
        && matches.assets.as_ref().is_none_or(|assets| assets.contains(&Asset::Native));
    let limits = rule.limits.iter().filter(|limit| limit.asset == Some(Asset::Native));
    let limits: Vec<Limit> = limits.cloned().collect();
    (covers_coins && !limits.is_empty()).then(|| Rule {
        limits,
        require: Vec::new(),
        delay: Period::default(),
        expires: None,
        ..rule.clone()
    })
}

/// Returns the wallets from which an allow rule can pay wrapped coins.
pub(super) fn wrapped_payers<'d>(document: &'d Document, rule: &Rule) -> BTreeSet<&'d WalletId> {
    let matches = &rule.matches;
    if matches.contracts.is_some() {
        return BTreeSet::new();
    }
    let wrapped = |wallet: &Wallet| {
        let hook = wallet.chain.implementation().token_accounts();
        hook.into_iter().flat_map(|hook| hook.native_mints()).filter_map(|mint| token_at(*mint))
    };
    let is_allowed = |asset: &Asset| {
        matches.assets.as_ref().is_none_or(|assets| assets.contains(asset))
            && document.list_of(rule).is_none_or(|list| list.assets.contains(asset))
            && (matches.to != Destinations::Allowlist
                || document.addresses().iter().any(|entry| entry.assets.contains(asset)))
    };
    let assets: BTreeSet<Asset> = document.wallets_matching(matches).flat_map(wrapped).collect();
    let assets: BTreeSet<Asset> = assets.into_iter().filter(is_allowed).collect();
    let pays = |wallet: &&Wallet| {
        let named = |kind: &&Kind| matches.kinds.as_ref().is_none_or(|kinds| kinds.contains(kind));
        let moves = |asset: Asset| wallet.kinds.iter().filter(named).any(|kind| kind.moves(&asset));
        wrapped(wallet).filter(|asset| assets.contains(asset)).any(moves)
    };
    document.wallets_matching(matches).filter(pays).map(|wallet| &wallet.id).collect()
}
