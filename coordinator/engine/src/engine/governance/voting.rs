//! Collects the nodes' votes for a policy version, and delivers its certificate.
//!
//! A party *holds* a version that has its signatures and waits for a *certificate*: the votes of a
//! quorum of quota holders. A node's *ballot* shows which version it holds, and whether it is due.
//!
//! # Invariants
//!
//! 1. **Votes are asked for only when a quorum is ready**, because a node that has voted refuses a
//!    veto.
//! 2. **No node is asked to vote for a loosening while the coordinator holds a tightening.**
//! 3. **One round runs at a time**, and the votes of a failed round are discarded.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use prost::bytes::Bytes;
use quorate_policy::{
    governance::Change,
    records::{
        RecordId,
        book::voting::HeldVersion,
        certificate::{Certificate, Voters},
    },
};
use quorate_proto::v1::{self, Ballot, BallotQuery, Failure, FailureCode, node_query, node_reply};
use tokio::{sync::oneshot, task::JoinHandle};

use super::{
    Governance, now,
    replication::give_records,
    stops::{describe_failure, failures},
};
use crate::{clock, links::Link, tasks::join_all};

/// The pause between rounds while any party holds a version.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a node to show its ballot, or to store its vote. The next round asks again.
const BALLOT_TIMEOUT: Duration = Duration::from_secs(3);
/// The time after which records are exchanged again with a node whose difference has not changed.
const EXCHANGE_INTERVAL: Duration = Duration::from_secs(10);
/// The time for which a round waits for its exchanges.
const EXCHANGE_WAIT: Duration = Duration::from_secs(3);
/// The time after which a version that is due counts as stuck, in milliseconds.
const OVERDUE_MS: u64 = 10_000;

/// An exchange of records with a node that differed.
pub(super) struct Exchange {
    /// The digests of both sides before it.
    digests: [Bytes; 2],
    started: Instant,
    task: JoinHandle<()>,
}

impl Exchange {
    /// Returns whether it still runs, or has just been tried for these digests.
    fn covers(&self, digests: &[Bytes; 2]) -> bool {
        !self.task.is_finished()
            || (self.digests == *digests && self.started.elapsed() < EXCHANGE_INTERVAL)
    }
}

/// The last exchange with each node.
pub(super) type Exchanges = BTreeMap<u16, Exchange>;
/// The version that each node holds.
pub(super) type HeldVersions = BTreeMap<u32, RecordId>;

/// A version for which a quorum would vote now.
struct ReadyQuorum {
    version: RecordId,
    /// The policy in force, which the version follows.
    base: RecordId,
    voters: Vec<Arc<Link>>,
}

fn record_id(bytes: &[u8]) -> Option<RecordId> {
    bytes.try_into().ok().map(RecordId::from_bytes)
}

/// Returns the policy state in a node's latest status.
fn policy_of(link: &Link) -> v1::PolicyState {
    link.status().and_then(|status| status.policy.clone()).unwrap_or_default()
}

/// Returns a node's ballot, with its vote if `vote_for` names a version.
async fn ask_ballot(link: &Arc<Link>, vote_for: Option<RecordId>) -> Option<(Arc<Link>, Ballot)> {
    let vote_for = vote_for.map(|version| Bytes::copy_from_slice(version.as_bytes()));
    let query = BallotQuery { vote_for: vote_for.unwrap_or_default() };
    match link.query(node_query::Kind::Ballot(query), BALLOT_TIMEOUT).await {
        Ok(node_reply::Kind::Ballot(ballot)) => Some((Arc::clone(link), ballot)),
        _ => None,
    }
}

impl Governance {
    /// Returns the version that waits for its certificate here.
    fn held(&self) -> Option<HeldVersion> {
        self.records().held(&now())
    }

    fn voters(&self) -> Voters {
        self.records().voters(&now())
    }

    /// Runs rounds until shutdown, whenever a party holds a version or lags behind.
    pub(in crate::engine) async fn certify_periodically(self: Arc<Self>) {
        loop {
            tokio::select! {
                () = tokio::time::sleep(ROUND_INTERVAL) => self.run_round().await,
                () = self.stopping.cancelled() => return,
            }
        }
    }

    /// Brings the nodes that differ up to date, and certifies a version if a quorum is ready.
    pub(super) async fn run_round(self: &Arc<Self>) {
        let mut exchanges = self.voting.lock().await;
        let own = self.policy_state();
        let links = self.links.all();
        let is_open = |link: &Arc<Link>| {
            let theirs = policy_of(link);
            theirs.pending_version > 0 || theirs.hash != own.hash
        };
        if own.pending_version == 0 && !links.iter().any(is_open) {
            return;
        }

        // The exchange comes first, so that a veto which only one node has reaches the others.
        self.exchange_differences(&links, &mut exchanges).await;
        if self.try_certifying(&links).await {
            self.exchange_differences(&links, &mut exchanges).await;
        }
    }

    /// Exchanges records with the nodes whose digest differs, unless that has just been tried. A slow
    /// exchange continues in the background, so that one node cannot hold up the vote.
    async fn exchange_differences(
        self: &Arc<Self>,
        links: &[Arc<Link>],
        exchanges: &mut Exchanges,
    ) {
        let own = self.records_digest();
        let mut started = Vec::new();
        for link in links {
            let digests = match link.status() {
                Some(status) if status.records != own => [own.clone(), status.records.clone()],
                _ => continue,
            };
            if exchanges.get(&link.index()).is_some_and(|last| last.covers(&digests)) {
                continue;
            }

            let governance = Arc::clone(self);
            let node = Arc::clone(link);
            let (done, ended) = oneshot::channel::<()>();
            let task = tokio::spawn(async move {
                governance.stopping.run_until_cancelled(governance.sync_records(&node)).await;
                drop(done);
            });
            exchanges.insert(link.index(), Exchange { digests, started: Instant::now(), task });
            started.push(ended);
        }
        drop(tokio::time::timeout(EXCHANGE_WAIT, join_all(started)).await);
    }

    /// Returns whether a version has taken effect.
    async fn try_certifying(self: &Arc<Self>, links: &[Arc<Link>]) -> bool {
        let Some(ReadyQuorum { version, base, voters }) = self.ready_quorum(links).await else {
            return false;
        };
        let Some(record) = self.record_of(version, &voters).await else { return false };

        let mut certificate = Certificate::new(version, base);
        let votes = join_all(voters.iter().map(|link| ask_ballot(link, Some(version)))).await;
        for (link, ballot) in votes.into_iter().flatten() {
            if let Ok(vote) = ballot.vote[..].try_into() {
                certificate.add_vote(link.index(), vote);
            }
        }
        if !certificate.is_complete(&self.cluster, &self.voters()) {
            tracing::warn!(%version, "too few nodes voted for a policy version; will retry");
            return false;
        }

        let certified =
            v1::Records { records: vec![record], testimonies: vec![certificate.encode().into()] };
        if let Err(failure) = self.accept_records(&certified).await {
            tracing::warn!(%version, reason = failure.message, "failed to store a certificate; will retry");
            return false;
        }
        let deliveries = join_all(links.iter().map(|link| give_records(link, certified.clone())));
        drop(tokio::time::timeout(EXCHANGE_WAIT, deliveries).await);
        true
    }

    /// Looks at the voters' ballots without asking for a vote (invariants 1 and 2).
    async fn ready_quorum(&self, links: &[Arc<Link>]) -> Option<ReadyQuorum> {
        let Voters { nodes, quorum } = self.voters();
        let voters = links.iter().filter(|link| nodes.contains(&link.index()));
        let ballots = join_all(voters.map(|link| ask_ballot(link, None))).await;

        let held = ballots.iter().flatten().filter_map(|(link, ballot)| {
            Some((u32::from(link.index()), record_id(&ballot.version)?))
        });
        *self.held_by_voters.lock() = held.collect();

        let base = record_id(&self.policy_state().hash)?;
        let holds_veto = self.held().is_some_and(|held| held.change == Change::Tighten);
        let mut ready: BTreeMap<RecordId, Vec<Arc<Link>>> = BTreeMap::new();
        for (link, ballot) in ballots.into_iter().flatten() {
            let may_vote = ballot.has_voted || ballot.is_tightening || !holds_veto;
            let is_ready = may_vote && ballot.is_due && ballot.base == base.as_bytes()[..];
            if is_ready && let Some(version) = record_id(&ballot.version) {
                ready.entry(version).or_default().push(link);
            }
        }
        let (version, voters) = ready.into_iter().find(|(_, voters)| voters.len() >= quorum)?;
        Some(ReadyQuorum { version, base, voters })
    }

    /// Returns a version's record. The coordinator lacks it if it holds a rival.
    async fn record_of(&self, version: RecordId, holders: &[Arc<Link>]) -> Option<v1::Record> {
        if let Some((record, _)) = self.records().accepted(&version) {
            return Some(record.into());
        }
        let answers = join_all(holders.iter().map(|link| self.fetch_records(link))).await;
        let mut records = answers.into_iter().flatten().flat_map(|answer| answer.records);
        records.find(|record| RecordId::of_text(&record.document) == version)
    }

    /// Decides whether an installation has succeeded, given the nodes' answers to it. Returns those
    /// answers as of now.
    ///
    /// # Errors
    /// `CONFLICT` if a rival has won. `UNAVAILABLE` for a tightening that may still lose, or that a
    /// threshold of nodes lack.
    pub(super) fn confirm_version(
        &self,
        version: RecordId,
        mut nodes: Vec<v1::NodePolicy>,
    ) -> Result<Vec<v1::NodePolicy>, Failure> {
        self.check_not_replaced(version)?;

        for link in self.links.all() {
            let state = policy_of(&link);
            if state.hash == version.as_bytes()[..] {
                let index = u32::from(link.index());
                nodes.retain(|answer| answer.index != index);
                nodes.push(v1::NodePolicy { index, state: Some(state), failure: None });
            }
        }
        nodes.sort_by_key(|answer| answer.index);

        if self.newest_tightening(version).is_some() {
            self.check_tightening_holds(&self.with_absent_nodes(nodes.clone()))?;
        }
        Ok(nodes)
    }

    /// Refuses a version that a rival has replaced, and says whether the rival has taken effect.
    pub(super) fn check_not_replaced(&self, id: RecordId) -> Result<(), Failure> {
        let records = self.records();
        let known = records.versions().iter().find(|known| known.hash.as_bytes() == id.as_bytes());
        let lost = match known {
            Some(known) if records.vetoed().contains(&id) => known,
            _ => return Ok(()),
        };

        let version = lost.version;
        if self.policy_state().version < version {
            let message = format!("this document of version {version} was vetoed while it waited");
            let hint = "draft the next version with `quorate policy edit`, and have it signed";
            return Err(Failure::new(FailureCode::Conflict, message).hint(hint));
        }
        let message = format!(
            "another document of version {version} has taken effect, so this one never will"
        );
        Err(Failure::new(FailureCode::Conflict, message)
            .hint("`quorate policy show` prints the policy in force; to stop payments under it, run `quorate freeze`, then tighten it with `quorate policy edit`"))
    }

    /// Returns the number of this version if it is the newest, and a tightening.
    pub(super) fn newest_tightening(&self, id: RecordId) -> Option<u64> {
        let records = self.records();
        let newest = records.newest()?;
        let version = newest.document().version();
        let is_tightening = version > 1 && newest.change() == Change::Tighten;
        if is_tightening && newest.hash().as_bytes() == id.as_bytes() {
            Some(version)
        } else {
            None
        }
    }

    /// Checks that the newest version can no longer lose, and that too few nodes lack it to sign.
    fn check_tightening_holds(&self, nodes: &[v1::NodePolicy]) -> Result<(), Failure> {
        let Voters { nodes: voters, quorum } = self.voters();
        let has_it = |voter: &&u16| failures(nodes).all(|(index, _)| index != u32::from(**voter));
        let is_decided = self
            .held()
            .is_none_or(|held| !held.is_due && voters.iter().filter(has_it).count() >= quorum);
        if is_decided && failures(nodes).count() < self.cluster.threshold.into() {
            return Ok(());
        }

        let message = if is_decided {
            "the tightening is decided, but the nodes that lack it can still sign".to_owned()
        } else {
            format!(
                "the tightening is stored, but it needs {quorum} quota holders, and another version can still take effect"
            )
        };
        let reasons = failures(nodes).map(describe_failure);
        Err(Failure::new(FailureCode::Unavailable, message).reasons(reasons).hint(
            "start those nodes and send it again; if they are lost, see docs/runbooks/governance-disagreement.md",
        ))
    }

    /// Describes the votes that this version lacks, if it is due and has no certificate.
    pub(super) fn missing_votes(&self, version: &[u8]) -> Option<String> {
        let held = self.held()?;
        if !held.is_due || held.id.as_bytes()[..] != *version {
            return None;
        }
        Some(format!("the votes of {} quota holders", self.voters().quorum))
    }

    /// Describes the wait of a node for the certificate of a version that has long been due.
    pub(super) fn overdue_certificate(
        &self,
        node: u32,
        theirs: &v1::PolicyState,
    ) -> Option<String> {
        let is_overdue = self.held()?.due_ms.saturating_add(OVERDUE_MS) < clock::now_ms();
        if !is_overdue || theirs.pending_version == 0 {
            return None;
        }

        let held = self.held_by_voters.lock().clone();
        let document = match held.get(&node) {
            Some(own) if held.values().all(|other| other == own) => format!(" (hash {own})"),
            Some(own) => format!(" (hash {own}; another node holds a different document)"),
            None => String::new(),
        };
        Some(format!(
            "policy version {}{document} needs the votes of {} quota holders whose wait has ended; start them, replace it with a tightening, or run `quorate node accept` with the same document on every host",
            theirs.pending_version,
            self.voters().quorum
        ))
    }
}
