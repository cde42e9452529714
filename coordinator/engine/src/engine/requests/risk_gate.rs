//! Queries the risk gate about requests that wait for it.
//!
//! Only a signed answer is stored, among the request's approvals. A timeout needs no record: the
//! policy measures it from the time the request was first seen, so a restart or another coordinator
//! reaches the same verdict.

pub(super) mod answer;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use parking_lot::Mutex;
use quorate_coordinator_store::{
    state::State,
    store::{NewApproval, Record, RequestId, StoreError},
};
use quorate_http::Caller;
use quorate_policy::{
    document::Gate,
    evaluate::Code,
    gate::{Answer, SignedGateAnswer, question},
    reading::summary::decode_intent,
    statement::MACHINE_CREDENTIAL,
};
use quorate_proto::{convert::wallet_keys::PackageKeys, v1};
use quorate_service::metrics::{MetricDescriptor, Scrape, Tally};
use tokio::sync::Semaphore;

use super::Requests;
use crate::{clock, config::Config, engine::deadlines::Wake, error::RunError};

/// Maximum concurrent queries. Others wait for a slot within their own timeout.
const MAX_CONCURRENT: usize = 64;
/// Delay before retrying to store an answer.
const STORE_RETRY: Duration = Duration::from_millis(200);
const ANSWERS: MetricDescriptor =
    MetricDescriptor::counter("gate_answers", "Queries to the risk gate, by its answer");

/// The risk gate's client, and the requests already sent to it.
#[derive(Debug)]
pub(super) struct RiskGateClient {
    caller: Option<Caller>,
    /// The origin of the gate's URL, for the log.
    host: Option<String>,
    slots: Semaphore,
    /// Each request with its gate deadline, in Unix milliseconds.
    asked: Mutex<BTreeSet<(u64, RequestId)>>,
    /// `None` counts queries without an answer.
    answers: Tally<Option<Answer>>,
}

impl RiskGateClient {
    /// Creates the client.
    ///
    /// # Errors
    /// [`RunError::Tls`] if the CA certificate of the gate cannot be read.
    pub(super) fn new(config: &Config) -> Result<Self, RunError> {
        // The policy's timeout ends a call before this one does.
        let timeout = Duration::from_millis(Gate::MAX_TIMEOUT.as_ms());
        let caller = config.gate.clone().map(|gate| Caller::new(gate, timeout)).transpose();
        Ok(Self {
            host: config.gate.as_ref().map(ToString::to_string),
            caller: caller.map_err(|error| RunError::Tls(format!("gate: {error}")))?,
            slots: Semaphore::new(MAX_CONCURRENT),
            asked: Mutex::default(),
            answers: Tally::default(),
        })
    }

    pub(super) fn report(&self, scrape: &mut Scrape) {
        for answer in [Some(Answer::Go), Some(Answer::Ask), Some(Answer::Refuse), None] {
            let word = answer.map_or("none", Answer::as_str);
            scrape.put(&ANSWERS, &[("answer", word)], self.answers.of(&answer));
        }
    }

    /// Registers a query. Returns whether it is the request's first and the deadline has not
    /// passed.
    fn begin(&self, id: RequestId, until_ms: u64, now_ms: u64) -> bool {
        let mut asked = self.asked.lock();
        while asked.first().is_some_and(|(end_ms, _)| *end_ms <= now_ms) {
            asked.pop_first();
        }
        now_ms < until_ms && asked.insert((until_ms, id))
    }

    /// Queries the gate. Returns its verified answer, or the reason why there is none.
    async fn ask(&self, gate: &Gate, question: &str) -> Result<SignedGateAnswer, String> {
        let caller =
            self.caller.as_ref().ok_or("this coordinator's configuration has no [gate]")?;
        let _slot = self.slots.acquire().await;
        let response =
            caller.post(&[], question.into()).await.map_err(|error| error.to_string())?;
        if response.status != 200 {
            return Err(format!("status {} in the place of 200", response.status));
        }

        let answer = answer::read(&response.body)?;
        if !answer.verifies(gate, question) {
            return Err("the signature is not by the policy's key over answer and question".into());
        }
        Ok(answer)
    }
}

impl Requests {
    /// Queries the gate once about a request that waits for it, and schedules a new evaluation for
    /// the gate's deadline.
    pub(super) fn consult_gate(self: &Arc<Self>, record: &Arc<Record>) {
        if record.state != State::Announced {
            return;
        }
        let Ok(policy) = self.governance.policy() else { return };
        let Some(gate) = policy.document().gate() else { return };
        let names_gate = |reason: &v1::Reason| {
            reason.code == Code::Delay.as_str() && reason.rule == gate.id().as_str()
        };
        if !record.status.reasons.iter().any(names_gate) {
            return;
        }

        let until_ms = record.status.created_ms.saturating_add(gate.timeout().as_ms());
        self.deadlines.add(until_ms, Wake::Request(record.id));
        if self.gate.begin(record.id, until_ms, clock::now_ms()) {
            let requests = Arc::clone(self);
            let gate = gate.clone();
            let record = Arc::clone(record);
            self.spawn_until_shutdown(
                async move { requests.ask_gate(&gate, &record, until_ms).await },
            );
        }
    }

    async fn ask_gate(self: &Arc<Self>, gate: &Gate, record: &Record, until_ms: u64) {
        let left = Duration::from_millis(until_ms.saturating_sub(clock::now_ms()));
        let answer = tokio::time::timeout(left, self.query_gate(gate, record)).await;
        match answer.unwrap_or_else(|_| Err(format!("none within {}", gate.timeout()))) {
            Ok(answer) => self.store_gate_answer(record, &answer, until_ms).await,
            Err(why) => self.record_gate_silence(gate, record, why).await,
        }
    }

    async fn record_gate_silence(&self, gate: &Gate, record: &Record, why: String) {
        self.gate.answers.count(None);
        let id = gate.id().as_str();
        let counts_as = gate.silence().as_str();
        let host = self.gate.host.as_deref();
        tracing::warn!(request = %record.id, gate = id, host, why, counts_as, "no answer from the risk gate");

        let detail = serde_json::json!({"gate": id, "why": why, "counts_as": counts_as});
        let noted = self.store.note("gate-silent", Some(record.id), detail, clock::now_ms());
        if let Err(error) = noted.await {
            tracing::error!(%error, "failed to record that the risk gate did not answer");
        }
    }

    /// Returns the gate's answer as an approval to store, or the reason why there is none.
    async fn query_gate(&self, gate: &Gate, record: &Record) -> Result<NewApproval, String> {
        let (intake, policy) = self.parse_stored(record).map_err(|failure| failure.message)?;
        let intent = intake.signed.intent();
        let decoded = decode_intent(policy.document(), intent, &PackageKeys(&intake.key.package));
        let question = question(intent, &decoded.map_err(|refusal| refusal.to_string())?);

        let signed = self.gate.ask(gate, &question).await?;
        self.gate.answers.count(Some(signed.answer));

        let statement = signed.statement(gate, intent);
        Ok(NewApproval {
            statement: statement.map_err(|error| error.to_string())?.encode().into(),
            info: v1::ApprovalInfo {
                person: gate.id().to_string(),
                decision: signed.answer.to_string(),
                credential: MACHINE_CREDENTIAL.to_owned(),
                issued_ms: clock::now_ms(),
            },
        })
    }

    /// Stores an answer with the resulting decision. A lost refusal would count as a timeout, so
    /// this retries until the deadline.
    async fn store_gate_answer(
        self: &Arc<Self>,
        record: &Record,
        answer: &NewApproval,
        until_ms: u64,
    ) {
        while let Ok((evaluator, reach)) = self.evaluator_for_waiting(record) {
            let now_ms = clock::now_ms();
            match self.store.decide(record.id, Some(answer.clone()), evaluator, reach, now_ms).await
            {
                Ok(decided) => {
                    tracing::info!(request = %record.id, answer = answer.info.decision, "the risk gate has answered");
                    self.apply_decision(decided, None);
                    return;
                }
                Err(StoreError::WrongState { .. } | StoreError::NotFound) => return,
                Err(error) => {
                    tracing::error!(request = %record.id, %error, "failed to store the risk gate's answer");
                }
            }
            if now_ms >= until_ms {
                return;
            }
            tokio::time::sleep(STORE_RETRY).await;
        }
    }
}
