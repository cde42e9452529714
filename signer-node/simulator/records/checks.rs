//! Governance invariants, checked after every step and after the final replication.

use std::collections::BTreeSet;

use quorate_policy::records::RecordId;

use super::SKEW_MS;
use super::facts::{Facts, RecordContent};
use super::governors::{LOOSEN_MS, RESUME_MS};
use crate::clock::Now;
use crate::simulator::state_node::StateNode;

/// Returns the policy in force at a node.
pub(super) fn policy(node: &StateNode, now: Now) -> Option<RecordId> {
    let policy = node.state.governance.active(&now).ok()?;
    Some(RecordId::from_bytes(*policy.hash().as_bytes()))
}

/// Checks all invariants at an honest node. `known` holds every record that it has ever had.
pub(super) fn check(
    facts: &Facts,
    node: &StateNode,
    known: &BTreeSet<RecordId>,
    now: Now,
    now_ms: u64,
) -> Result<(), String> {
    let (number, governance) = (node.number(), &node.state.governance);
    let over = |evaluated_ms: Option<u64>, wait_ms: u64| {
        evaluated_ms.is_some_and(|evaluated_ms| evaluated_ms + wait_ms <= now_ms + SKEW_MS)
    };
    for (id, record, at) in governance.book().records() {
        let evaluated_ms = facts.0[id].evaluated_ms;
        let is_early = evaluated_ms.is_none_or(|evaluated_ms| at.wall_ms + SKEW_MS < evaluated_ms);
        if is_early && !record.only_stops() {
            return Err(format!(
                "node {number} dates a record before any honest node evaluated it"
            ));
        }
    }
    let in_force = policy(node, now);
    let chain = || in_force.into_iter().flat_map(move |policy| facts.chain(policy));
    for (draft, loosens, fact) in chain() {
        if loosens && !over(fact.evaluated_ms, LOOSEN_MS) {
            return Err(format!(
                "node {number} follows version {} before its delay is over",
                draft.version
            ));
        }
    }
    let standing = governance.book().standing(&now.into());
    for id in known {
        if !governance.book().follows(id) {
            return Err(format!("node {number} no longer follows {id}"));
        }
        let fact = &facts.0[id];
        match fact.what {
            RecordContent::Freeze => {
                let stops = standing.iter().any(|one| one.record == *id);
                let mut lifts = facts.lifts(*id, SKEW_MS);
                if !stops && !lifts.any(|lift| over(lift.evaluated_ms, RESUME_MS)) {
                    return Err(format!("node {number} is not stopped by a freeze that it knows"));
                }
            }
            RecordContent::Suspend(holder) => {
                let Ok(policy) = governance.active(&now) else {
                    continue;
                };
                let counts = policy.document().credential(holder, "laptop").is_some();
                let reinstated = chain().any(|(draft, ..)| draft.reinstates.contains(id));
                if counts && !reinstated {
                    return Err(format!(
                        "node {number} accepts the suspended credential of {holder}"
                    ));
                }
            }
            RecordContent::Retire(key)
                if node.state.keyring.signing_share(&key, 0, None).is_ok() =>
            {
                return Err(format!("node {number} signs with the key that {id} retires"));
            }
            _ => {}
        }
    }
    if !standing.is_empty() && !governance.frozen(now) {
        return Err(format!("node {number} is running despite an active freeze"));
    }
    Ok(())
}
