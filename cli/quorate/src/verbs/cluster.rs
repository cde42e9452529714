//! `quorate cluster`.

mod bench;
pub(crate) mod fitness;
mod former_members;
pub(crate) mod funding;
pub(crate) mod nagios;
mod readiness;
mod unlisted_certificates;
mod upgrade;
pub(super) mod versions;

use quorate_policy::time::format_utc;
use quorate_proto::{
    states::{PairSetupState, Stateful as _},
    v1,
};
use serde_json::{Value, json};

use self::readiness::Readiness;
use super::{offline, trial, waiting::MAX_IN_STATUS};
use crate::{
    args::ClusterCommand,
    context::Context,
    fail::Fail,
    output::{Reply, printable},
};

pub(crate) async fn run(context: &Context, command: ClusterCommand) -> Result<Reply, Fail> {
    match command {
        ClusterCommand::Init(args) => trial::init::run(*args, context.output),
        ClusterCommand::Status { nagios: false } => Box::pin(status(context)).await,
        ClusterCommand::Status { nagios: true } => Ok(Box::pin(nagios::check(context)).await),
        ClusterCommand::Run(args) => Box::pin(trial::run(context.output, &args)).await,
        ClusterCommand::UpgradeCheck => Box::pin(upgrade::check(context)).await,
        ClusterCommand::SaveState(args) => Box::pin(offline::save_state(context, &args)).await,
        ClusterCommand::Bench(args) => Box::pin(bench::run(context, &args)).await,
        ClusterCommand::Drill(command) => {
            Ok(Box::pin(quorate_demo::drill::run(&command, context.output)).await?)
        }
    }
}

async fn status(context: &Context) -> Result<Reply, Fail> {
    let client = context.connect("client").await?;
    let (info, readiness, waiting) = readiness::fetch(&client).await?;
    let waits = super::node::Waits::fetch(&client).await?;
    let former = client.former_members().await?;
    let assessment = fitness::assess(context, &client).await;
    // Budgets need the coordinator's store, and the status must also work while that is down.
    let budgets = client.budgets().await.ok();

    let frozen = info.freeze.as_ref().is_some_and(|freeze| freeze.frozen);
    let policy = info.policy.clone().unwrap_or_default();
    let in_force = match (policy.version, policy.active) {
        (0, _) => "none; `quorate proposal open` proposes the first one".to_owned(),
        (version, true) => format!("version {version}"),
        (version, false) => format!("version {version} (not active)"),
    };
    let frozen_text = match &info.freeze {
        Some(freeze) if freeze.frozen => format!("YES: {}", super::freeze::describe(freeze)),
        _ => "no".to_owned(),
    };

    let mut human = format!(
        "cluster   {}\nthreshold {} of {}\npolicy    {in_force}\nfrozen    {frozen_text}\n",
        info.cluster_id,
        info.threshold,
        info.nodes.len(),
    );
    human.push_str(&readiness.lines());
    human.extend(readiness.stalls().map(|stall| format!("STALLED   {stall}\n")));
    human.push_str(&fitness::lines(&assessment));
    for node in &info.nodes {
        human.push_str(&super::node::line(node));
        human.push_str(&waits.lines(node));
        human.extend(readiness.snapshot_warning(node).map(|text| format!("  WARNING {text}\n")));
    }
    human.extend(budgets.as_ref().map(super::budgets::status_lines));
    human.push_str(&waiting.lines(MAX_IN_STATUS));
    human.push_str(&alarms(&info));
    human.extend(former.iter().map(former_members::lines));

    let nodes = Vec::from_iter(
        info.nodes.iter().map(|node| waits.add_to(node_object(node, &readiness), node)),
    );
    let json = json!({
        "cluster_id": info.cluster_id, "threshold": info.threshold, "nodes": nodes, "frozen": frozen,
        "ready": readiness.is_ready(), "blockers": readiness.blockers(), "spare": readiness.report.spare_nodes,
        "blocked_wallets": readiness.blocked_wallets(),
        "stalled_wallets": readiness.warnings.stalled_wallets,
        "policy": {"version": policy.version, "hash": hex::encode(&policy.hash), "active": policy.active},
        "suspended": info.suspended.iter().map(|suspension| json!({
            "record": hex::encode(&suspension.record), "person": suspension.person, "credential": suspension.credential,
            "by": suspension.by, "since_ms": suspension.since_ms,
        })).collect::<Vec<_>>(),
        "software": info.software, "clock_ms": info.clock_ms, "clock": super::node::clock::object(info.clock.as_ref()),
        "convicted": info.convicted,
        "budgets": budgets.as_ref().map(|list| super::budgets::objects(&list.budgets)),
        "former_members": former.iter().map(former_members::object).collect::<Vec<_>>(),
        "stopped": info.stopped.iter().map(|set| json!({
            "signers": set.signers, "failures": set.failures, "last_ms": set.at_ms,
        })).collect::<Vec<_>>(),
    });
    let fields = waiting.fields().into_iter().chain(fitness::fields(&assessment));
    Ok(fields.fold(Reply::new(human, json), |reply, (name, value)| reply.field(name, value)))
}

fn node_object(node: &v1::NodeInfo, readiness: &Readiness) -> Value {
    let pairs = node.status.iter().flat_map(|status| &status.pairs);
    json!({
        "index": node.index, "node_id": hex::encode(&node.node_id), "connected": node.connected,
        "rtt_us": node.rtt_us, "clock_offset_ms": node.clock_offset_ms, "drained": node.drained,
        "warnings": super::node::warnings(node),
        "snapshot_warning": readiness.snapshot_warning(node),
        "lowest_version": node.lowest_version, "highest_version": node.highest_version,
        "ledger_entries": node.status.as_ref().map(|status| status.ledger_entries),
        "pairs": Vec::from_iter(pairs.map(pair_object)),
    })
}

fn pair_object(pair: &v1::PairState) -> Value {
    json!({
        "peer": pair.peer, "generation": pair.generation, "status": pair.status, "why": pair.why,
        "session": hex::encode(&pair.session), "at_ms": pair.at_ms, "strikes": pair.strikes,
    })
}

/// Lists the conditions that block signing until an operator acts.
fn alarms(info: &v1::ClusterInfo) -> String {
    let mut lines = String::new();
    if let Some(clock) = &info.clock {
        lines.push_str(&format!(
            "CLOCK     the coordinator: {}\n          correct the clock of its host\n",
            super::node::clock::describe(clock)
        ));
    }

    for node in &info.nodes {
        let pairs = node.status.iter().flat_map(|status| &status.pairs);
        for pair in pairs.filter(|pair| pair.is(PairSetupState::Poisoned)) {
            lines.push_str(&format!(
                "POISONED  nodes {} and {} since {}: node {} reports: {}\n          they cannot sign together; find out which one is faulty, then replace it, or run quorate node pair renew {} {}\n",
                node.index, pair.peer, format_utc(pair.at_ms), node.index, printable(&pair.why), node.index, pair.peer,
            ));
        }
    }

    for set in &info.stopped {
        lines.push_str(&format!(
            "STOPPED   nodes {:?}: {} signatures did not verify, the last at {}\n          one of them is faulty; see forgive_failures_before in coordinator.toml\n",
            set.signers, set.failures, format_utc(set.at_ms),
        ));
    }

    for suspension in &info.suspended {
        lines.push_str(&format!(
            "SUSPENDED credential {} of {}, by {} since {}\n          remove its key from the policy, or lift the suspension there with reinstate = [\"{}\"]\n",
            suspension.credential, suspension.person, suspension.by, format_utc(suspension.since_ms), hex::encode(&suspension.record),
        ));
    }

    for node in &info.convicted {
        lines.push_str(&format!(
            "CONVICTED node {node}: check the files in evidence/ next to the stores with `quorate audit evidence verify`; replace the node with `quorate node replace {node} --with …`\n"
        ));
    }
    lines
}
