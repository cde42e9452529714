//! Finds the rules that govern wrapped coins; see `evaluate::wrapped`.
//!
//! A *wrapped coin* is a token that stands for a chain's native coin, such as wrapped SOL. The
//! conditions of rules on the coin also apply to it, so removing such a rule loosens the policy if
//! another rule can still pay the token. Under the *legacy* semantics of older builds, only the
//! limits apply.

use std::collections::BTreeSet;

use crate::base::id::WalletId;
use crate::chains::token_at;
use crate::chains::types::{Asset, Kind};
use crate::rules::document::legacy::Semantics;
use crate::rules::document::{Destinations, Document, Limit, Rule, Wallet};

/// Reduces a rule on the coin to the limits that legacy semantics impose on wrapped coins.
pub(super) fn coin_limits(rule: &Rule) -> Rule {
    let limits = rule.limits.iter().filter(|limit| limit.asset == Some(Asset::Native));
    let limits: Vec<Limit> = limits.cloned().collect();
    Rule {
        limits,
        effect: rule.effect,
        matches: rule.matches.clone(),
        target: rule.target.clone(),
        ..Rule::requiring(rule.id.clone(), Vec::new())
    }
}

/// Returns the wallets from which an allow rule can pay wrapped coins.
pub(crate) fn wrapped_payers<'d>(
    document: &'d Document,
    rule: &Rule,
    semantics: Semantics,
) -> BTreeSet<&'d WalletId> {
    let matches = &rule.matches;
    if matches.contracts.is_specified() {
        return BTreeSet::new();
    }

    let wrapped = |wallet: &Wallet| {
        let hook = wallet.chain.implementation().token_accounts();
        hook.into_iter().flat_map(|hook| hook.native_mints()).filter_map(|mint| token_at(*mint))
    };
    let is_listed = |asset: &Asset| {
        document.list_of(rule).is_none_or(|list| list.assets.contains(asset))
            && (matches.to != Destinations::Allowlist
                || document.addresses().iter().any(|entry| entry.assets.contains(asset)))
    };
    let assets: BTreeSet<Asset> = document.wallets_matching(matches).flat_map(wrapped).collect();
    let listed: BTreeSet<Asset> = assets.into_iter().filter(is_listed).collect();

    let pays = |wallet: &&Wallet| {
        let named = |kind: &&Kind| matches.kinds.as_ref().is_none_or(|kinds| kinds.contains(kind));
        let moves = |asset: Asset| wallet.kinds.iter().filter(named).any(|kind| kind.moves(&asset));
        // A sweep needs no list entry. It is exempt from limits, but not from other conditions.
        let sweeps = semantics == Semantics::Current && wallet.children.is_some();
        let is_allowed = |asset: &Asset| {
            matches.assets.as_ref().is_none_or(|assets| assets.contains(asset))
                && (sweeps || listed.contains(asset))
        };
        wrapped(wallet).filter(is_allowed).any(moves)
    };
    document.wallets_matching(matches).filter(pays).map(|wallet| &wallet.id).collect()
}
