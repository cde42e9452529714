//! `quorate node`: status and administration.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::Client;
use quorate_node_cli::commands;
use quorate_proto::{
    states::{KeyStatus, ShareState, Stateful as _},
    v1::{KeyHolder, NodeInfo},
};
use serde_json::{Value, json};

use super::{cluster::versions, pair, policy::change::node::retire};
use crate::{
    args::{NodeCommand, NodeDrainArgs, NodeStatusArgs},
    context::Context,
    fail::Fail,
    output::Reply,
};

pub(super) use self::waits::Waits;
pub(crate) mod clock;
mod records;
mod replace;
pub(super) mod waits;

/// A certificate that expires within this many days causes a warning.
pub(crate) const WARN_DAYS: i64 = 14;

pub(crate) async fn run(context: &Context, command: NodeCommand) -> Result<Reply, Fail> {
    match command {
        NodeCommand::Run(args) => Ok(commands::run(args).await?),
        NodeCommand::Status(args) => status(context, &args).await,
        NodeCommand::Drain(args) => drain(context, &args).await,
        NodeCommand::Resume(args) => {
            let client = context.connect("operator").await?;
            let node = client.drain_node(args.index, false).await?;
            Ok(Reply::new(line(&node), object(&node)))
        }
        NodeCommand::Enroll(args) => super::setup::enroll::run(context, &args),
        NodeCommand::Replace(args) => replace::run(context, &args.args).await,
        NodeCommand::Retire(args) => Box::pin(retire(context, &args)).await,
        NodeCommand::Order { args, despite_suspension: false } => {
            records::order(context, &args).await
        }
        NodeCommand::Order { args, despite_suspension: true } => {
            records::order_despite_suspension(context, &args).await
        }
        NodeCommand::Accept(args) => records::accept(context, &args).await,
        NodeCommand::Clock(args) => {
            Ok(commands::clock(context.output, args, context.spinner()).await?)
        }
        NodeCommand::Store(command) => {
            Ok(commands::store(context.output, context.common.cluster.clone(), command).await?)
        }
        NodeCommand::Pair(command) => Box::pin(pair::run(context, command)).await,
    }
}

async fn status(context: &Context, args: &NodeStatusArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let info = client.cluster_info().await?;
    let mut waits = Waits::fetch(&client).await?;
    // A backend may read the status, but not the keys.
    waits.add_outdated_shares(&client.keys().await.unwrap_or_default(), info.clock_ms);

    let asked = |node: &&NodeInfo| args.index.is_none_or(|index| index == node.index);
    let nodes: Vec<&NodeInfo> = info.nodes.iter().filter(asked).collect();
    if nodes.is_empty() {
        return Err(Fail::invalid("no such node").hint("use the node's index in the cluster file"));
    }

    let human: String = nodes.iter().map(|node| line(node) + &waits.lines(node)).collect();
    let nodes: Vec<Value> = nodes.iter().map(|node| waits.add_to(object(node), node)).collect();
    Ok(Reply::new(human, json!({"nodes": nodes})))
}

async fn drain(context: &Context, args: &NodeDrainArgs) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let index = args.node.index;
    let stuck = stuck_without(&client, index).await?;
    let mut human: String = stuck
        .iter()
        .map(|key| format!("key {key} has too few other available nodes: it cannot sign until this one is resumed\n"))
        .collect();

    if args.dry_run {
        human.push_str("nothing was changed");
        let json = json!({"dry_run": true, "index": index, "stuck_keys": stuck});
        return Ok(Reply::new(human, json));
    }

    let node = client.drain_node(index, true).await?;
    human.push_str(&line(&node));
    Ok(Reply::new(human, object(&node)).field("stuck_keys", stuck.into()))
}

/// Returns the names of the keys that cannot sign while a node is drained.
async fn stuck_without(client: &Client, index: u32) -> Result<Vec<String>, Fail> {
    let info = client.cluster_info().await?;
    if !info.nodes.iter().any(|node| node.index == index) {
        return Err(Fail::invalid(format_args!("there is no node {index}"))
            .hint("`quorate node status` lists the nodes"));
    }

    let others = info.nodes.iter().filter(|node| node.index != index);
    let available = others.filter(|node| node.connected && !node.drained);
    let available = BTreeSet::from_iter(available.map(|node| node.index));

    let mut stuck = Vec::new();
    for key in client.keys().await? {
        let members = || key.holders.iter().filter(|holder| holder.member);
        let is_member = members().any(|holder| holder.node == index);
        let signers = members().filter(|holder| can_sign(holder, &available)).count();
        let has_too_few = u32::try_from(signers).is_ok_and(|signers| signers < key.threshold);
        if key.is(KeyStatus::Active) && is_member && has_too_few {
            stuck.push(key.name);
        }
    }
    Ok(stuck)
}

fn can_sign(holder: &KeyHolder, available: &BTreeSet<u32>) -> bool {
    // A node may not have reported a new key yet.
    let has_share = holder.state.as_ref().is_none_or(|report| {
        matches!(report.state(), Some(ShareState::Active | ShareState::Pending))
    });
    available.contains(&holder.node) && has_share
}

/// Formats a node's status as text.
pub(crate) fn line(node: &NodeInfo) -> String {
    let mut words = vec![if node.connected { "connected" } else { "away" }];
    let status = node.status.clone().unwrap_or_default();
    if node.drained {
        words.push("drained");
    }
    if !status.catching_up.is_empty() {
        words.push("catching up");
    }

    let policy = match status.policy.as_ref().map_or(0, |policy| policy.version) {
        0 if node.status.is_none() => "policy unknown".to_owned(),
        0 => "policy none".to_owned(),
        version => format!("policy {version}"),
    };

    let mut text = format!(
        "node {:<4} {:<12} {policy}{}, rtt {:.1} ms, clock {:+} ms, {} {}\n",
        node.index,
        words.join(", "),
        if status.freeze.as_ref().is_some_and(|freeze| freeze.frozen) { ", frozen" } else { "" },
        Duration::from_micros(node.rtt_us).as_secs_f64() * 1000.0,
        node.clock_offset_ms,
        status.keys.len(),
        if status.keys.len() == 1 { "key" } else { "keys" },
    );
    for warning in warnings(node) {
        text.push_str(&format!("  WARNING {warning}\n"));
    }
    text
}

/// Lists the problems at a node that need an operator's attention.
pub(crate) fn warnings(node: &NodeInfo) -> Vec<String> {
    let mut warnings =
        Vec::from_iter(versions::of_node(node).map(|problem| format!("it {problem}")));
    // The coordinator lists the ways in which the node is behind, and then the remedy.
    if let [causes @ .., remedy] = node.behind.as_slice() {
        let explanation = format!("{}: {remedy}", causes.join("; "));
        warnings.push(waits::one_line(&explanation));
    }

    let Some(status) = &node.status else {
        return warnings;
    };

    if let Some(clock) = status.clock.as_ref().filter(|clock| !clock.fault.is_empty()) {
        warnings.push(format!(
            "it does not trust its clock: {}; correct the host's clock, or confirm it there if it is right: quorate node clock --config FILE --settle",
            clock::describe(clock)
        ));
    }

    if !status.catching_up.is_empty() {
        let warning = "it is new, restored or reverted, and does not sign until it has caught up";
        warnings.push(warning.to_owned());
    }

    if node.connected && status.certificate_days < WARN_DAYS {
        let ends = match status.certificate_days {
            ..0 => "has expired".to_owned(),
            // A node also reports 0 for a certificate that it cannot read.
            0 => "expires within a day, or cannot be read".to_owned(),
            days => format!("expires in {days} days"),
        };
        warnings.push(format!("its certificate {ends}: renew it with `quorate cert request` on its host, or with quorate cert rotate node-{}", node.index));
    }

    // A node whose writes fail reports no free bytes, whatever its disk has.
    let cannot_write = status.free_bytes == 0 && status.free_bytes_least > 0;
    if cannot_write {
        let warning = "it cannot write its store or its audit log and does not sign: check their disks and the node's journal";
        warnings.push(warning.to_owned());
    } else if status.free_bytes < status.free_bytes_least {
        warnings.push(format!(
            "its disk has {} bytes free, and it accepts no new work below {}",
            status.free_bytes, status.free_bytes_least
        ));
    }
    warnings
}

/// Formats a node's status as JSON.
pub(crate) fn object(node: &NodeInfo) -> Value {
    let status = node.status.clone().unwrap_or_default();
    let keys: Vec<Value> = status
        .keys
        .iter()
        .map(|key| {
            json!({
                "name": key.name, "state": key.state, "epoch": key.sharing.as_ref().map(|sharing| sharing.epoch),
                "attempt": key.sharing.as_ref().map(|sharing| sharing.attempt), "index": key.index,
            })
        })
        .collect();
    json!({
        "index": node.index, "node_id": hex::encode(&node.node_id), "connected": node.connected,
        "drained": node.drained, "catching_up": !status.catching_up.is_empty(), "rtt_us": node.rtt_us,
        "clock_offset_ms": node.clock_offset_ms, "clock": clock::object(status.clock.as_ref()),
        "certificate_days": status.certificate_days,
        "free_bytes": status.free_bytes, "policy_version": status.policy.as_ref().map(|policy| policy.version),
        "frozen": status.freeze.as_ref().map(|freeze| freeze.frozen), "keys": keys, "warnings": warnings(node),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_warning_keeps_its_next_step() {
        let mut behind = vec!["the node waits for the vote of another node".to_owned(); 8];
        behind.push("start that node".to_owned());

        let warnings = warnings(&NodeInfo { behind, ..NodeInfo::default() });
        assert!(warnings[0].ends_with(": start that node"), "{warnings:?}");
    }
}
