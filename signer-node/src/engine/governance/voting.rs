//! Answers a coordinator's query for this node's ballot and vote.
//!
//! A policy version takes effect once a majority of the nodes has signed a *vote* for it. The
//! *ballot* reports the version that this node holds. A vote is stored before it is signed, so
//! that a restart cannot make the node forget it.

use quorate_node_state::governance::decision::RecordSource;
use quorate_node_state::governance::voting::evaluate_vote;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::records::{Origin, RecordId, RecordSet};
use quorate_proto::convert::array;
use quorate_proto::v1::{Ballot, BallotQuery};

use super::GovernanceService;

impl GovernanceService {
    pub(crate) async fn ballot(&self, query: &BallotQuery) -> Result<Ballot, NodeRefusal> {
        let vote = if query.vote_for.is_empty() {
            Vec::new()
        } else {
            self.vote(&query.vote_for).await?.to_vec()
        };
        let mut state = self.state.lock();
        let now = state.now()?;
        Ok(Ballot { vote: vote.into(), ..state.governance.ballot(now) })
    }

    /// Stores a vote, and only then signs it.
    async fn vote(&self, version: &[u8]) -> Result<[u8; 64], NodeRefusal> {
        let version =
            RecordId::from_bytes(array("version", version).map_err(NodeRefusal::malformed)?);
        self.state.lock().governance.check_caught_up()?;
        let evaluate = move |book: &RecordSet, now| evaluate_vote(book, version, now);
        let certificate =
            self.decide(RecordSource::FirstHand(Origin::Coordinator), evaluate).await?;
        Ok(self.local.identity.sign(&certificate.digest(&self.local.cluster)))
    }
}
