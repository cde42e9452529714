//! Governance invariants, checked after every step and after the final replication.

use std::collections::BTreeSet;

use quorate_policy::governance::Phase;
use quorate_policy::records::{Moment, RecordId};

use super::SKEW_MS;
use super::facts::{Facts, RecordContent};
use super::governors::{LOOSEN_MS, RESUME_MS};
use super::node::Node;

/// Returns the policy in force at a node.
pub(super) fn policy(node: &Node, now: &Moment) -> Option<RecordId> {
    let policy = node.book().in_force(now)?;
    Some(RecordId::from_bytes(*policy.hash().as_bytes()))
}

/// Checks all invariants at an honest node. `known` holds every record that it has ever had.
pub(super) fn check(
    facts: &Facts,
    node: &Node,
    known: &BTreeSet<RecordId>,
    now: &Moment,
    now_ms: u64,
) -> Result<(), String> {
    let number = node.number;
    let over = |evaluated_ms: Option<u64>, wait_ms: u64| {
        evaluated_ms.is_some_and(|evaluated_ms| evaluated_ms + wait_ms <= now_ms + SKEW_MS)
    };
    for (id, record, at) in node.book().records() {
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
    let standing = node.book().standing(now);
    for id in known {
        if !node.book().follows(id) {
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
                let Some(policy) = node.book().in_force(now) else {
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
            RecordContent::Retire(key) if !node.retired().contains(&[key; 32]) => {
                return Err(format!("node {number} signs with key {key}, which was retired there"));
            }
            _ => {}
        }
    }
    if !standing.is_empty() && node.book().phase(now) == Phase::Running {
        return Err(format!("node {number} is running despite an active freeze"));
    }
    Ok(())
}
