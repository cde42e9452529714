//! `quorate wallet limit set`.

use std::collections::BTreeSet;

use quorate_policy::{
    amount::Amount,
    chain::Asset,
    document::{Document, Limit, Rule, Scope, Wallet, units::Units},
    time::Period,
};

use super::{
    Draft, coin,
    editor::{Editor, string},
    grants, listed, service,
    spending::limit_table,
};
use crate::{
    args::change::{LimitCommand, LimitSetArgs},
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
};

/// The limit to set.
struct NewLimit {
    /// `None` for a limit on each transaction.
    window: Option<Period>,
    asset: Asset,
    max: Amount,
}

impl NewLimit {
    /// Returns the rule's limits that this one replaces, with their indices.
    fn replaced<'r>(&self, rule: &'r Rule) -> impl Iterator<Item = (usize, &'r Limit)> {
        rule.limits.iter().enumerate().filter(|(_, limit)| {
            matches!(limit.scope, Scope::Tx | Scope::Wallet)
                && (limit.window, limit.asset) == (self.window, Some(self.asset))
                && limit.max.is_some()
        })
    }

    fn is_in(&self, rule: &Rule) -> bool {
        self.replaced(rule).next().is_some()
    }

    /// Returns the rule's value for this limit.
    fn old(&self, rule: &Rule) -> Option<Amount> {
        self.replaced(rule).filter_map(|(_, old)| old.max).min()
    }
}

pub(in crate::verbs) async fn run(
    context: &Context,
    LimitCommand::Set(args): &LimitCommand,
) -> Result<Reply, Fail> {
    let draft = Draft::open(context, &args.change).await?;
    let (document, wallet) = (&draft.document, draft.wallet(&args.wallet)?);
    let units = Units::of_chain(document, wallet.chain);
    let (asset, max) = units.resolve(&args.amount, args.asset).map_err(|error| {
        let hint = coin::explain(document, wallet.chain, &args.amount);
        hint.into_iter().fold(Fail::invalid(error), Fail::hint)
    })?;
    let limit = NewLimit { window: (!args.per_payment).then_some(args.window), asset, max };
    let rules = select_rules(document, wallet, &limit, args)?;
    let edited =
        draft.edit(|editor| rules.iter().try_for_each(|rule| set(editor, rule, &limit, args)))?;
    let notes = notes(&edited.document, wallet, &limit);
    draft.finish(context, &args.change, edited, notes).await
}

/// Returns the rules to change: the rules for payments that have the limit, or else all that move
/// the asset, and the rules for gas and sweeps that follow them.
fn select_rules<'d>(
    document: &'d Document,
    wallet: &Wallet,
    limit: &NewLimit,
    args: &LimitSetArgs,
) -> Result<Vec<&'d Rule>, Fail> {
    let mut rules = Vec::from_iter(grants::rules_of(document, wallet));
    if !args.rules.is_empty() {
        if let Some(id) = args.rules.iter().find(|id| rules.iter().all(|rule| rule.id != **id)) {
            let message = format!("wallet {} has no allow rule {id}", wallet.id);
            let known = listed(rules.iter().map(|rule| &rule.id));
            return Err(Fail::invalid(message).hint(format_args!("its rules are: {known}")));
        }
        rules.retain(|rule| args.rules.contains(&rule.id));
        return Ok(rules);
    }

    // Only rules for payments decide where the limit is.
    let is_for_sweeps = |rule: &Rule| grants::is_for_sweeps(document, rule, wallet);
    let is_for_top_ups = |rule: &Rule| grants::is_for_top_ups(document, rule);
    let is_distinct = rules.iter().any(|rule| {
        !is_for_top_ups(rule) && !is_for_sweeps(rule) && grants::moves(rule, wallet, limit.asset)
    });
    let (mut services, mut rules): (Vec<&Rule>, Vec<&Rule>) = rules
        .into_iter()
        .partition(|rule| is_for_top_ups(rule) || (is_distinct && is_for_sweeps(rule)));

    let choose = "name the rules to change with --rule";
    let moving = Vec::from_iter(rules.iter().filter(|it| grants::moves(it, wallet, limit.asset)));
    let holders = |has_limit: bool| {
        let rules = moving.iter().filter(|rule| limit.is_in(rule) == has_limit);
        BTreeSet::from_iter(rules.map(|rule| &rule.matches.initiators))
    };
    if !is_distinct && !holders(true).is_empty() && !holders(false).is_subset(&holders(true)) {
        let ids = listed(moving.iter().map(|rule| &rule.id));
        let message =
            format!("cannot tell which of the rules {ids} are for payments, and which for sweeps");
        return Err(Fail::new(Exit::Conflict, message).hint(choose));
    }

    if rules.iter().any(|rule| limit.is_in(rule)) {
        rules.retain(|rule| limit.is_in(rule));
    } else {
        rules.retain(|rule| grants::moves(rule, wallet, limit.asset));
    }
    if rules.is_empty() {
        let message = format!("no rule lets wallet {} pay {}", wallet.id, limit.asset);
        return Err(
            Fail::invalid(message).hint("`quorate wallet asset add` adds a token to a wallet")
        );
    }

    let is_shared = |rule: &Rule| rule.matches.wallets.as_ref().is_none_or(|all| all.len() > 1);
    if let Some(rule) = rules.iter().find(|rule| is_shared(rule)) {
        let message = format!("rule {} is not only for wallet {}", rule.id, wallet.id);
        return Err(Fail::new(Exit::Conflict, message).hint(choose));
    }

    // A low limit without approvals and a high one with them must not both become the high one.
    let old = rules.iter().flat_map(|rule| limit.replaced(rule)).filter_map(|(_, old)| old.max);
    let old = BTreeSet::from_iter(old);
    if old.len() > 1 && old.first().is_some_and(|lowest| *lowest < limit.max) {
        let ids = listed(rules.iter().map(|rule| &rule.id));
        let message = format!("rules {ids} have different values for this limit");
        return Err(Fail::new(Exit::Conflict, message).hint(choose));
    }

    let payments = old.last().copied();
    services.retain(|rule| !is_shared(rule) && follows(document, (rule, wallet), limit, payments));
    rules.append(&mut services);
    Ok(rules)
}

/// Returns whether a rule for gas or sweeps gets the limit too. `payments` is the old value in the
/// rules for payments.
///
/// Such a rule never gains more than a rolling limit that it shares with the payments, and keeps a
/// limit on each transaction that allows only fees. It may be a rule for payments to one address,
/// so any other limit is lowered.
fn follows(
    document: &Document,
    (rule, wallet): (&Rule, &Wallet),
    limit: &NewLimit,
    payments: Option<Amount>,
) -> bool {
    let is_rolling = limit.window.is_some();
    if !is_rolling && grants::is_for_top_ups(document, rule) {
        return false;
    }
    match limit.old(rule) {
        None => payments.is_none() && grants::moves(rule, wallet, limit.asset),
        Some(old) if is_rolling => old > limit.max || Some(old) == payments,
        Some(old) => {
            let is_for_fees =
                limit.asset == Asset::Native && old <= service::transaction_allowance(wallet);
            old > limit.max && !is_for_fees
        }
    }
}

fn set(
    editor: &mut Editor<'_>,
    rule: &Rule,
    limit: &NewLimit,
    args: &LimitSetArgs,
) -> Result<(), Fail> {
    let table = editor.root().key("rule").find(rule.id.as_str());
    let written = args.amount.to_string();
    if !limit.is_in(rule) {
        let new = limit_table(limit.window, limit.asset, &written);
        return editor.add_tables(table, "rule.limits", &[new]);
    }
    for (index, _) in limit.replaced(rule).filter(|(_, old)| old.max != Some(limit.max)) {
        let entry = table.key("limits").at(index);
        // An amount keeps the form in which its author wrote it.
        let in_base_units = entry.key("max").text().is_some_and(|old| Amount::parse(old).is_ok());
        let max = if in_base_units { string(limit.max) } else { string(&written) };
        editor.set(entry, "max", &max)?;
    }
    Ok(())
}

/// Names the rules under which the wallet can spend more than the new limit, and those for gas and
/// sweeps that payments can now stop.
fn notes(document: &Document, wallet: &Wallet, limit: &NewLimit) -> Vec<String> {
    let enforces = |rule: &Rule| limit.replaced(rule).any(|(_, it)| it.max <= Some(limit.max));
    let (enforcing, others): (Vec<&Rule>, Vec<&Rule>) =
        grants::rules_of(document, wallet).partition(|rule| enforces(rule));
    let is_covered = |rule: &Rule| {
        enforcing.iter().any(|wide| grants::covers((wide, rule), wallet, limit.asset))
    };

    let exempt = others.into_iter().filter(|it| {
        grants::moves(it, wallet, limit.asset)
            && !is_covered(it)
            && !grants::is_for_top_ups(document, it)
    });
    let note = |rule: &Rule| {
        format!(
            "payments under rule {0} are not bound by this limit; to bind them, add --rule {0}",
            rule.id
        )
    };

    let stopped = enforcing.iter().filter(|rule| {
        limit.window.is_some()
            && limit.asset == Asset::Native
            && limit.old(rule) < Some(limit.max)
            && (grants::is_for_top_ups(document, rule)
                || grants::is_for_sweeps(document, rule, wallet))
    });
    let stopped = stopped.map(|rule| {
        format!(
            "rule {0} has a lower limit, which other payments also use up; if it is for gas or sweeps, add --rule {0}",
            rule.id
        )
    });
    exempt.map(note).chain(stopped).collect()
}
