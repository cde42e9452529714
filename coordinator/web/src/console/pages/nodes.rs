//! The page that lists the nodes, their problems and the remedies.

use std::sync::Arc;

use askama::Template;
use quorate_proto::{v1, verdict::BackupState};

use crate::console::{
    display::{Fact, Mark, Time, Tone},
    text::Text,
    visit::{Outcome, Visit},
};

#[derive(Template)]
#[template(path = "nodes.html")]
struct Page {
    t: Text,
    threshold: u32,
    health: Mark,
    /// Each node, with the state of its backups.
    nodes: Vec<(Node, Mark)>,
}

pub(super) struct Node {
    pub(super) number: u32,
    pub(super) state: Mark,
    /// The time at which it lost its connection, if it has none and the coordinator saw that.
    pub(super) since: Option<Time>,
    /// `None` if it has no problem.
    pub(super) remedy: Option<&'static str>,
    is_connected: bool,
    facts: Vec<Fact>,
    /// The English details of its problems.
    remarks: Vec<String>,
}

impl Node {
    pub(super) fn new(visit: &Visit, cluster: &v1::ClusterInfo, info: &v1::NodeInfo) -> Self {
        let t = visit.guest.t;
        // The last item is the next step in a terminal, which the remedy replaces.
        let problems = info.behind.split_last().map_or(&[][..], |(_, problems)| problems);
        let mut remarks = Vec::from_iter(problems.iter().map(|text| text.replace('`', "")));

        let mut facts = Vec::new();
        if let Some(status) = &info.status {
            if let Some(policy) = &status.policy {
                let version = t.one("nodes.version", policy.version);
                facts.push(Fact::new(t.say("section.policy"), version));
            }
            let valid_for = t.count("value.days", status.certificate_days);
            // The link's protocol version follows the plus sign.
            let release = status.software.split('+').next().unwrap_or_default();
            facts.extend([
                Fact::new(t.say("nodes.keys"), status.keys.len()),
                Fact::new(t.say("nodes.certificate"), t.one("nodes.valid", valid_for)),
                Fact::new(t.say("nodes.software"), release.escape_debug()),
            ]);
            if let Some(clock) = &status.clock
                && !clock.fault.is_empty()
            {
                remarks.push(clock.fault.clone());
            }
        }
        let identity = format!("{:.16}", hex::encode(&info.node_id));
        facts.push(Fact::new(t.say("nodes.identity"), identity));

        let (tone, state) = match &info.status {
            _ if cluster.convicted.contains(&info.index) => (Tone::Bad, "blamed"),
            _ if !info.connected => (Tone::Bad, "away"),
            _ if info.drained => (Tone::Calm, "drained"),
            Some(status) if status.free_bytes < status.free_bytes_least => (Tone::Bad, "full"),
            Some(status) if status.catching_up.is_empty() && remarks.is_empty() => {
                (Tone::Good, "connected")
            }
            _ => (Tone::Wait, "behind"),
        };
        let lost_ms = if info.connected { None } else { visit.calls.node_lost_ms(info.index) };

        Self {
            number: info.index,
            state: tone.says(t.name("node_state", state)),
            since: lost_ms.map(Time::at),
            remedy: (state != "connected").then(|| t.name("node_remedy", state)),
            is_connected: info.connected,
            facts,
            remarks,
        }
    }
}

fn backup_mark(t: Text, state: Option<&BackupState>) -> Mark {
    let (tone, key) = match state {
        Some(BackupState::Verified) => (Tone::Good, "backups.verified"),
        Some(BackupState::Manual) => (Tone::Wait, "backups.manual"),
        Some(BackupState::Unchecked) => (Tone::Wait, "backups.unchecked"),
        Some(BackupState::Missing) => (Tone::Bad, "backups.missing"),
        Some(BackupState::Off) => (Tone::Bad, "backups.off"),
        None => (Tone::Calm, "backups.unknown"),
    };
    tone.says(t.say(key))
}

/// Says how many nodes are connected, and what that means for payments.
pub(super) fn health(visit: &Visit, cluster: &v1::ClusterInfo) -> Mark {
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
    tone.says(visit.guest.t.fill(key, &[&connected, &all]))
}

pub(in crate::console) async fn show(visit: Arc<Visit>) -> Outcome {
    let t = visit.guest.t;
    let backups = visit.calls.fitness().await.backups;
    let cluster = visit.calls.cluster();
    let card = |info: &v1::NodeInfo| {
        (Node::new(&visit, &cluster, info), backup_mark(t, backups.get(&info.index)))
    };
    let page = Page {
        t,
        threshold: cluster.threshold,
        health: health(&visit, &cluster),
        nodes: cluster.nodes.iter().map(card).collect(),
    };
    visit.show("nodes", t.say("section.nodes"), &page).await
}
