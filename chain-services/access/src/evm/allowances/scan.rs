//! Searches one endpoint's approval events, for many owners at once. Providers limit the blocks and
//! results of a query in different ways, so the range adapts to refusals.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
    time::Duration,
};

use alloy_primitives::{Address, B256, U64};
use quorate_policy::chain::Asset;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::time::Instant;

use super::{APPROVAL_EVENTS, Candidate, PERMIT2, Standard};
use crate::{
    evm::logs::{Log, contracts_of},
    rpc::{Endpoint, ErrorClass, RpcError},
};

/// The blocks that are read again, in case a reorg has replaced them or the endpoint had not
/// indexed them yet.
const OVERLAP: u64 = 128;
/// The most owners in one query.
const MAX_OWNERS: usize = 100;
/// An owner's most candidates of known tokens. A lying endpoint can forge any number.
const MAX_KNOWN: usize = 2_000;
/// An owner's most candidates of other tokens. Spam tokens can forge any number.
const MAX_UNKNOWN: usize = 500;
/// The number of successful queries after which a longer range is tried.
const GROWTH_INTERVAL: u8 = 8;
/// An outage looks like a range that times out, so neither shrinks the range below this.
const MIN_SPAN_AFTER_FAILURE: u64 = 256;
/// The most queries in a row that may time out or fail before a search gives up.
const MAX_FAILURES: u8 = 3;
/// The same for queries that are rate-limited.
const MAX_RATE_LIMITS: u8 = 120;
/// The pause after a failed query.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The position and the findings of the search for one owner. The watcher's journal stores it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct OwnerScan {
    /// The blocks from `first` to the one before `next` have been searched.
    first: u64,
    pub(super) next: u64,
    /// Whether the last query ended at the chain's head.
    is_at_head: bool,
    pub(super) known: BTreeSet<Candidate>,
    pub(super) unknown: BTreeSet<Candidate>,
    /// The block of the newest event of a known token.
    pub(super) changed_at: u64,
    /// The tokens that were known when a candidate was first dropped.
    pub(super) overflowed_with: Option<BTreeSet<String>>,
}

impl OwnerScan {
    fn new(first: u64) -> Self {
        Self { first, next: first, ..Self::default() }
    }

    /// Sets the position from which a search of the blocks from `first` to `last` continues.
    fn resume(&mut self, first: u64, last: u64, tokens: &BTreeSet<Asset>) {
        // A dropped candidate may be of a token that the policy has gained since.
        let lacks_token =
            |old: &BTreeSet<String>| tokens.iter().any(|token| !old.contains(&token.to_string()));
        if first < self.first || self.overflowed_with.as_ref().is_some_and(lacks_token) {
            *self = Self::new(first);
        }

        // A head that was wrong must not hide the blocks up to it for good.
        self.next = self.next.min(last.saturating_add(1));
        self.changed_at = self.changed_at.min(last);
        if self.next <= last && std::mem::take(&mut self.is_at_head) {
            self.next = self.next.saturating_sub(OVERLAP);
        }
        self.first = first;
        self.next = self.next.max(first);
    }

    fn add(&mut self, log: &Log, last: u64, tokens: &BTreeSet<Asset>) {
        let Some(candidate) = Candidate::of(log) else { return };
        // Only the owner can cause an event of Permit2.
        let is_trusted = candidate.is_among(tokens) || candidate.standard == Standard::Permit2;
        let (candidates, limit) = if is_trusted {
            let height = log.block_number.map_or(last, |number| last.min(number.to()));
            self.changed_at = self.changed_at.max(height);
            (&mut self.known, MAX_KNOWN)
        } else {
            (&mut self.unknown, MAX_UNKNOWN)
        };

        // Anybody can make some tokens report an allowance of zero, by transferring nothing.
        if log.data.first_chunk() == Some(&[0; 32]) || candidates.contains(&candidate) {
            return;
        }
        if candidates.len() < limit {
            candidates.insert(candidate);
        } else {
            self.mark_overflowed(tokens);
        }
    }

    fn mark_overflowed(&mut self, tokens: &BTreeSet<Asset>) {
        self.overflowed_with.get_or_insert_with(|| tokens.iter().map(Asset::to_string).collect());
    }
}

/// The number of blocks in a query.
#[derive(Debug)]
struct QuerySpan {
    blocks: u64,
    /// The length of the last full query that succeeded.
    accepted: Option<u64>,
    successes: u8,
}

impl QuerySpan {
    const UNLIMITED: Self = Self { blocks: u64::MAX, accepted: None, successes: 0 };

    fn accept(&mut self, length: u64) {
        if length == self.blocks {
            self.accepted = Some(length);
            self.successes = self.successes.wrapping_add(1);
            if self.successes.is_multiple_of(GROWTH_INTERVAL) {
                self.blocks = length.saturating_add(length.div_ceil(4));
            }
        }
    }

    fn refuse(&mut self, length: u64) {
        self.blocks = self.accepted.filter(|accepted| *accepted < length).unwrap_or(length / 2);
        self.successes = 0;
    }
}

/// The parameters of a search.
pub(super) struct ScanRequest<'a> {
    pub(super) first: u64,
    pub(super) tokens: &'a BTreeSet<Asset>,
    /// The time after which no further query starts.
    pub(super) deadline: Option<Instant>,
    /// Gets the last block searched and the newest one.
    pub(super) progress: &'a (dyn Fn(u64, u64) + Sync),
}

/// A search of one endpoint's logs, which later calls continue.
#[derive(Debug)]
pub(super) struct ApprovalScan {
    pub(super) endpoint: Endpoint,
    pub(super) owners: BTreeMap<Address, OwnerScan>,
    span: QuerySpan,
}

impl ApprovalScan {
    pub(super) const fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, owners: BTreeMap::new(), span: QuerySpan::UNLIMITED }
    }

    /// Searches up to block `last`. Returns false if the deadline came first.
    pub(super) async fn advance(
        &mut self,
        request: &ScanRequest<'_>,
        last: u64,
    ) -> Result<bool, RpcError> {
        // The position after it must exist.
        let last = last.min(u64::MAX - 1);
        for scan in self.owners.values_mut() {
            scan.resume(request.first, last, request.tokens);
        }

        let mut failures = 0_u8;
        let mut rate_limits = 0_u8;
        let is_late = || request.deadline.is_some_and(|at| Instant::now() >= at);
        // Owners near the head come first, so that a new wallet's history does not delay them.
        while let Some(from) =
            self.owners.values().map(|scan| scan.next).filter(|next| *next <= last).max()
        {
            if is_late() {
                return Ok(false);
            }

            let length = last.saturating_sub(from).saturating_add(1).min(self.span.blocks);
            let to = from.saturating_add(length).saturating_sub(1);
            let Err(error) = self.query(from, to, last, request.tokens).await else {
                failures = 0;
                rate_limits = 0;
                self.span.accept(length);
                (request.progress)(to, last);
                continue;
            };

            match error {
                _ if error.class() == ErrorClass::Pruned => {
                    return Err(RpcError::Unavailable(format!(
                        "{} has no logs of block {from}; raise allowances_from_block or \
                         --from-block, or use an endpoint with the full history ({error})",
                        self.endpoint.name()
                    )));
                }
                // Not every provider's wording for a range that is too long is known.
                RpcError::Rejected { .. } | RpcError::TooLarge(_) if length > 1 => {
                    self.span.refuse(length);
                    continue;
                }
                // Even one block is refused, so the range was not the cause.
                RpcError::Rejected { .. } => {
                    self.span = QuerySpan::UNLIMITED;
                    return Err(error);
                }
                RpcError::RateLimited(_) if rate_limits < MAX_RATE_LIMITS => {
                    rate_limits = rate_limits.saturating_add(1);
                }
                RpcError::Unavailable(_) if failures < MAX_FAILURES => {
                    let shorter = (length / 16).max(MIN_SPAN_AFTER_FAILURE);
                    self.span.blocks = self.span.blocks.min(shorter);
                    failures = failures.saturating_add(1);
                }
                _ => return Err(error),
            }

            tokio::time::sleep(RETRY_PAUSE).await;
            if is_late() {
                return Err(error);
            }
        }
        Ok(true)
    }

    /// Searches a range for the owners whose position is its first block.
    async fn query(
        &mut self,
        from: u64,
        to: u64,
        last: u64,
        tokens: &BTreeSet<Asset>,
    ) -> Result<(), RpcError> {
        self.endpoint.check_identity().await?;
        let mut owners = BTreeMap::new();
        for (owner, scan) in
            self.owners.iter_mut().filter(|(_, scan)| scan.next == from).take(MAX_OWNERS)
        {
            owners.insert(owner.into_word(), scan);
        }

        let words = Vec::from_iter(owners.keys().copied());
        let logs = match approval_logs(&self.endpoint, from..=to, &words, None).await {
            // A spam token can fill one block with more events than any provider returns.
            Err(error) if from == to && error.class() == ErrorClass::TooLarge => {
                let mut known = contracts_of(tokens);
                known.push(PERMIT2.into());
                let logs = approval_logs(&self.endpoint, from..=to, &words, Some(&known)).await?;
                owners.values_mut().for_each(|scan| scan.mark_overflowed(tokens));
                logs
            }
            answer => answer?,
        };

        for log in logs {
            if let Some(scan) = log.topics.get(1).and_then(|owner| owners.get_mut(owner)) {
                scan.add(&log, to, tokens);
            }
        }
        for scan in owners.into_values() {
            scan.next = to.saturating_add(1);
            scan.is_at_head = to == last;
        }
        Ok(())
    }
}

/// Reads the owners' approval events, from these contracts or else from all.
pub(in crate::evm) async fn approval_logs(
    endpoint: &Endpoint,
    blocks: RangeInclusive<u64>,
    owners: &[B256],
    contracts: Option<&[Address]>,
) -> Result<Vec<Log>, RpcError> {
    let mut filter = BTreeMap::from([
        ("fromBlock", json!(U64::from(*blocks.start()))),
        ("toBlock", json!(U64::from(*blocks.end()))),
        ("topics", json!([APPROVAL_EVENTS, owners])),
    ]);
    if let Some(contracts) = contracts {
        filter.insert("address", json!(contracts));
    }
    endpoint.call("eth_getLogs", json!([filter])).await
}
