//! Keeps a running gate's history and policy up to date, and remembers its answers.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use quorate_chain_access::time::now_ms;
use quorate_client::{Client, Error, Fix, RequestId, Status};
use quorate_policy::wallet_selector::wallet_id;

use crate::{
    finding::join_reasons,
    history::History,
    payment::{Decoder, Payment, Undecodable, is_opaque},
    requests::{MAX_REQUESTS, released_ms, scan},
    settings::{HOUR_MS, RiskRules},
};

const SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// The time by which each listing reaches back, because requests are not stored in time order.
const OVERLAP_MS: u64 = 30_000;
/// The maximum number of open requests that one sync polls.
const MAX_POLLS_PER_SYNC: usize = 256;
/// The maximum number of open requests that one question polls.
const MAX_POLLS_PER_QUESTION: usize = 4;
/// The number of answers that are remembered.
const MAX_ANSWERS: usize = 100_000;
const OPAQUE_REASON: &str = "Opaque message: its amount and recipient are unknown.";

/// The error of assessing one request.
#[derive(Debug, thiserror::Error)]
pub(super) enum AssessError {
    #[error(transparent)]
    Cluster(#[from] Error),
    #[error(transparent)]
    Undecodable(#[from] Undecodable),
}

/// A gate's view of the cluster's requests.
#[derive(Debug)]
pub(super) struct Tracker {
    client: Client,
    rules: RiskRules,
    history_ms: u64,
    decoder: Mutex<Arc<Decoder>>,
    state: Mutex<TrackerState>,
}

#[derive(Debug, Default)]
struct TrackerState {
    history: History,
    /// The requests that may still be released.
    open: BTreeMap<RequestId, Arc<Payment>>,
    /// The open requests that the current round of polls has not reached yet.
    unpolled: Vec<RequestId>,
    /// The newest submission time that a complete listing has returned.
    listed_until_ms: u64,
    pruned_ms: u64,
    /// The reason to ask for approvals, or `None` for a request that no rule flags.
    answers: BTreeMap<RequestId, Option<String>>,
    answer_order: VecDeque<RequestId>,
}

impl TrackerState {
    fn remember_answer(&mut self, id: RequestId, answer: Option<String>) {
        self.answers.insert(id, answer);
        self.answer_order.push_back(id);
        if self.answer_order.len() > MAX_ANSWERS
            && let Some(oldest) = self.answer_order.pop_front()
        {
            self.answers.remove(&oldest);
        }
    }

    /// Forgets the requests older than `history_ms`: once an hour, or when there are too many.
    fn prune_if_due(&mut self, now_ms: u64, history_ms: u64) {
        let is_full = self.history.len() > MAX_REQUESTS.saturating_add(MAX_REQUESTS / 10);
        if is_full || now_ms.abs_diff(self.pruned_ms) >= HOUR_MS {
            self.history.prune(now_ms.saturating_sub(history_ms), MAX_REQUESTS);
            self.open.retain(|id, open| self.history.get(&open.wallet, open.at_ms, *id).is_some());
            self.pruned_ms = now_ms;
        }
    }
}

impl Tracker {
    pub(super) async fn load(
        client: Client,
        rules: RiskRules,
        history_ms: u64,
        progress: impl Fn(usize),
    ) -> Result<Self, Error> {
        let decoder = Mutex::new(Arc::new(Decoder::fetch(&client).await?));
        let tracker = Self { client, rules, history_ms, decoder, state: Mutex::default() };
        tracker.list_new_requests(progress).await?;
        Ok(tracker)
    }

    pub(super) fn decoder(&self) -> Arc<Decoder> {
        Arc::clone(&self.decoder.lock())
    }

    /// Returns the reason to ask for approvals, or `None` if no rule flags the request.
    pub(super) async fn reason_to_ask(&self, id: RequestId) -> Result<Option<String>, AssessError> {
        if let Some(answer) = self.state.lock().answers.get(&id) {
            return Ok(answer.clone());
        }
        let status = self.client.status(id).await?;
        if is_opaque(&status) {
            return Ok(Some(OPAQUE_REASON.to_owned()));
        }

        let payment = match self.observe(&status) {
            Ok(payment) => payment,
            // Its wallet may be newer than this copy of the policy.
            Err(Undecodable) => {
                self.refresh_policy().await?;
                self.observe(&status)?
            }
        };
        let Some(payment) = payment else { return Ok(None) };

        // An earlier payment to a new recipient may have been released since the last sync.
        for earlier in self.open_requests_to_new_recipients(&payment) {
            self.poll(earlier).await?;
        }

        let decoder = self.decoder();
        let mut state = self.state.lock();
        // Another question may have been answered during the polls.
        if let Some(answer) = state.answers.get(&id) {
            return Ok(answer.clone());
        }
        let thresholds = decoder.thresholds(&payment.wallet);
        let findings = state.history.assess(&self.rules, &thresholds, &payment);
        let reasons = decoder.reasons(payment.chain, &findings);
        let answer = if reasons.is_empty() { None } else { Some(join_reasons(&reasons)) };
        state.remember_answer(id, answer.clone());
        drop(state);

        for (rule, reason) in &reasons {
            tracing::info!(
                request = %id,
                wallet = payment.wallet,
                rule = rule.as_str(),
                reason,
                "request flagged"
            );
        }
        Ok(answer)
    }

    /// Syncs with the coordinator until the future is dropped.
    pub(super) async fn follow(&self) -> Infallible {
        let mut was_failing = false;
        loop {
            tokio::time::sleep(SYNC_INTERVAL).await;
            let outcome = self.sync().await;
            match &outcome {
                Err(error) if !was_failing => tracing::warn!(
                    %error,
                    "sync failed; will retry"
                ),
                Ok(()) if was_failing => tracing::info!("sync resumed"),
                _ => {}
            }
            was_failing = outcome.is_err();
        }
    }

    async fn sync(&self) -> Result<(), Error> {
        self.refresh_policy().await?;
        self.list_new_requests(|_| {}).await?;
        for id in self.next_polls() {
            self.poll(id).await?;
        }
        self.state.lock().prune_if_due(now_ms(), self.history_ms);
        Ok(())
    }

    async fn refresh_policy(&self) -> Result<(), Error> {
        // Each fetch has every node sign a report.
        if self.decoder().is_current(&self.client).await? {
            return Ok(());
        }

        let decoder = Arc::new(Decoder::fetch(&self.client).await?);
        *self.decoder.lock() = decoder;
        Ok(())
    }

    async fn list_new_requests(&self, progress: impl Fn(usize)) -> Result<(), Error> {
        let now_ms = now_ms();
        let mut newest_ms = self.state.lock().listed_until_ms;
        let from_ms = newest_ms.saturating_sub(OVERLAP_MS);
        let from_ms = from_ms.max(now_ms.saturating_sub(self.history_ms));

        let visit = |status: &Status| {
            newest_ms = newest_ms.max(status.created_ms);
            if let Err(error) = self.observe(status) {
                tracing::debug!(
                    request = %status.id,
                    %error,
                    "request left out of the history"
                );
            }
        };
        if !scan(&self.client, from_ms, visit, progress).await? {
            tracing::warn!("history truncated to the newest {MAX_REQUESTS} requests");
        }

        // A time in the future would hide the requests before it.
        self.state.lock().listed_until_ms = newest_ms.min(now_ms);
        Ok(())
    }

    /// Records a request's status, and returns its payment if it has one.
    fn observe(&self, status: &Status) -> Result<Option<Arc<Payment>>, Undecodable> {
        let wallet = wallet_id(&status.wallet);
        let mut payment = self.state.lock().history.get(wallet, status.created_ms, status.id);
        if payment.is_none() {
            payment = self.decoder().decode(status)?.map(Arc::new);
        }

        let mut state = self.state.lock();
        state.open.remove(&status.id);
        if let Some(payment) = &payment {
            state.history.record(payment, released_ms(status));
            if !status.state.has_ended() {
                state.open.insert(status.id, Arc::clone(payment));
            }
        }
        Ok(payment)
    }

    async fn poll(&self, id: RequestId) -> Result<(), Error> {
        let is_tracked = match self.client.status(id).await {
            Ok(status) => self.observe(&status).is_ok(),
            Err(Error::Fix(Fix::Unknown { .. })) => false,
            Err(error) => return Err(error),
        };
        if !is_tracked {
            self.state.lock().open.remove(&id);
        }
        Ok(())
    }

    /// Returns the next open requests to poll. None is polled twice before all are polled once.
    fn next_polls(&self) -> Vec<RequestId> {
        let mut state = self.state.lock();
        if state.unpolled.is_empty() {
            state.unpolled = state.open.keys().copied().collect();
        }
        let rest = state.unpolled.len().saturating_sub(MAX_POLLS_PER_SYNC);
        state.unpolled.split_off(rest)
    }

    fn open_requests_to_new_recipients(&self, payment: &Payment) -> Vec<RequestId> {
        let state = self.state.lock();
        let recipients = payment.transfers.iter().map(|transfer| transfer.recipient);
        let new: BTreeSet<_> = recipients
            .filter(|recipient| !state.history.was_paid_before(payment, *recipient))
            .collect();
        if new.is_empty() {
            return Vec::new();
        }

        let others = state.open.values().filter(|other| {
            other.id != payment.id
                && other.chain == payment.chain
                && other.transfers.iter().any(|transfer| new.contains(&transfer.recipient))
        });
        others.map(|other| other.id).take(MAX_POLLS_PER_QUESTION).collect()
    }
}
