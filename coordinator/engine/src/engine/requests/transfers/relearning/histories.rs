//! Collects the nodes' answers about one idempotency key, for a store that may have been restored.
//!
//! A node's *history* names the request to which it has *bound* the key, and has *copies* of that
//! transfer and of its *attempts*, the relayer's requests to sign. It is *complete* unless the node
//! may have lost records. Majorities are of the *quota holders*, the nodes that enforce the limits.
//!
//! `listed_by` is a node that has told the coordinator about the transfer. It may be the only
//! honest one that has it, so its answer is always awaited.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures_util::{StreamExt as _, stream::FuturesUnordered};
use prost::bytes::Bytes;
use quorate_coordinator_store::{ids::TransferId, transfer_machine::node_refusals::majority_of};
use quorate_policy::intent::SignedIntent;
use quorate_proto::v1::{HistoryQuery, TransferHistory, node_query, node_reply};

use super::AnswerCount;
use crate::{engine::requests::Requests, links::Link};

/// Timeout for a node to read its copies.
const NODE_TIMEOUT: Duration = Duration::from_secs(3);
/// The same for the node that has listed the transfer.
const LISTING_NODE_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for which answers beyond a majority's are awaited. Only a signer knows that it has signed.
const LATE_ANSWER_WAIT: Duration = Duration::from_millis(500);

/// The nodes' answers about one idempotency key.
pub(super) struct Histories {
    by_node: BTreeMap<u16, TransferHistory>,
    holders: BTreeSet<u16>,
    /// Whether enough nodes have answered.
    pub(super) is_settled: bool,
}

fn has_copy(history: &TransferHistory, copy: &Bytes) -> bool {
    history.signed_transfer == *copy || history.attempts.contains(copy)
}

fn has_bound_key_to(history: &TransferHistory, id: TransferId) -> bool {
    history.key_holder == id.as_bytes()[..]
}

impl Histories {
    /// Counts the quota holders whose answer passes a filter.
    fn count(&self, filter: impl Fn(&TransferHistory) -> bool) -> usize {
        self.holders.iter().filter(|node| self.by_node.get(node).is_some_and(&filter)).count()
    }

    /// Returns whether the node that has listed the transfer, if any, has answered.
    fn has_answered(&self, listed_by: Option<u16>) -> bool {
        listed_by.is_none_or(|node| self.by_node.contains_key(&node))
    }

    fn answer_count(&self) -> AnswerCount {
        AnswerCount {
            answered: self.count(|_| true),
            complete: self.count(|history| history.is_complete),
        }
    }

    /// Returns whether no more answers are needed: the listing node's and a complete majority's.
    fn has_complete_majority(&self, listed_by: Option<u16>) -> bool {
        self.has_answered(listed_by) && self.answer_count().complete >= majority_of(&self.holders)
    }

    /// Returns whether any node has returned a transfer or an attempt.
    fn has_copies(&self) -> bool {
        self.by_node
            .values()
            .any(|history| !history.attempts.is_empty() || !history.signed_transfer.is_empty())
    }

    /// Returns whether the quota holders that do not deny something are a majority.
    fn has_majority_without(&self, denies: impl Fn(&TransferHistory) -> bool) -> bool {
        self.holders.len().saturating_sub(self.count(denies)) >= majority_of(&self.holders)
    }

    /// Counts the quota holders that have returned a signed transfer or attempt.
    pub(super) fn witnesses(&self, copy: &Bytes) -> usize {
        self.count(|history| has_copy(history, copy))
    }

    /// Returns whether a majority may ever have acknowledged a signed transfer or attempt. Only a
    /// complete history without it shows that a node has not.
    pub(super) fn may_be_acknowledged(&self, copy: &Bytes) -> bool {
        self.has_majority_without(|history| history.is_complete && !has_copy(history, copy))
    }

    /// Returns whether a majority may ever have bound the key to this request.
    pub(super) fn may_be_bound_to(&self, id: TransferId) -> bool {
        self.has_majority_without(|history| {
            // A node that may have lost records denies it only by naming another request.
            let knows_binding = history.is_complete || !history.key_holder.is_empty();
            knows_binding && !has_bound_key_to(history, id)
        })
    }

    /// Returns the transfers that nodes have returned, the most frequent first.
    pub(super) fn transfers(&self) -> Vec<&Bytes> {
        let returned = self.by_node.values().map(|history| &history.signed_transfer);
        let distinct: BTreeSet<&Bytes> = returned.filter(|copy| !copy.is_empty()).collect();
        let mut transfers = Vec::from_iter(distinct);
        transfers.sort_by_key(|copy| std::cmp::Reverse(self.witnesses(copy)));
        transfers
    }

    /// Returns a transfer's attempts, each with the rounds in which a node that has it may have
    /// signed.
    pub(super) fn attempts(&self, id: TransferId) -> BTreeMap<&Bytes, BTreeSet<u32>> {
        let mut attempts: BTreeMap<_, BTreeSet<u32>> = BTreeMap::new();
        for history in self.by_node.values().filter(|history| has_bound_key_to(history, id)) {
            for attempt in &history.attempts {
                attempts.entry(attempt).or_default().extend(&history.signed_rounds);
            }
        }
        attempts
    }
}

/// Returns a node's number and history; `None` if the call fails.
async fn ask(
    link: Arc<Link>,
    query: HistoryQuery,
    listed_by: Option<u16>,
) -> Option<(u16, TransferHistory)> {
    let node = link.index();
    let timeout = if listed_by == Some(node) { LISTING_NODE_TIMEOUT } else { NODE_TIMEOUT };
    match link.query(node_query::Kind::History(query), timeout).await {
        Ok(node_reply::Kind::History(history)) => Some((node, history)),
        _ => None,
    }
}

/// Returns whether a node's history of a transfer is complete; `None` if it does not answer.
pub(in crate::engine::requests::transfers) async fn has_complete_history(
    link: &Arc<Link>,
    transfer: &SignedIntent,
) -> Option<bool> {
    let signed_transfer = transfer.encode().into();
    let query = HistoryQuery { signed_transfer, ..HistoryQuery::default() };
    let (_, history) = ask(Arc::clone(link), query, None).await?;
    Some(history.is_complete)
}

impl Requests {
    /// Asks the connected nodes. Once enough have answered, waits briefly for the rest only if
    /// there is something to copy.
    pub(super) async fn ask_for_histories(
        &self,
        query: HistoryQuery,
        listed_by: Option<u16>,
    ) -> Histories {
        let _slot = self.node_calls.all.acquire().await;
        let links = self.links.all().into_iter();
        let mut answers: FuturesUnordered<_> =
            links.map(|link| ask(link, query.clone(), listed_by)).collect();
        let holders = self.current_holders();
        let mut histories = Histories { by_node: BTreeMap::new(), holders, is_settled: false };

        while !histories.has_complete_majority(listed_by)
            && let Some(answer) = answers.next().await
        {
            histories.by_node.extend(answer);
        }

        if histories.has_copies() {
            let mut late = pin!(answers.take_until(tokio::time::sleep(LATE_ANSWER_WAIT)));
            while let Some(answer) = late.next().await {
                histories.by_node.extend(answer);
            }
        }

        histories.is_settled = histories.has_answered(listed_by)
            && self.relearning.are_enough(&histories.holders, histories.answer_count());
        histories
    }
}
