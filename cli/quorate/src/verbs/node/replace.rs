//! `quorate node replace`: moves a node's shares to another node, by a reshare without the old one.

use std::collections::BTreeSet;

use quorate_client::ceremony::{self, Change};
use quorate_policy::{cluster::ClusterFile, governance::KeyOperation};
use quorate_proto::{
    states::{KeyStatus, Stateful as _},
    v1::KeyInfo,
};
use serde_json::{Value, json};

use crate::{
    args::NodeReplaceArgs,
    committee::committee,
    context::Context,
    fail::{Exit, Fail},
    output::Reply,
    verbs::{order, policy::change::node::replace_quota_holder},
};

/// Keys that the same nodes hold.
struct Committee {
    members: BTreeSet<u16>,
    keys: Vec<KeyInfo>,
}

pub(super) async fn run(context: &Context, args: &NodeReplaceArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let cluster = context.cluster_file()?;
    let propose_holders = || Box::pin(replace_quota_holder(context, &client, args));

    let connected: BTreeSet<u16> = client
        .cluster_info()
        .await?
        .nodes
        .iter()
        .filter(|node| node.connected)
        .filter_map(|node| u16::try_from(node.index).ok())
        .collect();
    // A retired node that still runs goes on signing under the old quota holders.
    if args.lost && connected.contains(&args.old) {
        let message = format!("node {} is connected, so it is not lost", args.old);
        return Err(Fail::new(Exit::Conflict, message)
            .hint("run the command without --lost, or have its operator erase the node first"));
    }

    let committees = committees_of(&cluster, client.keys().await?, args)?;
    let Committee { members: held, keys } = match committees.as_slice() {
        [] => {
            // An earlier run may have ended after the reshare.
            if args.keys.is_empty()
                && let Some(proposal) = propose_holders().await?
            {
                return Ok(proposal);
            }
            return Err(Fail::invalid(format_args!(
                "node {} holds none of the selected keys",
                args.old
            ))
            .hint("there is nothing to replace; `quorate node status` shows which node holds which key"));
        }
        [only] => only,
        _ => {
            return Err(Fail::new(Exit::Usage, "the node's keys are held by different committees")
                .hint("an order covers one committee: select the keys with --key"));
        }
    };

    if held.contains(&args.new) {
        return Err(Fail::new(
            Exit::Usage,
            format_args!("node {} already holds a share", args.new),
        )
        .hint("choose a node without one, or add one with `quorate node enroll`"));
    }

    // The outgoing node does not deal: it is lost or not trusted.
    let dealers: BTreeSet<u16> =
        held.iter().copied().filter(|node| *node != args.old && connected.contains(node)).collect();

    let mut members = held.clone();
    members.remove(&args.old);
    members.insert(args.new);
    // A threshold of 0 keeps the present one.
    let change = Change { members, threshold: 0, dealers, fresh_pairs: true };
    let plan = ceremony::draft(&cluster, keys, &change)?;
    let reply = order::place(context, &client, &KeyOperation::Reshare(plan), &args.order).await?;

    // The reshare is placed, so a failure here must not hide its id.
    let (text, proposal) = match propose_holders().await {
        Ok(None) => return Ok(reply),
        Ok(Some(proposal)) => {
            let proposal = proposal.into_json();
            let next = proposal.get("next").and_then(Value::as_str);
            let next = next.unwrap_or("quorate proposal list");
            (format!("the new quota holders are proposed too; next: {next}"), proposal)
        }
        Err(fail) => {
            let hint = fail.hint.as_deref().unwrap_or("repeat this command after the reshare");
            let text = format!("the quota holders are unchanged: {fail}; {hint}");
            (text, json!({"error": fail.message}))
        }
    };
    Ok(reply.line(&text).field("quota_holders", proposal))
}

/// Groups the selected keys of the outgoing node by their holders.
fn committees_of(
    cluster: &ClusterFile,
    keys: Vec<KeyInfo>,
    args: &NodeReplaceArgs,
) -> Result<Vec<Committee>, Fail> {
    let mut committees: Vec<Committee> = Vec::new();
    for key in keys {
        let named = args.keys.is_empty() || args.keys.contains(&key.name);
        if !named
            || key.public_package.is_empty()
            || matches!(
                key.state(),
                Some(KeyStatus::Retired | KeyStatus::Exported | KeyStatus::Conflict)
            )
        {
            continue;
        }
        let held = committee(cluster, &key)?;
        if !held.contains(&args.old) {
            continue;
        }
        match committees.iter_mut().find(|committee| committee.members == held) {
            Some(committee) => committee.keys.push(key),
            None => committees.push(Committee { members: held, keys: vec![key] }),
        }
    }
    Ok(committees)
}
