//! Decides a request that exceeds the quota of the reachable nodes.
//!
//! A transfer is refused only for what would refuse it with all nodes, and after the outstanding
//! refunds, because its denial is permanent. The same holds for an attempt, whose denial
//! costs its transfer a round. A new raw request is denied while a node is offline, but not while
//! one is merely silent.

use quorate_coordinator_store::store::{Decision, Judgement};
use quorate_policy::payload::PayloadKind;
use quorate_proto::v1;

use super::{Stage, TOO_FEW_HOLDERS, is_escalated, is_limit};
use crate::division::Nodes;

/// Evaluates a request with the reachable nodes and, if a limit refuses it, with the missing ones.
pub(super) fn judge(
    kind: Option<PayloadKind>,
    stage: Stage,
    nodes: &Nodes,
    mut evaluate: impl FnMut(&Nodes) -> Judgement,
) -> Judgement {
    let judgement = evaluate(nodes);
    // It goes on with the approvals or with the missing nodes, whichever come first.
    if kind == Some(PayloadKind::Transfer) && is_escalated(&judgement.decision) {
        return judgement;
    }

    let mut limits: Vec<v1::Reason> = match &judgement.decision {
        Decision::Deny(reasons) | Decision::Wait(reasons, _) if reasons.iter().any(is_limit) => {
            reasons.iter().filter(|reason| is_limit(reason)).cloned().collect()
        }
        _ => return judgement,
    };

    let awaited = match (kind, stage) {
        (Some(PayloadKind::Transfer), _) | (Some(PayloadKind::Attempt), Stage::New) => {
            &nodes.offline | &nodes.silent
        }
        (None, Stage::New) => nodes.silent.clone(),
        _ => return judgement,
    };
    // A refund is still outstanding for a moment after the last node has returned.
    if awaited.is_empty() && kind != Some(PayloadKind::Transfer) {
        return judgement;
    }
    // A raw request that passes is reserved at once, so it cannot count on a refund.
    let restored = Nodes { assumes_refunds: kind.is_some(), ..nodes.with_reachable(&awaited) };

    // The limit's own remedy suggests a smaller request, which would be a second payment.
    let remedy = if awaited.is_empty() {
        "wait; it continues after the refund of a failed request"
    } else {
        "wait; it continues when the missing nodes are back"
    };
    for limit in &mut limits {
        remedy.clone_into(&mut limit.remedy);
    }

    let Judgement { decision, token } = evaluate(&restored);
    let decision = match (kind, decision) {
        (Some(PayloadKind::Transfer), Decision::Wait(reasons, needs))
            if !reasons.iter().any(is_limit) =>
        {
            Decision::Wait([limits, reasons].concat(), needs)
        }
        // An attempt cannot wait in the store. With this code its relayer is told to repeat it.
        (Some(PayloadKind::Attempt), Decision::Approve(..)) => {
            let first = limits.first().cloned().unwrap_or_default();
            limits.push(v1::Reason { code: TOO_FEW_HOLDERS.to_owned(), ..first });
            Decision::Deny(limits)
        }
        (_, decision) => return Judgement { decision, token },
    };
    Judgement { decision, token: None }
}
