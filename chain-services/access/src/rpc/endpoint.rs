//! One RPC endpoint: its calls, identity check and back-off.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use quorate_http::CallError;
use quorate_io::backoff::Backoff;
use quorate_policy::chain::Chain;
use serde::de::DeserializeOwned;
use serde_json::{Value, json, value::RawValue};
use tokio::time::Instant;

use super::{
    ErrorClass, IdentityCheck, Priority, RpcError,
    budget::CallBudget,
    error_tables::ErrorTable,
    gate::{Gate, QueueRecord},
    refusals::MethodRefusals,
    reply::{Content, NodeError, Reply},
    transport::Transport,
};
use crate::{
    families,
    settings::{Credentials, EndpointSettings, RpcSettings},
    text::printable,
};

const FIRST_PAUSE: Duration = Duration::from_millis(250);
/// Providers count calls by the second.
const FIRST_RATE_LIMIT_PAUSE: Duration = Duration::from_secs(1);
const MAX_PAUSE: Duration = Duration::from_secs(30);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);
/// The number of times that a call is repeated after a short rate limit.
const RETRIES: usize = 2;
/// The interval of identity checks. Every outage also causes one.
pub const IDENTITY_INTERVAL: Duration = Duration::from_secs(60);

/// An RPC endpoint from the configuration. Its clones share one gate.
#[derive(Clone)]
pub struct Endpoint {
    shared: Arc<Shared>,
    priority: Priority,
    queueing: Arc<QueueRecord>,
}

struct Shared {
    name: String,
    chain: Chain,
    identify: IdentityCheck,
    errors: &'static ErrorTable,
    transport: Box<dyn Transport>,
    credentials: Arc<Credentials>,
    timeout: Duration,
    gate: Gate,
    identifying: tokio::sync::Mutex<()>,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    identified: Option<Instant>,
    latency: Duration,
    has_succeeded: bool,
    /// Failures since the last success, and whether one of them was a rate limit.
    failures: u32,
    is_rate_limited: bool,
    refusals: MethodRefusals,
    calls_total: u64,
    failures_total: u64,
}

/// An endpoint's counters, for metrics.
#[derive(Clone, Copy, Debug)]
pub struct EndpointStats {
    /// Whether no call has failed since the last success.
    pub is_up: bool,
    /// All calls so far.
    pub calls: u64,
    /// The failures that paused it.
    pub failures: u64,
    /// The calls a second that it may get now.
    pub calls_per_second: u32,
    /// The calls that wait for it.
    pub queued: usize,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Endpoint({})", self.name())
    }
}

impl Endpoint {
    pub(super) fn new(
        chain: Chain,
        rpc: &RpcSettings,
        settings: &EndpointSettings,
        identify: IdentityCheck,
        transport: Box<dyn Transport>,
    ) -> Self {
        let shared = Shared {
            name: settings.name.clone(),
            chain,
            identify,
            errors: families::error_table(chain),
            transport,
            credentials: Arc::clone(&settings.credentials),
            timeout: rpc.timeout,
            gate: Gate::new(settings.call_ceiling(chain), rpc.connections),
            identifying: tokio::sync::Mutex::default(),
            health: Mutex::default(),
        };
        Self { shared: Arc::new(shared), priority: Priority::Tracking, queueing: Arc::default() }
    }

    /// Returns the same endpoint, for calls of another priority.
    #[must_use]
    pub fn with_priority(&self, priority: Priority) -> Self {
        Self { priority, ..self.clone() }
    }

    pub(super) const fn priority(&self) -> Priority {
        self.priority
    }

    /// Returns a clone that records the queueing of its own calls.
    pub(super) fn for_query(&self) -> Self {
        Self { queueing: Arc::default(), ..self.clone() }
    }

    pub(super) fn queueing(&self) -> &QueueRecord {
        &self.queueing
    }

    /// Returns its name in the configuration, which is safe to log.
    pub fn name(&self) -> &str {
        &self.shared.name
    }

    /// Returns the error for an answer that cannot be right.
    pub fn invalid(&self, cause: impl std::fmt::Display) -> RpcError {
        RpcError::Invalid(format!("{}: {cause}", self.name()))
    }

    /// Classifies an error that the node sent as part of a result.
    pub fn rejection(&self, code: i64, message: &str) -> RpcError {
        let class = self.shared.errors.classify(code, message).unwrap_or(ErrorClass::Unavailable);
        RpcError::Rejected { class, code, message: self.sanitize(message), data: None }
    }

    /// Makes a JSON-RPC call.
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.call_within(self.shared.timeout, method, &params).await
    }

    /// Makes a JSON-RPC call with a timeout of its own, of up to 15 minutes.
    pub(crate) async fn call_within<T: DeserializeOwned>(
        &self,
        timeout: Duration,
        method: &str,
        params: &Value,
    ) -> Result<T, RpcError> {
        // `json!` would copy the parameters, which for a scan take 20 MB.
        let method = json!(method);
        let request = format!(r#"{{"id":1,"jsonrpc":"2.0","method":{method},"params":{params}}}"#);
        self.parse(&self.request(None, request, timeout).await?)
    }

    /// Posts JSON to a path below the endpoint's URL.
    pub async fn post<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Result<T, RpcError> {
        self.parse(&self.request(Some(path), body.to_string(), self.shared.timeout).await?)
    }

    /// Sends a JSON-RPC request and returns its result.
    pub(crate) async fn json_rpc(&self, request: String) -> Result<Box<RawValue>, RpcError> {
        self.request(None, request, self.shared.timeout).await
    }

    /// Posts to a path of the HTTP API, or without one to JSON-RPC. Retries after a rate limit.
    fn request<'a>(
        &'a self,
        path: Option<&'a str>,
        body: String,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Box<RawValue>, RpcError>> {
        Box::pin(async move {
            for _ in 0..RETRIES {
                match self.exchange(path, &body, timeout).await {
                    Err(RpcError::RateLimited(_)) => {}
                    answer => return answer,
                }
            }
            self.exchange(path, &body, timeout).await
        })
    }

    async fn exchange(
        &self,
        path: Option<&str>,
        body: &str,
        timeout: Duration,
    ) -> Result<Box<RawValue>, RpcError> {
        let _ticket = self.shared.gate.enter(self.priority, &self.queueing).await?;
        {
            let mut health = self.shared.health.lock();
            health.calls_total = health.calls_total.saturating_add(1);
        }

        let started = Instant::now();
        let call = async { self.shared.transport.post(path, body).await?.unpack().await };
        let reply = tokio::time::timeout(timeout, call).await;
        self.shared.health.lock().latency = started.elapsed();

        let reply = match reply.unwrap_or(Err(CallError::TimedOut(timeout))) {
            Ok(reply) => reply,
            Err(CallError::TooLarge) => {
                let cause = "the response exceeds 32 MiB, or has too many values";
                // Only blocks and searches have large responses, and their readers can split them.
                if self.priority < Priority::Blocks {
                    self.fail(cause, None);
                }
                return Err(RpcError::TooLarge(format!("{}: {cause}", self.name())));
            }
            Err(error) => return Err(self.fail(&self.sanitize(&error.to_string()), None)),
        };

        let content =
            if path.is_some() { reply.http_api_content() } else { reply.json_rpc_content() };
        match content {
            Content::Result(result) if reply.status == 200 => {
                self.succeed();
                self.shared.health.lock().refusals.note_success(body);
                Ok(result.to_owned())
            }
            Content::Error(error) => Err(self.on_failure(body, &reply, Some(error))),
            _ => Err(self.on_failure(body, &reply, None)),
        }
    }

    /// Classifies a failed call, and pauses the endpoint unless only this query is at fault.
    fn on_failure(&self, request: &str, reply: &Reply, error: Option<NodeError>) -> RpcError {
        let Reply { status, retry_after, .. } = *reply;
        let known = error.as_ref().and_then(|error| {
            // Solana names the cause of a failed preflight check in `data`.
            let name = error.data.as_ref().and_then(|data| data.get("err")?.as_str()).unwrap_or("");
            self.shared.errors.classify(error.code, &format!("{} {name}", error.message))
        });
        let message = error.as_ref().map(|error| self.sanitize(&error.message));
        let message = message.unwrap_or_else(|| format!("HTTP status {status}"));

        // Providers also use 402 and 403 for a method or a range that the plan does not include.
        let is_rate_limit = match (status, known) {
            (429, _) | (_, Some(ErrorClass::RateLimited)) | (402, None) => true,
            (403, None) => self.shared.health.lock().has_succeeded,
            _ => false,
        };
        if is_rate_limit {
            return self.on_rate_limit(request, reply, &message);
        }

        let cause = match (status, known, error) {
            (401, None, _) => "credentials refused; check the API key or password",
            (403, None, _) => "access denied; check the API key and its quota",
            (413, None, _) => return RpcError::TooLarge(format!("{}: {message}", self.name())),
            (404 | 405 | 502..=504, None, _) => &message,
            (_, _, Some(NodeError { code, data, .. })) => {
                self.succeed();
                let class = known.unwrap_or(ErrorClass::Unavailable);
                let data = data.map(|data| self.shared.credentials.redact(&data.to_string()));
                let data = data.and_then(|text| serde_json::from_str(&text).ok());
                return RpcError::Rejected { class, code, message, data };
            }
            (200, ..) => "the response is not JSON-RPC",
            _ => &message,
        };
        self.fail(cause, retry_after)
    }

    /// Pauses the endpoint, unless the provider only refuses this method again and again.
    fn on_rate_limit(&self, request: &str, reply: &Reply, message: &str) -> RpcError {
        let is_explicit = matches!(reply.status, 402 | 429)
            || reply.retry_after.is_some()
            || self.shared.errors.classify(0, message).is_some();
        if !is_explicit
            && self.stats().is_up
            && self.shared.health.lock().refusals.note_refusal(request)
        {
            let cause = format!("refuses only this method ({message}); check the provider's plan");
            return RpcError::RateLimited(format!("{}: {cause}", self.name()));
        }
        let ban = self.shared.errors.ban.filter(|_| reply.status == 403);
        let cause = format!("rate-limited ({message}); check calls_per_second and the quota");
        self.pause(RpcError::RateLimited, &cause, reply.retry_after.or(ban))
    }

    fn parse<T: DeserializeOwned>(&self, json: &RawValue) -> Result<T, RpcError> {
        serde_json::from_str(json.get())
            .map_err(|error| self.invalid(self.sanitize(&error.to_string())))
    }

    /// Makes text from the server safe to log. Servers quote URLs and keys in their errors.
    fn sanitize(&self, text: &str) -> String {
        printable(&self.shared.credentials.redact(text))
    }

    /// Checks that the endpoint serves the configured chain, unless that was done recently.
    pub async fn check_identity(&self) -> Result<(), RpcError> {
        let Shared { identifying, identify, chain, gate, .. } = &*self.shared;
        let _one_at_a_time = match identifying.try_lock() {
            Ok(guard) => guard,
            Err(_) => self.queueing.wait(identifying.lock()).await,
        };
        gate.check_pause()?;
        self.shared.health.lock().identified.take_if(|at| at.elapsed() >= IDENTITY_INTERVAL);
        if self.shared.health.lock().identified.is_some() {
            return Ok(());
        }
        // Calls of every priority wait for this one.
        let urgent = self.with_priority(Priority::Broadcast);
        match identify(urgent.clone(), *chain).await {
            Ok(true) => {
                self.shared.health.lock().identified = Some(Instant::now());
                Ok(())
            }
            Ok(false) => {
                let cause = format!("serves another chain than {chain}; check its URL");
                Err(urgent.fail(&cause, Some(MAX_PAUSE)))
            }
            Err(error @ (RpcError::Unavailable(_) | RpcError::RateLimited(_))) => Err(error),
            Err(error) => Err(urgent.fail(&format!("cannot identify its chain: {error}"), None)),
        }
    }

    fn succeed(&self) {
        let mut health = self.shared.health.lock();
        health.has_succeeded = true;
        // Neither an identity check nor a call that started before the pause proves a recovery.
        if health.failures > 0 && health.identified.is_some() && !self.is_paused() {
            health.failures = 0;
            health.is_rate_limited = false;
            tracing::info!(endpoint = self.name(), "RPC endpoint recovered");
        }
    }

    /// Records an outage.
    pub(super) fn fail(&self, cause: &str, at_least: Option<Duration>) -> RpcError {
        if self.priority == Priority::Search {
            return RpcError::Unavailable(format!("{}: {cause}", self.name()));
        }
        self.shared.health.lock().identified = None;
        self.pause(RpcError::Unavailable, cause, at_least)
    }

    /// Pauses the endpoint, for twice as long after each failure.
    fn pause(
        &self,
        variant: fn(String) -> RpcError,
        cause: &str,
        at_least: Option<Duration>,
    ) -> RpcError {
        let endpoint = self.name();
        let gate = &self.shared.gate;
        let mut health = self.shared.health.lock();
        let error = variant(format!("{endpoint}: {cause}"));
        // Concurrent calls fail together, and count once.
        if gate.is_paused() {
            return error;
        }

        if health.failures == 0 {
            tracing::warn!(endpoint, cause, "RPC endpoint unavailable");
        }

        let first = if error.class() == ErrorClass::RateLimited {
            // Further refusals during one ban say nothing about the rate.
            let is_repeat = std::mem::replace(&mut health.is_rate_limited, true);
            gate.with_budget(if is_repeat { CallBudget::hold } else { CallBudget::halve });
            FIRST_RATE_LIMIT_PAUSE
        } else {
            FIRST_PAUSE
        };
        let length = Backoff::new(first, MAX_PAUSE).nth(health.failures);
        gate.pause(length.max(at_least.unwrap_or_default().min(MAX_RETRY_AFTER)), error.clone());

        health.failures = health.failures.saturating_add(1);
        health.failures_total = health.failures_total.saturating_add(1);
        error
    }

    pub(super) fn is_paused(&self) -> bool {
        self.shared.gate.is_paused()
    }

    /// Returns a key by which the endpoint that should answer soonest sorts first.
    pub(super) fn expected_delay(&self) -> (bool, usize, Duration) {
        (self.is_paused(), self.shared.gate.queued(), self.shared.health.lock().latency)
    }

    /// Returns its counters.
    pub fn stats(&self) -> EndpointStats {
        let health = self.shared.health.lock();
        EndpointStats {
            is_up: health.failures == 0,
            calls: health.calls_total,
            failures: health.failures_total,
            calls_per_second: self.shared.gate.with_budget(|budget| budget.rate()),
            queued: self.shared.gate.queued(),
        }
    }
}
