//! `quorate policy threshold`, `policy budget` and `policy price`.

use quorate_policy_editors::{
    budget::{BudgetBounds, NewPrice},
    threshold::NewThreshold,
};

use super::Change;
use crate::{
    args::change::{PolicyBudgetArgs, PolicyPriceArgs, PolicyThresholdArgs},
    context::Context,
    fail::Fail,
    output::Reply,
};

pub(in crate::verbs) async fn threshold(
    context: &Context,
    args: PolicyThresholdArgs,
) -> Result<Reply, Fail> {
    let threshold = NewThreshold { rule: args.rule, above: args.above, approvals: args.approvals };
    let change = Change::open(context, &args.change).await?;
    change.finish(context, &args.change, threshold.apply(&change.draft)?).await
}

pub(in crate::verbs) async fn budget(
    context: &Context,
    args: PolicyBudgetArgs,
) -> Result<Reply, Fail> {
    let bounds =
        BudgetBounds { id: args.budget, max: args.max, each: args.each, count: args.count };
    let change = Change::open(context, &args.change).await?;
    change.finish(context, &args.change, bounds.apply(&change.draft)?).await
}

pub(in crate::verbs) async fn price(
    context: &Context,
    args: PolicyPriceArgs,
) -> Result<Reply, Fail> {
    let price = NewPrice { symbol: args.symbol, price: args.price };
    let change = Change::open(context, &args.change).await?;
    change.finish(context, &args.change, price.apply(&change.draft)?).await
}
