//! Collects the nodes' signed transaction summaries (`Readings` on the wire). They are fetched when
//! a request is viewed or approved, never for a payment that needs no approval.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use prost::bytes::Bytes;
use quorate_coordinator_store::{
    failure::from_store,
    state::State,
    store::{RequestId, StoreError},
};
use quorate_policy::{
    approval::{Approval, Decision},
    document::PolicyHash,
    governance::Installed,
    lifetime::has_open_ended_wait,
    reading::{SignedNodeSummary, TransactionSummary},
    statement::{Statement, header::outlast_delay},
    tally::SummaryComparison,
};
use quorate_proto::v1::{self, Failure, FailureCode};
use serde_json::json;

use super::{Requests, decode_stored_intent};
use crate::{clock, intake::Intake, links::Link, tasks::join_all};

/// Timeout for a node's summary, while an approver waits.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum entries in the cache. Each node's summary takes at most 16 KiB.
const CACHE_SIZE: usize = 256;

/// A node's verified answer.
#[derive(Clone)]
struct NodeSummary {
    signed: SignedNodeSummary,
    /// A node that has restarted may have been repaired, so it is asked again.
    boot_id: [u8; 16],
    /// The digest of the node's governance records. Its address book labels depend on them.
    records: Option<Bytes>,
}

fn records_digest(link: &Link) -> Option<Bytes> {
    link.status().map(|status| status.records.clone())
}

/// The coordinator's and the nodes' summaries of one request under one policy.
struct RequestSummaries {
    id: RequestId,
    policy: PolicyHash,
    lines: TransactionSummary,
    by_node: Mutex<BTreeMap<u16, NodeSummary>>,
}

impl RequestSummaries {
    /// Returns whether the node's cached summary is still current.
    fn has_answer(&self, link: &Link) -> bool {
        self.by_node.lock().get(&link.index()).is_some_and(|summary| {
            summary.boot_id == *link.boot_id()
                && *summary.signed.reading().policy() == self.policy
                && summary.records == records_digest(link)
        })
    }
}

/// The most recent summaries, oldest first. Kept in memory only, since nodes can always be asked
/// again.
#[derive(Default)]
pub(super) struct SummaryCache(Mutex<VecDeque<Arc<RequestSummaries>>>);

impl SummaryCache {
    fn get_or_insert(
        &self,
        intake: &Intake,
        policy: &Installed,
    ) -> Result<Arc<RequestSummaries>, Failure> {
        let matches = |entry: &&Arc<RequestSummaries>| {
            entry.id == intake.id && entry.policy == *policy.hash()
        };
        if let Some(summaries) = self.0.lock().iter().find(matches) {
            return Ok(Arc::clone(summaries));
        }

        let fresh = Arc::new(RequestSummaries {
            id: intake.id,
            policy: *policy.hash(),
            lines: intake.summary(policy)?.lines,
            by_node: Mutex::default(),
        });

        let mut cache = self.0.lock();
        // Another task may have rendered it in the meantime.
        if let Some(summaries) = cache.iter().find(matches) {
            return Ok(Arc::clone(summaries));
        }
        if cache.len() >= CACHE_SIZE {
            cache.pop_front();
        }
        cache.push_back(Arc::clone(&fresh));
        Ok(fresh)
    }
}

/// Checks that no node's summary prevents an approval.
///
/// # Errors
/// `SECURITY_ABORT`, naming the nodes whose summary differs.
pub(super) fn check_agreement(comparison: &SummaryComparison) -> Result<(), Failure> {
    let Some(objection) = comparison.objection() else {
        return Ok(());
    };
    let failure = Failure::new(FailureCode::SecurityAbort, objection);
    Err(Failure {
        culprits: comparison.differing().into_iter().map(u32::from).collect(),
        ..failure.hint("tell the operators; the request can still be rejected")
    })
}

impl Requests {
    /// Returns the coordinator's and each node's summary of a request, under the current policy.
    ///
    /// # Errors
    /// `UNKNOWN`; those of [`crate::intake::read`] if this policy would not accept the request;
    /// `DENIED` if it does not decode.
    pub(crate) async fn summaries(&self, id: RequestId) -> Result<SummaryComparison, Failure> {
        let (intake, policy) = self.parse_stored(&*self.record(id).await?)?;
        self.collect_summaries(&intake, &policy).await
    }

    /// Returns the text that an approver signs to vote on a request.
    ///
    /// # Errors
    /// Those of [`Self::summaries`]; `CONFLICT` if it is no longer waiting; `NOT_AUTHORISED` for an
    /// unauthorised credential; `SECURITY_ABORT` for an approval if a node's summary differs.
    pub(crate) async fn vote_text(
        &self,
        id: RequestId,
        person: &str,
        credential: &str,
        decision: Decision,
    ) -> Result<String, Failure> {
        let record = self.record(id).await?;
        if record.state != State::Announced {
            return Err(from_store(StoreError::WrongState { found: record.state }));
        }

        let policy = self.governance.policy_at(clock::now_ms())?;
        // After this check both names come from the policy, so they cannot inject a line into the
        // text.
        if policy.document().credential(person, credential).is_none() {
            let message = "the policy has no such person and credential, or it is suspended";
            let failure = Failure::new(FailureCode::NotAuthorised, message);
            return Err(failure.hint("name an enrolled credential"));
        }

        let lines = match self.parse_stored(&record) {
            Ok((intake, _)) => {
                let comparison = self.collect_summaries(&intake, &policy).await?;
                if decision == Decision::Approve {
                    check_agreement(&comparison)?;
                }
                comparison.to_sign().to_vec()
            }
            // A request that the policy no longer accepts can still be rejected.
            Err(_) if decision == Decision::Reject => record.status.intent_lines.clone(),
            Err(failure) => return Err(failure),
        };
        let signed = decode_stored_intent(&record).map_err(from_store)?;

        let common = self.governance.statement_header(person, credential)?;
        let delay_end_ms = if has_open_ended_wait(policy.document()) {
            record.expires_ms
        } else {
            record.status.needs.as_ref().map_or(0, |needs| needs.not_before_ms)
        };
        let common = outlast_delay(common, delay_end_ms);
        let hash = *policy.hash().as_bytes();
        let vote = Approval::new(common, signed.intent(), hash, decision, lines);
        Ok(String::from_utf8_lossy(&Statement::Approval(vote).render()).into_owned())
    }

    /// Asks the connected nodes whose summary is not cached, and compares all summaries.
    async fn collect_summaries(
        &self,
        intake: &Intake,
        policy: &Installed,
    ) -> Result<SummaryComparison, Failure> {
        let summaries = self.summary_cache.get_or_insert(intake, policy)?;
        let links = self.links.all();
        let unasked = links.iter().filter(|link| !summaries.has_answer(link));
        join_all(unasked.map(|link| self.fetch_summary(link, intake, &summaries))).await;

        let mut signed: Vec<SignedNodeSummary> =
            summaries.by_node.lock().values().map(|summary| summary.signed.clone()).collect();
        // If too few nodes answer to outvote a lying one, operators can exclude it by draining and
        // stopping it.
        signed.retain(|signed| {
            let node = signed.reading().node();
            !self.signing.is_drained(node) || self.links.get(node).is_some()
        });

        let cluster = policy.document().without_retired_nodes(&self.cluster);
        Ok(SummaryComparison::compare(
            &cluster,
            summaries.policy,
            summaries.lines.clone(),
            &signed,
            |node| self.signing.is_drained(node),
        ))
    }

    /// Fetches and caches a node's summary. Raises one alert if it differs.
    async fn fetch_summary(&self, link: &Link, intake: &Intake, summaries: &RequestSummaries) {
        let Some(summary) = self.request_summary(link, intake).await else {
            return;
        };
        let signed = summary.signed.clone();
        let before = summaries.by_node.lock().insert(link.index(), summary);

        let reading = signed.reading();
        if *reading.policy() == summaries.policy && *reading.lines() != summaries.lines {
            self.signing.dissenters.insert(link);
            if before.is_none_or(|before| before.signed.reading() != reading) {
                self.alert_summary_mismatch(summaries, &signed).await;
            }
        }
    }

    async fn request_summary(&self, link: &Link, intake: &Intake) -> Option<NodeSummary> {
        let records = records_digest(link);
        let call = v1::ReadingCall {
            signed_intent: intake.bytes.clone(),
            key: Some(self.signing.record_of(&intake.key)),
        };
        let answer = tokio::time::timeout(SUMMARY_TIMEOUT, self.summary_streams.ask(link, call));
        let answer = answer.await.ok()??;
        let v1::SignedReading { text, signature } = answer.reading?;

        let node = link.index();
        let id = intake.id;
        let signed =
            SignedNodeSummary::verify(&self.cluster, id.as_bytes(), text.as_bytes(), &signature);
        let Some(signed) = signed.filter(|signed| signed.reading().node() == node) else {
            tracing::warn!(node, request = %id, "dropped a transaction summary that does not verify");
            return None;
        };

        Some(NodeSummary { signed, boot_id: *link.boot_id(), records })
    }

    /// Records the node's signed summary in the event table, where anyone with the cluster file can
    /// verify it later.
    async fn alert_summary_mismatch(
        &self,
        summaries: &RequestSummaries,
        signed: &SignedNodeSummary,
    ) {
        let node = signed.reading().node();
        let id = summaries.id;
        tracing::error!(node, request = %id, "alert: a node signed a different transaction summary");
        let detail = json!({
            "node": node,
            "reading": signed.text(),
            "signature": hex::encode(signed.signature()),
            "expected": summaries.lines.all(),
        });

        let store = Arc::clone(&self.store);
        // Use a separate task: the alert is raised only once, and the caller may be cancelled.
        let noting = self.tasks.spawn(async move {
            let noted = store.note("reading-differs", Some(id), detail, clock::now_ms());
            if let Err(error) = noted.await {
                tracing::error!(node, request = %id, %error, "failed to store an alert");
            }
        });
        let _logged = noting.await;
    }
}
