//! The policy changes of `quorate node retire` and `quorate node replace`.

use std::collections::BTreeSet;

use quorate_client::Client;
use quorate_policy::document::{CURRENT_SCHEMA, Document};
use quorate_policy_editors::{
    acknowledgements::Acknowledgements,
    listed,
    node::{Retirement, quota_holders, set_quota_holders},
    upgrade::Upgrade,
};
use quorate_proto::{
    states::{KeyStatus, Stateful as _},
    v1::{ClusterInfo, KeyHolder, KeyInfo},
};

use super::Change;
use crate::{
    args::{NodeReplaceArgs, change::ChangeArgs, retire::NodeRetireArgs},
    context::Context,
    fail::{Exit, Fail},
    offline::COORDINATOR_TIMEOUT,
    output::{Reply, printable},
};

/// Adds the node to `retired_nodes` and removes it from the quota holders.
pub(in crate::verbs) async fn retire(
    context: &Context,
    args: &NodeRetireArgs,
) -> Result<Reply, Fail> {
    let cluster = context.cluster_file()?;
    let index = args.index;
    if cluster.node(index).is_none() {
        return Err(Fail::invalid(format_args!("the cluster has no node {index}"))
            .hint("use the node's index in the cluster file"));
    }

    let change = Change::open(context, &args.change).await?;
    let Some(retirement) = Retirement::new(&change.draft, &cluster, index)? else {
        return change.finish(context, &args.change, change.draft.clone()).await;
    };

    let notes = match tokio::time::timeout(COORDINATOR_TIMEOUT, fetch(context)).await {
        Ok(Ok((info, keys))) => check_keys(index, &retirement.retired, &info, &keys)?,
        _ => vec![format!(
            "the keys were not checked, which needs the coordinator and an approver's or operator's certificate; confirm with `quorate key list` that each can sign without node {index}"
        )],
    };

    let mut edited = retirement.apply(&change.draft)?;
    edited.notes.extend(notes);
    change.finish(context, &args.change, edited).await
}

/// Proposes the new node as a quota holder in place of the old one, and retires a lost one. Returns
/// `None` if the policy in force, or a pending version, leaves nothing to change.
pub(in crate::verbs) async fn replace_quota_holder(
    context: &Context,
    client: &Client,
    args: &NodeReplaceArgs,
) -> Result<Option<Reply>, Fail> {
    let change = Change::fetch(context).await?;
    let draft = &change.draft;
    let cluster = client.cluster();
    let is_done = |document: &Document| {
        let is_retired = document.retired_nodes().contains(&args.old);
        !quota_holders(document, cluster).contains(&args.old) && (is_retired || !args.lost)
    };
    if draft.is_first() || is_done(draft.document()) {
        return Ok(None);
    }
    if let Ok(info) = client.policy(draft.document().version()).await
        && Document::parse(&info.document).is_ok_and(|pending| is_done(&pending))
    {
        return Ok(None);
    }

    let mut holders = quota_holders(draft.document(), cluster);
    if holders.remove(&args.old) {
        holders.insert(args.new);
    }

    let order = &args.order;
    if order.dry_run || order.out.is_some() || order.ssh_body.is_some() || !args.keys.is_empty() {
        let message = "--key, --dry-run, --out and --ssh-body propose no policy version";
        return Err(Fail::invalid(message).hint(format_args!(
            "run the command without them, or set `[ledger] nodes = {:?}` with `quorate policy edit`",
            Vec::from_iter(&holders)
        )));
    }

    // A loosening needs the current schema, and a version of its own would cost a second delay.
    let mut edited = draft.clone();
    if draft.document().schema() < CURRENT_SCHEMA {
        let upgrade = Upgrade {
            highest_change_indices: Vec::new(),
            acknowledgements: Acknowledgements::Strict,
            cluster: Some(cluster.clone()),
        };
        edited = upgrade.apply(draft)?;
    }
    edited = set_quota_holders(&edited, &holders)?;
    if !args.lost {
        edited.notes.push(format!(
            "node {} takes over only once node {} has applied this version, so keep that node running; if it is gone or erased, run the command with --lost instead",
            args.new, args.old
        ));
    } else if let Some(retirement) = Retirement::new(&edited, cluster, args.old)? {
        edited = retirement.apply(&edited)?;
        edited.notes.push(format!(
            "sign only if the operator of node {} has confirmed that it is gone or erased; the status cannot show that, and a retired node that still runs counts as compromised",
            args.old
        ));
    }
    let signer = ChangeArgs { signer: order.into(), ..ChangeArgs::default() };
    change.finish(context, &signer, edited).await.map(Some)
}

async fn fetch(context: &Context) -> Result<(ClusterInfo, Vec<KeyInfo>), Fail> {
    let client = context.connect("operator").await?;
    Ok((client.cluster_info().await?, client.keys().await?))
}

/// Refuses to leave a key with fewer members than its threshold. Returns notes for the signer.
fn check_keys(
    index: u16,
    retired: &BTreeSet<u16>,
    info: &ClusterInfo,
    keys: &[KeyInfo],
) -> Result<Vec<String>, Fail> {
    let number = u32::from(index);
    let mut notes = Vec::new();
    if info.nodes.iter().any(|node| node.index == number && node.connected) {
        notes.push(format!("node {index} is connected; check that it is the node that you mean"));
    }

    let stays = |holder: &&KeyHolder| {
        holder.member && !retired.iter().any(|node| u32::from(*node) == holder.node)
    };
    let mut held = Vec::new();
    for key in keys.iter().filter(|key| key.is(KeyStatus::Active)) {
        if !key.holders.iter().any(|holder| holder.member && holder.node == number) {
            continue;
        }
        let name = printable(&key.name);
        let left = key.holders.iter().filter(stays).count();
        if u32::try_from(left).is_ok_and(|left| left < key.threshold) {
            let message = format!("key {name} could never sign again without node {index}");
            return Err(Fail::new(Exit::Conflict, message).hint(
                "reshare the key first; if the node is lost, restore it from a backup to do so",
            ));
        }
        held.push(name);
    }

    if !held.is_empty() {
        notes.push(format!(
            "node {index} is still a member of these keys: {}; its shares stay valid until `quorate node replace {index} --with NODE` reshares them",
            listed(held)
        ));
    }
    Ok(notes)
}
