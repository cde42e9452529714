//! The policy changes of `quorate node retire` and `quorate node replace`.

use std::collections::BTreeSet;

use quorate_client::Client;
use quorate_policy::{cluster::ClusterFile, document::Document};
use quorate_proto::{
    states::{KeyStatus, Stateful as _},
    v1::{ClusterInfo, KeyHolder, KeyInfo},
};

use super::{Draft, editor::array};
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
    let (cluster, index) = (context.cluster_file()?, args.index);
    if cluster.node(index).is_none() {
        return Err(Fail::invalid(format_args!("the cluster has no node {index}"))
            .hint("use the node's index in the cluster file"));
    }

    let draft = Draft::open(context, &args.change).await?;
    let mut retired = draft.document.retired_nodes().clone();
    if !retired.insert(index) {
        let unchanged = draft.edit(|_| Ok(()))?;
        return draft.finish(context, &args.change, unchanged, Vec::new()).await;
    }

    let mut holders = quota_holders(&draft.document, &cluster);
    holders.remove(&index);
    if holders.len() < usize::from(cluster.threshold) {
        let message = format!(
            "without node {index}, fewer quota holders remain than the threshold of {}",
            cluster.threshold
        );
        return Err(Fail::new(Exit::Conflict, message)
            .hint("first enroll a node, and make it a quota holder with `quorate node replace`"));
    }

    let notes = match tokio::time::timeout(COORDINATOR_TIMEOUT, fetch(context)).await {
        Ok(Ok((info, keys))) => check_keys(index, &retired, &info, &keys)?,
        _ => vec![format!(
            "the keys were not checked, which needs the coordinator and an approver's or operator's certificate; confirm with `quorate key list` that each can sign without node {index}"
        )],
    };

    let edited = with_quota_holders(&draft, &holders)?.edit(|editor| {
        let root = editor.root();
        editor.set(root, "retired_nodes", &list(&retired))
    })?;

    draft.finish(context, &args.change, edited, notes).await
}

/// Proposes the new node as a quota holder in place of the old one. Returns `None` if the old node
/// is no quota holder, or a pending version removes it.
pub(in crate::verbs) async fn replace_quota_holder(
    context: &Context,
    client: &Client,
    args: &NodeReplaceArgs,
) -> Result<Option<Reply>, Fail> {
    let draft = Draft::fetch(context).await?;
    let mut holders = quota_holders(&draft.document, client.cluster());
    if draft.is_first() || !holders.remove(&args.old) {
        return Ok(None);
    }
    holders.insert(args.new);

    let pending = client.policy(draft.document.version()).await.ok();
    let pending = pending.and_then(|info| Document::parse(&info.document).ok());
    if pending.is_some_and(|it| !quota_holders(&it, client.cluster()).contains(&args.old)) {
        return Ok(None);
    }

    let order = &args.order;
    if order.dry_run || order.out.is_some() || order.ssh_body.is_some() || !args.keys.is_empty() {
        let message = "--key, --dry-run, --out and --ssh-body propose no policy version";
        return Err(Fail::invalid(message).hint(format_args!(
            "run the command without them, or set `[ledger] nodes = {}` with `quorate policy edit`",
            list(&holders)
        )));
    }

    draft.require_current_schema()?;
    let edited = with_quota_holders(&draft, &holders)?;
    let change = ChangeArgs { signer: order.into(), ..ChangeArgs::default() };
    draft.finish(context, &change, edited, Vec::new()).await.map(Some)
}

fn quota_holders(document: &Document, cluster: &ClusterFile) -> BTreeSet<u16> {
    let all = || cluster.nodes.iter().map(|node| node.index).collect();
    let holders: BTreeSet<u16> = document.quota_holders().cloned().unwrap_or_else(all);
    holders.difference(document.retired_nodes()).copied().collect()
}

fn with_quota_holders(draft: &Draft, holders: &BTreeSet<u16>) -> Result<Draft, Fail> {
    draft.edit(|editor| {
        let root = editor.root();
        let holders = list(holders);
        match root.key("ledger") {
            ledger if ledger.exists() => editor.set(ledger, "nodes", &holders),
            _ => editor.set(root, "ledger", &format!("{{ nodes = {holders} }}")),
        }
    })
}

fn list(nodes: &BTreeSet<u16>) -> String {
    array(nodes.iter().map(u16::to_string))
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
    let (number, mut notes) = (u32::from(index), Vec::new());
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
        let (name, left) = (printable(&key.name), key.holders.iter().filter(stays).count());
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
            super::listed(held)
        ));
    }
    Ok(notes)
}
