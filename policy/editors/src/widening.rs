//! Keeps existing rules from bypassing the limit of a new wallet or token.
//!
//! A rule that omits `wallet`, `kind` or `asset` also matches wallets and tokens that are added
//! later, and would allow them without their limit.

use std::collections::{BTreeMap, BTreeSet};

use quorate_policy::{
    chain::Asset,
    document::{Destinations, Document, Match, Rule, Wallet},
    id::WalletId,
};

use crate::{Cause, EditError, grants, listed};

/// Something that a rule lets a wallet pay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Grant {
    AnyToken,
    Asset(Asset),
}

/// Returns what the rule lets the wallet pay, each with a number that grows with its recipients.
fn granted(document: &Document, rule: &Rule, wallet: &Wallet) -> BTreeMap<Grant, usize> {
    let mut counts = BTreeMap::<Grant, usize>::new();
    let named: Vec<Asset> = match (document.list_of(rule), &rule.matches) {
        (Some(list), _) if list.chains.contains(&wallet.chain) => {
            list.assets.iter().copied().collect()
        }
        (Some(_), _) => Vec::new(),
        (None, Match { to: Destinations::Allowlist, .. }) => {
            let entries = document.addresses().iter().filter(|entry| entry.chain == wallet.chain);
            entries.flat_map(|entry| &entry.assets).copied().collect()
        }
        (None, Match { assets: Some(assets), .. }) => assets.iter().copied().collect(),
        (None, _) => {
            if grants::kinds(rule, wallet).any(|kind| !kind.moves(&Asset::Native)) {
                counts.insert(Grant::AnyToken, 1);
            }
            vec![Asset::Native]
        }
    };

    for asset in named.into_iter().filter(|asset| grants::moves(rule, wallet, *asset)) {
        let count = counts.entry(Grant::Asset(asset)).or_default();
        *count = count.saturating_add(1);
    }
    counts
}

/// Refuses an edit after which an existing rule allows more than before, except for payments of
/// `wallet` that the first new rule, which has the limit, also matches. The edit must only append.
pub(crate) fn check(
    before: &Document,
    after: &Document,
    wallet: &WalletId,
) -> Result<(), EditError> {
    let limiting_rule = after.rules().get(before.rules().len());
    let mut widened = Vec::new();
    let mut rules = Vec::new();
    for (old_rule, rule) in before.rules().iter().zip(after.rules()) {
        let mut seen = BTreeSet::new();
        for payer in after.wallets().values().filter(|payer| grants::is_for(rule, payer)) {
            // Other wallets of the same chain and kinds gain the same.
            if payer.id != *wallet && !seen.insert((payer.chain, &payer.kinds)) {
                continue;
            }

            let old = match before.wallets().get(&payer.id) {
                Some(old_payer) => granted(before, old_rule, old_payer),
                None => BTreeMap::new(),
            };
            let is_limited = |grant: Grant| match (grant, limiting_rule) {
                (Grant::Asset(asset), Some(limiting_rule)) if payer.id == *wallet => {
                    grants::covers(limiting_rule, rule, payer, asset)
                }
                _ => false,
            };
            let gained = granted(after, rule, payer)
                .into_iter()
                .find(|(grant, count)| old.get(grant) < Some(count) && !is_limited(*grant));

            let asset = match gained {
                None => continue,
                Some((Grant::AnyToken, _)) => "any token".to_owned(),
                Some((Grant::Asset(asset), _)) => asset.to_string(),
            };
            widened.push(format!("rule {} would let wallet {} pay {asset}", rule.id, payer.id));
            rules.push(rule.id.clone());
            break;
        }
    }

    if widened.is_empty() {
        return Ok(());
    }
    let message = format!("existing rules would bypass the new limit: {}", listed(widened));
    Err(EditError::conflict(message).because(Cause::Bypass(rules)).hint(
        "narrow those rules with `wallet`, `kind` or `asset` in `quorate policy edit`, or pass --widen-existing-rules",
    ))
}
