//! Drafts the plan of a reshare, for approvers to sign.

use std::collections::BTreeSet;

use quorate_core::{keys::PublicKeyPackage, roster::Roster};
use quorate_policy::statement::pair_setups::PairSetups;
use quorate_policy::statement::{
    Plan,
    reshare::{CommitteeMember, ReshareKey},
};

use super::{PlanError, by_number, key_ref, seats};

/// The inputs of a reshare plan.
#[derive(Clone, Debug)]
pub struct Draft<'a> {
    /// 32 random bytes, from which the request id is made.
    pub request: [u8; 32],
    /// The keys: name, active sharing, first and last attempt. All of one committee.
    pub keys: Vec<(&'a str, &'a PublicKeyPackage, u32, u32)>,
    /// The new committee, by number in the cluster file; empty for a refresh.
    pub members: BTreeSet<u16>,
    /// The new threshold; zero keeps the current one.
    pub threshold: u16,
    /// The dealers, by node number; empty for all holders.
    pub dealers: BTreeSet<u16>,
    /// Whether to lift the bans on poisoned pairs. An ECDSA key renews the pair setups either way.
    pub fresh_pairs: bool,
}

impl Draft<'_> {
    /// Builds the plan that approvers review and sign. New members get the indices 1, 2, and so on,
    /// in the order of their node numbers.
    ///
    /// # Errors
    /// [`PlanError`]; [`PlanError::Holders`] if the keys are not all of one committee.
    pub fn plan(&self, cluster: &Roster) -> Result<Plan, PlanError> {
        let (_, first, ..) = self.keys.first().ok_or(PlanError::WrongKey)?;
        let holders = seats(first, cluster)?;
        let same =
            |key: &PublicKeyPackage| key.nodes() == first.nodes() && key.params() == first.params();
        if !self.keys.iter().all(|(_, key, ..)| same(key)) {
            return Err(PlanError::Holders);
        }

        let holding: BTreeSet<u16> = holders.iter().map(|member| member.node).collect();
        let members = if self.members.is_empty() || self.members == holding {
            holders.clone()
        } else {
            let member = |(number, index): (&u16, u16)| {
                let node = by_number(cluster, *number)?.identity.node_id();
                Ok(CommitteeMember { index, node: *number, id: *node.as_bytes() })
            };
            let seats = self.members.iter().zip(1_u16..).map(member);
            seats.collect::<Result<_, PlanError>>()?
        };

        let dealers = if self.dealers.is_empty() { &holding } else { &self.dealers };
        let threshold = first.params().threshold();

        // Only a plan's first key renews the pair setups, so ECDSA keys come first.
        let mut keys = self.keys.clone();
        keys.sort_by_key(|(_, package, ..)| !package.purpose().needs_pairs());
        let keys = keys.iter().map(|(name, package, first, last)| ReshareKey {
            key: key_ref(name, package),
            first: *first,
            last: *last,
        });

        let mut plan = Plan {
            request: self.request,
            keys: keys.collect(),
            holders,
            threshold,
            dealers: dealers.iter().copied().collect(),
            members,
            new_threshold: if self.threshold == 0 { threshold } else { self.threshold },
            pair_setups: if self.fresh_pairs { PairSetups::Fresh } else { PairSetups::Kept },
        };

        // With the old setups, an earlier copy of a node's store could expose its new share.
        if !self.fresh_pairs && PairSetups::are_used_by_first_key(&plan) {
            plan.pair_setups = PairSetups::Renewed;
            plan.request = PairSetups::renewed_request(plan.request);
        }
        Ok(plan)
    }
}
