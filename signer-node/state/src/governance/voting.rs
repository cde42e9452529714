//! The node's vote on the policy version that it holds, and its refusal to sign under a policy that
//! it would tighten.
//!
//! A node *holds* a signed policy version until a quorum of nodes has voted for it. Their votes are
//! its *certificate*, which keeps two rival successors of one `base` version from both taking
//! effect. A version is *due* once its delay has ended at this node, and a *tightening* only
//! permits less. The `book` is the set of governance records that this node has accepted.

use quorate_clock::Now;
use quorate_policy::governance::Change;
use quorate_policy::records::certificate::Certificate;
use quorate_policy::records::{Moment, RecordId, RecordSet};
use quorate_proto::v1::{Ballot, FailureCode};

use super::decision::Decision;
use super::{Governance, id_bytes};
use crate::refusal::NodeRefusal;

/// Decides to vote for a version. Returns the certificate to sign once the decision is durable.
pub fn evaluate_vote(
    book: &RecordSet,
    version: RecordId,
    now: Moment,
) -> Result<(Decision, Certificate), NodeRefusal> {
    let Some((held, after)) = book.held(&now).zip(book.with_vote(version, &now)) else {
        let message = "this node does not hold that policy version, or its wait has not ended";
        return Err(NodeRefusal::new(FailureCode::NotYet, message, "ask for the node's ballot"));
    };
    let accepted = if held.has_voted { Vec::new() } else { vec![version] };
    Ok((Decision { book: after, accepted }, Certificate::new(version, held.base)))
}

impl Governance {
    /// Describes the version that this node holds, without a vote.
    pub fn ballot(&self, now: Now) -> Ballot {
        let Some(held) = self.book.held(&now.into()) else { return Ballot::default() };
        Ballot {
            version: id_bytes(&held.id),
            base: id_bytes(&held.base),
            is_due: held.is_due,
            is_tightening: held.change == Change::Tighten,
            has_voted: held.has_voted,
            ..Ballot::default()
        }
    }

    /// Refuses while a tightening is due and has no certificate. The node thus neither signs what
    /// it forbids, nor applies a version that a rival may still displace.
    pub fn check_no_due_tightening(&self, now: Now) -> Result<(), NodeRefusal> {
        let held = self.book.held(&now.into());
        if !held.is_some_and(|held| held.is_due && held.change == Change::Tighten) {
            return Ok(());
        }
        Err(NodeRefusal::unavailable(
            "a tightening of the policy is due at this node, and has no certificate yet",
            "connect a quorum of quota holders; if they are lost, run `quorate node accept` on this node's host",
        ))
    }
}
