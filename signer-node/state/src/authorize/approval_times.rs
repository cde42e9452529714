//! Records when this node first saw each approval, for delays that run from approval.
//!
//! **An approval's time is never earlier than the moment at which an honest node verified it.** It
//! is this node's own time, or the one in a threshold of acknowledgements. The approver's timestamp
//! is not used, and an approval without a time counts as seen now. A coordinator that withholds an
//! approval therefore only lengthens the delay.
//!
//! A node stores at most two times for each live request, policy version and enrolled credential.

use core::slice;
use std::collections::BTreeSet;

use quorate_clock::Now;
use quorate_policy::evaluate::approval_times::{
    has_approval_delay, time_key_of, verified_approval_keys,
};
use quorate_policy::intent::SignedIntent;
use quorate_policy::statement::SignedStatement;
use quorate_proto::convert::wallet_keys::PackageKeys;

use crate::State;
use crate::effects::{Capacity, Effects};
use crate::id::RequestDigest;
use crate::refusal::NodeRefusal;
use crate::requests::intents::SeenApproval;
use crate::time::{IntentExt as _, NowExt as _};

impl<S> State<S> {
    /// Records when this node first saw a valid approval of an announced request. An approval that
    /// already has a time keeps it, and has no effects.
    pub fn admit_approval(
        &mut self,
        signed: &SignedIntent,
        statement: &SignedStatement,
        now: Now,
        capacity: &Capacity<'_>,
    ) -> Result<(SeenApproval, Effects), NodeRefusal> {
        let key = time_key_of(statement)
            .ok_or_else(|| NodeRefusal::malformed("the statement is not an approval"))?;
        if let Some(seen) = self.requests.intents().approval(&key) {
            return Ok((*seen, Effects::default()));
        }

        // Only announced requests count towards the bound on live requests.
        if self.requests.intents().get(&RequestDigest::of(signed)).is_none() {
            return Err(NodeRefusal::unknown("the approved request"));
        }
        let active = self.governance.active(&now)?;
        if !has_approval_delay(active.document()) {
            return Err(NodeRefusal::stale("this node's policy has no delay from approval"));
        }

        let intent = signed.intent();
        let keys = PackageKeys(self.key_of(intent)?.lineage.active());
        let statements = slice::from_ref(statement);
        if !verified_approval_keys(active, &keys, signed, statements, now.wall_ms).contains(&key) {
            return Err(NodeRefusal::denied("the approval is invalid under this node's policy"));
        }
        (capacity.check_space)()?;

        let seen = SeenApproval {
            key,
            first_seen: now.wall_time(),
            witnessed_at: now.witnessed_time(),
            expires_at: intent.expires_at(),
        };
        Ok((seen, self.requests.record_approval(seen)))
    }

    /// Returns the keys of the approvals whose times the policy in force may need.
    pub(super) fn approval_time_keys(
        &self,
        now: Now,
        approvals: &[SignedStatement],
    ) -> BTreeSet<[u8; 32]> {
        let active = self.governance.active(&now);
        if !active.is_ok_and(|active| has_approval_delay(active.document())) {
            return BTreeSet::new();
        }
        approvals.iter().filter_map(time_key_of).collect()
    }
}
