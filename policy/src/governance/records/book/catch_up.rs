//! The first stage of a restored or joining node: catching up with the cluster's governance.
//!
//! Invariant: such a node acts only on a history that a threshold of current peers, or its own
//! operator, have vouched for. Until then it has two sets of governance records (*books*). The
//! *base* holds what the node itself had applied: the records file of its backup, or its store
//! before an upgrade. The *provisional* book adds whatever has reached it since, and decides
//! nothing. The stage ends with a history that is rebuilt from the base, so that nothing survives
//! only because it arrived under an old policy.
//!
//! A *report* is a peer's live list of its records, and an *attestation* is a signed list that can
//! be stored or relayed. A peer is *current* if it is not catching up itself. A *stop* is a record
//! that can only block signing, such as a freeze or a suspension.

mod obstacle;
mod rebuild;
mod report;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub use self::obstacle::Obstacle;
use self::rebuild::{Authority, Rebuild};
pub use self::report::{
    HistoryReport, ListedRecord, PolicyReport, RecordClass, is_reversible_stop,
};
use super::RecordSet;
use crate::base::moment::Moment;
use crate::base::record_id::RecordId;
use crate::governance::records::{GovernanceAttestation, GovernanceRecord, RecordError};

/// Everything that a node knows while it catches up. The caller has verified the signatures of the
/// attestations, and has received each report in its own session with that peer since it started.
#[derive(Clone, Copy, Debug)]
pub struct CatchUp<'a> {
    /// This node's number.
    pub node: u16,
    /// The records that this node had applied before it began to catch up.
    pub base: &'a RecordSet,
    /// The base, and the records accepted since.
    pub provisional: &'a RecordSet,
    /// The complete reports of peers.
    pub reports: &'a BTreeMap<u16, Arc<HistoryReport>>,
    /// The attestations that replication has brought.
    pub attestations: &'a [Arc<GovernanceAttestation>],
    /// The attestations in the files that the operator has supplied.
    pub files: &'a [Arc<GovernanceAttestation>],
    /// The records from those files and from peers. They may repeat, with different signatures.
    pub records: &'a [Arc<GovernanceRecord>],
    /// The nodes that the operator has declared lost or untrusted.
    pub lost: &'a BTreeSet<u16>,
    /// The present time.
    pub now: Moment,
}

/// The conditions under which peers can vouch for a node.
#[derive(Clone, Debug, Default)]
pub struct PeerTerms {
    /// The members of each key of a restored node; `None` for any other node.
    pub committees: Option<Vec<BTreeSet<u16>>>,
    /// A policy version that the history must contain.
    pub anchor: Option<RecordId>,
}

/// The history with which a node stops catching up.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CaughtUp {
    /// The governance records.
    pub book: RecordSet,
    /// The records to store, in this order.
    pub accepted: Vec<RecordId>,
    /// Set if the base was on another branch. `accepted` then replaces it instead of extending it.
    pub replaces_base: bool,
    /// The peers whose reports agree with this history.
    pub peers: BTreeSet<u16>,
    /// The records that were offered and refused.
    pub refused: Vec<(RecordId, RecordError)>,
}

impl CatchUp<'_> {
    /// Returns the history that this node's own attestations in the files describe, for the base of
    /// a restored store; `None` if they list no policy version.
    ///
    /// # Errors
    /// The versions do not form a valid history under the cluster file.
    pub fn from_backup(&self) -> Result<Option<CaughtUp>, Obstacle> {
        let rebuild = Rebuild::new(*self, Authority::Backup);
        let newest = rebuild.applied_version_below(u64::MAX);
        newest.map(|policy| rebuild.run(policy)).transpose()
    }

    /// Ends the stage if a threshold of current peers have the same policy in force, and no stop
    /// that this node cannot accept.
    ///
    /// # Errors
    /// The reasons for waiting.
    pub fn by_peers(&self, terms: &PeerTerms) -> Result<CaughtUp, Vec<Obstacle>> {
        let mut others = self.others(self.provisional);
        others.retain(|node| !self.base.retired_nodes(&self.now).contains(node));
        let report = |node: &u16| self.reports.get(node);
        let has_no_policy = terms.anchor.is_none() && self.provisional.newest().is_none();

        // A new node needs no current peers if no other node has a policy or was restored: the
        // nodes of a cluster that has never had a policy may all be new.
        let is_unfounded = |node| {
            report(node).is_some_and(|report| {
                report.policy.in_force.is_none() && !report.policy.is_restored
            })
        };
        if has_no_policy && terms.committees.is_none() && others.iter().all(is_unfounded) {
            return Ok(self.unchanged(others));
        }

        let mut peers_by_policy: BTreeMap<_, BTreeSet<u16>> = BTreeMap::new();
        for node in &others {
            if let Some(report) = report(node).filter(|report| report.policy.is_current) {
                peers_by_policy.entry(report.policy.in_force).or_default().insert(*node);
            }
        }

        let agreed = peers_by_policy.into_iter().rfind(|(_, peers)| self.is_quorum(terms, peers));
        match agreed {
            Some((Some((_, policy)), peers)) => self.vouched(terms, policy, &peers),
            Some((None, peers)) if has_no_policy => Ok(self.unchanged(peers)),
            _ => Err(self.without_quorum(&others)),
        }
    }

    /// Rebuilds the history up to the policy on which `peers` agree, and checks that enough of them
    /// still vouch for the result.
    fn vouched(
        &self,
        terms: &PeerTerms,
        policy: RecordId,
        peers: &BTreeSet<u16>,
    ) -> Result<CaughtUp, Vec<Obstacle>> {
        let mut reports = self.reports.clone();
        reports.retain(|node, _| peers.contains(node));
        let known = CatchUp { reports: &reports, files: &[], ..*self };
        let mut result =
            Rebuild::new(known, Authority::Peers).run(policy).map_err(|obstacle| vec![obstacle])?;

        if result.replaces_base {
            return Err(vec![Obstacle::OtherBranch]);
        }
        if let Some(anchor) = terms.anchor
            && result.book.chain.ids().all(|id| id != anchor)
        {
            return Err(vec![Obstacle::MissingAnchor(anchor)]);
        }

        let others = self.others(&result.book);
        let is_restored = terms.committees.is_some();
        let mut obstacles = Vec::new();
        for (node, report) in reports.iter().filter(|(node, _)| others.contains(node)) {
            // A peer with an open vote on a policy version cannot vouch for a restored node, which
            // may have cast the same vote and forgotten it.
            if is_restored && let Some(obstacle) = report.open_vote(*node, &result.book, &self.now)
            {
                obstacles.push(obstacle);
            } else if let Some(obstacle) = report.lacking_stops(*node, &result.book, &self.now) {
                obstacles.push(obstacle);
            } else {
                result.peers.insert(*node);
            }
        }

        if !self.is_quorum(terms, &result.peers) {
            return Err(if obstacles.is_empty() { vec![self.too_few_peers()] } else { obstacles });
        }
        if is_restored && self.may_have_certified(&result, &others) {
            return Err([vec![Obstacle::TooFewVoters], obstacles].concat());
        }
        Ok(result)
    }

    /// Returns whether this node and the voters that have not vouched form a quorum. They could
    /// then have voted a later policy version into force without the vouching peers.
    fn may_have_certified(&self, result: &CaughtUp, others: &BTreeSet<u16>) -> bool {
        let voters = result.book.voters(&self.now);
        let silent = others.difference(&result.peers).filter(|node| voters.nodes.contains(node));
        result.book.needs_certificates
            && voters.nodes.contains(&self.node)
            && silent.count().saturating_add(1) >= voters.quorum.max(2)
    }

    /// Ends the stage with the policy that the operator names, unless another node is silent, is
    /// ahead of it, or has a stop that this node cannot accept.
    ///
    /// # Errors
    /// The reasons for refusing.
    pub fn by_operator(&self, policy: RecordId) -> Result<CaughtUp, Vec<Obstacle>> {
        let rebuilt = Rebuild::new(*self, Authority::Operator).run(policy);
        let others = self.others(rebuilt.as_ref().map_or(self.base, |rebuilt| &rebuilt.book));
        let silent = others.iter().filter(|node| !self.reports.contains_key(node));
        let mut obstacles: Vec<Obstacle> = silent.map(|node| Obstacle::Silent(*node)).collect();
        let mut result = match rebuilt {
            Ok(result) => result,
            Err(obstacle) => return Err([vec![obstacle], obstacles].concat()),
        };

        let version =
            result.book.in_force(&self.now).map_or(0, |installed| installed.document().version());
        for (node, report) in self.reports.iter().filter(|(node, _)| others.contains(node)) {
            obstacles.extend(report.contradiction(*node, version, policy));
            obstacles.extend(report.open_vote(*node, &result.book, &self.now));
            obstacles.extend(report.lacking_stops(*node, &result.book, &self.now));
        }

        result.peers = others;
        if obstacles.is_empty() { Ok(result) } else { Err(obstacles) }
    }

    /// The other nodes that are neither lost nor retired in `book`.
    fn others(&self, book: &RecordSet) -> BTreeSet<u16> {
        let retired = book.retired_nodes(&self.now);
        let nodes = book.cluster.nodes.iter().map(|node| node.index);
        nodes
            .filter(|node| {
                *node != self.node && !self.lost.contains(node) && !retired.contains(node)
            })
            .collect()
    }

    /// Returns whether these peers suffice to vouch for this node.
    ///
    /// A restored node cannot know which nodes were retired since its backup. Members of its keys
    /// are trusted regardless, because a threshold of them control those keys.
    fn is_quorum(&self, terms: &PeerTerms, peers: &BTreeSet<u16>) -> bool {
        let threshold = usize::from(self.base.cluster.threshold);
        let mut committees = terms.committees.iter().flatten();
        peers.len() >= threshold
            && committees.all(|members| members.intersection(peers).count() >= threshold)
    }

    /// Explains why too few peers agree.
    fn without_quorum(&self, others: &BTreeSet<u16>) -> Vec<Obstacle> {
        let obstacle = |node: &u16| match self.reports.get(node).map(|report| report.policy) {
            None => Some(Obstacle::Silent(*node)),
            Some(policy) if !policy.is_current => Some(Obstacle::CatchingUp(*node)),
            Some(_) => None,
        };
        core::iter::once(self.too_few_peers()).chain(others.iter().filter_map(obstacle)).collect()
    }

    const fn too_few_peers(&self) -> Obstacle {
        Obstacle::TooFewPeers { needed: self.base.cluster.threshold }
    }

    /// Returns the base as the whole history.
    fn unchanged(&self, peers: BTreeSet<u16>) -> CaughtUp {
        CaughtUp {
            book: self.base.clone(),
            accepted: Vec::new(),
            replaces_base: false,
            peers,
            refused: Vec::new(),
        }
    }
}
