//! Keeps a running gate's history and policy up to date, and remembers its answers.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    convert::Infallible,
    sync::Arc,
    time::Duration,
};

use parking_lot::{Mutex, MutexGuard};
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

const LOG_TARGET: &str = "quorate_relayer::risk::gate::tracker";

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
    /// The reason of each `ask`, and `None` for each `go`.
    answers: BTreeMap<RequestId, Option<String>>,
    answer_order: VecDeque<RequestId>,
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

    fn state(&self) -> MutexGuard<'_, TrackerState> {
        self.state.lock()
    }

    /// Returns the reason to ask for approvals, or `None` if no rule flags the request.
    pub(super) async fn reason_to_ask(&self, id: RequestId) -> Result<Option<String>, AssessError> {
        if let Some(answer) = self.state().answers.get(&id) {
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

        let (decoder, mut state) = (self.decoder(), self.state());
        if let Some(answer) = state.answers.get(&id) {
            return Ok(answer.clone());
        }
        let thresholds = decoder.thresholds(&payment.wallet);
        let findings = state.history.assess(&self.rules, &thresholds, &payment);
        let reasons = decoder.reasons(payment.chain, &findings);
        let answer = (!reasons.is_empty()).then(|| join_reasons(&reasons));
        state.answers.insert(id, answer.clone());
        state.answer_order.push_back(id);
        if state.answer_order.len() > MAX_ANSWERS
            && let Some(oldest) = state.answer_order.pop_front()
        {
            state.answers.remove(&oldest);
        }
        drop(state);
        for (rule, reason) in &reasons {
            let (wallet, rule) = (&payment.wallet, rule.as_str());
            tracing::info!(
                target: LOG_TARGET,
                request = %id,
                wallet,
                rule,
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
                    target: LOG_TARGET,
                    %error,
                    "sync failed; will retry"
                ),
                Ok(()) if was_failing => tracing::info!(target: LOG_TARGET, "sync resumed"),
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
        let (now_ms, mut state) = (now_ms(), self.state());
        let is_full = state.history.len() > MAX_REQUESTS.saturating_add(MAX_REQUESTS / 10);
        if is_full || now_ms.abs_diff(state.pruned_ms) >= HOUR_MS {
            let TrackerState { history, open, pruned_ms, .. } = &mut *state;
            history.prune(now_ms.saturating_sub(self.history_ms), MAX_REQUESTS);
            open.retain(|id, it| history.get(&it.wallet, it.at_ms, *id).is_some());
            *pruned_ms = now_ms;
        }
        Ok(())
    }

    async fn refresh_policy(&self) -> Result<(), Error> {
        // Each fetch has every node sign a report.
        let known = Arc::clone(&self.decoder.lock());
        if known.is_current(&self.client).await? {
            return Ok(());
        }

        let decoder = Arc::new(Decoder::fetch(&self.client).await?);
        *self.decoder.lock() = decoder;
        Ok(())
    }

    async fn list_new_requests(&self, progress: impl Fn(usize)) -> Result<(), Error> {
        let (now_ms, mut newest_ms) = (now_ms(), self.state().listed_until_ms);
        let from_ms = newest_ms.saturating_sub(OVERLAP_MS);
        let from_ms = from_ms.max(now_ms.saturating_sub(self.history_ms));
        let visit = |status: &Status| {
            newest_ms = newest_ms.max(status.created_ms);
            if let Err(error) = self.observe(status) {
                tracing::debug!(
                    target: LOG_TARGET,
                    request = %status.id,
                    %error,
                    "request left out of the history"
                );
            }
        };
        if !scan(&self.client, from_ms, visit, progress).await? {
            tracing::warn!(
                target: LOG_TARGET,
                "history truncated to the newest {MAX_REQUESTS} requests"
            );
        }
        // A time in the future would hide the requests before it.
        self.state().listed_until_ms = newest_ms.min(now_ms);
        Ok(())
    }

    /// Records a request's status, and returns its payment if it has one.
    fn observe(&self, status: &Status) -> Result<Option<Arc<Payment>>, Undecodable> {
        let wallet = wallet_id(&status.wallet);
        let mut payment = self.state().history.get(wallet, status.created_ms, status.id);
        if payment.is_none() {
            payment = self.decoder().decode(status)?.map(Arc::new);
        }
        let mut state = self.state();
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
            self.state().open.remove(&id);
        }
        Ok(())
    }

    fn next_polls(&self) -> Vec<RequestId> {
        let mut state = self.state();
        if state.unpolled.is_empty() {
            state.unpolled = state.open.keys().copied().collect();
        }
        let rest = state.unpolled.len().saturating_sub(MAX_POLLS_PER_SYNC);
        state.unpolled.split_off(rest)
    }

    fn open_requests_to_new_recipients(&self, payment: &Payment) -> Vec<RequestId> {
        let state = self.state();
        let recipients = payment.transfers.iter().map(|it| it.recipient);
        let new: BTreeSet<_> =
            recipients.filter(|it| !state.history.was_paid_before(payment, *it)).collect();
        if new.is_empty() {
            return Vec::new();
        }
        (state.open.values())
            .filter(|other| other.id != payment.id && other.chain == payment.chain)
            .filter(|other| other.transfers.iter().any(|it| new.contains(&it.recipient)))
            .map(|other| other.id)
            .take(MAX_POLLS_PER_QUESTION)
            .collect()
    }
}
