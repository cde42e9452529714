//! `quorate key refresh` and `quorate key reshare`.

use quorate_client::ceremony::{self, Change};
use quorate_policy::governance::KeyOperation;

use crate::{
    args::{Dealing, OrderArgs},
    context::Context,
    fail::Fail,
    output::Reply,
    verbs::order,
};

/// Drafts the key operation, and has it signed and submitted. Without `members` and `threshold`,
/// it is a refresh.
pub(super) async fn run(
    context: &Context,
    names: &[String],
    members: &[u16],
    threshold: Option<u16>,
    dealing: &Dealing,
    args: &OrderArgs,
) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let cluster = context.cluster_file()?;
    let mut keys = Vec::new();
    for name in names {
        keys.push(client.key(name).await?);
    }

    let change = Change {
        members: members.iter().copied().collect(),
        threshold: threshold.unwrap_or(0),
        dealers: dealing.dealers.iter().copied().collect(),
        fresh_pairs: dealing.fresh_pairs,
    };
    let plan = ceremony::draft(&cluster, &keys, &change)?;
    order::place(context, &client, &KeyOperation::Reshare(plan), args).await
}
