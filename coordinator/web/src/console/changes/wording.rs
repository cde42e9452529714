//! Formats the values of a policy in the reader's language and in whole coins.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::{Asset, Chain},
    compare::{Difference, Value},
    document::{Document, Limit, hours::Hours, units::format::network_unit},
};

use crate::console::{
    display::{self, only},
    text::Text,
};

/// Formats the values of one entry of a document.
pub(in crate::console) struct Wording<'d> {
    t: Text,
    /// The first source of asset names and decimals, so that a proposal cannot make its own amounts
    /// look small.
    in_force: &'d Document,
    /// The document with the entry. It names the tokens that it adds.
    document: &'d Document,
    chains: BTreeSet<Chain>,
    /// The asset of the entry's amounts outside limits.
    asset: Option<Asset>,
}

impl<'d> Wording<'d> {
    pub(in crate::console) fn new(
        t: Text,
        in_force: &'d Document,
        document: &'d Document,
        entry: &Difference,
    ) -> Self {
        let mut wallets = Vec::from_iter(document.wallets().values());
        let mut asset = None;
        if entry.part == "wallet" {
            wallets.retain(|wallet| wallet.id.as_str() == entry.name);
            asset = Some(Asset::Native);
        } else if entry.part == "rule"
            && let Some(rule) = document.rules().iter().find(|rule| rule.id.as_str() == entry.name)
        {
            let named = rule.matches.wallets.as_ref();
            wallets.retain(|wallet| named.is_none_or(|ids| ids.contains(&wallet.id)));
            asset = only(rule.matches.assets.iter().flatten().copied());
        }
        let chains = wallets.iter().map(|wallet| wallet.chain).collect();
        Self { t, in_force, document, chains, asset }
    }

    /// Formats values, one per line.
    pub(in crate::console) fn values(&self, key: &str, values: &[Value]) -> String {
        if values.is_empty() {
            return self.t.say("value.none").to_owned();
        }
        Vec::from_iter(values.iter().map(|value| self.value(key, value))).join("\n")
    }

    fn value(&self, key: &str, value: &Value) -> String {
        let t = self.t;
        match (value, key) {
            (Value::Allowlist, _) => t.say("wallets.allowed").to_owned(),
            (Value::Amount(amount), _) => self.amount(self.asset, *amount),
            (Value::Any, _) => t.say("value.any").to_owned(),
            (Value::AfterApprovals(period), _) => {
                t.one("value.after_approvals", display::period(t, *period))
            }
            (Value::Either(first, other), _) => {
                let [first, other] = [first, other].map(|asked| display::requirement(t, asked));
                t.fill("value.either", &[&first, &other])
            }
            (Value::HardCap, _) => t.say("value.hard_cap").to_owned(),
            (Value::Hours(hours), _) => self.hours(hours),
            (Value::List(list), _) => t.one("value.list", list),
            (Value::WithoutApproval(period), _) => {
                t.one("value.without_approval", display::period(t, *period))
            }
            (Value::Flag(true), _) => t.say("value.yes").to_owned(),
            (Value::Flag(false), _) => t.say("value.no").to_owned(),
            (Value::Limit(limit), _) => self.limit(limit),
            (Value::Period(period), _) => display::period(t, *period),
            (Value::Quorum(asked), _) => display::requirement(t, asked),
            (Value::Text(word), "effect") => t.name("effect", word).to_owned(),
            (
                Value::Text(word),
                "per" | "delay_from" | "silence" | "acknowledgements" | "ledger.acknowledgements",
            ) => t.name("keyword", word).to_owned(),
            (Value::Text(chain), "chain" | "chains") => display::network_named(chain),
            (Value::Text(count), "count") => t.count("value.payments", count),
            (Value::Text(line), "key") => self.key(line),
            (Value::Text(word), "kinds" | "match.kind") => t.name("kind", word).to_owned(),
            (Value::Text(word), "assets" | "match.asset") => {
                Asset::parse(word).map_or_else(|_| word.clone(), |asset| self.asset(asset))
            }
            _ => value.to_string(),
        }
    }

    /// Formats one line of a credential's table, such as `kind = "ssh"`, or a service's bare key.
    fn key(&self, line: &str) -> String {
        let t = self.t;
        let Some((name, value)) = line.split_once(" = ") else { return line.to_owned() };
        let value = value.trim_matches(['[', ']']).replace('"', "");
        match name {
            "kind" => t.name("credential", &value).to_owned(),
            "key" => value,
            "synced" => t.say("passkey_key.synced").to_owned(),
            _ => t.fill("value.named", &[&t.name("passkey_key", name), &value]),
        }
    }

    /// Returns the entry's chains on which an asset has a unit, each with the document that names it.
    fn naming(&self, asset: Asset) -> impl Iterator<Item = (&'d Document, Chain)> {
        self.chains.iter().filter_map(move |chain| {
            let mut documents = [self.in_force, self.document].into_iter();
            let naming = documents.find(|side| network_unit(side, *chain, asset).is_some())?;
            Some((naming, *chain))
        })
    }

    fn asset(&self, asset: Asset) -> String {
        let names = self.naming(asset).map(|(side, chain)| display::asset(side, chain, asset));
        only(names).unwrap_or_else(|| match asset {
            Asset::Native => self.t.say("value.coin").to_owned(),
            token => token.to_string(),
        })
    }

    /// Formats an amount in the unit of each chain, since it is the same number of base units on all.
    fn amount(&self, asset: Option<Asset>, amount: Amount) -> String {
        let t = self.t;
        let Some(asset) = asset else { return t.one("value.base_units", amount) };
        let texts =
            self.naming(asset).map(|(side, chain)| display::amount(side, chain, asset, amount));
        let texts = Vec::from_iter(BTreeSet::from_iter(texts));
        if texts.is_empty() {
            return t.fill("value.of", &[&t.one("value.base_units", amount), &self.asset(asset)]);
        }
        texts.join(" / ")
    }

    fn hours(&self, hours: &Hours) -> String {
        let t = self.t;
        let days = t.list(hours.days().iter().map(|day| t.count("value.weekday", day)));
        let [from, until] = hours.times();
        let weekly = t.fill("value.working_hours", &[&days, &from, &until, &hours.zone()]);
        let text = match hours.days_of_month() {
            Some(days) => t.fill("value.days_of_month", &[&weekly, &t.list(days)]),
            None => weekly,
        };
        // The zone's name is only a label, so a rule that differs from it must be seen.
        match hours.zone_mismatch() {
            Some(_) => t.fill("value.zone_rule", &[&text, &hours.zone_rule()]),
            None => text,
        }
    }

    fn limit(&self, limit: &Limit) -> String {
        let t = self.t;
        let mut bounds = Vec::from_iter(limit.max.map(|max| self.amount(limit.asset, max)));
        if let Some(count) = limit.count {
            let payments = t.count("value.payments", count);
            bounds.push(match limit.asset {
                Some(asset) => t.fill("value.of", &[&payments, &self.asset(asset)]),
                None => payments,
            });
        }

        let most = t.list(bounds);
        let scope = t.name("scope", limit.scope.as_str());
        match limit.window {
            Some(window) => t.fill("value.limit_in", &[&most, &scope, &display::period(t, window)]),
            None => t.fill("value.limit", &[&most, &scope]),
        }
    }
}
