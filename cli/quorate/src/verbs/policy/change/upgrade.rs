//! `quorate policy upgrade`: drafts the version that moves a policy to the current schema.

use quorate_policy::document::CURRENT_SCHEMA;
use quorate_policy_editors::{approver::enrol, upgrade::Upgrade};
use serde_json::json;

use super::{Change, approver::read_key};
use crate::{
    args::change::{Acknowledgements, PolicyUpgradeArgs},
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, shell_word},
    verbs::policy::check,
};

pub(in crate::verbs) async fn run(
    context: &Context,
    args: &PolicyUpgradeArgs,
) -> Result<Reply, Fail> {
    let change = Change::open(context, &args.change).await?;
    if change.draft.document().schema() == CURRENT_SCHEMA {
        return nothing_to_do(args);
    }

    let mut enrolled = change.draft.clone();
    for (person, file) in &args.enrol {
        enrolled = enrol(&enrolled, &read_key(person, file)?)?;
        enrolled.notes.push(format!("{person} can also sign with the key in {}", shell_word(file)));
    }

    let upgrade = Upgrade {
        highest_change_indices: args.highest_change_indices.clone(),
        acknowledgements: args.acknowledgements.into(),
        cluster: check::cluster(context, enrolled.document()),
    };
    let reply = change.finish(context, &args.change, upgrade.apply(&enrolled)?).await?;
    Ok(reply.field("schema", CURRENT_SCHEMA.into()))
}

fn nothing_to_do(args: &PolicyUpgradeArgs) -> Result<Reply, Fail> {
    let message = format!("the policy already has schema {CURRENT_SCHEMA}");
    if !args.enrol.is_empty() {
        return Err(Fail::new(Exit::Conflict, format_args!("{message}, so no key was enrolled"))
            .hint("enrol each key with `quorate approver add NAME FILE`"));
    }
    if args.acknowledgements == Acknowledgements::Majority {
        return Err(Fail::new(Exit::Conflict, format_args!("{message}, so nothing was changed"))
            .hint("run `quorate policy acknowledgements majority`"));
    }

    let json = json!({"changed": false, "notes": [], "schema": CURRENT_SCHEMA});
    Ok(Reply::new(format!("{message}; there is nothing to upgrade"), json))
}
