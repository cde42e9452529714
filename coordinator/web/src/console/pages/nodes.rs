//! The page that lists the nodes and their problems.

use std::sync::Arc;

use askama::Template;
use quorate_proto::v1;

use crate::console::{
    display::{Fact, Mark, Tone},
    text::Text,
    visit::{Outcome, Visit},
};

#[derive(Template)]
#[template(path = "nodes.html")]
struct Page {
    t: Text,
    threshold: u32,
    health: Mark,
    nodes: Vec<Node>,
}

struct Node {
    number: u32,
    state: Mark,
    facts: Vec<Fact>,
    remarks: Vec<String>,
}

fn node(t: Text, cluster: &v1::ClusterInfo, info: &v1::NodeInfo) -> Node {
    let mut facts = Vec::new();
    let mut remarks = info.behind.clone();
    if let Some(status) = &info.status {
        if let Some(policy) = &status.policy {
            facts.push(Fact::new(t.say("section.policy"), t.one("nodes.version", policy.version)));
        }
        let valid_for = t.count("value.days", status.certificate_days);
        facts.extend([
            Fact::new(t.say("nodes.keys"), status.keys.len()),
            Fact::new(t.say("nodes.certificate"), t.one("nodes.valid", valid_for)),
            Fact::new(t.say("nodes.software"), status.software.escape_debug()),
        ]);
        if let Some(clock) = &status.clock
            && !clock.fault.is_empty()
        {
            remarks.push(clock.fault.clone());
        }
    }
    facts.push(Fact::new(t.say("nodes.identity"), format!("{:.16}", hex::encode(&info.node_id))));

    let (tone, key) = match &info.status {
        _ if cluster.convicted.contains(&info.index) => (Tone::Bad, "nodes.convicted"),
        _ if !info.connected => (Tone::Bad, "nodes.away"),
        _ if info.drained => (Tone::Calm, "nodes.drained"),
        Some(status) if status.free_bytes < status.free_bytes_least => (Tone::Bad, "nodes.full"),
        Some(status) if status.catching_up.is_empty() && remarks.is_empty() => {
            (Tone::Good, "nodes.connected")
        }
        _ => (Tone::Wait, "nodes.behind"),
    };
    Node { number: info.index, state: tone.says(t.say(key)), facts, remarks }
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let cluster = visit.calls.cluster();
    let all = cluster.nodes.len();
    let connected = cluster.nodes.iter().filter(|node| node.connected).count();
    let spare = visit.calls.spare_nodes();
    let (tone, key) = match u32::try_from(connected) {
        Ok(count) if count < cluster.threshold => (Tone::Bad, "nodes.too_few"),
        _ if spare < 0 => (Tone::Bad, "nodes.some_wait"),
        _ if spare == 0 => (Tone::Wait, "nodes.no_spare"),
        _ if connected < all => (Tone::Wait, "nodes.count"),
        _ => (Tone::Good, "nodes.count"),
    };
    let page = Page {
        t,
        threshold: cluster.threshold,
        health: tone.says(t.fill(key, &[&connected, &all])),
        nodes: cluster.nodes.iter().map(|info| node(t, &cluster, info)).collect(),
    };
    visit.show("nodes", t.say("section.nodes"), &page).await
}
