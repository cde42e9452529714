//! Checks in the nodes' signed logs that they released their shares of an outflow's request.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures_util::{StreamExt as _, stream};
use quorate_audit::{IndexedEntry, Kind, Party, Proof};
use quorate_chain_access::{
    driver::Digest,
    time::{now_ms, steady_ms, to_ms},
};
use quorate_client::{Error, Fix, RequestId};
use quorate_policy::{cluster::ClusterFile, evaluate::MAX_SKEW_MS};
use quorate_proto::{
    convert::{MAX_PROVED_REQUESTS, OLDEST_ENTRY},
    v1,
};

use super::{
    StepError, Task, Wait, Watcher, requests,
    store::{
        MovementState, Tx,
        outflows::{self, Finding, Outflow},
        request_index,
    },
    trust,
};

const CONCURRENT_PROOFS: usize = 8;
/// The pause after a batch that is not full, in which the outflows of a block gather.
const BATCH_PAUSE: Duration = Duration::from_millis(250);

/// The nodes' evidence about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// As many nodes as the threshold have logged a share, so at least one of them is honest.
    /// It holds the earliest time among them, which one dishonest node cannot advance.
    Signed(u64),
    /// The nodes that the cluster file lacks could complete the threshold. This is one of them.
    UnknownSigner(u32),
    /// The nodes that did not answer could complete the threshold.
    Incomplete,
    /// The threshold could be complete with the nodes whose logs start after the request.
    Lost,
    /// Too few nodes can have signed.
    Absent,
}

/// Returns the time of each node's first valid entry that passes a test. `cluster` holds only the
/// nodes that count.
fn entry_times(
    cluster: &ClusterFile,
    answer: &v1::RequestProof,
    is_wanted: impl Fn(&IndexedEntry) -> bool,
) -> BTreeMap<u16, u64> {
    let trust = trust(cluster);
    let time = |text: &String| {
        let proven = text.parse::<Proof>().ok()?.verify(&trust).ok()?;
        match proven.origin.party() {
            Party::Node(node) if is_wanted(&proven.record) => {
                Some((node, proven.record.entry.at_ms))
            }
            _ => None,
        }
    };
    answer.logs.iter().filter_map(|log| log.proofs.iter().find_map(time)).collect()
}

/// Weighs the proofs. `late_logs` has the nodes whose logs start after the request.
fn weigh(
    cluster: &ClusterFile,
    request: &Digest,
    answer: &v1::RequestProof,
    late_logs: &BTreeSet<u32>,
) -> Evidence {
    let is_share = |IndexedEntry { entry, .. }: &IndexedEntry| {
        entry.kind == Kind::SHARE && entry.request.as_ref() == Some(request)
    };
    let signers = entry_times(cluster, answer, is_share);
    let threshold = usize::from(cluster.threshold);
    if signers.len() >= threshold {
        return Evidence::Signed(signers.into_values().min().unwrap_or_default());
    }

    // The cluster file may lack nodes that were enrolled later. Node 0 is the coordinator.
    let mut unknown = BTreeSet::new();
    for log in &answer.logs {
        let is_known = cluster.nodes.iter().any(|node| u32::from(node.index) == log.node);
        if log.node != 0 && !is_known && !log.proofs.is_empty() {
            unknown.insert(log.node);
        }
    }

    let mut possible_signers = BTreeSet::from_iter(signers.into_keys().map(u32::from));
    possible_signers.extend(&unknown);
    if let Some(node) = unknown.last()
        && possible_signers.len() >= threshold
    {
        return Evidence::UnknownSigner(*node);
    }

    possible_signers.extend(&answer.silent);
    if possible_signers.len() >= threshold {
        Evidence::Incomplete
    } else if possible_signers.union(late_logs).count() >= threshold {
        Evidence::Lost
    } else {
        Evidence::Absent
    }
}

/// Fetches the logs' entries about a request, of which there may be none.
async fn fetch(watcher: &Watcher, request: Digest) -> Result<v1::RequestProof, Error> {
    match watcher.cluster.client.prove_request(RequestId::from_bytes(request)).await {
        Err(Error::Fix(Fix::Unknown { .. })) => Ok(v1::RequestProof::default()),
        answer => answer,
    }
}

/// Fetches the proofs of the shares of many requests in one call. Returns none if that fails, as it
/// does at a coordinator of an earlier release.
async fn fetch_shares(watcher: &Watcher, requests: &[Digest]) -> v1::RequestProof {
    let client = &watcher.cluster.client;
    let request_ids = requests.iter().map(|id| id.to_vec().into()).collect();
    let mut service = client.audit_api();
    let call = service.prove_shares(v1::SharesQuery { request_ids });
    client.with_extended_timeout(Duration::ZERO, call).await.unwrap_or_default()
}

/// Returns the evidence of the requests that an answer of [`fetch_shares`] proves to be signed. It
/// says nothing about the others.
fn signed_among(
    cluster: &ClusterFile,
    requests: &[Digest],
    answer: &v1::RequestProof,
) -> BTreeMap<Digest, Evidence> {
    let mut signed = BTreeMap::new();
    for (position, request) in requests.iter().enumerate() {
        let logs = answer.logs.iter().map(|log| v1::LogProofs {
            proofs: Vec::from_iter(log.proofs.get(position).cloned()),
            ..*log
        });
        let own = v1::RequestProof { logs: logs.collect(), ..v1::RequestProof::default() };
        if let evidence @ Evidence::Signed(_) = weigh(cluster, request, &own, &BTreeSet::new()) {
            signed.insert(*request, evidence);
        }
    }
    signed
}

/// Collects the evidence about a request of this time. A log that was archived or started anew since
/// then is no evidence that its node did not sign.
async fn collect(
    watcher: &Watcher,
    cluster: &ClusterFile,
    request: Digest,
    created_ms: u64,
) -> Result<Evidence, Error> {
    let answer = fetch(watcher, request).await?;
    let evidence = weigh(cluster, &request, &answer, &BTreeSet::new());
    if evidence != Evidence::Absent {
        return Ok(evidence);
    }

    // This reserved id asks for the first entry of each log.
    let oldest = fetch(watcher, OLDEST_ENTRY).await?;
    let starts_after_request = |first: &IndexedEntry| {
        // An archive can end right after a share whose initiator's clock was ahead.
        let margin_ms = if first.index > 0 { MAX_SKEW_MS } else { 0 };
        first.entry.at_ms.saturating_add(margin_ms) >= created_ms
    };
    let late_logs = entry_times(cluster, &oldest, starts_after_request);
    let late_logs = late_logs.into_keys().map(u32::from).collect();

    let answer = v1::RequestProof { silent: [answer.silent, oldest.silent].concat(), ..answer };
    Ok(weigh(cluster, &request, &answer, &late_logs))
}

/// Records the finding about an outflow. Unless `signed` has its request, it first collects the
/// evidence.
async fn verify(
    watcher: &Watcher,
    cluster: &ClusterFile,
    signed: &BTreeMap<Digest, Evidence>,
    outflow: Outflow,
) -> Result<(), StepError> {
    let Some(request) = outflow.request else { return Ok(()) };
    let own = outflow.clone();
    let created_ms =
        watcher.database.transact(move |tx| request_index::requested_ms(tx, &own)).await?;

    let evidence = match signed.get(&request) {
        Some(evidence) => Ok(*evidence),
        None => collect(watcher, cluster, request, created_ms).await,
    };
    let evidence = evidence.unwrap_or_else(|error| {
        tracing::debug!(%error, "failed to fetch the nodes' logs of a request");
        Evidence::Incomplete
    });
    if let Evidence::UnknownSigner(node) = evidence {
        let id = outflow.id;
        let note = move |tx: &Tx<'_>| outflows::note_unknown_signer(tx, &id, node, now_ms());
        watcher.database.transact(note).await?;
    }

    // A step of the clock must not use up the patience, because the finding can cause a freeze.
    let age_ms = now_ms().saturating_sub(outflow.seen_ms).min(steady_ms());
    let patience_ms = to_ms(watcher.settings.patience);
    let finding = match evidence {
        Evidence::Signed(at_ms) if at_ms < outflow.signed_after_ms => Finding::Opaque,
        Evidence::Signed(_) => Finding::Signed,
        // A node proves only entries under a checkpoint, which can take a moment.
        Evidence::Absent if age_ms >= patience_ms => Finding::Unsigned,
        Evidence::Lost if age_ms >= patience_ms => Finding::Opaque,
        _ => requests::postponed(&outflow),
    };
    requests::record(watcher, outflow, finding).await
}

/// Verifies the outflows that have a matching request.
pub(super) struct Verifier;

impl Task for Verifier {
    fn name(&self) -> String {
        "nodes' logs".to_owned()
    }

    async fn step(&mut self, watcher: &Watcher) -> Result<Wait, StepError> {
        let matched = requests::due(watcher, MovementState::Matched).await?;
        if matched.is_empty() {
            return Ok(Wait::ForChange);
        }

        let cluster =
            watcher.cluster.policy().without_retired_nodes(watcher.cluster.client.cluster());
        let ids: BTreeSet<_> = matched.iter().filter_map(|outflow| outflow.request).collect();
        let ids: Vec<_> = ids.into_iter().take(MAX_PROVED_REQUESTS).collect();
        let signed = signed_among(&cluster, &ids, &fetch_shares(watcher, &ids).await);

        let is_full = matched.len() >= MAX_PROVED_REQUESTS;
        let checks: Vec<_> = matched
            .into_iter()
            .map(|outflow| verify(watcher, &cluster, &signed, outflow))
            .collect();
        let mut results = stream::iter(checks).buffer_unordered(CONCURRENT_PROOFS);
        while let Some(result) = results.next().await {
            result?;
        }
        Ok(if is_full { Wait::None } else { Wait::For(BATCH_PAUSE) })
    }
}
