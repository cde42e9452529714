//! One RPC endpoint: its connection, identity check and back-off.

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use quorate_policy::chain::Chain;
use quorate_service::{
    internal::{caller_with_limit, post_below},
    outbound::{Answer, CallError, Caller},
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json, value::RawValue};
use tokio::sync::Semaphore;

use super::{IdentityCheck, RpcError, present};
use crate::{
    chains::settings::{Credentials, EndpointSettings},
    text::printable,
};

const LOG_TARGET: &str = "quorate_relayer::rpc::endpoint";

/// The largest response, in bytes.
const MAX_RESPONSE: usize = 32 << 20;
const MAX_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// The most concurrent calls; the HTTP client keeps this many connections open.
const MAX_CALLS: usize = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(30);
const MAX_RETRY_AFTER: Duration = Duration::from_secs(300);
/// The interval of identity checks. Every failure also causes one.
const IDENTITY_INTERVAL: Duration = Duration::from_secs(60);
/// "Limit exceeded" in EIP-1474, and the HTTP status that some providers use as a code.
const RATE_LIMIT_CODES: [i64; 2] = [-32005, 429];
/// Providers use the same codes for a query that is too large, which waiting does not fix.
const SIZE_LIMIT_WORDS: [&str; 3] = ["results", "range", "response size"];

/// An RPC endpoint from the configuration.
#[derive(Clone)]
pub(crate) struct Endpoint(Arc<Shared>);

struct Shared {
    name: String,
    chain: Chain,
    identify: IdentityCheck,
    caller: Caller,
    credentials: Arc<Credentials>,
    timeout: Duration,
    slots: Semaphore,
    identifying: tokio::sync::Mutex<()>,
    health: Mutex<Health>,
}

#[derive(Default)]
struct Health {
    identified: Option<Instant>,
    latency: Duration,
    /// Failures since the last success.
    failures: u32,
    /// The start and length of the current pause, and its cause.
    pause: Option<(Instant, Duration, RpcError)>,
    calls_total: u64,
    failures_total: u64,
}

/// An endpoint's counters, for metrics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EndpointStats {
    pub(crate) is_up: bool,
    pub(crate) calls: u64,
    pub(crate) failures: u64,
}

#[derive(Deserialize)]
struct Response<'a> {
    /// `None` if it is missing. That is not `null`, which means that something does not exist.
    #[serde(borrow, default, deserialize_with = "present")]
    result: Option<&'a RawValue>,
    error: Option<ErrorObject>,
}

#[derive(Deserialize)]
struct ErrorObject {
    code: i64,
    #[serde(default)]
    message: String,
    data: Option<Value>,
}

impl std::fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Endpoint({})", self.0.name)
    }
}

impl Endpoint {
    pub(super) fn new(
        settings: &EndpointSettings,
        timeout: Duration,
        chain: Chain,
        identify: IdentityCheck,
    ) -> Result<Self, String> {
        let caller = caller_with_limit(settings.target.clone(), MAX_TIMEOUT, MAX_RESPONSE);
        Ok(Self(Arc::new(Shared {
            name: settings.name.clone(),
            chain,
            identify,
            caller: caller.map_err(|error| format!("endpoint {}: {error}", settings.name))?,
            credentials: Arc::clone(&settings.credentials),
            timeout,
            slots: Semaphore::new(MAX_CALLS),
            identifying: tokio::sync::Mutex::default(),
            health: Mutex::default(),
        })))
    }

    pub(crate) fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the error for an answer that cannot be right.
    pub(crate) fn invalid(&self, cause: impl std::fmt::Display) -> RpcError {
        RpcError::Invalid(format!("{}: {cause}", self.0.name))
    }

    /// Makes a JSON-RPC call.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        self.call_within(self.0.timeout, method, params).await
    }

    /// Makes a JSON-RPC call with a timeout of its own, of up to 15 minutes.
    pub(crate) async fn call_within<T: DeserializeOwned>(
        &self,
        timeout: Duration,
        method: &str,
        params: Value,
    ) -> Result<T, RpcError> {
        let result = self.json_rpc(request_text(method, &params), Some(timeout)).await?;
        self.parse(result.get().as_bytes())
    }

    /// Posts JSON to a path below the endpoint's URL.
    pub(crate) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &Value,
    ) -> Result<T, RpcError> {
        let answer = self.exchange(Some(path), body.to_string(), self.0.timeout).await?;
        if answer.status != 200 {
            return Err(self.fail_with_status(&answer));
        }
        self.succeed();
        self.parse(&answer.body)
    }

    /// Sends a JSON-RPC request and returns its result.
    pub(crate) async fn json_rpc(
        &self,
        request: String,
        timeout: Option<Duration>,
    ) -> Result<Box<RawValue>, RpcError> {
        let answer = self.exchange(None, request, timeout.unwrap_or(self.0.timeout)).await?;
        let response = serde_json::from_slice::<Response<'_>>(&answer.body);
        match (answer.status, response) {
            (401 | 403 | 429, _) => Err(self.fail_with_status(&answer)),
            (_, Ok(Response { error: Some(ErrorObject { code, message, data }), .. })) => {
                let message = self.sanitize(&message);
                let is_too_large = SIZE_LIMIT_WORDS.iter().any(|word| message.contains(word));
                if RATE_LIMIT_CODES.contains(&code) && !is_too_large {
                    return Err(self.fail(&message, answer.retry_after));
                }
                self.succeed();
                Err(RpcError::Rejected { code, message, data })
            }
            (200, Ok(Response { result: Some(result), .. })) => {
                self.succeed();
                Ok(result.to_owned())
            }
            (200, _) => Err(self.fail("the response is not JSON-RPC", None)),
            _ => Err(self.fail_with_status(&answer)),
        }
    }

    async fn exchange(
        &self,
        path: Option<&str>,
        body: String,
        timeout: Duration,
    ) -> Result<Answer, RpcError> {
        let _slot = self.0.slots.acquire().await;
        self.check_pause()?;
        let header = self.0.credentials.header();
        let (caller, headers, body) = (&self.0.caller, header.as_slice(), body.into_bytes());
        let started = Instant::now();
        let call = async {
            match path {
                Some(path) => post_below(caller, path, headers, body).await,
                None => caller.post(headers, body).await,
            }
        };
        let answer = tokio::time::timeout(timeout, call).await;
        {
            let mut health = self.health();
            health.latency = started.elapsed();
            health.calls_total = health.calls_total.saturating_add(1);
        }
        answer.unwrap_or(Err(CallError::TimedOut(timeout))).map_err(|error| match error {
            CallError::TooLarge => self.fail("the response exceeds 32 MiB", None),
            other => self.fail(&self.sanitize(&other.to_string()), None),
        })
    }

    fn parse<T: DeserializeOwned>(&self, json: &[u8]) -> Result<T, RpcError> {
        serde_json::from_slice(json)
            .map_err(|error| self.invalid(self.sanitize(&error.to_string())))
    }

    /// Makes text from the server safe to log. Servers quote URLs and keys in their errors.
    fn sanitize(&self, text: &str) -> String {
        printable(&self.0.credentials.redact(text))
    }

    /// Checks that the endpoint serves the configured chain, unless that was done recently.
    pub(crate) async fn check_identity(&self) -> Result<(), RpcError> {
        let _one_at_a_time = self.0.identifying.lock().await;
        self.check_pause()?;
        if self.health().identified.is_some_and(|at| at.elapsed() < IDENTITY_INTERVAL) {
            return Ok(());
        }
        match (self.0.identify)(self.clone(), self.0.chain).await {
            Ok(true) => {
                self.health().identified = Some(Instant::now());
                Ok(())
            }
            Ok(false) => {
                let cause = format!("serves another chain than {}; check its URL", self.0.chain);
                Err(self.fail(&cause, Some(MAX_PAUSE)))
            }
            Err(error @ RpcError::Unavailable(_)) => Err(error),
            Err(error) => Err(self.fail(&format!("cannot identify its chain: {error}"), None)),
        }
    }

    fn check_pause(&self) -> Result<(), RpcError> {
        match &self.health().pause {
            Some((start, length, cause)) if start.elapsed() < *length => Err(cause.clone()),
            _ => Ok(()),
        }
    }

    fn succeed(&self) {
        let mut health = self.health();
        // An identity check alone proves little: a slow or rate-limited endpoint passes it too.
        if health.identified.is_some() && std::mem::take(&mut health.failures) > 0 {
            tracing::info!(target: LOG_TARGET, endpoint = self.0.name, "RPC endpoint recovered");
        }
    }

    fn fail_with_status(&self, answer: &Answer) -> RpcError {
        let cause = match answer.status {
            401 | 403 => "credentials refused; check the API key or password".to_owned(),
            429 => "rate-limited".to_owned(),
            status => format!("HTTP status {status}"),
        };
        self.fail(&cause, answer.retry_after)
    }

    /// Pauses the endpoint, for twice as long after each failure.
    pub(super) fn fail(&self, cause: &str, at_least: Option<Duration>) -> RpcError {
        let error = RpcError::Unavailable(format!("{}: {cause}", self.0.name));
        // Concurrent calls fail together, and count once.
        if self.check_pause().is_ok() {
            let mut health = self.health();
            if health.failures == 0 {
                tracing::warn!(
                    target: LOG_TARGET,
                    endpoint = self.0.name,
                    cause,
                    "RPC endpoint unavailable"
                );
            }
            let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(health.failures));
            let pause = pause.min(MAX_PAUSE).max(at_least.unwrap_or_default().min(MAX_RETRY_AFTER));
            health.pause = Some((Instant::now(), pause, error.clone()));
            health.identified = None;
            health.failures = health.failures.saturating_add(1);
            health.failures_total = health.failures_total.saturating_add(1);
        }
        error
    }

    pub(super) fn latency(&self) -> Duration {
        self.health().latency
    }

    pub(crate) fn stats(&self) -> EndpointStats {
        let health = self.health();
        EndpointStats {
            is_up: health.failures == 0,
            calls: health.calls_total,
            failures: health.failures_total,
        }
    }

    fn health(&self) -> MutexGuard<'_, Health> {
        self.0.health.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn request_text(method: &str, params: &Value) -> String {
    json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params}).to_string()
}
