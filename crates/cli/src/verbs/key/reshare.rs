//! `quorate key refresh` and `quorate key reshare`.

use quorate_client::ceremony::{self, Change};
use quorate_policy::{governance::Matter, internal::PairSetups, statement::Plan};
use quorate_proto::{internal::PAIR_RENEWAL, v1::ClusterInfo};

use crate::{
    args::{Dealing, OrderArgs},
    context::Context,
    fail::Fail,
    output::Reply,
    verbs::{older_hosts, order},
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
        fresh_pairs: true,
    };
    let mut plan = ceremony::draft(&cluster, &keys, &change)?;
    if !dealing.fresh_pairs
        && let Some(warning) = keep_bans(&mut plan, &client.cluster_info().await?)
    {
        context.output.must_see(&warning);
    }

    order::place(context, &client, &Matter::Reshare(plan), args).await
}

/// Changes a plan with fresh pair setups so that it lifts no poisoned pair's ban. Returns a warning
/// if the plan must keep the setups for that.
fn keep_bans(plan: &mut Plan, cluster: &ClusterInfo) -> Option<String> {
    if !PairSetups::are_used_by_first_key(plan) {
        plan.fresh_pairs = false;
        return None;
    }

    let older = hosts_without_renewal(plan, cluster);
    if older.is_empty() {
        plan.request = PairSetups::renewed_request(plan.request);
        return None;
    }

    plan.fresh_pairs = false;
    Some(format!(
        "warning    the pair setups are kept, because of the older build of {}. An earlier copy of \
         a node's store can therefore still expose that node's new ECDSA shares. Upgrade and \
         refresh again, or pass --fresh-pairs, which also lifts the ban on a poisoned pair",
        older.join(", ")
    ))
}

/// Names the hosts that must read the plan and cannot read [`PairSetups::Renewed`]. A node whose
/// version is unknown is not among them, so that an outage does not weaken the plan.
fn hosts_without_renewal(plan: &Plan, cluster: &ClusterInfo) -> Vec<String> {
    let members = plan.members.iter().map(|seat| seat.node);
    let participants: Vec<u32> =
        members.chain(plan.dealers.iter().copied()).map(u32::from).collect();
    older_hosts::below(PAIR_RENEWAL, cluster, |node| participants.contains(&node))
}

#[cfg(test)]
mod tests {
    use quorate_policy::statement::{
        KeyRef,
        reshare::{ReshareKey, Seat},
    };
    use quorate_proto::{v1::NodeInfo, versions::SOFTWARE};

    use super::*;

    /// A plan in which nodes 1 and 2 deal to nodes 2 and 3.
    fn fresh_plan(scheme: &str) -> Plan {
        let seat = |index, node| Seat { index, node, id: [0; 32] };
        let key = KeyRef {
            key: [1; 32],
            name: "hot".to_owned(),
            scheme: scheme.to_owned(),
            epoch: 0,
            attempt: 0,
            sharing: [2; 32],
        };
        Plan {
            request: [3; 32],
            keys: vec![ReshareKey { key, first: 1, last: 1 }],
            holders: vec![seat(1, 1), seat(2, 2)],
            threshold: 2,
            dealers: vec![1, 2],
            members: vec![seat(1, 2), seat(2, 3)],
            new_threshold: 2,
            fresh_pairs: true,
        }
    }

    #[test]
    fn pair_setups_are_renewed_unless_a_participant_is_older() {
        use PairSetups::{Kept, Renewed};

        for (scheme, software, versions, expected, named) in [
            ("ecdsa", SOFTWARE, [14, 14, 14, 13], Renewed, None),
            ("ecdsa", SOFTWARE, [14, 0, 14, 14], Renewed, None),
            ("ecdsa", SOFTWARE, [13, 14, 13, 14], Kept, Some("node 1, node 3")),
            ("ecdsa", "quorate/0.1.0+frames.13", [14; 4], Kept, Some("the coordinator")),
            ("ecdsa", "quorate/0.1.0", [0; 4], Kept, Some("the coordinator")),
            ("ed25519", SOFTWARE, [13; 4], Kept, None),
        ] {
            let node = |(index, highest_version)| NodeInfo {
                index,
                highest_version,
                ..Default::default()
            };
            let cluster = ClusterInfo {
                software: software.to_owned(),
                nodes: (1..).zip(versions).map(node).collect(),
                ..Default::default()
            };
            let mut plan = fresh_plan(scheme);

            let warning = keep_bans(&mut plan, &cluster);

            assert_eq!(PairSetups::of(&plan), expected, "{software} {versions:?}");
            assert_eq!(warning.is_some(), named.is_some());
            assert!(warning.unwrap_or_default().contains(named.unwrap_or_default()));
        }
    }
}
