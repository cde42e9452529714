//! Sets the amount above which a rule requires approvals, and their number.

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{
        Document, Rule, Scope,
        units::{Units, written::WrittenAmount},
    },
    id::RuleId,
};

use crate::{Caution, Draft, EditError, grants, listed, quorums, render::string, spending};

/// New values for a rule that requires approvals. An omitted one stays as it is.
#[derive(Clone, Debug)]
pub struct NewThreshold {
    /// The rule.
    pub rule: RuleId,
    /// Payments above this amount need the rule's approvals.
    pub above: Option<WrittenAmount>,
    /// The number of approvals, if the rule requires them of one group.
    pub approvals: Option<u32>,
}

/// Returns the rules that require approvals.
pub fn approval_rules(document: &Document) -> impl Iterator<Item = &Rule> {
    document.rules().iter().filter(|rule| !rule.require.is_empty())
}

/// Returns a rule's threshold with its asset, if it has one.
#[must_use]
pub fn threshold_of(rule: &Rule) -> Option<(Asset, Amount)> {
    Some((*rule.matches.assets.as_ref()?.first()?, rule.matches.amount_over?))
}

impl NewThreshold {
    /// Returns the draft with these values.
    ///
    /// # Errors
    /// The rule has no such value, the amount is not in its asset, or too few people can approve.
    pub fn apply(&self, draft: &Draft) -> Result<Draft, EditError> {
        let document = &draft.document;
        let id = &self.rule;
        let Some(rule) = approval_rules(document).find(|rule| rule.id == *id) else {
            let known = listed(approval_rules(document).map(|rule| &rule.id));
            return Err(EditError::invalid(format_args!("no rule {id} requires approvals"))
                .hint(format_args!("these rules do: {known}")));
        };
        if self.approvals.is_some() && rule.require.len() > 1 {
            return Err(EditError::conflict(format_args!("rule {id} names several groups"))
                .hint("change its approvals with `quorate policy edit`"));
        }

        let mut cautions = Vec::new();
        if let Some(written) = &self.above {
            let Some((asset, _)) = threshold_of(rule) else {
                return Err(EditError::conflict(format_args!("rule {id} has no threshold"))
                    .hint("add one with `quorate policy edit`"));
            };
            let units = Units::of_wallets(document, rule.matches.wallets.as_ref());
            let above = spending::resolve(&units, "--above", written, asset)?;
            let limiting = rule_limiting_to(document, rule, asset, above);
            cautions.extend(limiting.map(|other| Caution::LimitBelowThreshold(other.id.clone())));
        }

        let mut edited = draft.edit(|editor| {
            let table = editor.entry("rule", id);
            if let Some(written) = &self.above {
                editor.set(table.key("match"), "amount_over", &string(written))?;
            }
            if let Some(approvals) = self.approvals {
                editor.set(table.key("require").at(0), "min", &approvals.to_string())?;
            }
            Ok(())
        })?;
        quorums::check_added(document, &edited.document)?;

        edited.cautions.extend(cautions);
        Ok(edited)
    }
}

/// Returns a rule whose limit keeps all payments of `rule`, from some wallet, at or below `above`.
fn rule_limiting_to<'d>(
    document: &'d Document,
    rule: &Rule,
    asset: Asset,
    above: Amount,
) -> Option<&'d Rule> {
    let has_low_limit = |other: &Rule| {
        other.limits.iter().any(|limit| {
            matches!(limit.scope, Scope::Tx | Scope::Wallet)
                && limit.asset == Some(asset)
                && limit.max.is_some_and(|max| max <= above)
        })
    };
    let mut wallets = document.wallets().values().filter(|wallet| grants::is_for(rule, wallet));
    wallets.find_map(|wallet| {
        grants::rules_of(document, wallet)
            .find(|other| has_low_limit(other) && grants::covers(other, rule, wallet, asset))
    })
}
