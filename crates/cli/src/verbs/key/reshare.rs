//! `quorate key refresh` and `quorate key reshare`.

use quorate_client::ceremony::{self, Change};
use quorate_policy::{
    governance::KeyOperation,
    statement::{Plan, pair_setups::PairSetups},
};

use crate::{
    args::{Dealing, OrderArgs},
    context::Context,
    fail::Fail,
    output::Reply,
    verbs::order,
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
    if !dealing.fresh_pairs {
        keep_bans(&mut plan);
    }

    order::place(context, &client, &KeyOperation::Reshare(plan), args).await
}

/// Changes a plan with fresh pair setups so that it lifts no poisoned pair's ban.
fn keep_bans(plan: &mut Plan) {
    if PairSetups::are_used_by_first_key(plan) {
        plan.pair_setups = PairSetups::Renewed;
        plan.request = PairSetups::renewed_request(plan.request);
    } else {
        plan.pair_setups = PairSetups::Kept;
    }
}

#[cfg(test)]
mod tests {
    use quorate_policy::statement::{
        KeyRef,
        reshare::{CommitteeMember, ReshareKey},
    };

    use super::*;

    /// A plan in which nodes 1 and 2 deal to nodes 2 and 3.
    fn fresh_plan(scheme: &str) -> Plan {
        let seat = |index, node| CommitteeMember { index, node, id: [0; 32] };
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
            pair_setups: PairSetups::Fresh,
        }
    }

    #[test]
    fn pair_setups_are_renewed_only_for_ecdsa() {
        for (scheme, expected) in [("ecdsa", PairSetups::Renewed), ("ed25519", PairSetups::Kept)] {
            let mut plan = fresh_plan(scheme);
            keep_bans(&mut plan);
            assert_eq!(plan.pair_setups, expected, "{scheme}");
        }
    }
}
