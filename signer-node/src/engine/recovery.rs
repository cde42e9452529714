//! Ends the governance stage of a restored or joining node, on the authority of its peers or of its
//! operator. [`CatchUp`] has the rules; this component gathers what they need.
//!
//! A restored or joining node is *catching up* until its peers or its operator vouch for its
//! governance records. That wait is the *governance stage*: without it, a coordinator could hide a
//! freeze or a newer policy from the node. Until then, its *base* is the records that it started
//! with, and whatever it has learnt since is *provisional*. A peer's *report* lists its records and
//! its policy in force.

pub mod request;
mod scan;
mod waits;
pub(crate) mod wire;

use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::id::NodeId;
use quorate_node_state::refusal::NodeRefusal;
use quorate_policy::records::book::catch_up::{CatchUp, CaughtUp, Obstacle, PeerTerms};
use quorate_policy::records::pages::AttestationSet;
use quorate_policy::records::{Moment, RecordId, Role};

use self::request::{Answer, ENDING, Outcome, Request, SuppliedRecords};
use self::scan::PeerScan;
use self::wire::{Message, Reply, answer_query};
use crate::engine::dialer::Dialer;
use crate::engine::governance::GovernanceService;
use crate::engine::identity::NodeIdentity;
use crate::engine::inbox::{list_files, read_file, write_answer};
use crate::engine::peers::Peers;
use crate::engine::revert::RevertGuard;
use crate::engine::shared::SharedState;

/// The most refused records that an answer names.
const MAX_NAMED: usize = 20;

/// The knowledge that this start of the node has gathered.
#[derive(Default)]
struct Progress {
    scans: BTreeMap<u16, PeerScan>,
    /// Set if a report has arrived since the last evaluation.
    has_news: bool,
    /// The files of the operator's latest request.
    supplied: SuppliedRecords,
    /// The reasons why peers could not vouch at the last evaluation.
    obstacles: Vec<Obstacle>,
}

/// Exchanges history reports with peers, and processes the operator's `node recover`.
pub(crate) struct Recovery {
    inbox: PathBuf,
    /// Held during one round, so that a submission is processed once.
    round: tokio::sync::Mutex<()>,
    progress: Mutex<Progress>,
    local: Arc<NodeIdentity>,
    peers: Arc<Peers>,
    dialer: Arc<Dialer>,
    governance: Arc<GovernanceService>,
    revert: Arc<RevertGuard>,
    state: Arc<SharedState>,
}

impl Recovery {
    pub(crate) fn new(
        inbox: PathBuf,
        local: &Arc<NodeIdentity>,
        peers: &Arc<Peers>,
        dialer: &Arc<Dialer>,
        governance: &Arc<GovernanceService>,
        revert: &Arc<RevertGuard>,
        state: &Arc<SharedState>,
    ) -> Arc<Self> {
        Arc::new(Self {
            inbox,
            round: tokio::sync::Mutex::default(),
            progress: Mutex::new(Progress { has_news: true, ..Progress::default() }),
            local: Arc::clone(local),
            peers: Arc::clone(peers),
            dialer: Arc::clone(dialer),
            governance: Arc::clone(governance),
            revert: Arc::clone(revert),
            state: Arc::clone(state),
        })
    }

    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    fn awaits_governance(&self) -> bool {
        self.state.lock().governance.base().is_some()
    }

    /// Processes the operator's requests, ends the stage if peers vouch, and asks them again
    /// otherwise.
    pub(crate) async fn advance(&self) -> Result<(), NodeRefusal> {
        let _round = self.round.lock().await;
        for path in list_files(&self.inbox, ENDING) {
            let answer = self.process(&path).await;
            let answer =
                answer.unwrap_or_else(|refusal| Answer::new(Outcome::Refused, refusal.to_string()));
            tracing::warn!(?answer, "processed the operator's request to recover");
            write_answer(&path, &answer.encode());
        }

        // Peers do not vouch for a reverted node: its operator must first remove the cause.
        let may_peers_vouch = self.awaits_governance() && !self.state.lock().is_reverted();
        if may_peers_vouch && core::mem::take(&mut self.progress().has_news) {
            match self.conclude(None, BTreeSet::new()).await {
                Ok(outcome) => self.progress().obstacles = outcome.err().unwrap_or_default(),
                Err(refusal) => {
                    self.progress().has_news = true;
                    return Err(refusal);
                }
            }
        }

        if self.awaits_governance() {
            self.ask_peers();
        } else {
            *self.progress() = Progress::default();
        }
        Ok(())
    }

    fn ask_peers(&self) {
        self.dialer.redial();
        for (index, node) in
            self.local.roster.by_index().filter(|(_, node)| *node != self.local.node)
        {
            let is_connected = self.peers.has_session(&node);
            let query = {
                let mut progress = self.progress();
                let scan = progress.scans.entry(index.get()).or_default();
                let had_report = scan.report().is_some();
                let query = scan.next_round(is_connected);
                progress.has_news |= had_report && scan.report().is_none();
                query
            };
            if let Some(query) = query {
                self.peers.send_to_peer(&node, &query);
            }
        }
    }

    /// Handles a peer's query, or its answer to one of this node.
    pub(crate) fn on_message(&self, from: NodeId, message: &[u8]) {
        let (Ok(message), Some(index)) = (Message::decode(message), self.local.roster.index(&from))
        else {
            tracing::debug!(peer = %from, "dropped a peer's malformed message about its history");
            return;
        };

        let (book, base, is_restored, now) = {
            let mut state = self.state.lock();
            let Ok(now) = state.now() else { return };
            let base = state.governance.base().cloned();
            let is_restored = base.is_some() && state.keyring.committees().is_some();
            (state.governance.shared(), base, is_restored, Moment::from(now))
        };

        let reply = match message {
            Message::Query(number, query) if self.peers.has_spare_capacity(&from) => {
                let mut reply = answer_query(&query, &book, base.as_deref(), &now);
                if let Reply::Page(page) = &mut reply {
                    page.policy.is_restored = is_restored;
                }
                Some(Message::Reply(number, reply).encode())
            }
            Message::Query(..) => None,
            Message::Reply(number, reply) => {
                let mut progress = self.progress();
                let (Some(scan), Some(base)) = (progress.scans.get_mut(&index.get()), base) else {
                    return;
                };
                // A provisional copy of a record may have other signatures than the peer's.
                let query = scan.take_reply(number, reply, &base);
                progress.has_news |= query.is_none();
                query
            }
        };

        if let Some(reply) = reply {
            self.peers.send_to_peer(&from, &reply);
        }
    }

    /// Ends the stage with the operator's `policy`, or else on the reports of peers.
    async fn conclude(
        &self,
        policy: Option<RecordId>,
        without: BTreeSet<u16>,
    ) -> Result<Result<CaughtUp, Vec<Obstacle>>, NodeRefusal> {
        let (attestations, terms, mut lost) = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let attestations =
                state.governance.merge_attestations(AttestationSet::default(), Role::Node, now);
            let committees = state.keyring.committees();
            let anchor = state.governance.anchor();
            (attestations, PeerTerms { committees, anchor }, state.keyring.lost_at_restore())
        };
        lost.extend(&without);

        let mut reports = BTreeMap::new();
        let mut records = Vec::new();
        let mut files = Vec::new();
        {
            let progress = self.progress();
            for (node, scan) in progress.scans.iter().filter(|(node, _)| !lost.contains(node)) {
                reports.extend(scan.report().map(|report| (*node, Arc::clone(report))));
                records.extend(scan.records().cloned());
            }
            if policy.is_some() {
                records.extend(progress.supplied.records.iter().cloned());
                files.clone_from(&progress.supplied.attestations);
            }
        }

        let node = self.local.index.get();
        let evaluate = move |base: &_, provisional: &_, now| {
            let known = CatchUp {
                node,
                base,
                provisional,
                reports: &reports,
                attestations: &attestations,
                files: &files,
                records: &records,
                lost: &lost,
                now,
            };
            policy.map_or_else(|| known.by_peers(&terms), |policy| known.by_operator(policy))
        };

        let outcome = self.governance.end_catch_up(policy.map(|_| without), evaluate).await?;
        if outcome.is_ok() {
            // Peers that lacked a second attestation can now accept what this node has.
            let summary = self.dialer.governance_summary();
            self.peers.others().iter().for_each(|peer| self.peers.send_to_peer(peer, &summary));
        }
        Ok(outcome)
    }

    async fn process(&self, path: &Path) -> Result<Answer, NodeRefusal> {
        let bytes = read_file(path).map_err(NodeRefusal::malformed)?;
        let request = Request::decode(&bytes).map_err(NodeRefusal::malformed)?;
        let is_other = |node: &u16| {
            *node != self.local.index.get() && self.local.cluster.node(*node).is_some()
        };
        if let Some(node) = request.without.iter().find(|node| !is_other(node)) {
            let message = format!("--without {node} names no other node of the cluster file");
            return Ok(Answer::new(Outcome::Refused, message));
        }

        if self.revert.awaits_restart() {
            let message =
                "this node's disk was reverted; restart the node, and run this command again";
            return Ok(Answer::new(Outcome::Refused, message));
        }
        if !self.awaits_governance() {
            return self.process_later_stage(request).await;
        }

        {
            let mut progress = self.progress();
            if progress.supplied.add(&request, &self.local.cluster)? {
                // Only what peers say after the operator has asked counts for this request.
                progress.scans.values_mut().for_each(PeerScan::restart);
            }
        }
        if !request.is_last {
            return Ok(Answer { outcome: Outcome::Received, lines: Vec::new() });
        }

        Ok(match self.conclude(Some(request.policy), request.without).await? {
            Ok(caught_up) => describe(&caught_up, request.policy),
            Err(obstacles) => {
                let is_silent =
                    obstacles.iter().any(|obstacle| matches!(obstacle, Obstacle::Silent(_)));
                Answer {
                    outcome: if is_silent { Outcome::Incomplete } else { Outcome::Refused },
                    lines: obstacles
                        .iter()
                        .map(|obstacle| format!("{obstacle}; {}", obstacle.remedy()))
                        .collect(),
                }
            }
        })
    }

    /// After the governance stage, a request changes only the nodes that this node waits for to
    /// confirm its shares and to send their idempotency keys.
    async fn process_later_stage(&self, request: Request) -> Result<Answer, NodeRefusal> {
        let in_force = {
            let mut state = self.state.lock();
            let now = state.now()?;
            let policy = state.governance.active(&now).ok();
            policy.map(|policy| RecordId::from_bytes(*policy.hash().as_bytes()))
        };
        if in_force != Some(request.policy) {
            let message = "this node's governance is up to date and has another policy, or none; change the policy with a proposal, or deliver records with `quorate node order`";
            return Ok(Answer::new(Outcome::Refused, message));
        }

        let mut answer = Answer::new(
            Outcome::Done,
            "this node's governance was up to date already, with that policy; no file was read",
        );
        if !self.waits().is_empty() {
            answer.lines.push(format!(
                "nodes that it no longer waits for: {:?}",
                Vec::from_iter(&request.without)
            ));
            self.governance.discount(request.without).await?;
        }
        Ok(answer)
    }
}

fn describe(caught_up: &CaughtUp, policy: RecordId) -> Answer {
    let version = caught_up
        .book
        .versions()
        .iter()
        .find(|version| version.hash.as_bytes() == policy.as_bytes());
    let mut lines = vec![format!(
        "policy version {} is in force; records added: {}; compared with nodes {:?}",
        version.map_or(0, |version| version.version),
        caught_up.accepted.len(),
        Vec::from_iter(&caught_up.peers),
    )];
    if caught_up.replaces_base {
        lines.push("this node's own records were on another branch, and are replaced".to_owned());
    }

    let refused = caught_up.refused.iter().take(MAX_NAMED);
    lines.extend(refused.map(|(record, error)| format!("left out: record {record}: {error}")));
    if let more @ 1.. = caught_up.refused.len().saturating_sub(MAX_NAMED) {
        lines.push(format!("left out: {more} more records"));
    }
    Answer { outcome: Outcome::Done, lines }
}
