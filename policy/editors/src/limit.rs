//! Sets a wallet's spending limit, in every rule that must have it.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{
        Document, Limit, Rule, Scope, Wallet,
        units::{Units, written::WrittenAmount},
    },
    id::{RuleId, WalletId},
    time::Period,
};

use crate::{
    Cause, Caution, Draft, EditError, editor::Editor, grants, listed, render::string,
    service::rules::transaction_allowance, spending::amount_limit, wallet::coin,
};

/// A new value for a wallet's spending limit.
#[derive(Clone, Debug)]
pub struct NewLimit {
    /// The wallet.
    pub wallet: WalletId,
    /// The most that it may spend.
    pub amount: WrittenAmount,
    /// The asset of an amount in base units.
    pub asset: Option<Asset>,
    /// The length of the rolling window; `None` limits each transaction.
    pub window: Option<Period>,
    /// The only rules to change, even if they also cover other wallets. Without any, the wallet's
    /// own rules for payments of the asset change.
    pub rules: Vec<RuleId>,
}

impl NewLimit {
    /// Returns the draft with the limit.
    ///
    /// # Errors
    /// The amount has an unknown unit, or it is unclear which rules should change.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let document = &draft.document;
        let wallet = draft.wallet(&self.wallet)?;
        let units = Units::of_chain(document, wallet.chain);
        let (asset, max) = units.resolve(&self.amount, self.asset).map_err(|error| EditError {
            hint: coin::unknown_symbol_hint(document, wallet.chain, &self.amount),
            ..EditError::of_amount(&error, &error)
        })?;
        let limit = WalletLimit { wallet, window: self.window, asset, max };

        let rules = if self.rules.is_empty() {
            limit.default_rules(document)?
        } else {
            self.named_rules(document, wallet)?
        };
        let written = self.amount.to_string();
        let mut edited = draft
            .edit(|editor| rules.iter().try_for_each(|rule| limit.write(editor, rule, &written)))?;

        edited.cautions.extend(limit.cautions(&edited.document));
        Ok(edited)
    }

    fn named_rules<'d>(
        &self,
        document: &'d Document,
        wallet: &Wallet,
    ) -> Result<Vec<&'d Rule>, EditError> {
        let mut rules = Vec::from_iter(grants::rules_of(document, wallet));
        if let Some(id) = self.rules.iter().find(|id| rules.iter().all(|rule| rule.id != **id)) {
            let message = format!("wallet {} has no allow rule {id}", wallet.id);
            return Err(
                EditError::invalid(message).hint(format_args!("its rules are: {}", ids(&rules)))
            );
        }
        rules.retain(|rule| self.rules.contains(&rule.id));
        Ok(rules)
    }
}

/// The new limit, in base units.
struct WalletLimit<'w> {
    wallet: &'w Wallet,
    /// `None` for a limit on each transaction.
    window: Option<Period>,
    asset: Asset,
    max: Amount,
}

impl WalletLimit<'_> {
    /// Returns the amount of a limit, if this one replaces it.
    fn replaced_max(&self, limit: &Limit) -> Option<Amount> {
        let is_replaced = matches!(limit.scope, Scope::Tx | Scope::Wallet)
            && limit.window == self.window
            && limit.asset == Some(self.asset);
        if is_replaced { limit.max } else { None }
    }

    /// Returns the rule's present value for this limit.
    fn value_in(&self, rule: &Rule) -> Option<Amount> {
        rule.limits.iter().filter_map(|limit| self.replaced_max(limit)).min()
    }

    fn is_in(&self, rule: &Rule) -> bool {
        self.value_in(rule).is_some()
    }

    fn is_moved_by(&self, rule: &Rule) -> bool {
        grants::moves(rule, self.wallet, self.asset)
    }

    /// Returns the rules for payments that have the limit, or else all that move the asset, and the
    /// rules for gas and sweeps that follow them.
    fn default_rules<'d>(&self, document: &'d Document) -> Result<Vec<&'d Rule>, EditError> {
        let wallet = self.wallet;
        let is_for_sweeps = |rule: &Rule| grants::is_for_sweeps(document, rule, wallet);
        let is_for_top_ups = |rule: &Rule| grants::is_for_top_ups(document, rule);

        // Only rules for payments decide where the limit is. If all look like rules for sweeps, any
        // of them may be for payments.
        let has_clear_payment_rule = grants::rules_of(document, wallet)
            .any(|rule| !is_for_top_ups(rule) && !is_for_sweeps(rule) && self.is_moved_by(rule));
        let (service_rules, mut rules): (Vec<&Rule>, Vec<&Rule>) =
            grants::rules_of(document, wallet).partition(|rule| {
                is_for_top_ups(rule) || (has_clear_payment_rule && is_for_sweeps(rule))
            });
        if !has_clear_payment_rule {
            self.check_initiators_agree(&rules)?;
        }

        if rules.iter().any(|rule| self.is_in(rule)) {
            rules.retain(|rule| self.is_in(rule));
        } else {
            rules.retain(|rule| self.is_moved_by(rule));
        }
        if rules.is_empty() {
            let message = format!("no rule lets wallet {} pay {}", wallet.id, self.asset);
            return Err(EditError::invalid(message)
                .hint("`quorate wallet asset add` adds a token to a wallet"));
        }
        if let Some(rule) = rules.iter().find(|rule| is_shared(rule)) {
            let message = format!("rule {} is not only for wallet {}", rule.id, wallet.id);
            return Err(unclear_rules(&message));
        }

        // A low limit without approvals and a high one with them must not both become the high one.
        let limits = rules.iter().flat_map(|rule| &rule.limits);
        let old_values = BTreeSet::from_iter(limits.filter_map(|limit| self.replaced_max(limit)));
        if old_values.len() > 1 && old_values.iter().any(|old| *old < self.max) {
            let message = format!("rules {} have different values for this limit", ids(&rules));
            return Err(unclear_rules(&message));
        }

        let old_for_payments = old_values.last().copied();
        for rule in service_rules {
            if !is_shared(rule) && self.applies_to_service(document, rule, old_for_payments) {
                rules.push(rule);
            }
        }
        Ok(rules)
    }

    /// Refuses rules of which some initiators' have the limit, and other initiators' lack it.
    fn check_initiators_agree(&self, rules: &[&Rule]) -> Result<(), EditError> {
        let moving = Vec::from_iter(rules.iter().copied().filter(|rule| self.is_moved_by(rule)));
        let with_limit = moving.iter().filter(|rule| self.is_in(rule));
        let limited = BTreeSet::from_iter(with_limit.map(|rule| &rule.matches.initiators));
        if limited.is_empty()
            || moving.iter().all(|rule| limited.contains(&rule.matches.initiators))
        {
            return Ok(());
        }

        let message = format!(
            "cannot tell which of the rules {} are for payments, and which for sweeps",
            ids(&moving)
        );
        Err(unclear_rules(&message))
    }

    /// Returns whether a rule for gas or sweeps gets the limit too.
    ///
    /// Such a rule never gains more than a rolling limit that it shares with the payments, and keeps
    /// a limit on each transaction that allows only fees. It may be a rule for payments to one
    /// address, so any other limit is lowered.
    fn applies_to_service(
        &self,
        document: &Document,
        rule: &Rule,
        old_for_payments: Option<Amount>,
    ) -> bool {
        let is_rolling = self.window.is_some();
        if !is_rolling && grants::is_for_top_ups(document, rule) {
            return false;
        }
        match self.value_in(rule) {
            None => old_for_payments.is_none() && self.is_moved_by(rule),
            Some(old) if is_rolling => old > self.max || Some(old) == old_for_payments,
            Some(old) => {
                let is_for_fees =
                    self.asset == Asset::Native && old <= transaction_allowance(self.wallet);
                old > self.max && !is_for_fees
            }
        }
    }

    /// Adds the limit to a rule, or changes its value there. `written` is the author's amount.
    fn write(&self, editor: &mut Editor<'_>, rule: &Rule, written: &str) -> Result<(), EditError> {
        let table = editor.entry("rule", &rule.id);
        if !self.is_in(rule) {
            let new = amount_limit(self.window, self.asset, written);
            return editor.add_tables(table, "rule.limits", &[new]);
        }

        for (index, limit) in rule.limits.iter().enumerate() {
            if self.replaced_max(limit).is_none_or(|old| old == self.max) {
                continue;
            }
            // An amount keeps the form in which its author wrote it.
            let entry = table.key("limits").at(index);
            let in_base_units =
                entry.key("max").text().is_some_and(|old| Amount::parse(old).is_ok());
            let max = if in_base_units { string(self.max) } else { string(written) };
            editor.set(entry, "max", &max)?;
        }
        Ok(())
    }

    /// Names the rules under which the wallet can spend more than the new limit, and those for gas
    /// and sweeps that payments can now stop.
    fn cautions(&self, document: &Document) -> Vec<Caution> {
        let wallet = self.wallet;
        let (enforcing, others): (Vec<&Rule>, Vec<&Rule>) = grants::rules_of(document, wallet)
            .partition(|rule| self.value_in(rule).is_some_and(|value| value <= self.max));

        let mut cautions = Vec::new();
        for rule in others {
            let is_covered =
                enforcing.iter().any(|wide| grants::covers(wide, rule, wallet, self.asset));
            if self.is_moved_by(rule) && !is_covered && !grants::is_for_top_ups(document, rule) {
                cautions.push(Caution::UnboundRule(rule.id.clone()));
            }
        }

        let counts_fees = self.window.is_some() && self.asset == Asset::Native;
        for rule in enforcing {
            let is_for_service = grants::is_for_top_ups(document, rule)
                || grants::is_for_sweeps(document, rule, wallet);
            if counts_fees && is_for_service && self.value_in(rule) < Some(self.max) {
                cautions.push(Caution::LowerServiceLimit(rule.id.clone()));
            }
        }
        cautions
    }
}

fn unclear_rules(message: &str) -> EditError {
    EditError::conflict(message)
        .because(Cause::UnclearRule)
        .hint("name the rules to change with --rule")
}

/// Returns whether the rule is for more than one wallet.
fn is_shared(rule: &Rule) -> bool {
    rule.matches.wallets.as_ref().is_none_or(|wallets| wallets.len() > 1)
}

fn ids(rules: &[&Rule]) -> String {
    listed(rules.iter().map(|rule| &rule.id))
}
