//! The rolling limits that apply to a waiting payment, and what it would leave of each.

use std::collections::BTreeMap;

use quorate_coordinator_engine::api::Usage;
use quorate_coordinator_store::store::search::Payment;
use quorate_policy::{
    chain::{Asset, Chain},
    document::{Document, Scope},
    ledger::ScopeKey,
    limit_counter::{CountedQuantity, LimitDemand},
};

use crate::console::{display, rounded::Rounded, text::Text};

pub(super) struct LimitUsage {
    pub(super) name: String,
    pub(super) percent_before: usize,
    pub(super) percent_after: usize,
    /// The amount that is left, the payment's use and the remainder, each with its caption.
    pub(super) amounts: [(&'static str, Rounded); 3],
}

/// Maps the scope text of each limit counter that a payment can affect to its scope and asset.
fn scopes(payment: &Payment, chain: Chain) -> BTreeMap<String, (Scope, Option<Asset>)> {
    let mut scopes = BTreeMap::new();
    let paid = payment.transfers.iter().map(|transfer| (transfer.asset, Some(transfer.to)));
    let fee = (Asset::Native, None);
    for (asset, recipient) in paid.chain([fee]) {
        scopes.insert(ScopeKey::Asset { chain, asset }.to_string(), (Scope::Asset, Some(asset)));
        // A limit on the number of payments may be for all assets.
        for asset in [Some(asset), None] {
            if let Some(to) = recipient {
                let key = ScopeKey::Destination { chain, to, asset };
                scopes.insert(key.to_string(), (Scope::Destination, asset));
            }
            if let Ok(wallet) = payment.wallet.parse() {
                scopes
                    .insert(ScopeKey::Wallet { wallet, asset }.to_string(), (Scope::Wallet, asset));
            }
        }
    }
    scopes
}

pub(super) fn rows(
    t: Text,
    document: &Document,
    payment: &Payment,
    used: &[(LimitDemand, Usage)],
) -> Vec<LimitUsage> {
    let Some(chain) = payment.chain else { return Vec::new() };
    let scopes = scopes(payment, chain);

    let mut rows = Vec::new();
    for (LimitDemand { meter, asked, limit, .. }, usage) in used {
        let Some((scope, asset)) = scopes.get(meter.scope()) else { continue };
        let format = |amount| match (meter.counted(), asset) {
            (CountedQuantity::Amounts, Some(asset)) => {
                display::amount(document, chain, *asset, amount)
            }
            _ => t.count("value.payments", amount),
        };
        let percent_used = |left| 100_usize.saturating_sub(display::percent(left, *limit));

        let scope = t.name("scope", scope.as_str());
        let window = display::period(t, meter.window());
        let left = usage.left(*limit);
        let after = usage.left_after(*asked, *limit);
        rows.push(LimitUsage {
            name: t.fill("value.limit_in", &[&format(*limit), &scope, &window]),
            percent_before: percent_used(left),
            percent_after: percent_used(after),
            amounts: [("request.left", left), ("request.uses", *asked), ("request.remains", after)]
                .map(|(key, amount)| (t.say(key), Rounded::new(&format(amount)))),
        });
    }
    rows
}
