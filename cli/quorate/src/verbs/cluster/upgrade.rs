//! `quorate cluster upgrade-check`: the host that may be stopped for an upgrade now, and the order
//! of the rest.
//!
//! The coordinator comes first, then one node at a time. Consecutive builds interoperate in any
//! order, but the coordinator initiates all requests, so no new feature is usable before it is
//! upgraded.

use std::collections::BTreeSet;

use quorate_policy::{document::CURRENT_SCHEMA, evaluate::MAX_SKEW_MS};
use quorate_proto::{
    states::{KeyStatus, OperationState, PairSetupState, Stateful as _},
    v1::{ClusterInfo, KeyInfo, NodeInfo, NodeStatus, OrderStatus, PairState},
    versions::SOFTWARE,
};
use serde_json::json;

use super::{unlisted_certificates, versions};
use crate::{
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
    verbs::transfer::active_policy,
};

/// The number of orders to fetch; no more are ever in progress.
const ORDERS: u32 = 1_000;

const COORDINATOR: &str = "coordinator";

/// The state that the cluster reports.
#[derive(Clone, Debug, Default)]
struct ClusterSnapshot {
    info: ClusterInfo,
    keys: Vec<KeyInfo>,
    orders: Vec<OrderStatus>,
    /// The schema of the active policy, if there is one.
    schema: Option<u8>,
}

/// The plan for upgrading the cluster to this program's build.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct UpgradePlan {
    /// The hosts that run another build, in upgrade order.
    left: Vec<String>,
    /// The host that may be stopped now.
    next: Option<String>,
    /// The reasons that no host may be stopped, each with the next step.
    obstacles: Vec<String>,
    /// The keys that cannot sign while the next host is stopped.
    pauses: Vec<String>,
}

pub(super) async fn check(context: &Context) -> Result<Reply, Fail> {
    let client = context.connect("operator").await?;
    let snapshot = ClusterSnapshot {
        info: client.cluster_info().await?,
        keys: client.keys().await?,
        orders: client.orders(false, ORDERS).await?,
        schema: active_policy(&client).await.ok().map(|policy| policy.schema()),
    };
    let unlisted = unlisted_certificates::find(context, &client, &snapshot.info).await;
    Ok(unlisted_certificates::add_to(reply(&plan_upgrade(&snapshot)), unlisted))
}

fn reply(plan: &UpgradePlan) -> Reply {
    let mut human = match &plan.next {
        _ if plan.left.is_empty() => format!("every host runs {SOFTWARE}\n"),
        Some(next) => format!("{next} may be upgraded now\n"),
        None => "no host may be upgraded now\n".to_owned(),
    };

    for obstacle in &plan.obstacles {
        human.push_str(&format!("  {obstacle}\n"));
    }
    for key in &plan.pauses {
        human.push_str(&format!(
            "  key {key} has no spare node: it cannot sign until that host is back, and its requests will wait\n"
        ));
    }
    if !plan.left.is_empty() {
        human.push_str(&format!("order: {}\n", plan.left.join(", ")));
    }

    // No feature waits for the last host, but scripts may read `off`.
    let json = json!({
        "software": SOFTWARE, "next": plan.next, "left": plan.left, "obstacles": plan.obstacles,
        "pauses": plan.pauses, "off": [],
    });
    let reply = Reply::new(human, json);
    if plan.obstacles.is_empty() { reply } else { reply.exit(Exit::CheckFailed) }
}

fn plan_upgrade(snapshot: &ClusterSnapshot) -> UpgradePlan {
    let nodes = &snapshot.info.nodes;
    let mut old: Vec<&NodeInfo> = nodes.iter().filter(|node| !is_upgraded(node)).collect();
    // Disconnected nodes first: upgrading them costs no availability.
    old.sort_by_key(|node| (node.connected, node.index));
    let coordinator = (snapshot.info.software != SOFTWARE).then(|| COORDINATOR.to_owned());

    let mut plan = UpgradePlan {
        left: coordinator.iter().cloned().collect(),
        obstacles: operations_in_progress(snapshot),
        ..UpgradePlan::default()
    };
    plan.left.extend(old.iter().map(|node| host(node)));

    if snapshot.info.clock.is_some() {
        let clock = "the coordinator has a clock fault: see `quorate cluster status`";
        plan.obstacles.push(clock.to_owned());
    }
    if let Some(problem) = versions::of_coordinator(&snapshot.info) {
        plan.obstacles.push(format!("the coordinator {problem}"));
    }
    plan.obstacles.extend(nodes.iter().flat_map(node_obstacles));
    if plan.left.is_empty()
        && let Some(schema) = snapshot.schema
        && schema < CURRENT_SCHEMA
    {
        plan.obstacles.push(format!(
            "the policy still has schema {schema}: upgrade the other programs, then run `quorate policy upgrade`"
        ));
    }
    if !plan.obstacles.is_empty() {
        return plan;
    }

    let can_stop = |node: &&&NodeInfo| obstacles_to_stopping(snapshot, node).is_empty();
    if coordinator.is_some() {
        plan.next = coordinator;
    } else if let Some(node) = old.iter().find(can_stop) {
        plan.next = Some(host(node));
        plan.pauses = paused_without(snapshot, node);
    } else if let Some(first) = old.first() {
        plan.obstacles = obstacles_to_stopping(snapshot, first);
    }
    plan
}

fn host(node: &NodeInfo) -> String {
    format!("node-{}", node.index)
}

/// Returns whether a node is connected and runs this program's build.
fn is_upgraded(node: &NodeInfo) -> bool {
    let runs = |status: &NodeStatus| status.software == SOFTWARE;
    node.connected && node.status.as_ref().is_some_and(runs)
}

/// Lists the operations that must not be interrupted.
fn operations_in_progress(snapshot: &ClusterSnapshot) -> Vec<String> {
    let orders = snapshot.orders.iter().filter(|order| order.is(OperationState::Running));
    let orders = orders.map(|order| {
        let id: String = hex::encode(&order.request_id).chars().take(8).collect();
        format!("order {id} is in progress: follow it with `quorate proposal watch {id}`")
    });
    let is_being_generated =
        |key: &&KeyInfo| matches!(key.state(), Some(KeyStatus::Running | KeyStatus::Pending));
    let keys = snapshot.keys.iter().filter(is_being_generated);
    let keys = keys.map(|key| {
        let name = printable(&key.name);
        format!(
            "key {name} is being generated: wait until `quorate key show {name}` reports it active"
        )
    });
    orders.chain(keys).collect()
}

/// Lists the obstacles at one node: faults that an upgrade or a restart would make worse.
fn node_obstacles(node: &NodeInfo) -> Vec<String> {
    let status = match &node.status {
        Some(status) if node.connected => status,
        _ => return Vec::new(),
    };

    let host = host(node);
    let mut found = Vec::new();
    if let Some(problem) = versions::of_node(node) {
        found.push(format!("{host} {problem}"));
    }
    let fault = status.clock.as_ref().map(|clock| clock.fault.as_str());
    if status.clock_ms == 0 || fault.is_some_and(|fault| !fault.is_empty()) {
        found.push(format!("{host} does not trust its clock: correct the clock"));
    } else if node.clock_offset_ms.unsigned_abs() > MAX_SKEW_MS {
        let seconds = node.clock_offset_ms / 1_000;
        found.push(format!(
            "the clock of {host} is {seconds:+} s off the coordinator's: correct the wrong one"
        ));
    }
    if status.free_bytes < status.free_bytes_least {
        found.push(format!(
            "the disk of {host} has {} bytes free but needs {}: free some space",
            status.free_bytes, status.free_bytes_least
        ));
    }
    found
}

/// Returns whether a node can be asked to sign.
fn is_ready(info: &ClusterInfo, node: &NodeInfo) -> bool {
    let up = |status: &NodeStatus| status.catching_up.is_empty();
    node.connected
        && !node.drained
        && !info.convicted.contains(&node.index)
        && node.status.as_ref().is_some_and(up)
}

fn is_unusable(pair: &PairState) -> bool {
    use PairSetupState::{Poisoned, Rekeying, Stopped};
    matches!(pair.state(), Some(Poisoned | Stopped | Rekeying))
}

/// Counts the holders of a key that can sign together while one node is stopped. Of two nodes with
/// an unusable pair setup, only one counts.
fn signers_without(snapshot: &ClusterSnapshot, key: &KeyInfo, stopped: u32) -> u32 {
    let ready = |node: &&NodeInfo| {
        node.index != stopped && key.nodes.contains(&node.index) && is_ready(&snapshot.info, node)
    };
    let nodes: Vec<&NodeInfo> = snapshot.info.nodes.iter().filter(ready).collect();
    let mut able: BTreeSet<u32> = nodes.iter().map(|node| node.index).collect();
    if key.scheme.starts_with("ecdsa") {
        for node in &nodes {
            let mut pairs = node.status.iter().flat_map(|status| &status.pairs);
            if pairs.any(|pair| able.contains(&pair.peer) && is_unusable(pair)) {
                able.remove(&node.index);
            }
        }
    }
    u32::try_from(able.len()).unwrap_or(u32::MAX)
}

/// The active keys that cannot sign without this node.
fn dependent_keys<'a>(
    snapshot: &'a ClusterSnapshot,
    node: &'a NodeInfo,
) -> impl Iterator<Item = &'a KeyInfo> {
    snapshot.keys.iter().filter(|key| {
        key.is(KeyStatus::Active)
            && node.connected
            && key.nodes.contains(&node.index)
            && signers_without(snapshot, key, node.index) < key.threshold
    })
}

/// Returns whether all holders of a key must sign, so that there is never a spare one.
fn needs_all(key: &KeyInfo) -> bool {
    let members = key.holders.iter().filter(|holder| holder.member).count();
    u32::try_from(members).is_ok_and(|members| members <= key.threshold)
}

/// Describes the keys that block a node's upgrade because other holders are unavailable.
fn obstacles_to_stopping(snapshot: &ClusterSnapshot, node: &NodeInfo) -> Vec<String> {
    let stuck = dependent_keys(snapshot, node).filter(|key| !needs_all(key));
    stuck
        .map(|key| {
            format!(
                "key {} could not sign without {}: bring back its other holders first, see `quorate node status`",
                printable(&key.name),
                host(node)
            )
        })
        .collect()
}

/// The keys that unavoidably pause while a node is stopped.
fn paused_without(snapshot: &ClusterSnapshot, node: &NodeInfo) -> Vec<String> {
    let paused = dependent_keys(snapshot, node).filter(|key| needs_all(key));
    paused.map(|key| printable(&key.name)).collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::{
        v1::{ClockState, KeyHolder},
        versions::Versions,
    };

    use super::*;

    /// Another build with the protocol version of the previous release.
    const PREVIOUS: &str = "quorate/0.2.0+frames.17";

    /// A node that runs another build, or this one.
    fn node(index: u32, upgraded: bool) -> NodeInfo {
        let software = if upgraded { SOFTWARE } else { PREVIOUS };
        NodeInfo {
            index,
            connected: true,
            highest_version: if upgraded { Versions::OURS.highest() } else { 17 },
            status: Some(NodeStatus {
                clock_ms: 1,
                software: software.to_owned(),
                ..NodeStatus::default()
            }),
            ..NodeInfo::default()
        }
    }

    fn key(scheme: &str, threshold: u32, nodes: &[u32]) -> KeyInfo {
        let holder = |node: &u32| KeyHolder { node: *node, member: true, ..KeyHolder::default() };
        KeyInfo {
            name: "hot".to_owned(),
            scheme: scheme.to_owned(),
            state: "active".to_owned(),
            threshold,
            nodes: nodes.to_vec(),
            holders: nodes.iter().map(holder).collect(),
            ..KeyInfo::default()
        }
    }

    /// Three nodes with a 2-of-3 key. The coordinator and the first `upgraded` nodes run this
    /// build.
    fn snapshot(upgraded: u32) -> ClusterSnapshot {
        ClusterSnapshot {
            info: ClusterInfo {
                nodes: (1..=3).map(|index| node(index, index <= upgraded)).collect(),
                software: SOFTWARE.to_owned(),
                ..ClusterInfo::default()
            },
            keys: vec![key("ed25519", 2, &[1, 2, 3])],
            orders: Vec::new(),
            schema: Some(CURRENT_SCHEMA),
        }
    }

    /// Disconnects a node and removes it from the first key's holders.
    fn away(snapshot: &mut ClusterSnapshot, index: u32) {
        let mut nodes = snapshot.info.nodes.iter_mut();
        let gone = nodes.find(|node| node.index == index).unwrap();
        (gone.connected, gone.status) = (false, None);
        snapshot.keys[0].nodes.retain(|node| *node != index);
    }

    #[test]
    fn the_coordinator_is_upgraded_and_then_one_node_after_the_other() {
        let mut old = snapshot(0);
        old.info.software = PREVIOUS.to_owned();
        let plan = plan_upgrade(&old);
        assert_eq!(plan.left, ["coordinator", "node-1", "node-2", "node-3"]);
        assert_eq!(plan.next.as_deref(), Some("coordinator"));
        let order = ["node-1", "node-2", "node-3"];
        for upgraded in 0..=3 {
            let plan = plan_upgrade(&snapshot(upgraded));
            let left = &order[usize::try_from(upgraded).unwrap()..];
            assert_eq!(plan.left, left);
            assert_eq!(plan.next.as_deref(), left.first().copied());
            assert!(plan.obstacles.is_empty() && plan.pauses.is_empty());
        }
        assert_eq!(plan_upgrade(&snapshot(3)), UpgradePlan::default());
    }

    #[test]
    fn a_disconnected_node_comes_first_and_no_other_may_be_stopped() {
        let mut one = snapshot(0);
        away(&mut one, 2);
        let plan = plan_upgrade(&one);
        assert_eq!(plan.next.as_deref(), Some("node-2"));
        assert_eq!(plan.left, ["node-2", "node-1", "node-3"]);

        // An upgraded node that is drained: the others must wait for it.
        let mut drained = snapshot(0);
        drained.info.nodes[1] = NodeInfo { drained: true, ..node(2, true) };
        let plan = plan_upgrade(&drained);
        assert_eq!(plan.next, None);
        assert!(plan.obstacles[0].contains("hot"), "{plan:?}");
    }

    #[test]
    fn a_key_that_all_holders_sign_for_pauses() {
        let mut both = snapshot(0);
        both.keys = vec![key("ed25519", 2, &[1, 2])];
        let plan = plan_upgrade(&both);
        assert_eq!(plan.next.as_deref(), Some("node-1"));
        assert_eq!(plan.pauses, ["hot"]);
    }

    #[test]
    fn two_nodes_with_an_unusable_pair_count_as_one_for_ecdsa() {
        let mut parted = snapshot(0);
        let poisoned = PairState { peer: 3, status: "poisoned".to_owned(), ..PairState::default() };
        let status = parted.info.nodes[1].status.as_mut().unwrap();
        status.pairs.push(poisoned);
        assert_eq!(plan_upgrade(&parted).next.as_deref(), Some("node-1"));
        parted.keys = vec![key("ecdsa", 2, &[1, 2, 3])];
        // Without node 1 only the two are left; without node 2 the others sign.
        assert_eq!(plan_upgrade(&parted).next.as_deref(), Some("node-2"));
    }

    #[test]
    fn nothing_is_stopped_during_a_ceremony_or_with_a_bad_clock_or_a_full_disk() {
        let bad = |change: fn(&mut ClusterSnapshot)| {
            let mut snapshot = snapshot(0);
            change(&mut snapshot);
            let plan = plan_upgrade(&snapshot);
            assert_eq!(plan.next, None);
            assert_eq!(plan.obstacles.len(), 1, "{plan:?}");
            plan.obstacles[0].clone()
        };
        let order = bad(|snapshot| {
            snapshot.orders.push(OrderStatus {
                request_id: vec![0xab; 32].into(),
                state: "running".to_owned(),
                ..OrderStatus::default()
            });
        });
        assert!(order.contains("order abababab"), "{order}");
        bad(|snapshot| {
            snapshot.keys.push(KeyInfo { state: "running".to_owned(), ..key("ecdsa", 2, &[]) });
        });
        bad(|snapshot| snapshot.info.nodes[2].clock_offset_ms = -300_001);
        bad(|snapshot| snapshot.info.clock = Some(ClockState::default()));
        bad(|snapshot| {
            let status = snapshot.info.nodes[0].status.as_mut().unwrap();
            status.clock =
                Some(ClockState { fault: "it went back".to_owned(), ..ClockState::default() });
        });
        bad(|snapshot| {
            let status = snapshot.info.nodes[0].status.as_mut().unwrap();
            status.free_bytes_least = 1;
        });
        // An order that waits for signatures interrupts nothing.
        let mut waiting = snapshot(0);
        waiting.orders.push(OrderStatus { state: "waiting".to_owned(), ..OrderStatus::default() });
        assert!(plan_upgrade(&waiting).obstacles.is_empty());
    }
}
