//! `quorate policy hours`: sets or removes the working hours of a rule.

use quorate_policy_editors::hours::{NewHours, remove_hours};

use super::Change;
use crate::{args::change::PolicyHoursArgs, context::Context, fail::Fail, output::Reply};

pub(in crate::verbs) async fn run(context: &Context, args: PolicyHoursArgs) -> Result<Reply, Fail> {
    let PolicyHoursArgs { rule, days, from, until, days_of_month, zone, remove, .. } = args;
    let change = Change::open(context, &args.change).await?;

    let edited = if remove {
        remove_hours(&change.draft, &rule)?
    } else {
        // The command line requires `--zone` here.
        let zone = zone.unwrap_or_default();
        NewHours { days, from, until, days_of_month, zone }.apply(&change.draft, &rule)?
    };
    change.finish(context, &args.change, edited).await
}
