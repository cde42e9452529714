//! The rules for wallets whose messages are not decoded.
//!
//! Such a wallet signs any bytes, also those of a payment, so its key serves no decoded wallet.
//! Paths do not separate the two: a child key differs from its parent only by a public value.

use std::collections::{BTreeMap, BTreeSet};

use super::check::{Parts, Placed};
use super::{Destinations, Document, Match, Rule, Scope, Wallet};
use crate::base::credential::CredentialKey;
use crate::base::id::WalletId;
use crate::base::problem::Problems;

/// Says why `wallet` cannot use its key, which has served a wallet of the other kind.
pub(crate) fn mixed_key(wallet: &Wallet) -> String {
    let other = if wallet.chain.decodes_effects() { "an opaque" } else { "a decoded" };
    format!(
        "the key of wallet {} serves or has served {other} wallet, and an opaque message could be a payment; generate a new key",
        wallet.id
    )
}

/// Checks that each *opaque* wallet, one whose messages are not decoded, shares no key with a
/// decoded wallet, has no deposit addresses, and is named by no rule that needs an amount or a
/// recipient.
pub(super) fn check_undecoded(parts: &Parts, problems: &mut Problems<'_>) {
    let mut first_use = BTreeMap::new();
    let mut undecoded = BTreeSet::new();
    for Placed { value: wallet, offset, path } in &parts.wallets {
        let is_decoded = wallet.chain.decodes_effects();
        if *first_use.entry(wallet.key_id).or_insert(is_decoded) != is_decoded {
            problems.add(*offset, &format!("{path}.key_id"), mixed_key(wallet));
        }
        if is_decoded {
            continue;
        }

        undecoded.insert(&wallet.id);
        if wallet.children.is_some() {
            let message = "an opaque wallet has no deposit addresses; add a wallet for each path";
            problems.add(*offset, &format!("{path}.children"), message);
        }
    }

    for Placed { value: rule, offset, path } in &parts.rules {
        let mut named = rule.matches.wallets.iter().flatten();
        let wallet: Option<&WalletId> = named.find(|id| undecoded.contains(id));
        if let Some((wallet, key)) = wallet.zip(key_about_effects(rule)) {
            let message = format!(
                "no amount or recipient is known for opaque wallet {wallet}; give it a rule that matches only wallet and initiator, and limits only the `count` of scope \"wallet\""
            );
            problems.add(*offset, &format!("{path}.{key}"), message);
        }
    }
}

/// Returns a key of the rule that needs a decoded request.
fn key_about_effects(rule: &Rule) -> Option<&'static str> {
    let Match { to, assets, contracts, .. } = &rule.matches;
    if *to != Destinations::Any || assets.is_some() || contracts.is_specified() {
        return Some("match");
    }

    let mut limits = rule.limits.iter();
    limits.any(|limit| limit.scope != Scope::Wallet || limit.asset.is_some()).then_some("limits")
}

impl Document {
    /// Returns a restriction that names an opaque wallet and needs a decoded request.
    pub(crate) fn uncheckable_restriction(&self, wallet: &WalletId) -> Option<&Rule> {
        let mut rules = self.restrictions().denies().chain(self.restrictions().bounds());
        rules.find(|rule| {
            rule.matches.wallets.as_ref().is_some_and(|named| named.contains(wallet))
                && key_about_effects(rule).is_some()
        })
    }

    /// Returns whether a person or a service of the policy signs with this Ed25519 key.
    pub(crate) fn enrols(&self, key: [u8; 32]) -> bool {
        let material = CredentialKey::Ed25519(key).material();
        let mut credentials = self.people().values().flat_map(|person| person.credentials.values());

        credentials.any(|credential| credential.material() == material)
            || self.machines().values().any(|machine| machine.key == key)
            || self.guardians().any(|guardian| guardian.key == key)
            || self.gate().is_some_and(|gate| gate.key == key)
            || self.transfer_settings().keys().any(|(_, enrolled)| enrolled == key)
    }
}
