//! `quorate node pair`: lists the pairwise ECDSA setups, and renews one that has failed.
//!
//! A setup is renewed by refreshing, with fresh pairs, one key that both nodes hold; approvers
//! order that like any reshare. A node creates a new setup with a peer that failed a check only for
//! such an order, and only if the order is newer than the failure.

use std::collections::BTreeMap;

use quorate_client::ceremony::{self, Change};
use quorate_core::keys::PublicKeyPackage;
use quorate_policy::{cluster::ClusterFile, governance::KeyOperation, time::format_utc};
use quorate_proto::{
    states::{KeyStatus, PairSetupState, Stateful as _},
    v1::{ClusterInfo, KeyInfo, PairState},
};
use serde_json::{Value, json};

use super::order;
use crate::{
    args::{PairCommand, PairRenewArgs},
    bounded,
    committee::committee,
    context::Context,
    fail::{Exit, Fail},
    output::{Reply, printable},
};

pub(crate) async fn run(context: &Context, command: PairCommand) -> Result<Reply, Fail> {
    match command {
        PairCommand::List => list(context).await,
        PairCommand::Renew(args) => renew(context, &args.args).await,
    }
}

/// One node's report on its pair setup with another.
#[derive(Clone, Debug)]
struct PairReport {
    node: u32,
    state: PairState,
}

impl PairReport {
    fn works(&self) -> bool {
        matches!(self.state.state(), Some(PairSetupState::Active | PairSetupState::Prepared))
    }

    fn describe(&self) -> String {
        let Self { node, state } = self;
        let failures = match state.strikes {
            0 => String::new(),
            1 => ", one failure in total".to_owned(),
            more => format!(", {more} failures in total"),
        };
        match state.state() {
            Some(PairSetupState::Poisoned) => format!(
                "node {node} has refused to use it since {}: {}{failures}",
                format_utc(state.at_ms),
                printable(&state.why),
            ),
            Some(PairSetupState::Stopped) => format!(
                "node {node} has stopped it and cannot record why: writing to its disk fails{failures}"
            ),
            Some(PairSetupState::Rekeying) => format!(
                "node {node} has a different setup than its peer, through no fault of either{failures}"
            ),
            _ => format!(
                "node {node} has setup {}, {}{failures}",
                state.generation,
                printable(&state.status)
            ),
        }
    }
}

/// Groups the reports of both sides by pair, with the lower index first.
fn reports_by_pair(info: &ClusterInfo) -> BTreeMap<[u32; 2], Vec<PairReport>> {
    let mut pairs = BTreeMap::<_, Vec<_>>::new();
    for node in &info.nodes {
        for state in node.status.iter().flat_map(|status| &status.pairs) {
            let pair = [node.index.min(state.peer), node.index.max(state.peer)];
            pairs
                .entry(pair)
                .or_default()
                .push(PairReport { node: node.index, state: state.clone() });
        }
    }
    pairs
}

async fn list(context: &Context) -> Result<Reply, Fail> {
    let info = context.connect("operator").await?.cluster_info().await?;
    let pairs = reports_by_pair(&info);

    let mut human = String::new();
    for ([one, other], sides) in &pairs {
        let word = if sides.iter().all(PairReport::works) { "works" } else { "STOPPED" };
        human.push_str(&format!("nodes {one} and {other}  {word}\n"));
        for report in sides {
            human.push_str(&format!("  {}\n", report.describe()));
        }
    }
    if pairs.is_empty() {
        human.push_str("no pair setups: there is no ECDSA key yet");
    }

    let object = |(nodes, sides): (&[u32; 2], &Vec<PairReport>)| {
        let side = |report: &PairReport| {
            let state = &report.state;
            json!({
                "node": report.node, "status": state.status, "generation": state.generation, "why": state.why,
                "at_ms": state.at_ms, "strikes": state.strikes,
            })
        };
        json!({
            "nodes": nodes, "works": sides.iter().all(PairReport::works),
            "sides": sides.iter().map(side).collect::<Vec<Value>>(),
        })
    };
    let pairs: Vec<Value> = pairs.iter().map(object).collect();
    Ok(Reply::new(human, json!({"pairs": pairs})))
}

/// Checks that the pair can be renewed, and returns both sides' reports.
fn check_renewable(info: &ClusterInfo, one: u16, other: u16) -> Result<Vec<PairReport>, Fail> {
    let pair = [one.min(other), one.max(other)].map(u32::from);
    let Some(sides) = reports_by_pair(info).remove(&pair) else {
        return Err(Fail::invalid(format_args!(
            "nodes {one} and {other} have no setup with each other"
        ))
        .hint("a setup is created with an ECDSA key, or when a node joins that key's committee"));
    };

    if let Some(blamed) = info.convicted.iter().find(|node| pair.contains(node)) {
        return Err(Fail::new(
            Exit::Security,
            format_args!("there is evidence that node {blamed} violated the protocol"),
        )
        .hint("replace it: quorate node replace"));
    }
    if sides.iter().all(PairReport::works) {
        return Err(Fail::invalid(format_args!("the setup of nodes {one} and {other} works"))
            .hint("`quorate key refresh KEY` renews working setups"));
    }
    if let Some(stopped) = sides.iter().find(|report| report.state.is(PairSetupState::Stopped)) {
        return Err(Fail::invalid(stopped.describe())
            .hint("free space on that node, then check its status again"));
    }

    Ok(sides)
}

/// Selects the key to refresh: the named one, or else the one with the fewest holders, since all
/// pairs among them are renewed.
fn choose<'a>(
    cluster: &ClusterFile,
    keys: &'a [KeyInfo],
    args: &PairRenewArgs,
) -> Result<&'a KeyInfo, Fail> {
    let mut fitting: Vec<(usize, &KeyInfo)> = Vec::new();
    for key in keys {
        let package = PublicKeyPackage::decode(&key.public_package);
        let needs_pairs = package.is_ok_and(|package| package.purpose().needs_pairs());
        if !needs_pairs || key.is(KeyStatus::Retired) {
            continue;
        }
        let held = committee(cluster, key)?;
        let is_selected = args.key.as_ref().is_none_or(|name| *name == key.name);
        if is_selected && held.contains(&args.one) && held.contains(&args.other) {
            fitting.push((held.len(), key));
        }
    }

    let smallest = fitting.into_iter().min_by_key(|(holders, key)| (*holders, &key.name));
    smallest.map(|(_, key)| key).ok_or_else(|| {
        Fail::invalid(format_args!(
            "nodes {} and {} have no such ECDSA key in common",
            args.one, args.other
        ))
        .hint("`quorate key list` shows the keys, and `quorate key show KEY` their holders")
    })
}

async fn renew(context: &Context, args: &PairRenewArgs) -> Result<Reply, Fail> {
    if args.one == args.other {
        return Err(Fail::new(Exit::Usage, "a pair needs two different nodes"));
    }
    let client = context.connect("operator").await?;
    let sides = check_renewable(&client.cluster_info().await?, args.one, args.other)?;
    let cluster = bounded::read(&context.common.cluster, bounded::CONFIG_FILE)?;
    let cluster = ClusterFile::parse(&cluster).map_err(Fail::invalid)?;
    let keys = client.keys().await?;
    let key = choose(&cluster, &keys, args)?;

    for report in &sides {
        context.output.must_see(&report.describe());
    }
    context.output.must_see(&format!(
        "A new setup discards what may have leaked but does not remove the cause: one of nodes {} and {} is malicious or faulty, and no third party can tell which.",
        args.one, args.other
    ));

    let change = Change { fresh_pairs: true, ..Change::default() };
    let plan = ceremony::draft(&cluster, std::slice::from_ref(key), &change)?;
    order::place(context, &client, &KeyOperation::Reshare(plan), &args.order).await
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::{NodeInfo, NodeStatus};

    use super::*;

    /// A cluster with these pair reports: node, peer, status.
    fn info(report: &[(u32, u32, &str)]) -> ClusterInfo {
        let node = |index: u32| NodeInfo {
            index,
            status: Some(NodeStatus {
                pairs: report
                    .iter()
                    .filter(|(node, ..)| *node == index)
                    .map(|(_, peer, status)| PairState {
                        peer: *peer,
                        status: (*status).to_owned(),
                        generation: 1,
                        why: "a check".to_owned(),
                        strikes: u32::from(*status == "poisoned"),
                        ..PairState::default()
                    })
                    .collect(),
                ..NodeStatus::default()
            }),
            ..NodeInfo::default()
        };
        ClusterInfo { nodes: (1..=3).map(node).collect(), ..ClusterInfo::default() }
    }

    #[test]
    fn a_pair_is_renewable_when_one_side_reports_a_failure() {
        let mut known =
            info(&[(1, 2, "poisoned"), (1, 3, "active"), (2, 1, "active"), (3, 1, "active")]);
        let sides = check_renewable(&known, 2, 1).map_err(|fail| fail.message);
        let words: Vec<String> = sides.unwrap().iter().map(PairReport::describe).collect();
        assert_eq!(words.len(), 2);
        assert!(words[0].contains("refused to use it") && words[0].contains("one failure"));
        assert!(check_renewable(&known, 1, 3).is_err(), "they work together");
        assert!(check_renewable(&known, 2, 3).is_err(), "they have no setup");
        known.convicted = vec![2];
        let refused = check_renewable(&known, 1, 2).unwrap_err();
        assert_eq!(refused.exit, Exit::Security);
    }

    #[test]
    fn a_pair_is_not_renewed_while_the_failure_is_not_on_disk() {
        let known = info(&[(1, 2, "stopped"), (2, 1, "poisoned")]);
        let refused = check_renewable(&known, 1, 2).unwrap_err();
        assert!(refused.message.contains("disk"), "{}", refused.message);
    }
}
