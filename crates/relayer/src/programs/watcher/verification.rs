//! Checks in the nodes' signed logs that they released their shares of an outflow's request.

use std::collections::BTreeMap;

use futures_util::{StreamExt as _, stream};
use quorate_audit::{Kind, Party, Proof};
use quorate_client::{Error, Fix, RequestId};
use quorate_policy::cluster::ClusterFile;
use quorate_proto::v1;

use super::{
    StepError, Task, Wait, Watcher, requests,
    store::{
        MovementState,
        outflows::{Finding, Outflow},
    },
    trust,
};
use crate::{
    chains::driver::Digest,
    time::{now_ms, to_ms},
};

const LOG_TARGET: &str = "quorate_relayer::watcher::verification";

const CONCURRENT_PROOFS: usize = 8;

/// The nodes' evidence about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// As many nodes as the threshold have logged a share, so at least one of them is honest.
    /// It holds the earliest time among them, which one dishonest node cannot advance.
    Signed(u64),
    /// The nodes that did not answer could complete the threshold.
    Incomplete,
    Absent,
}

/// Verifies the proofs. `cluster` holds only the nodes that count.
fn weigh(cluster: &ClusterFile, request: &Digest, answer: &v1::RequestProof) -> Evidence {
    let trust = trust(cluster);
    let signer = |text: &String| {
        let proven = text.parse::<Proof>().ok()?.verify(&trust).ok()?;
        let entry = &proven.record.entry;
        let is_share = entry.kind == Kind::SHARE && entry.request.as_ref() == Some(request);
        match proven.origin.party() {
            Party::Node(node) if is_share => Some((node, entry.at_ms)),
            _ => None,
        }
    };
    let signers: BTreeMap<u16, u64> =
        answer.logs.iter().filter_map(|log| log.proofs.iter().find_map(signer)).collect();
    // The watcher's cluster file may lack nodes that were enrolled later.
    let is_unknown = |node: &u32| {
        *node != 0 && !cluster.nodes.iter().any(|known| u32::from(known.index) == *node)
    };
    let unknown = answer.logs.iter().filter(|log| !log.proofs.is_empty()).map(|log| log.node);
    let unheard = answer.silent.len().saturating_add(unknown.filter(is_unknown).count());
    let threshold = usize::from(cluster.threshold);
    if signers.len() >= threshold {
        Evidence::Signed(signers.into_values().min().unwrap_or_default())
    } else if signers.len().saturating_add(unheard) >= threshold {
        Evidence::Incomplete
    } else {
        Evidence::Absent
    }
}

async fn verify(
    watcher: &Watcher,
    cluster: &ClusterFile,
    outflow: Outflow,
) -> Result<(), StepError> {
    let Some(request) = outflow.request else { return Ok(()) };
    let evidence = match watcher.cluster.client.prove_request(RequestId::from_bytes(request)).await
    {
        Ok(answer) => weigh(cluster, &request, &answer),
        Err(Error::Fix(Fix::Unknown { .. })) => Evidence::Absent,
        Err(error) => {
            tracing::debug!(
                target: LOG_TARGET,
                %error,
                "failed to fetch the nodes' logs of a request"
            );
            Evidence::Incomplete
        }
    };
    let (age_ms, patience_ms) =
        (now_ms().saturating_sub(outflow.seen_ms), to_ms(watcher.settings.patience));
    let finding = match evidence {
        Evidence::Signed(at_ms) if at_ms < outflow.signed_after_ms => Finding::Opaque,
        Evidence::Signed(_) => Finding::Signed,
        // A node proves only entries under a checkpoint, which can take a moment.
        Evidence::Absent if age_ms >= patience_ms => Finding::Unsigned,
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
        let checks: Vec<_> = matched.into_iter().map(|it| verify(watcher, &cluster, it)).collect();
        let mut results = stream::iter(checks).buffer_unordered(CONCURRENT_PROOFS);
        while let Some(result) = results.next().await {
            result?;
        }
        Ok(Wait::None)
    }
}
